//! What a controller needs to know of its node and its cluster when it starts.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use metadata::Image;
use metadata::configs::BrokerConfigs;
use protocol::{ErrorCode, MetadataRecord};
use record::BrokerId;

use crate::delegation_tokens::TokenOptions;

/// Checks new values for keys of this broker, which may change while it runs. A value of `None` removes the config; the
/// flag says that the values are for all brokers. Names are in Kafka's order, and the error is for the client. Only the
/// node can check them: it knows its listeners, directories and certificates.
pub type CheckBroker = dyn Fn(&Image, &[(&str, Option<&str>)], bool) -> Result<(), (ErrorCode, String)> + Send + Sync;

pub struct ControllerOptions {
    pub node_id: BrokerId,
    /// Whether this node may lead the quorum (`process.roles` has `controller`). Like Kafka's controllers, such a node ends at a
    /// committed record that does not fit: another node may decide better. A mere broker goes on without that record.
    pub is_controller: bool,
    pub defaults: TopicDefaults,
    pub placement: Placement,
    /// The values that this broker's configuration sets, by the brokers' own keys.
    pub broker_configs: BrokerConfigs,
    pub check_broker: Arc<CheckBroker>,
    /// The features that this node supports, with their levels. The quorum has `kraft.version`.
    pub features: Vec<(&'static str, RangeInclusive<i16>)>,
    /// The first records of a new cluster: levels of features, and credentials. Empty if the operator has chosen nothing.
    pub bootstrap_records: Vec<MetadataRecord>,
    pub times: ControllerTimeouts,
    pub tokens: TokenOptions,
    pub snapshots: SnapshotPolicy,
    /// Most requests that may wait for a decision; further callers wait.
    pub requests_max: usize,
}

impl ControllerOptions {
    /// The value of `min.insync.replicas` in this broker's configuration, for a cluster that has not agreed on one.
    pub fn min_isr(&self) -> String {
        self.broker_configs.value("min.insync.replicas").unwrap_or("1").to_owned()
    }
}

#[derive(Clone, Copy, Debug)]
pub struct TopicDefaults {
    /// `num.partitions`
    pub partitions: i32,
    /// `default.replication.factor`
    pub replication_factor: i16,
    /// `delete.topic.enable`
    pub delete_enabled: bool,
}

/// `ottla.replica.placement`
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Placement {
    /// Kafka's placement: it respects racks, and each round begins elsewhere.
    #[default]
    RackAware,
    /// Partition i is led by broker i mod n, and its replica j is on broker (i + j) mod n: the same on each run.
    RoundRobin,
}

#[derive(Clone, Copy, Debug)]
pub struct ControllerTimeouts {
    /// `broker.session.timeout.ms`: a broker that is silent for longer is fenced.
    pub session_max: Duration,
    /// `metadata.max.idle.interval.ms`: after this time without a record the log gets an empty one, which shows all
    /// nodes that the quorum lives. `None`: never. A node that is alone needs none.
    pub idle_max: Option<Duration>,
    /// `leader.imbalance.check.interval.seconds`: how often partitions are given back to their preferred leaders.
    /// `None`: only on request (`auto.leader.rebalance.enable`).
    pub rebalance_interval: Option<Duration>,
    /// `ottla.leader.election.wait.ms`: how long a partition without a leader waits for absent replicas.
    pub election_wait: Duration,
    /// `unclean.leader.election.interval.ms`
    pub unclean_election_interval: Duration,
    /// `delegation.token.expiry.check.interval.ms`
    pub token_check_interval: Duration,
}

/// When the log gets a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotPolicy {
    /// `metadata.log.max.record.bytes.between.snapshots`
    pub after_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`. `None`: no snapshot is taken because of time alone.
    pub after: Option<Duration>,
}

impl Default for ControllerTimeouts {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            session_max: Duration::from_secs(9),
            idle_max: Some(Duration::from_millis(500)),
            rebalance_interval: Some(Duration::from_secs(300)),
            election_wait: Duration::from_secs(15),
            unclean_election_interval: Duration::from_secs(300),
            token_check_interval: Duration::from_secs(3600),
        }
    }
}

impl Default for SnapshotPolicy {
    /// Kafka's defaults.
    fn default() -> Self {
        Self { after_bytes: 20 * 1024 * 1024, after: Some(Duration::from_secs(3600)) }
    }
}
