//! Keeps a node's metadata current while its disk is stuck. The voter cannot fetch normally, since its fetch offset
//! claims durability, but its broker must still learn of leader changes. So it fetches without a replica id, which the
//! leader does not count (`LeaderState.updateReplicaState`). This ends at the next election, which needs a sync.
use env::Instant;
use protocol::Uuid;
use record::BrokerId;

use super::RaftStateMachine;
use super::request_tracker::RequestKind;
use crate::kraft::replica::ReplicaKey;

/// Fetching stops when this many unsynced records wait in memory. An idle cluster writes that many in 14 hours.
const UNSYNCED_RECORDS_MAX: i64 = 100_000;

impl RaftStateMachine {
    pub fn is_disk_stuck(&self) -> bool {
        self.is_disk_stuck
    }

    pub fn set_disk_stuck(&mut self, is_stuck: bool, now: Instant) {
        self.is_disk_stuck = is_stuck;
        self.poll(now);
    }

    /// Whether this replica may fetch although its log is not synced.
    pub(super) fn may_read_ahead(&self) -> bool {
        self.is_disk_stuck && self.log.end - self.log.durable_end < UNSYNCED_RECORDS_MAX
    }

    /// The replica key to send in a request. A fetch that the leader must not count is anonymous.
    pub(super) fn sender_of(&self, request: RequestKind) -> ReplicaKey {
        let must_not_count = request == RequestKind::Fetch && (!self.may_fetch() || self.recovers_epoch());
        match must_not_count || request == RequestKind::EpochQuery {
            true => ReplicaKey::new(BrokerId::NONE, Uuid::ZERO),
            false => self.config.own.key,
        }
    }
}
