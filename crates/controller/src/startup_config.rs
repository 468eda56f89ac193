//! The configuration that a controller is started with.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use env::tls::Secret;
use metadata::Image;
use metadata::configs::BrokerConfigs;
use protocol::{ErrorCode, MetadataRecord};
use record::BrokerId;

/// Validates changes of dynamic broker configs, which only the node can do since it knows its listeners, directories
/// and certificates. A value of `None` deletes a config, and the flag marks cluster-wide defaults. Names are in Kafka's
/// hash map order, and the error goes to the client.
pub type CheckBroker = dyn Fn(&Image, &[(&str, Option<&str>)], bool) -> Result<(), (ErrorCode, String)> + Send + Sync;

pub struct ControllerOptions {
    pub node_id: BrokerId,
    /// Whether `process.roles` includes `controller`. As in Kafka, a controller halts when a committed record fails to
    /// replay, whereas a broker-only node skips the record.
    pub is_controller: bool,
    /// Whether this node has `ottla.link.config.dir`.
    pub may_link: bool,
    pub defaults: TopicDefaults,
    pub placement: Placement,
    /// The broker configs that this node's static configuration sets.
    pub broker_configs: BrokerConfigs,
    pub check_broker: Arc<CheckBroker>,
    /// The features and levels that this node supports, except for `kraft.version`, which the Raft layer manages.
    pub features: Vec<(&'static str, RangeInclusive<i16>)>,
    /// The bootstrap records of a new cluster: feature levels and SCRAM credentials. Empty means the defaults.
    pub bootstrap_records: Vec<MetadataRecord>,
    pub times: ControllerTimeouts,
    pub tokens: TokenOptions,
    pub snapshots: SnapshotPolicy,
    /// The capacity of the request queue. Further callers wait.
    pub requests_max: usize,
}

impl ControllerOptions {
    /// This node's static `min.insync.replicas`, for a cluster that has no cluster-wide value yet.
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

/// The replica placement strategy, set by `ottla.replica.placement`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Placement {
    /// Kafka's striped placement, which is rack-aware and starts at a random broker.
    #[default]
    RackAware,
    /// Deterministic placement: replica j of partition i is on broker (i + j) mod n, and replica 0 leads.
    RoundRobin,
}

#[derive(Clone, Copy, Debug)]
pub struct ControllerTimeouts {
    /// `broker.session.timeout.ms`: a broker that sends no heartbeat for this long is fenced.
    pub session_max: Duration,
    /// `metadata.max.idle.interval.ms`: after this time without a record, a NoOpRecord shows all nodes that the quorum
    /// is alive. `None` disables it, and a single node writes none.
    pub idle_max: Option<Duration>,
    /// `leader.imbalance.check.interval.seconds`, or `None` if `auto.leader.rebalance.enable` is false.
    pub rebalance_interval: Option<Duration>,
    /// `ottla.leader.election.wait.ms`: how long the election for a leaderless partition waits for offline replicas.
    pub election_wait: Duration,
    /// `unclean.leader.election.interval.ms`
    pub unclean_election_interval: Duration,
    /// `delegation.token.expiry.check.interval.ms`
    pub token_check_interval: Duration,
}

/// When a snapshot of the metadata log is taken.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotPolicy {
    /// `metadata.log.max.record.bytes.between.snapshots`
    pub after_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`. `None` disables time-based snapshots.
    pub after: Option<Duration>,
}

impl Default for ControllerTimeouts {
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
    fn default() -> Self {
        Self { after_bytes: 20 * 1024 * 1024, after: Some(Duration::from_secs(3600)) }
    }
}

/// The `delegation.token.*` configs.
#[derive(Clone, Debug)]
pub struct TokenOptions {
    /// `delegation.token.secret.key`. Without it, delegation tokens are disabled.
    pub key: Option<Secret>,
    /// `delegation.token.max.lifetime.ms`
    pub lifetime_max_ms: i64,
    /// `delegation.token.expiry.time.ms`
    pub renewal_ms: i64,
}

impl Default for TokenOptions {
    fn default() -> Self {
        const DAY_MS: i64 = 24 * 60 * 60 * 1000;
        Self { key: None, lifetime_max_ms: 7 * DAY_MS, renewal_ms: DAY_MS }
    }
}
