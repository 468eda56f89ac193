//! Code that consumer, share and streams groups have in common, like Kafka's package `modern`: member epochs, member
//! lookup, heartbeat errors, offset validation, and the pending records of an operation.

mod epoch;
mod heartbeat_error;
mod members;
mod metadata_hash;
mod offset_validation;
mod pending_records;

pub(crate) use epoch::{JOIN_EPOCH, LEAVE_EPOCH, MemberState, STATIC_LEAVE_EPOCH, is_time_for_target};
pub(crate) use heartbeat_error::{GroupType, HeartbeatError, RefusedHeartbeat};
pub(crate) use members::{HeartbeatSender, Members, ModernMember};
pub(crate) use metadata_hash::hash_topics;
pub(crate) use offset_validation::{EpochInfo, check_commit, check_fetch};
pub(crate) use pending_records::{GroupDraft, ModernGroup};
