//! Decides what is due for one replica. It sends no request and changes nothing, so an idle replica costs nothing. Its
//! facts about the bucket may be old: they only start work, which then reads the head again.
use std::time::Duration;

use private_api::tier::TierMode;
use record::{LeaderEpoch, Offset, Timestamp};
use storage::LogOffsets;
use storage::retention::{self, RetainedLog, RetainedSegment, RetentionRules};
use storage::segment::SegmentSummary;
use tier::format::{Purpose, SWEEP_AFTER_REPAIR};

use super::policy::Policy;
use super::remote::Remote;

/// The time between sweeps is a week with the default lease, and ten minutes while an object is missing or faulty.
const SWEEP_LEASES: u32 = 7 * 24 * 60;
const REPAIR_SWEEP_LEASES: u32 = 10;
/// Twice the default of `transaction.max.timeout.ms`.
const MARKER_WAIT_MAX: Duration = Duration::from_secs(30 * 60);

/// The state of the node, which is the same for all its replicas.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NodeFacts {
    pub has_permit: bool,
    /// The cluster has owned the bucket, the store works, and the node has yet to confirm that, as after a restart.
    pub awaits_permit: bool,
    /// The store fails, and the last that the node has heard is not that another cluster owns it.
    pub is_outage: bool,
    pub is_takeover_open: bool,
    pub disk_percent_max: u8,
    pub wall_ms: i64,
    /// The times by which local records, remote records and garbage expire.
    pub local_expiry_ms: Option<i64>,
    pub remote_expiry_ms: Option<i64>,
    pub store_ms: Option<i64>,
    pub delete_delay_ms: i64,
    pub lag_max: Duration,
    pub lease: Duration,
    pub task_interval: Duration,
}

pub(super) struct ReplicaFacts<'a> {
    pub node: &'a NodeFacts,
    pub policy: &'a Policy,
    pub is_tiered: bool,
    pub ends: LogOffsets,
    pub segments: &'a [SegmentSummary],
    pub leader: Option<LeaderFacts>,
    pub remote: Option<Remote>,
    pub has_conflict: bool,
    pub needs_sweep: bool,
    /// Whether a search for the records of objects that may be missing is due.
    pub has_suspects: bool,
    pub is_damaged: bool,
    /// Whether this leader's last sweep has seen the log's present faulty ranges, or `None` if it has not swept.
    pub is_damage_swept: Option<bool>,
    pub is_disk_too_full: bool,
    /// Whether the disk is full or just was, so that a hole frees the uploaded part of a segment.
    pub is_short_of_space: bool,
    /// The border below which local retention or a full disk would delete segments.
    pub local_border: Option<Offset>,
    /// The offset from which the total retention waits for the topic's table.
    pub held_from: Option<Offset>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct LeaderFacts {
    pub epoch: LeaderEpoch,
    pub high_watermark: Offset,
    /// The records below this offset are durable, and their transactions have ended.
    pub stable_end: Offset,
    /// How long a transaction has held the stable end where it is.
    pub unstable_for: Duration,
    /// The followers' disks may be full then, and only an upload lets them free space.
    pub is_under_min_isr: bool,
    pub compacted_end: Offset,
    pub untiered_bytes: u64,
    pub lag: Option<Duration>,
    pub trims_to: Offset,
    pub is_backup_endangered: bool,
    /// The log end when the policy last changed.
    pub end_at_change: Offset,
    /// Whether the last few jobs have failed.
    pub keeps_failing: bool,
}

impl LeaderFacts {
    /// Whether a transaction holds back the upload of committed records below `end`. One that hangs must not stop
    /// retention for good.
    fn awaits_marker(&self, end: Offset) -> bool {
        self.stable_end < end.min(self.high_watermark) && self.unstable_for < MARKER_WAIT_MAX
    }
}

/// The steps of one job, in the order in which it takes them.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Work {
    pub switches_off: bool,
    pub reads_head: bool,
    /// Whether the head is claimed before it is read.
    pub claims_head: bool,
    pub searches_disks: bool,
    pub empties_head: bool,
    pub uploads_to: Option<Offset>,
    /// Whether records are about to be deleted, so that their upload cannot wait for the schemas.
    pub is_last_chance: bool,
    pub retains: bool,
    pub deletes_local_below: Option<Offset>,
    /// Whether that deletion may pass over a damaged range, since the disk is nearly full.
    pub drops_damage: bool,
    pub deletes_garbage: bool,
    pub sweeps: bool,
    pub restores: bool,
}

