//! The `Broker` struct, which gives request handlers the metadata, replicas and coordinators of this node.
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use controller::ControllerHandle;
use env::Env;
use env::tls::Secret;
use metadata::{Endpoint, Image, Topic};
use network::audit_events::Audit;
use network::error_counts::ErrorCounts;
use network::handler_memory::HandlerMemory;
use network::quotas::Quotas;
use network::request_times::RequestTimes;
use network::response_memory::ResponseMemory;
use private_api::catalog_endpoint::CatalogEndpoint;
use private_api::console_logins::{ConsoleLogin, FindConsoleLogin};
use protocol::ErrorCode;
use quorum::kraft::Quorum;
use record::BrokerId;
use replication::{Partition, Replicas};

use crate::activity::Activity;
use crate::authorizer::Authorizer;
use crate::auto_topic_creation::{AutoCreation, InternalTopics};
use crate::channels::controller_channel::ControllerChannel;
use crate::client_telemetry::Telemetry;
use crate::fetch_session::FetchSessions;
use crate::group_coordinator::GroupCoordinators;
use crate::group_lag::state::LagMonitor;
use crate::health_queries::HealthQueriesRef;
use crate::link_queries::LinkQueries;
use crate::logging_rate_limit::LogLimit;
use crate::producer_ids::ProducerIds;
use crate::record_search::SearchQueue;
use crate::registry::RegistryService;
use crate::request_sender::Peer;
use crate::runtime_log_levels::Loggers;
use crate::share::coordinator::ShareCoordinators;
use crate::share::latest_offsets::LatestOffsets;
use crate::share::partitions::SharePartitions;
use crate::share::persister::SharePersister;
use crate::share::sessions::ShareSessions;
use crate::state_creators::StateCreators;
use crate::suspected_dead_brokers::SuspectedBrokers;
use crate::transactions::{LateTransactions, MarkerWriter, TransactionCoordinators};

pub struct Broker {
    pub env: Env,
    pub node_id: BrokerId,
    pub cluster_id: String,
    /// This node's view of the cluster metadata, and its controller while that is the active one.
    pub controller: ControllerHandle,
    pub controller_channel: Arc<ControllerChannel>,
    pub quorum: Quorum,
    pub replicas: Arc<Replicas>,
    /// It is `None` on a broker without `ottla.tier.url`.
    pub tiering: Option<Arc<replication::tiering::Tiering>>,
    /// It is `None` on a broker without `ottla.tier.url`.
    pub tables: Option<Arc<table_writer::Tables>>,
    /// The ACL authorizer. If there is none, all requests are allowed.
    pub authorizer: Option<Arc<Authorizer>>,
    pub audit: Option<Arc<dyn Audit>>,
    pub groups: GroupCoordinators,
    pub group_lag: LagMonitor,
    pub transactions: TransactionCoordinators,
    pub marker_writer: Arc<MarkerWriter>,
    pub share_partitions: SharePartitions,
    pub share_persister: SharePersister,
    pub share_sessions: ShareSessions<Peer>,
    pub share_coordinators: ShareCoordinators,
    pub latest_offsets: LatestOffsets,
    pub health: Arc<HealthQueriesRef>,
    /// It is set when this broker's console starts.
    pub console_logins: OnceLock<ConsoleLogins>,
    /// It is set when this broker's console starts.
    pub catalog_endpoint: OnceLock<CatalogEndpoint>,
    /// It is set when the broker's services are created. The reference is weak, since the links refer to the broker.
    pub links: OnceLock<Weak<dyn LinkQueries>>,
    pub loggers: Arc<Loggers>,
    pub fetch_sessions: FetchSessions,
    pub searches: SearchQueue,
    pub registry: Arc<RegistryService>,
    pub handler_memory: Arc<HandlerMemory>,
    pub response_memory: Arc<ResponseMemory>,
    pub producer_ids: Arc<ProducerIds>,
    pub late_transactions: LateTransactions,
    pub producer_creators: StateCreators,
    pub client_state_log_limit: LogLimit,
    pub quotas: Arc<Quotas>,
    pub telemetry: Arc<Telemetry>,
    pub auto_creation: AutoCreation,
    pub suspected_brokers: Arc<SuspectedBrokers>,
    /// Request latencies, indexed by the position of the API in the table of served APIs.
    pub request_times: RequestTimes,
    /// Error codes in responses, indexed by the position of the API in the table of served APIs.
    pub error_counts: ErrorCounts,
    pub activity: Activity,
    pub settings: Settings,
}

/// Finds a login that this broker's console keeps.
pub type ConsoleLogins = Box<dyn Fn(&FindConsoleLogin) -> Option<ConsoleLogin> + Send + Sync>;

