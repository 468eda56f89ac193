//! How far share groups are with the records of each partition (KIP-932), as Kafka 4.4's share coordinator keeps it for the
//! leaders of these partitions. One [`ShareStateShard`] is one partition of `__share_group_state`. Knows no group and no member:
//! only who may write.
mod api;
mod batch_combiner;
mod config;
mod key;
mod periodic_tasks;
mod record;
mod request_handlers;
mod shard;
mod state_machine;

pub use api::{
    ReadState, ShareStateError, ShareStateRequest, ShareStateResponse, StateOperation, StateSummary, WriteState,
};
pub use batch_combiner::StateBatch;
pub use config::ShareStateConfig;
pub use key::ShareKey;
pub use record::{ShareStateRecord, Snapshot, StateChange, Update};
pub use shard::{Responses, ShareStateShard};
