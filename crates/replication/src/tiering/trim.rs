//! Has the records that DeleteRecords is about to remove uploaded first, so that a wrong trim can be undone.
use std::time::Duration;

use env::Instant;
use record::Offset;

use super::Tiering;
use super::disk_usage::is_too_full;
use super::policy::Goal;
use crate::Partition;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What a trim waits for.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Obstacle {
    /// A trim would remove the batches that show it, and a restore would then join both sides.
    Conflict,
    Upload,
}

impl Tiering {
    /// Waits until the bucket has the records below `offset`, or until the deadline, and returns whether they may be
    /// deleted. They go without an upload if that cannot succeed, since a trim is also the remedy for a full disk.
    pub async fn upload_before_trim(&self, partition: &Partition, offset: Offset, deadline: Instant) -> bool {
        let clock = &self.tier.env.clock;
        while let Some(obstacle) = self.prepare_trim(partition, offset) {
            if clock.now() >= deadline {
                match self.overrides(obstacle, partition) {
                    true => break,
                    false => return false,
                }
            }
            clock.sleep_until(deadline.min(clock.now() + POLL_INTERVAL)).await;
        }

        let is_valid = offset <= partition.log().ends().log_end;
        if let Some(replica) = self.schedule.lock().replicas.get_mut(partition.name()).filter(|_| is_valid) {
            replica.known_starts.trimmed = replica.known_starts.trimmed.max(offset);
        }
        true
    }

    /// Asks for the upload of the records below `offset`.
    pub fn request_upload(&self, partition: &Partition, offset: Offset) {
        self.prepare_trim(partition, offset);
    }

    fn overrides(&self, obstacle: Obstacle, partition: &Partition) -> bool {
        let (image, directory) = (self.replicas.image(), partition.directory());
        let is_outage = self.tier.bucket.problem().is_some();

        // Below the minimum ISR, it may be the followers whose disks are full.
        let needs_space = partition.is_under_min_isr()
            || directory.is_short_of_space()
            || is_too_full(&directory, self.replicas.disk_percent_max(&image));
        match obstacle {
            // While the store works, the operator can resolve it first.
            Obstacle::Conflict => is_outage && needs_space,
            Obstacle::Upload => is_outage || needs_space || image.is_takeover_open(),
        }
    }

    fn prepare_trim(&self, partition: &Partition, offset: Offset) -> Option<Obstacle> {
        partition.ends(None).ok().filter(|ends| offset <= ends.high_watermark)?;
        let (ends, now) = (partition.log().ends(), self.tier.env.clock.now());

        let mut schedule = self.schedule.lock();
        let node = self.node_facts(&mut schedule);
        let replica = schedule.replicas.get_mut(partition.name())?;
        replica.trims_to = replica.trims_to.max(offset);

        let may_upload = node.has_permit || node.awaits_permit;
        if replica.conflict.as_ref().is_some_and(|it| !it.is_gap_below_log()) && (may_upload || node.is_outage) {
            return (offset > ends.tiered_start).then_some(Obstacle::Conflict);
        }

        let uploaded_end = replica.remote.map_or(Offset::ZERO, |remote| remote.uploaded_end());
        let uploads =
            may_upload && matches!(replica.policy.goal, Goal::Backup | Goal::Tier) && !replica.keeps_failing();
        if !uploads || offset <= uploaded_end.max(ends.log_start) {
            return None;
        }

        replica.next_job_at = replica.next_job_at.min(now);
        schedule.check_at(partition.name(), now);
        self.changed.notify_one();
        Some(Obstacle::Upload)
    }
}
