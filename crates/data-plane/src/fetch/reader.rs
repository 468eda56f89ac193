//! The sender of a Fetch, a consumer or a follower, and how far and how much it may read.
use broker_services::fetch_session::{AclsVersion, Viewpoint};
use broker_services::table_host::TABLE_WRITER_REPLICA_ID;
use metadata::Image;
use protocol::fetch_request::FetchRequestView;
use record::{BrokerId, Offset};
use replication::fetch_watch::Interest;
use replication::partition::{Fetched, Visibility};

use super::replica_selection::{self, ReplicaSelection};
use crate::request_context::Call;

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
    /// A table's writer reads like a consumer, but like a follower it needs ClusterAction and has no client quota.
    pub is_broker: bool,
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
        let is_broker = follower.is_some() || replica_id == TABLE_WRITER_REPLICA_ID;
        let selection = match visibility {
            _ if is_broker => None,
            Visibility::Committed | Visibility::Uncommitted => ReplicaSelection::of(call, request.rack_id),
            Visibility::Debugging | Visibility::Replica(_) => None,
        };
        let quota_bytes_max = if is_broker { usize::MAX } else { call.fetch_bytes_max() };
        let settings = &call.broker.settings;
        let bytes_max = (request.max_bytes.max(0) as usize).min(settings.fetch_bytes_max).min(quota_bytes_max);
        Self {
            visibility,
            follower,
            is_broker,
            selection,
            bytes_min: (request.min_bytes.max(0) as usize).min(bytes_max),
            bytes_max,
        }
    }

    /// Returns the offset up to which this reader may read.
    pub fn visible_end(&self, fetched: &Fetched) -> Offset {
        match self.visibility {
            Visibility::Committed => fetched.last_stable_offset,
            Visibility::Uncommitted => fetched.high_watermark,
            Visibility::Debugging | Visibility::Replica(_) => fetched.log_end,
        }
    }

    pub fn viewpoint(&self, call: &Call, image: &Image) -> Viewpoint {
        let (peer, replicas) = (&call.peer, &call.broker.replicas);
        let interest = match (self.visibility, self.follower) {
            (Visibility::Committed | Visibility::Uncommitted, _) => Interest::Commits,
            (_, Some(Follower { serves_consumers: false, .. })) => Interest::Appends,
            _ => Interest::AppendsAndCommits,
        };
        let authorization = |_| (peer.principal.clone(), peer.address.ip(), AclsVersion(image.acls.clone()));
        Viewpoint {
            visibility: self.visibility,
            interest,
            broker_epochs: self.follower.map(|follower| (follower.broker_epoch, replicas.broker_epoch(follower.id))),
            authorization: call.broker.authorizer.as_ref().map(authorization),
            rack: self.selection.as_ref().map(|selection| (selection.followers_in_rack.clone(), selection.is_leaving)),
            offline_directories: replicas.directories().offline_count(),
        }
    }
}