/// The broker configs that request handlers need.
#[derive(Clone, Debug)]
pub struct Settings {
    pub auto_create_topics: bool,
    pub internal_topics: InternalTopics,
    /// `delegation.token.secret.key`
    pub token_key: Option<Secret>,
    /// `add.partitions.to.txn.retry.backoff.ms`
    pub add_partitions_retry_backoff: Duration,
    /// `add.partitions.to.txn.retry.backoff.max.ms`
    pub add_partitions_retry_max: Duration,
    /// `fetch.max.bytes`
    pub fetch_bytes_max: usize,
    /// `max.request.partition.size.limit`
    pub request_partitions_max: usize,
    /// `replica.selector.class`
    pub replica_selector: Option<ReplicaSelector>,
}

/// How leaders choose the replica that a consumer reads from (KIP-392).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ReplicaSelector {
    /// A Java class that only Kafka's brokers can run. They may send any consumer to this broker, which chooses nobody.
    Other,
    RackAware,
}

/// The advertised address and the rack of a broker.
pub struct NodeAddress {
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
}

impl Broker {
    #[inline]
    pub fn image(&self) -> Arc<Image> {
        self.controller.image()
    }

    /// Returns the metadata image, after a short wait for new leaders if a broker is suspected to have died. `concerns`
    /// tells whether the suspected brokers matter to the request.
    pub async fn settled_image(&self, concerns: impl Fn(&Image, &dyn Fn(BrokerId) -> bool) -> bool) -> Arc<Image> {
        self.suspected_brokers.settled(&*self.env.clock, || self.image(), concerns).await
    }

    /// Wakes the coordinators that have missed a wake-up, and logs those that make no progress.
    pub fn check_coordinators(&self) {
        self.groups.check_progress();
        self.share_coordinators.check_progress();
        self.transactions.check_progress();
    }

    pub fn check_late_transactions(&self) {
        self.late_transactions.check(&self.replicas, self.transactions.timeout_max(), self.env.clock.now());
    }

    pub fn late_transaction_notice(&self) -> Option<String> {
        self.late_transactions.notice(&self.replicas, self.transactions.timeout_max(), self.env.clock.now())
    }

    /// Describes the coordinators that have work and make no progress.
    pub fn coordinator_notices(&self) -> impl Iterator<Item = String> {
        let of_hosts = [self.groups.notice(), self.share_coordinators.notice(), self.transactions.notice()];
        let of_topics = self.auto_creation.notices(&self.image(), &self.settings.internal_topics, self.env.clock.now());
        of_hosts.into_iter().flatten().chain(of_topics)
    }

    pub fn links(&self) -> Option<Arc<dyn LinkQueries>> {
        self.links.get()?.upgrade()
    }

    /// Describes the transactions whose markers cannot be written.
    pub fn stalled_transactions_notice(&self) -> Option<String> {
        self.marker_writer.notice()
    }

    /// Returns this broker's broker epoch, or -1 before it is registered.
    pub fn epoch(&self) -> i64 {
        self.image().brokers.find(self.node_id).map_or(-1, |broker| broker.epoch)
    }

    /// Returns the address that a broker advertises for this listener.
    pub fn endpoint_of(&self, node: BrokerId, listener: &str) -> Option<NodeAddress> {
        let image = self.image();
        let broker = image.brokers.find(node)?;
        let Endpoint { host, port, .. } = broker.endpoint(listener)?.clone();
        Some(NodeAddress { host, port: port.into(), rack: broker.rack.clone() })
    }

    /// Returns the local replica of a partition, or the error code if the partition is unknown or not hosted here.
    pub fn partition(&self, topic: &str, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        let image = self.image();
        let topic = image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.partition_of(topic, index)
    }

    /// Like `partition`, for a topic that has already been looked up in the metadata.
    #[inline]
    pub fn partition_of(&self, topic: &Topic, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        topic.partitions.find(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.replica_of(topic, index)
    }

    /// Like `replica`, but never of a later topic of the same name. The replicas may be ahead of the caller's metadata.
    #[inline]
    pub fn replica_of(&self, topic: &Topic, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        let replica = self.replica(&topic.name, index)?;
        if replica.topic_id() == topic.id { Ok(replica) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    /// Returns the local replica of a partition (`ReplicaManager.getPartitionOrError`).
    #[inline]
    pub fn replica(&self, topic: &str, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        match self.replicas.partition(topic, index) {
            None => Err(ErrorCode::NotLeaderOrFollower),
            Some(partition) if partition.is_offline() => Err(ErrorCode::KafkaStorageError),
            Some(partition) => Ok(partition),
        }
    }
}
