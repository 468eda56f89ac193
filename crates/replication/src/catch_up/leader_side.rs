//! The leader's side of throttles and catch-up: which limits apply when a follower reads a partition. They hold for any
//! follower, also one of Kafka, since the leader only responds later or with fewer records.
use env::Instant;
use planted_bugs::planted;
use record::{BrokerId, Offset};
use storage::Slice;

use super::tuning::FAR_BYTES;
use super::{Applicable, ColdPages, ReplicationLimits, Side};
use crate::Partition;
use crate::leader::FollowerStanding;

/// What a leader keeps about a follower that is behind.
#[derive(Clone, Debug, Default)]
pub(crate) struct CopyProgress {
    /// When the follower was last sent records, and the size of the leader's log then.
    sent: Option<(Instant, u64)>,
    /// Once a read has missed the page cache, the later ones count as cold too: the kernel has only read them ahead.
    cold: Option<ColdPages>,
}

/// How a leader treats one partition of a follower's Fetch.
#[derive(Clone, Copy, Debug, Default)]
pub struct FollowerRead {
    pub limits: Applicable,
    /// Whether the high watermark waits for the follower. `None` if it is in the ISR.
    pub is_awaited: Option<bool>,
}

impl Partition {
    /// Decides which limits apply to a follower that fetches from the offset `from`. `is_catch_up` says whether the
    /// Fetch comes from a catch-up fetcher, whose reads are paced even if the partition is small.
    #[inline]
    pub fn follower_read(&self, follower: BrokerId, from: Offset, is_catch_up: impl FnOnce() -> bool) -> FollowerRead {
        let listed = Applicable { is_listed: self.is_leader_throttled(), ..Applicable::default() };
        let Some(FollowerStanding { is_awaited, is_needed, lacks_replica }) = self.standing_outside_isr(follower, from)
        else {
            return FollowerRead { limits: listed, is_awaited: None };
        };
        let is_behind = !is_awaited;
        planted!(ThrottleCountingFollower => let is_behind = true);
        let is_paced = is_behind && !is_needed && (is_catch_up() || self.bytes_from(from) > FAR_BYTES);
        let limits = Applicable { is_behind, is_paced, is_urgent: is_paced && lacks_replica, ..listed };
        FollowerRead { limits, is_awaited: Some(is_awaited) }
    }

    /// Estimates the bytes from an offset to the end of the log, by the mean size of a record.
    fn bytes_from(&self, from: Offset) -> u64 {
        let log = self.log();
        let ends = log.ends();
        let share = (ends.log_end - from.max(ends.log_start)) as f64 / (ends.log_end - ends.log_start).max(1) as f64;
        (log.size_bytes() as f64 * share) as u64
    }

    /// Notes that a follower's read has needed the disk, if it has. Must be called before the slices are sent.
    pub fn note_cold_read(&self, follower: BrokerId, slices: &[Slice]) {
        let is_cold = |slice: &Slice| match slice {
            Slice::File(slice) => {
                let last = slice.position + slice.size_bytes.saturating_sub(1) as u64;
                slice.is_checked || !matches!(slice.file.read_cached_at(&mut [0], last), Ok(Some(_)))
            }
            Slice::Memory(_) => false,
        };
        if slices.iter().any(is_cold) {
            self.with_copy_progress(follower, |progress| _ = progress.cold.get_or_insert_default());
        }
    }
}

impl ReplicationLimits {
    /// Charges the records from the offset `from` that a response sends to a follower.
    pub fn sent(&self, partition: &Partition, follower: BrokerId, limits: Applicable, from: Offset, bytes: u64) {
        let now = self.clock.now();
        self.copied(Side::Leader, limits, bytes, now);
        if !limits.is_behind {
            return;
        }
        let size_bytes = partition.log().size_bytes();
        let before = partition.with_copy_progress(follower, |progress| {
            if let Some(cold) = &mut progress.cold {
                cold.copied(partition, from, bytes);
            }
            progress.sent.replace((now, size_bytes))
        });
        if let Some((at, size_then)) = before.flatten() {
            self.written(Side::Leader, limits, size_bytes.saturating_sub(size_then), at, now);
        }
    }
}
