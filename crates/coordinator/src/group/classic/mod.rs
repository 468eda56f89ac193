//! Classic groups, whose members compute the assignment themselves. The coordinator tracks membership, picks a leader
//! and passes its assignment on to the others. This is Kafka's `ClassicGroup` and the related part of
//! `GroupMetadataManager`.

mod group;
mod group_context;
mod heartbeat;
mod join_group;
mod leave_group;
mod member;
mod rebalance;
mod rebalance_causes;
mod replay;
mod sync_group;

pub(crate) use group::{CONSUMER, ClassicGroup, ClassicState, MemberError};
pub(crate) use group_context::GroupContext;
pub(crate) use heartbeat::HeartbeatError;
pub(crate) use join_group::{MEMBER_ID_REQUIRED_VERSION, random_uuid};
pub(crate) use leave_group::left;
pub(crate) use member::{Member, Protocol, millis};
pub(crate) use sync_group::{SyncError, contradicts};
