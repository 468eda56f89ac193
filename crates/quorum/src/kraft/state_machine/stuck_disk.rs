//! A voter whose disk is stuck must not fetch, since its fetch says what it has synced. But its broker must still learn that
//! others lead its partitions now. So it reads on as a consumer would, without a replica id: no leader counts such a fetch
//! (`LeaderState.updateReplicaState`). This ends with the next election, whose vote cannot be saved.
use env::Instant;
use protocol::Uuid;
use record::BrokerId;

use super::RaftStateMachine;
use super::request_tracker::RequestKind;
use crate::kraft::replica::ReplicaKey;

/// Reading stops when this many records wait in memory for the disk. An idle cluster writes them in 14 hours.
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

    /// The replica that a request names as its sender.
    pub(super) fn sender_of(&self, request: RequestKind) -> ReplicaKey {
        match request == RequestKind::Fetch && !self.may_fetch() {
            true => ReplicaKey::new(BrokerId::NONE, Uuid::ZERO),
            false => self.config.own.key,
        }
    }
}
