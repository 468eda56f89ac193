//! Groups whose members agree among themselves: the coordinator gathers who is there, names a leader, carries its
//! assignment to the others, and notices who is gone. Kafka's `ClassicGroup` and the part of `GroupMetadataManager` that
//! moves it.

mod group;
mod group_context;
mod heartbeat;
mod join_group;
mod leave_group;
mod member;
mod rebalance;
mod replay;
mod sync_group;

pub(crate) use group::{CONSUMER, ClassicGroup, ClassicState, MemberError};
pub(crate) use group_context::GroupContext;
pub(crate) use heartbeat::HeartbeatError;
pub(crate) use join_group::{MEMBER_ID_REQUIRED_VERSION, random_uuid};
pub(crate) use leave_group::left;
pub(crate) use member::{Member, Protocol, millis};
pub(crate) use sync_group::{SyncError, contradicts};
