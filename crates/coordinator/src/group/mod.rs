//! The group coordinator of Kafka 4.4: membership, assignments and committed offsets. In a classic group the members
//! compute the assignment; in a consumer group (KIP-848), share group (KIP-932) or streams group (KIP-1071) the
//! coordinator does. One [`GroupShard`] serves one partition of `__consumer_offsets`.

mod admin;
mod api;
mod classic;
mod config;
mod consumer;
mod dynamic_configs;
mod error_responses;
mod link_holds;
mod memory;
mod modern;
mod monitoring_summaries;
mod offsets;
mod partitioner;
mod rebalances;
mod record;
mod shard;
mod share;
mod state_machine;
mod streams;

pub use api::{Caller, GroupRequest, GroupResponse, VisibleTopics};
pub use config::GroupConfig;
pub use consumer::{
    Assignor, ConsumerChange, ConsumerGroupConfig, MigrationPolicy, PatternMatches, UnresolvedPatterns,
};
pub use monitoring_summaries::{CommittedOffset, GroupState, GroupSummary};
pub use offsets::DeletedTopic;
pub use partitioner::partition_for;
pub use rebalances::topic_changes;
pub use record::{GroupRecord, ReplayError, Replayed, TransactionalProducer};
pub use shard::{GroupShard, Responses};
pub use share::{
    ShareChange, ShareGroupConfig, ShareGroupRequest, ShareGroupResponse, ShareInitialization, SharePartitions,
};
pub use streams::{StreamsChange, StreamsGroupConfig, StreamsHeartbeat};

pub(crate) use classic::ClassicGroup;
pub(crate) use consumer::ConsumerGroup;
pub(crate) use record::{key, read};
pub(crate) use state_machine::{Groups, Timer};
pub(crate) use streams::{StreamsGroup, StreamsGroups};
