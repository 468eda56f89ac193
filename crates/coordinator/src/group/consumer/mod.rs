//! Consumer groups (KIP-848): the coordinator computes the assignment, and members converge on it through heartbeats.
//! This is Kafka's `ConsumerGroup` and the related part of `GroupMetadataManager`.

mod assignor;
mod config;
mod deletion;
mod describe;
mod group;
mod heartbeat;
mod heartbeat_validation;
mod member;
mod member_counts;
mod member_removal;
mod migration;
mod offset_validation;
mod reconciliation;
mod record;
mod record_helpers;
mod regex_subscription;
mod subscription;
mod target_assignment;

pub use assignor::Assignor;
pub use config::ConsumerGroupConfig;
pub use migration::MigrationPolicy;
pub use record::ConsumerChange;
pub use regex_subscription::{PatternMatches, UnresolvedPatterns};

pub(crate) use group::{ConsumerGroup, ConsumerGroupState};
pub(crate) use member::by_topic;
pub(crate) use member_removal::cancel_timers;
