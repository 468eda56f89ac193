//! The sender of a Fetch, a consumer or a follower, and how far and how much it may read.
use protocol::fetch_request::FetchRequestView;
use record::{BrokerId, Offset};
use replication::partition::{Fetched, ReplicaEnds, Visibility};
use replication::purgatory::WaitCondition;

use super::replica_selection::{self, ReplicaSelection};
use crate::broker_apis::request_context::Call;

/// The replica id of Kafka's debugging consumer, which reads up to the log end offset.
const DEBUGGING_REPLICA_ID: i32 = -2;

/// The follower broker that has sent a Fetch.
#[derive(Clone, Copy, Debug)]
pub struct Follower {
    pub id: BrokerId,
    /// The follower's broker epoch, or -1 before Fetch version 15.
    pub broker_epoch: i64,
    /// Whether consumers may read from the follower, so that its Fetch ends when the high watermark advances.
    pub serves_consumers: bool,
}

/// The consumer or follower that fetches, with its isolation level and byte limits.
pub struct Reader {
    pub visibility: Visibility,
    pub follower: Option<Follower>,
    /// It is set for a consumer that may read from followers.
    pub selection: Option<Box<ReplicaSelection>>,
    pub bytes_min: usize,
    pub bytes_max: usize,
}

impl Reader {
    pub fn of(call: &Call, request: &FetchRequestView<'_>) -> Self {
        let (replica_id, broker_epoch) = match call.version {
            15.. => (request.replica_state.replica_id, request.replica_state.replica_epoch),
            _ => (request.replica_id, -1),
        };
        let visibility = match replica_id {
            DEBUGGING_REPLICA_ID => Visibility::Debugging,
            follower @ 0.. => Visibility::Replica(BrokerId(follower)),
            _ if request.isolation_level == 1 => Visibility::Committed,
            _ => Visibility::Uncommitted,
        };
        let follower = (replica_id >= 0).then_some(BrokerId(replica_id)).map(|id| Follower {
            id,
            broker_epoch,
            serves_consumers: replica_selection::may_serve_consumers(&call.broker, id),
        });
        let selection = match visibility {
            Visibility::Committed | Visibility::Uncommitted => ReplicaSelection::of(call, request.rack_id),
            Visibility::Debugging | Visibility::Replica(_) => None,
        };
        let quota_bytes_max = if follower.is_some() { usize::MAX } else { call.fetch_bytes_max() };
        let settings = &call.broker.settings;
        let bytes_max = (request.max_bytes.max(0) as usize).min(settings.fetch_bytes_max).min(quota_bytes_max);
        Self {
            visibility,
            follower,
            selection,
            bytes_min: (request.min_bytes.max(0) as usize).min(bytes_max),
            bytes_max,
        }
    }

    /// Returns the end that this reader waits on: the log end offset for a follower, else the high watermark.
    pub fn seen(&self, fetched: &Fetched) -> Offset {
        if self.follower.is_some() { fetched.log_end } else { fetched.high_watermark }
    }

    pub fn end_of(&self, ends: &ReplicaEnds) -> Offset {
        if self.follower.is_some() { ends.log_end } else { ends.high_watermark }
    }

    pub fn more(&self, seen: Offset) -> WaitCondition {
        if self.follower.is_some() {
            WaitCondition::Appended(seen.next())
        } else {
            WaitCondition::Committed(seen.next())
        }
    }
}