impl ReplicaFacts<'_> {
    fn mode(&self) -> TierMode {
        self.policy.mode(self.is_tiered)
    }

    pub fn work(&self) -> Work {
        if self.lacks_records_for_switch() {
            return Work { switches_off: true, ..Work::default() };
        }

        let (mode, reads_head) = (self.mode(), Work { reads_head: true, ..Work::default() });
        let local_border = self.local_border.filter(|_| self.node.has_permit && self.is_tiered);
        let local_border = local_border.filter(|_| mode == TierMode::Tiered);
        let drops_damage = local_border.is_some() && self.is_disk_too_full && self.is_damaged;
        let (leader, remote) = match (self.leader, self.remote) {
            (Some(leader), Some(remote)) if !self.has_conflict => (leader, remote),
            (Some(_), _) => return reads_head,
            _ if mode == TierMode::Suspended => return reads_head,
            (None, _) => return Work { deletes_local_below: local_border, drops_damage, ..Work::default() },
        };
        if !self.node.has_permit || mode == TierMode::Suspended || self.switch().is_some() {
            return Work::default();
        }

        // The last owner may have deleted the topic. Its claim would tell the next deletion that the head has the tail.
        if remote.claimed_epoch > leader.epoch && (self.uploads() || mode == TierMode::CopyDisabled) {
            return Work { claims_head: true, ..reads_head };
        }

        let upload_end = self.upload_end(&leader, &remote).filter(|_| self.uploads());
        let slack_ms = if upload_end.is_some() { 0 } else { self.slack_ms(&leader, &remote) };
        let deletes_garbage = self.is_garbage_due(&remote, slack_ms);
        let has_new_retention = remote.is_in_use && remote.retention.is_some_and(|known| known != self.policy.total);
        let (start, sweeps) = (self.ends.tiered_start, self.is_sweep_due(&remote));
        match mode {
            TierMode::Backup => {
                let is_bloated =
                    leader.compacted_end > remote.start && remote.size_bytes / 2 >= self.size_bytes().max(1);
                let is_outdated = remote.is_in_use && (remote.is_foreign || remote.start < start || is_bloated);
                let is_due = is_outdated || has_new_retention || leader.is_backup_endangered || upload_end.is_some();
                Work { uploads_to: is_due.then_some(leader.stable_end), deletes_garbage, sweeps, ..Work::default() }
            }
            TierMode::Tiered | TierMode::CopyDisabled if self.is_tiered => {
                let rules = with_slack(&self.policy.total, slack_ms);
                let has_expired = remote.has_expired(&rules, leader.untiered_bytes, self.node.remote_expiry_ms);
                let searches_disks = self.has_suspects && remote.is_in_use && !remote.is_foreign;
                let starts_differ = remote.start > start || remote.start < start && remote.oldest.is_some();
                let local_border = local_border.and_then(|border| self.border_below(border.min(remote.uploaded_end())));
                Work {
                    uploads_to: upload_end,
                    retains: !remote.is_foreign
                        && self.policy.restore.is_none()
                        && (has_expired || starts_differ || has_new_retention),
                    deletes_local_below: local_border,
                    drops_damage: drops_damage && local_border.is_some(),
                    deletes_garbage,
                    searches_disks,
                    sweeps: sweeps || searches_disks,
                    ..Work::default()
                }
            }
            TierMode::SwitchingOff if leader.is_backup_endangered && leader.awaits_marker(leader.end_at_change) => {
                Work::default()
            }
            TierMode::SwitchingOff if !self.is_tiered => {
                let may_delete = self.policy.deletes_remote || remote.purpose == Purpose::Backup;
                let empties_head = remote.is_in_use && may_delete || leader.is_backup_endangered;
                Work { empties_head, deletes_garbage, ..Work::default() }
            }
            _ => Work::default(),
        }
    }

    fn uploads(&self) -> bool {
        matches!(self.mode(), TierMode::Tiered | TierMode::Backup)
    }

    /// How long a steady retention and its garbage may wait to share an upload's write of the head. On their own they would double
    /// the requests of a slow partition.
    fn slack_ms(&self, leader: &LeaderFacts, remote: &Remote) -> i64 {
        let lag_max_ms = i64::try_from(self.node.lag_max.as_millis()).unwrap_or(i64::MAX);
        let has_traffic = leader.lag.is_some() || self.node.wall_ms.saturating_sub(remote.uploaded_ms) < lag_max_ms;
        if remote.is_expiring && has_traffic && self.uploads() && !self.is_disk_too_full {
            lag_max_ms.saturating_mul(2)
        } else {
            0
        }
    }

    fn is_garbage_due(&self, remote: &Remote, slack_ms: i64) -> bool {
        let slack_ms = slack_ms.min(self.node.delete_delay_ms);
        let is_past = |ms: Option<i64>, now_ms| ms.is_some_and(|ms| Some(ms.saturating_add(slack_ms)) <= now_ms);

        let discarded_ms = remote.discarded_ms.filter(|_| self.policy.restore.is_none());
        let delayed_ms = discarded_ms.map(|ms| ms.saturating_add(self.node.delete_delay_ms));
        is_past(remote.garbage_due_ms, self.node.store_ms) || is_past(delayed_ms, self.node.remote_expiry_ms)
    }

    /// The offset below which the committed records count as waiting for their upload.
    pub fn awaited_end(&self, high_watermark: Offset) -> Option<Offset> {
        match self.mode() {
            // Nothing is uploaded before a takeover has finished, which is no reason for an alarm.
            _ if self.node.is_takeover_open => None,
            TierMode::Tiered if self.policy.copy_lag.is_some() => self.due_border(high_watermark),
            TierMode::Tiered | TierMode::Backup => Some(high_watermark),
            TierMode::CopyDisabled | TierMode::SwitchingOff | TierMode::Suspended => None,
        }
    }

    fn upload_end(&self, leader: &LeaderFacts, remote: &Remote) -> Option<Offset> {
        // The next check would come too late.
        let is_overdue = leader.lag.is_some_and(|lag| lag + self.node.task_interval >= self.node.lag_max);
        let needs_space = self.is_tiered && self.is_short_of_space && self.is_disk_too_full;
        let is_awaited = self.is_tiered && leader.is_under_min_isr;
        let is_about_to_go = self.is_last_chance();
        let end = match needs_space || is_about_to_go || (is_overdue || is_awaited) && self.policy.copy_lag.is_none() {
            true => leader.stable_end,
            false => self.due_border(leader.stable_end)?,
        };
        (end > remote.uploaded_end().max(self.ends.log_start)).then_some(end)
    }

    /// The end of the closed segments below `end` that `remote.copy.lag.*` no longer delays (KIP-1241).
    fn due_border(&self, end: Offset) -> Option<Offset> {
        let (mut border, mut newer_bytes) = (None, self.size_bytes());
        for (segment, next) in self.segments.iter().zip(self.segments.iter().skip(1)) {
            newer_bytes -= u64::from(segment.size_bytes);
            let age_ms = self.node.wall_ms.saturating_sub(segment.largest_timestamp().min(next.created).0);
            // Kafka does not delay a segment with a timestamp in the future.
            let age_ms = if segment.largest_timestamp().0 > self.node.wall_ms { i64::MAX } else { age_ms };
            let is_due = self.policy.copy_lag.is_none_or(|lag| {
                lag.age_ms.is_some_and(|ms| age_ms >= ms) || lag.newer_bytes.is_some_and(|bytes| newer_bytes >= bytes)
            });
            if next.base_offset > end || !is_due && !self.is_disk_too_full {
                break;
            }
            border = Some(next.base_offset);
        }
        border
    }

    /// The last offset up to `end` below which records can leave the disk, if it has any there.
    fn border_below(&self, end: Offset) -> Option<Offset> {
        let base = self.segments.iter().map(|segment| segment.base_offset).rfind(|base| *base <= end);
        let border = if self.is_short_of_space { Some(end) } else { base };
        border.filter(|border| *border > self.ends.log_start)
    }

    fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.size_bytes)).sum()
    }

    fn is_sweep_due(&self, remote: &Remote) -> bool {
        let leases = if self.needs_sweep { REPAIR_SWEEP_LEASES } else { SWEEP_LEASES };
        let age = self.node.store_ms.and_then(|now_ms| u64::try_from(now_ms.saturating_sub(remote.swept_ms)).ok());
        let is_old = age.is_some_and(|age_ms| Duration::from_millis(age_ms) >= self.node.lease.saturating_mul(leases));

        // A range that is repaired or deleted may have a faulty entry, which an earlier release has not marked.
        let is_due = match self.is_damage_swept {
            Some(false) => true,
            Some(true) if remote.swept_ms == SWEEP_AFTER_REPAIR => self.needs_sweep,
            Some(true) => is_old,
            None => is_old || self.is_damaged,
        };
        is_due && remote.is_in_use && !remote.is_foreign
    }

    /// Whether a trim or retention is about to take records that the bucket lacks.
    pub fn is_last_chance(&self) -> bool {
        self.leader.is_some_and(|leader| {
            // A backfill of expired records must not cost a backup an upload in every second.
            let due_ms =
                self.remote.map_or(0, |it| it.uploaded_ms.saturating_add(self.node.task_interval.as_millis() as i64));
            let retention_end = self.retention_end().filter(|_| self.is_tiered || self.node.wall_ms >= due_ms);

            let next_start = leader.trims_to.max(retention_end.unwrap_or_default());
            leader.is_backup_endangered || self.lacks_upload(&leader, next_start)
        })
    }

    /// Whether the log has records below `end` that could be uploaded, and are not.
    fn lacks_upload(&self, leader: &LeaderFacts, end: Offset) -> bool {
        let uploaded_end = self.remote.map_or(Offset::ZERO, |remote| remote.uploaded_end());
        self.uploads() && end.min(leader.stable_end) > uploaded_end.max(self.ends.log_start)
    }

    /// The start to which the total retention moves the partition now. The head follows when it can. A wrong retention can
    /// be undone only for uploaded records, so they expire without an upload only if that fails or the disk is nearly full.
    pub fn expired_end(&self) -> Option<Offset> {
        let leader = self.leader.filter(|_| self.is_tiered && self.policy.restore.is_none())?;
        let cannot_wait = !self.node.has_permit || leader.keeps_failing || self.is_disk_too_full;
        let end = self.retention_end()?;

        let awaits_marker = self.uploads() && leader.awaits_marker(end);
        (cannot_wait || !awaits_marker && !self.lacks_upload(&leader, end)).then_some(end)
    }

    /// The offset from which the log's own retention waits for the backup, within the same limits as that of a tiered log.
    /// A follower takes its leader's start meanwhile.
    pub fn retained_for_backup(&self) -> Option<Offset> {
        let is_endangered = self.leader.is_some_and(|leader| leader.is_backup_endangered);
        // Only the head shows whether the broker's file has just ended a backup.
        let may_be_backed_up = is_endangered
            || self.mode() == TierMode::Backup
            || self.mode() == TierMode::SwitchingOff && self.remote.is_none();
        let may_upload = self.node.has_permit || self.node.awaits_permit;
        if !may_upload || self.is_disk_too_full || !may_be_backed_up {
            return None;
        }

        match self.leader.filter(|_| !self.has_conflict) {
            Some(leader) if leader.keeps_failing || leader.unstable_for >= MARKER_WAIT_MAX => None,
            Some(_) if !is_endangered => Some(self.remote.map_or(Offset::ZERO, |remote| remote.uploaded_end())),
            _ => Some(Offset::ZERO),
        }
    }

    /// The start that the total retention wants, as far as the local segments show that.
    fn retention_end(&self) -> Option<Offset> {
        let (node, ends, high_watermark) = (self.node, self.ends, self.leader?.high_watermark);
        // A switch-off may wait long for a replica, and nothing expires in the bucket meanwhile.
        let is_waiting = self.lacks_records_for_switch();
        let may_delete = node.is_outage || node.has_permit && (self.remote.is_some() || is_waiting);
        let stays_tiered = self.is_tiered && (self.policy.wants_tiered_log() || is_waiting);
        if !may_delete || self.has_conflict || !stays_tiered && self.mode() != TierMode::Backup {
            return None;
        }
        let is_all_local = ends.tiered_start >= ends.log_start;
        let now_ms = match (is_all_local, node.is_outage || is_waiting) {
            (true, true) => node.remote_expiry_ms.or(node.local_expiry_ms),
            (true, false) | (false, true) => node.remote_expiry_ms,
            // The older records in the bucket expire first, by their own timestamps.
            (false, false) => None,
        };
        let first = self.segments.partition_point(|segment| segment.base_offset <= ends.log_start).saturating_sub(1);
        let retained = |index: usize| {
            let (segment, next) = (&self.segments[index], self.segments.get(index + 1));
            // Records with old timestamps may follow newer ones in the bucket, which were all written before the closing.
            let closed = next.map_or(Timestamp(node.wall_ms), |next| next.created);
            let largest = segment.largest_timestamp();
            let largest_timestamp = if is_all_local { largest } else { largest.max(closed) };
            RetainedSegment {
                base_offset: segment.base_offset,
                size_bytes: segment.size_bytes.into(),
                largest_timestamp,
            }
        };
        let segments: Vec<_> = (first..self.segments.len()).map(retained).collect();
        let (log_start, log_end) = (ends.log_start, ends.log_end);
        let log = RetainedLog { segments: &segments, log_start, log_end, high_watermark, is_follower: false };
        let expired = retention::expired_count(&log, &self.policy.total, now_ms.map(Timestamp), self.held_from);
        let end = segments.get(expired).map_or(log_end, |kept| kept.base_offset);
        (expired > 0 && end > ends.tiered_start).then_some(end)
    }
}

/// The limits at which retention no longer waits for an upload. A retention below the lag limit never does.
fn with_slack(rules: &RetentionRules, slack_ms: i64) -> RetentionRules {
    let mut rules = *rules;
    if rules.retention_ms >= slack_ms / 2 {
        rules.retention_ms = rules.retention_ms.saturating_add(slack_ms);
    }
    if slack_ms > 0 {
        rules.retention_bytes = rules.retention_bytes.saturating_add(rules.retention_bytes / 8);
    }
    rules
}

#[cfg(test)]
mod tests;
