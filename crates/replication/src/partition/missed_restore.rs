//! Keeps a log out of the ISR that has taken a trim and missed its restore, such as a disk's snapshot or a stray that is
//! moved back. A deleted topic also returns without a trim that the bucket had not followed. As the leader such a log would
//! pass its log start offset on to all replicas. So its leader responds with OFFSET_OUT_OF_RANGE, and it is copied again.
use std::sync::atomic::{AtomicI32, Ordering};

use record::{LeaderEpoch, Offset};

use super::{FetchPosition, Partition, Role};
use crate::damaged_replicas::is_damaged;
use crate::leader::FollowerFetch;

#[derive(Default)]
pub(super) struct LastRestore {
    /// The first leader epoch after it, or 0 if the partition has had none.
    next_epoch: AtomicI32,
}

impl Partition {
    pub(crate) fn note_last_restore(&self, next_epoch: Option<LeaderEpoch>) {
        self.tier.last_restore.next_epoch.store(next_epoch.map_or(0, |epoch| epoch.0), Ordering::Release);
    }

    /// Whether the leader must refuse this Fetch. A damaged one does not, since it may need the follower's records.
    #[inline]
    pub fn has_follower_missed_restore(
        &self,
        fetch: &FollowerFetch,
        last_epoch: Option<LeaderEpoch>,
        start: Offset,
    ) -> bool {
        fetch.log_start > start && self.precedes_restore(last_epoch) && self.is_returning(fetch) && !is_damaged(self)
    }

    /// Whether this follower must be copied again, after its leader has refused this position.
    pub(crate) fn has_missed_restore(&self, position: &FetchPosition, leader_start: Offset) -> bool {
        position.log_start > leader_start && self.precedes_restore(position.last_epoch) && !self.is_electable()
    }

    /// A log with later records has passed this check, so it is its own retention that has put it ahead of its leader.
    fn precedes_restore(&self, last_epoch: Option<LeaderEpoch>) -> bool {
        last_epoch.map_or(0, |epoch| epoch.0.max(0)) < self.tier.last_restore.next_epoch.load(Ordering::Acquire)
    }

    fn is_returning(&self, fetch: &FollowerFetch) -> bool {
        matches!(&*self.role.lock(), Role::Leader(leader) if leader.is_returning(fetch))
    }
}
