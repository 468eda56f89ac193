//! What consumer groups, share groups and streams groups have in common (Kafka's package `modern`): the epochs of
//! members, the sender and the errors of a heartbeat, whose offsets count, and the changes of a group during one step.
//! Knows neither subscriptions nor tasks.

mod draft;
mod epoch;
mod offsets;
mod refusal;
mod roster;
mod topics;

pub(crate) use draft::{Draft, Recorded};
pub(crate) use epoch::{AWAY, JOINS, LEAVES, MemberState, is_time_for_target};
pub(crate) use offsets::{Standing, check_commit, check_fetch};
pub(crate) use refusal::{GroupType, HeartbeatError, RefusedHeartbeat};
pub(crate) use roster::{Enrolled, Roster, Sender};
pub(crate) use topics::hash_topics;
