//! Writes the broker's progress object, at most once in a lease. It notes the log end of each partition that the broker
//! leads, and reports the last such mark that the uploads have passed. A mark stays true, so it outlives its leadership.
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use env::Instant;
use env::objects::{ObjectError, Version};
use record::{LeaderEpoch, Offset};
use tier::TierError;
use tier::format::{PROGRESS_DIRECTORY, PartitionKey, Progress, ProgressMark};

use super::Tiering;
use super::policy::Goal;
use super::tiered_replica::TieredReplica;

/// A leader that has been replaced without knowing it has lost its permit after this many leases.
const CONFIRMATION_LEASES: u32 = 2;
const PENDING_MARKS_MAX: usize = 32;
/// The mark of a partition that has moved away is kept for this long, until its new leader has reported one.
const MOVED_MARK_MS_MAX: i64 = 24 * 3_600_000;
const WRITES_PER_LAG_MIN: u32 = 3;
const FAILURES_LOGGED: u32 = 5;

#[derive(Default)]
struct Reports {
    /// The marks that the uploads have yet to pass, each with the time from which it counts.
    pending: BTreeMap<(PartitionKey, LeaderEpoch), VecDeque<(ProgressMark, Instant)>>,
    progress: Progress,
    /// The object is read before the next write while this is unknown.
    version: Option<Version>,
    written_at: Instant,
}

impl Tiering {
    pub(super) async fn report_progress(self: Arc<Self>) {
        let (clock, lease) = (self.tier.env.clock.clone(), self.tier.settings().lease);
        let tiering = Arc::downgrade(&self);
        drop(self);

        let (mut reports, mut failures) = (Reports::default(), 0);
        loop {
            clock.sleep_until(clock.now() + lease).await;
            let Some(tiering) = tiering.upgrade().filter(|it| !it.schedule.lock().is_stopped) else { return };
            let Ok(generation) = tiering.tier.permit.generation() else { continue };
            // The offsets of another generation may be those of another history.
            if reports.progress.generation != generation {
                reports = Reports::default();
                reports.progress.generation = generation;
            }

            reports.take_marks(&tiering);
            let Err(error) = reports.write(&tiering).await else {
                failures = 0;
                continue;
            };
            failures += 1;
            if failures == FAILURES_LOGGED {
                tracing::warn!(
                    "the progress of uploads cannot be stored, so a restore would name an old time. {error}"
                );
            }
        }
    }
}

impl Reports {
    fn take_marks(&mut self, tiering: &Tiering) {
        let clock = &tiering.tier.env.clock;
        let (now, time_ms) = (clock.now(), clock.wall_ms());
        let counts_from = now + tiering.tier.settings().lease.saturating_mul(CONFIRMATION_LEASES);
        let mut earlier = std::mem::take(&mut self.pending);

        for (name, replica) in &tiering.schedule.lock().replicas {
            let TieredReplica { partition, epoch: Some(epoch), conflict: None, policy, remote, .. } = replica else {
                continue;
            };
            let is_wanted = policy.goal != Goal::Nothing && !metadata::is_internal(&name.topic);
            let Some(ends) = partition.ends(Some(*epoch)).ok().filter(|_| is_wanted) else { continue };

            // A new partition has a mark before its first upload, since no record is older than its first segment.
            let key = partition.tier_key();
            let mut marks = earlier.remove(&(key, *epoch)).unwrap_or_else(|| {
                let first = partition.log().segment_summaries().into_iter().take(1);
                let own = first.filter(|first| first.base_offset >= ends.epoch_start);
                own.map(|first| (ProgressMark { end: first.base_offset, time_ms: first.created.0 }, now)).collect()
            });
            marks.truncate(PENDING_MARKS_MAX - 1);
            marks.push_back((ProgressMark { end: ends.log_end, time_ms }, counts_from));

            let uploaded_end = remote.map_or(Offset::ZERO, |remote| remote.uploaded_end());
            while let Some(&(mark, counts_from)) = marks.front()
                && counts_from <= now
                && mark.end <= uploaded_end.max(ends.log_start)
            {
                marks.pop_front();
                self.progress.marks.insert(key, ProgressMark { end: mark.end.min(uploaded_end), ..mark });
            }
            self.pending.insert((key, *epoch), marks);
        }
    }

    async fn write(&mut self, tiering: &Tiering) -> Result<(), TierError> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let (tier, name) = (&tiering.tier, format!("{PROGRESS_DIRECTORY}{}", tiering.node_id));

        // A broker with few partitions would otherwise write this object more often than their records.
        let pause = tier.settings().lag_max / (self.pending.len() as u32 / 2).max(WRITES_PER_LAG_MIN);
        if self.version.is_some() && tier.env.clock.now().since(self.written_at) < pause {
            return Ok(());
        }

        if self.version.is_none() {
            match tier.bucket.get(&name, None).await {
                Err(ObjectError::NotFound) => {}
                Err(error) => return Err(error.into()),
                Ok(object) => {
                    let mut stored = Progress::decode(&name, &object.bytes).unwrap_or_default();
                    if stored.generation > self.progress.generation {
                        return Err(TierError::Changed);
                    }
                    if stored.generation == self.progress.generation {
                        stored.marks.append(&mut self.progress.marks);
                        self.progress = stored;
                    }
                    self.version = Some(object.version);
                }
            }
        }

        let (image, oldest_ms) = (tiering.replicas.image(), tier.env.clock.wall_ms() - MOVED_MARK_MS_MAX);
        self.progress.marks.retain(|key, mark| {
            let assignment = image.topics.partition((key.topic, key.index));
            assignment.is_some_and(|it| it.replicas.contains(&tiering.node_id) || mark.time_ms > oldest_ms)
        });

        tier.permit.generation().map_err(TierError::NoPermit)?;
        let expected = self.version.take();
        self.version = Some(tier.bucket.swap(&name, self.progress.encode(&name), expected.as_ref()).await?);
        self.written_at = tier.env.clock.now();
        Ok(())
    }
}
