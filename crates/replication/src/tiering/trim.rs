//! Has the records that DeleteRecords is about to remove uploaded first, so that a wrong trim can be undone.
use std::time::Duration;

use env::Instant;
use record::Offset;
use tier::TierError;
use tier::format::NOWHERE;

use super::Tiering;
use super::disk_usage::is_too_full;
use super::policy::Goal;
use crate::Partition;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Tiering {
    /// Waits until the bucket has the records below `offset`, or until the deadline, and returns whether they may be
    /// deleted. They go without an upload if that cannot succeed, since a trim is also the remedy for a full disk.
    pub async fn upload_before_trim(&self, partition: &Partition, offset: Offset, deadline: Instant) -> bool {
        let clock = &self.tier.env.clock;
        while self.request_upload(partition, offset) {
            if clock.now() >= deadline {
                match self.is_trim_urgent(partition) {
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

    /// Below the minimum ISR, it may be the followers whose disks are full.
    fn is_trim_urgent(&self, partition: &Partition) -> bool {
        let (image, directory) = (self.replicas.image(), partition.directory());
        self.tier.bucket.problem().is_some()
            || image.is_takeover_open()
            || partition.is_under_min_isr()
            || directory.is_short_of_space()
            || is_too_full(&directory, self.replicas.disk_percent_max(&image))
    }

    /// Asks for the upload of the records below `offset`, and returns whether it is worth waiting for.
    pub fn request_upload(&self, partition: &Partition, offset: Offset) -> bool {
        if !partition.ends(None).is_ok_and(|ends| offset <= ends.high_watermark) {
            return false;
        }

        let has_permit = self.tier.permit.generation().is_ok();
        let now = self.tier.env.clock.now();

        let mut schedule = self.schedule.lock();
        let Some(replica) = schedule.replicas.get_mut(partition.name()) else { return false };
        replica.trims_to = replica.trims_to.max(offset);

        // A trim would remove the batches that show a conflict, and a restore would then join both sides.
        if has_permit && matches!(&replica.conflict, Some(TierError::Conflict(how)) if !how.contains(NOWHERE)) {
            return offset > partition.log().ends().tiered_start;
        }

        let uploaded_end = replica.remote.map_or(Offset::ZERO, |remote| remote.uploaded_end());
        let awaits = has_permit
            && matches!(replica.policy.goal, Goal::Backup | Goal::Tier)
            && !replica.keeps_failing()
            && offset > uploaded_end.max(partition.log().ends().log_start);
        if awaits {
            replica.next_job_at = replica.next_job_at.min(now);
            schedule.check_at(partition.name(), now);
            self.changed.notify_one();
        }
        awaits
    }
}
