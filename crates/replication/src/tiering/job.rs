//! Does the work that is due for one replica, in the bucket and on the disk. A job may be dropped at any point.
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use metadata::damage_report::{covers, intersection};
use planted_bugs::planted;
use private_api::tier::TierMode;
use record::Offset;
use tier::format::{Claim, DiscardCause, Fit, Head, KnownStarts, Purpose};
use tier::{Ownership, Source, Tier, TierError, Uploader};

use super::figures::RequestCounts;
use super::log_source::LogSource;
use super::plan::Work;
use super::policy::Policy;
use super::remote::{OldestObject, Remote};
use super::schema_barrier::SchemaBarrier;
use crate::partition::LinkRole;
use crate::repair::{set_damage_aside, set_restored_batches_aside};

/// So much garbage is deleted before an upload, and shares its write of the head. More would delay the upload.
const SHARED_GARBAGE_MAX: usize = 64;

/// A leadership's uploader outlives its jobs, since it must finish a write of the head whose outcome is unknown.
pub(super) type SharedUploader = Arc<tokio::sync::Mutex<Option<Box<Uploader>>>>;

pub(super) struct Job {
    pub tier: Arc<Tier>,
    pub schemas: Arc<SchemaBarrier>,
    pub source: LogSource,
    pub policy: Policy,
    pub work: Work,
    pub earlier_policy: Option<Policy>,
    pub known_starts: KnownStarts,
    pub end_at_change: Offset,
    pub writing_since_ms: Option<i64>,
    pub keeps_failing: bool,
    pub outcome: Outcome,
}

#[derive(Default)]
pub(super) struct Outcome {
    /// It begins as what the replica knew before the job.
    pub remote: Option<Remote>,
    /// What a sweep has found missing, if one has ended.
    pub missing: Option<Vec<Range<Offset>>>,
    /// What it has found damaged at its upload, and no longer on the disk.
    pub lost: Option<Vec<Range<Offset>>>,
    /// The log's faulty ranges when that sweep began.
    pub swept_damage: Option<Vec<Range<Offset>>>,
    pub has_deleted_local: bool,
    pub has_written_head: bool,
    /// See [`Job::fence_switch_off`]. It begins as what the replica knew before the job.
    pub is_switch_off_fenced: bool,
    /// The result of a step of [`Job::restore`], if the job has taken one.
    pub restored_start: Option<Option<Offset>>,
    pub counts: RequestCounts,
    pub error: Option<TierError>,
}

impl Job {
    pub async fn run(&mut self, shared: &SharedUploader) {
        let mut uploader = shared.lock().await;
        let result = self.take_steps(&mut uploader).await;
        self.outcome.error = result.err().or(self.outcome.error.take());
        let (partition, Outcome { remote, error, .. }) = (self.source.partition.name(), &self.outcome);
        tracing::debug!(%partition, work = ?self.work, ?error, ?remote, "a tiering job has ended");
    }

