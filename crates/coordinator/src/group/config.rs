//! The `group.*` and `offsets.*` configs that the group coordinator uses, with Kafka 4.4's defaults
//! (`GroupCoordinatorConfig`). The configs of the offsets topic itself are handled by the server.

use std::time::Duration;

use record::BrokerId;

use super::{ConsumerGroupConfig, ShareGroupConfig, StreamsGroupConfig};

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GroupConfig {
    pub consumer: ConsumerGroupConfig,
    /// Whether `group.coordinator.rebalance.protocols` includes `consumer`.
    pub serves_consumer_protocol: bool,
    /// Whether `group.coordinator.rebalance.protocols` includes `streams`.
    pub serves_streams_protocol: bool,
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for more members after its first.
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`
    pub members_max: usize,
    /// The id of this broker, used to look up its dynamic configs.
    pub node_id: BrokerId,
    /// `offset.metadata.max.bytes`, which Kafka counts in UTF-16 code units.
    pub offset_metadata_max: usize,
    /// `offsets.commit.timeout.ms`: how long a response waits for its records to be committed.
    pub commit_timeout: Duration,
    /// `offsets.retention.check.interval.ms`
    pub retention_check_interval: Duration,
    /// `offsets.retention.minutes`
    pub retention: Duration,
    /// `group.max.session.timeout.ms`
    pub session_timeout_max: Duration,
    /// `group.min.session.timeout.ms`
    pub session_timeout_min: Duration,
    pub share: ShareGroupConfig,
    pub streams: StreamsGroupConfig,
    /// The maximum number of pending requests per partition. Kafka has no such config.
    pub pending_requests_max: usize,
}

impl Default for GroupConfig {
    fn default() -> GroupConfig {
        GroupConfig {
            consumer: ConsumerGroupConfig::default(),
            serves_consumer_protocol: true,
            serves_streams_protocol: true,
            initial_rebalance_delay: Duration::from_secs(3),
            members_max: i32::MAX as usize,
            node_id: BrokerId(-1),
            offset_metadata_max: 4096,
            commit_timeout: Duration::from_secs(5),
            retention_check_interval: Duration::from_secs(600),
            retention: Duration::from_secs(7 * 24 * 3600),
            session_timeout_max: Duration::from_secs(1800),
            session_timeout_min: Duration::from_secs(6),
            share: ShareGroupConfig::default(),
            streams: StreamsGroupConfig::default(),
            pending_requests_max: 100_000,
        }
    }
}

impl GroupConfig {
    /// The config for development mode, which has no initial rebalance delay.
    pub fn dev() -> GroupConfig {
        GroupConfig { initial_rebalance_delay: Duration::ZERO, ..GroupConfig::default() }
    }
}