    pub fn uploader<'a>(&self, kept: &'a mut Option<Box<Uploader>>) -> Result<&'a mut Uploader, TierError> {
        let (partition, epoch) = (&self.source.partition, self.source.epoch.ok_or(TierError::Changed)?);
        let new = || Box::new(Uploader::new(self.tier.clone(), partition.tier_key(), &partition.name().topic, epoch));
        let uploader = kept.get_or_insert_with(new);
        uploader.skips_faults = self.source.has_no_intact_replica();
        // Retention in the bucket frees no disk, so a full one does not end its wait for the table.
        let log = self.source.log()?;
        uploader.held_from = log.table_position().into_iter().chain(log.held_for_link()).min();
        uploader.retains_with_upload = self.work.retains;
        uploader.writer.retention = Some(self.policy.total);
        uploader.writer.earlier_retention = self.earlier_policy.map(|policy| policy.total);
        uploader.writer.known_starts = self.known_starts;
        uploader.writer.is_restoring = self.policy.restore.is_some();
        Ok(uploader)
    }

    async fn take_steps(&mut self, kept: &mut Option<Box<Uploader>>) -> Result<(), TierError> {
        let mut work = self.work;
        if work.switches_off {
            return Box::pin(self.switch_off()).await;
        }
        if work.reads_head {
            let uploader = if work.claims_head { Some(self.uploader(kept)?) } else { kept.as_deref_mut() };
            Box::pin(self.read_head(uploader)).await?;
            return Box::pin(self.prefetch(kept)).await;
        }
        if work.searches_disks {
            Box::pin(self.search_other_disks()).await?;
        }
        Box::pin(self.require_complete_replicas()).await?;
        if work.empties_head {
            let cause = Box::pin(self.complete_backup(self.uploader(kept)?)).await?;
            let head = Box::pin(self.uploader(kept)?.writer.empty(cause)).await?;
            tracing::info!(partition = %self.source.partition.name(), "the objects will be deleted after the delete delay");
            self.note_written(&head).await?;
        }
        if let Some(end) = work.uploads_to {
            let (before, mut has_deleted) = (self.outcome.remote, false);
            if work.deletes_garbage && before.is_some_and(|it| it.garbage_count <= SHARED_GARBAGE_MAX) {
                // The step that follows the upload repeats this if it fails.
                has_deleted = Box::pin(self.uploader(kept)?.writer.delete_due_objects()).await.is_ok();
            }
            let result = Box::pin(self.upload(self.uploader(kept)?, end)).await;
            self.go_on_after(result)?;

            // Garbage that has become due during the upload waits for the next write of the head.
            if has_deleted && self.outcome.remote != before {
                work.deletes_garbage = false;
                self.outcome.counts.delete_requests += 1;
            }
        }
        if work.retains {
            let result = Box::pin(self.retain(self.uploader(kept)?)).await;
            self.go_on_after(result)?;
        }
        if let Some(border) = work.deletes_local_below {
            let result = Box::pin(self.delete_local(kept, border)).await;
            self.go_on_after(result)?;
        }
        if work.deletes_garbage {
            let result = Box::pin(self.delete_garbage(self.uploader(kept)?)).await;
            self.go_on_after(result)?;
        }
        if work.sweeps {
            Box::pin(self.sweep(self.uploader(kept)?)).await?;
        }
        if let Some(restore) = self.policy.restore.filter(|_| work.restores) {
            self.outcome.restored_start = Some(Box::pin(self.restore(kept, restore)).await?);
        }
        Ok(())
    }

    /// Damage in one place must not stop the other steps, such as the retention that will remove it. Nor must a store
    /// that takes no more objects, since the deletions make room there and on the disk.
    fn go_on_after(&mut self, result: Result<(), TierError>) -> Result<(), TierError> {
        match result {
            Err(error)
                if error.needs_sweep()
                    || matches!(error, TierError::Faulty(_) | TierError::Source(_) | TierError::Store(_)) =>
            {
                self.outcome.error.get_or_insert(error);
                Ok(())
            }
            result => result,
        }
    }

    /// After a restart of all nodes, a leader with waiting records uses the wait for the permit to prepare their upload.
    async fn prefetch(&mut self, kept: &mut Option<Box<Uploader>>) -> Result<(), TierError> {
        let log_end = self.source.log()?.ends().log_end;
        let has_backlog = self.outcome.remote.is_some_and(|remote| remote.is_in_use && remote.end < log_end);
        if has_backlog && self.source.epoch.is_some() && matches!(self.tier.permit.ownership(), Ownership::Unknown(_)) {
            // The upload reads again what is missing.
            drop(self.uploader(kept)?.prefetch().await);
        }
        Ok(())
    }

    /// Reads the head without claiming it. A leader also compares it with its log.
    async fn read_head(&mut self, uploader: Option<&mut Uploader>) -> Result<(), TierError> {
        let generation = self.tier.permit.generation().ok();
        if let Some(uploader) = uploader.filter(|_| generation.is_some()) {
            // An earlier write, such as the one that empties the head, must not take effect after this read.
            uploader.writer.claim().await?;
        }
        let (key, log) = (self.source.partition.tier_key(), self.source.facts()?);
        let head = self.tier.heads.load(key).await?.unwrap_or_default();
        let mode = self.policy.mode(self.source.log()?.is_tiered());
        let mut is_foreign = head.purpose != log.purpose;
        let is_compared = matches!(mode, TierMode::Tiered | TierMode::CopyDisabled | TierMode::Backup);
        // The owner goes on without a drill, which is no conflict.
        if let Some(leader_epoch) = self.source.epoch.filter(|_| is_compared && !self.tier.bucket.is_drill()) {
            if generation.is_some_and(|generation| head.claim > Claim { generation, leader_epoch }) {
                return Err(TierError::Fenced(head.claim));
            }

            // The head is judged as the next write would claim it.
            let is_refused = matches!(self.tier.permit.ownership(), Ownership::NotOwner(_));
            let generation = generation.unwrap_or(head.claim.generation.saturating_add(is_refused.into()));
            let claimed = Head { claim: Claim { generation, leader_epoch }, ..Head::clone(&head) };
            let fit = self.tier.fit(key, &claimed, &self.source, &log).await?;
            fit.require(&head, &log)?;
            is_foreign |= fit == Fit::CompactedDifferently;
            if !is_foreign && head.may_be_compared_with(&log) {
                self.source.partition.set_compared_end(head.tiered_end);
            }
        }

        // A higher start is adopted by the next retention check.
        if is_foreign || head.log_start <= self.source.log()?.ends().tiered_start {
            self.source.partition.note_bucket_start();
        }
        self.note(&head, is_foreign).await
    }

    pub(super) async fn upload(&mut self, uploader: &mut Uploader, end: Offset) -> Result<(), TierError> {
        let log = self.source.log()?.clone();
        let pause = (self.source.purpose == Purpose::Backup).then(|| log.pause_cleaner());
        // A backup must have all that a compaction may have used, so its end is taken after the pause.
        let end = if pause.is_some() { self.stable_end()? } else { end };
        if let Err(error) = Box::pin(self.schemas.pass(&self.source.partition)).await
            && !self.work.is_last_chance
        {
            // The other steps go on, since they free the disk.
            self.outcome.error.get_or_insert(error);
            return Ok(());
        }

        Box::pin(uploader.recover_discards(&self.source)).await?;
        self.source.read_bytes.store(0, Ordering::Relaxed);
        self.outcome.counts.copy_requests += 1;
        let uploaded = uploader.upload(&self.source, end).await;
        drop(pause);
        self.outcome.counts.copy_errors += u64::from(uploaded.as_ref().is_err_and(|it| *it != TierError::Changed));
        let head = uploaded?;
        self.outcome.counts.copy_bytes += self.source.read_bytes.load(Ordering::Relaxed);
        if self.outcome.remote.is_some_and(|known| known.end < head.tiered_end) {
            self.source.partition.set_compared_end(head.tiered_end);
        }

        self.adopt_start(&head)?;
        self.note_written(&head).await
    }

    /// Does the last upload after `compact` was removed from `cleanup.policy`, since retention may now take the whole log.
    /// Returns the cause with which the backup is then discarded.
    async fn complete_backup(&mut self, uploader: &mut Uploader) -> Result<DiscardCause, TierError> {
        if !self.earlier_policy.is_some_and(|earlier| earlier.endangers_backup(&self.policy)) {
            return Ok(DiscardCause::SwitchOff);
        }

        let purpose = std::mem::replace(&mut self.source.purpose, Purpose::Backup);
        let uploaded_end = |job: &Job| job.outcome.remote.map_or(Offset::ZERO, |remote| remote.end);
        let result = loop {
            let before = uploaded_end(self);
            let result = self.upload(uploader, Offset::ZERO).await;
            if result.is_err() || !(before.next()..self.end_at_change).contains(&uploaded_end(self)) {
                break result;
            }
        };
        self.source.purpose = purpose;

        match result {
            Err(error) if self.keeps_failing => {
                tracing::warn!(partition = %self.source.partition.name(), "the backup lacks the last records. {error}");

                // After a rollback the log uses the same leader epochs again, so nothing else would show its other history.
                let last_batch = uploader.writer.head().and_then(|head| head.last_batch);
                let compacted_end = self.source.log()?.compacted_end();
                let is_comparable = last_batch.is_some_and(|batch| batch.base >= compacted_end);
                let has_diverged = is_comparable && matches!(error, TierError::Conflict(_));
                Ok(if has_diverged { DiscardCause::Conflict } else { DiscardCause::SwitchOff })
            }
            Err(TierError::Conflict(how)) => Err(TierError::Source(how)),
            result => result.map(|()| DiscardCause::SwitchOff),
        }
    }

    async fn retain(&mut self, uploader: &mut Uploader) -> Result<(), TierError> {
        let tiered_end = uploader.writer.claim().await?.tiered_end;
        let untiered_bytes = match self.policy.total.retention_bytes {
            ..0 => 0,
            _ => self.source.log()?.measure_size_from(tiered_end).await.unwrap_or(0),
        };
        let head = uploader.retain(&self.source, &self.policy.total, untiered_bytes).await?;
        self.adopt_start(&head)?;
        self.note_written(&head).await
    }

    /// Moves the partition's start to that of a head that fits the log.
    pub fn adopt_start(&self, head: &Head) -> Result<(), TierError> {
        let (ends, log) = (self.source.leader_ends()?, self.source.log()?);
        if head.purpose == Purpose::Tiered && log.is_tiered() {
            // The next check compares the two starts again.
            self.source.partition.take_bucket_start(log, head.log_start.min(ends.high_watermark));
        }
        Ok(())
    }

    async fn delete_local(&mut self, kept: &mut Option<Box<Uploader>>, border: Offset) -> Result<(), TierError> {
        if self.work.drops_damage {
            self.source.droppable = self.source.lost_ranges().await;
        }

        let (partition, key) = (&self.source.partition, self.source.partition.tier_key());
        let high_watermark = self.source.log()?.high_watermark_learned();
        let log_end = self.source.log()?.ends().log_end;
        let matched_before = partition.matched_epoch();
        let confirmed = self.tier.confirmed_end(key, &self.source, border).await;
        let head = self.tier.heads.cached(key).filter(|head| head.purpose == Purpose::Tiered);
        // What the bucket has deleted by a retention that has gone back is set aside first.
        if head.as_ref().is_some_and(|head| partition.guards_records_below(head.log_start)) {
            return Err(TierError::Changed);
        }

        let tiered_end = head.map_or(Offset::ZERO, |head| head.tiered_end);
        planted!(DeleteLocalWithoutFit => let confirmed = Ok(tiered_end.min(border)));

        // The compared batch was not committed. A former leader has such batches until it has truncated its log.
        if matches!(confirmed, Err(TierError::Conflict(_))) && high_watermark < tiered_end.min(log_end) {
            return Err(TierError::Changed);
        }

        // A link truncates the bucket before the logs. This log may also have been truncated while the head was read.
        let is_linked_follower = self.source.epoch.is_none() && partition.link_role() != LinkRole::Unlinked;
        let was_matched = [matched_before, partition.matched_epoch()] == [partition.leader_epoch(); 2];
        let may_be_truncated = is_linked_follower && !was_matched;
        if matches!(confirmed, Err(TierError::Conflict(_))) && may_be_truncated {
            return Err(TierError::Changed);
        }

        // A follower may get its lower start just before a late switch-off empties the head, which the restore then fills.
        if self.policy.restore.is_some() && confirmed.as_ref().is_err_and(TierError::is_gap_below_log) {
            return Err(TierError::Changed);
        }

        let (end, log) = (confirmed?, self.source.log()?);
        partition.set_tiered_end(tiered_end);
        let before = log.ends().log_start;
        if end > before && self.may_meet_switch_off()? {
            // Only a head that is read after the claim counts.
            Box::pin(self.fence_switch_off(kept)).await?;
            return Box::pin(self.delete_local(kept, border)).await;
        }

        let dropped = intersection(&self.source.droppable, std::slice::from_ref(&(before..end.max(before))));
        if !dropped.is_empty() {
            let saved = set_damage_aside(&self.tier.env, log, &dropped).await;
            saved.map_err(|error| TierError::Source(format!("The damaged bytes cannot be set aside: {error}.")))?;

            // The operator may have put a file back meanwhile.
            if !covers(&self.source.lost_ranges().await, &dropped) {
                return Err(TierError::Changed);
            }
        }

        // The bucket may have only given-up batches for the faulty offsets.
        let end = if end > before { set_restored_batches_aside(&self.tier.env, log, end).await } else { end };
        if end > before {
            // A disk that hangs holds only the jobs of its own log directory.
            let local_start = log.delete_local_below(end).await;
            self.outcome.has_deleted_local = matches!(local_start, Ok(Ok(start)) if start > before);
        }
        Ok(())
    }

    async fn delete_garbage(&mut self, uploader: &mut Uploader) -> Result<(), TierError> {
        self.outcome.counts.delete_requests += 1;
        let head = uploader.writer.delete_garbage().await;
        self.outcome.counts.delete_errors += u64::from(head.is_err());
        let head = head?;
        self.note_written(&head).await
    }

    async fn sweep(&mut self, uploader: &mut Uploader) -> Result<(), TierError> {
        let damage = self.source.log()?.faulty_ranges();
        let report = uploader.sweep(&self.source.with_split_batch().await?).await?;
        self.outcome.swept_damage = Some(damage);

        let (abandoned, repaired, missing) = (report.abandoned_objects, report.repaired_objects, &report.missing);
        tracing::debug!(partition = %self.source.partition.name(), abandoned, repaired, ?missing, "swept the bucket");
        if let Some(first) = report.unexplained.first() {
            let (partition, count) = (self.source.partition.name(), report.unexplained.len());
            tracing::warn!(%partition, count, %first, "the bucket has objects that nothing explains, and they are kept");
        }
        (self.outcome.missing, self.outcome.lost) = (Some(report.missing), Some(report.lost));
        if self.source.purpose == Purpose::Backup {
            // The uploader replaces a backup of which the sweep has missed an object.
            return Box::pin(self.upload(uploader, Offset::ZERO)).await;
        }
        let head = uploader.writer.claim().await?;
        self.note_written(&head).await
    }

    /// Foreign records stay foreign until an upload has replaced them.
    pub(super) async fn note_written(&mut self, head: &Head) -> Result<(), TierError> {
        self.outcome.has_written_head = true;
        let is_same = |remote: Remote| (remote.uploaded_ms, remote.end) == (head.uploaded_ms, head.tiered_end);
        let is_foreign = self.outcome.remote.is_some_and(|remote| remote.is_foreign && is_same(remote));
        self.note(head, is_foreign && head.tiered_end > Offset::ZERO).await
    }

    async fn note(&mut self, head: &Head, is_foreign: bool) -> Result<(), TierError> {
        let mut remote = Remote::of(head, is_foreign);
        let has_limit = self.policy.total.retention_ms >= 0 || self.policy.total.retention_bytes >= 0;
        let has_retention = has_limit && self.policy.wants_tiered_log() && self.source.epoch.is_some();
        if has_retention && head.entries.first().is_some_and(|first| first.is_page()) {
            let (key, offsets) = (self.source.partition.tier_key(), head.log_start..head.tiered_end);
            remote.oldest = match self.outcome.remote.filter(|known| known.start == remote.start) {
                Some(Remote { oldest: Some(oldest), .. }) => Some(oldest),
                _ => match self.tier.entries_within(key, head, offsets, 1).await {
                    // A lost page expires as a whole.
                    Err(error) if error.is_lost_object() => remote.oldest,
                    entries => entries?.first().map(OldestObject::of),
                },
            };
        }
        self.outcome.remote = Some(remote);
        Ok(())
    }
}
