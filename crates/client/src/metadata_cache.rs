//! Caches a cluster's metadata, and keeps one connection per broker and purpose. The metadata is refreshed only when
//! the caller requests it, since the caller is the first to notice that it is stale.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use connections::{Address, CallError, Connection, ConnectionOptions, first_success};
use env::Env;
use env::collections::{ColdSort, Collect};
use env::sync::Mutex;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::metadata_response::MetadataResponse;
use protocol::{ApiKey, ErrorCode, Uuid};
use record::TopicPartition;
use tokio::sync::Mutex as AsyncMutex;

/// A client of one cluster. Clones are cheap, and share the connections and the metadata cache.
#[derive(Clone)]
pub struct Client {
    shared: Arc<ClientState>,
}

struct ClientState {
    env: Env,
    bootstrap: Vec<Address>,
    /// Whether this client runs inside the broker that `bootstrap` names, which is then always the first choice.
    is_inside_broker: bool,
    options: ConnectionOptions,
    cluster: Mutex<Arc<Cluster>>,
    // The connection pool, with at most one connection per broker address and purpose.
    connections: Mutex<BTreeMap<(Address, Purpose), ConnectionSlot>>,
}

/// An entry of the connection pool. Its lock is held while connecting, so concurrent callers share one new connection.
type ConnectionSlot = Arc<AsyncMutex<Option<Connection>>>;

/// What a connection is used for. Requests that may wait long get their own connection, since a broker responds in
/// order.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Purpose {
    /// Group requests get their own connection, so that heartbeats do not wait behind a Fetch.
    Coordinator,
    Fetch,
    General,
}

/// The contents of a Metadata response.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Cluster {
    pub brokers: BTreeMap<i32, Broker>,
    /// The broker that takes controller requests. With KRaft this is any live broker, which forwards them.
    pub controller_id: i32,
    pub id: Option<String>,
    pub topics: Vec<Topic>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Broker {
    pub address: Address,
    pub rack: Option<String>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Topic {
    pub error: ErrorCode,
    pub id: Uuid,
    pub is_internal: bool,
    pub name: String,
    /// The topic's partitions, sorted by index.
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Partition {
    pub error: ErrorCode,
    pub index: i32,
    pub isr: Vec<i32>,
    /// The leader's broker id, or -1 while the partition has no leader.
    pub leader: i32,
    pub leader_epoch: i32,
    pub offline: Vec<i32>,
    pub replicas: Vec<i32>,
}

/// The topics to include in a Metadata request.
#[derive(Clone, Copy, Debug)]
pub enum Topics<'a> {
    All,
    Named {
        names: &'a [String],
        /// Whether to create missing topics, if the broker allows auto-creation.
        create: bool,
    },
    None,
}

/// Metadata version 0 cannot request an empty topic list. Version 13 only adds the error REBOOTSTRAP_REQUIRED.
const METADATA_VERSIONS: std::ops::RangeInclusive<i16> = 1..=12;

/// FindCoordinator has a single key up to version 3, and a list of keys after that.
const FIND_COORDINATOR_VERSIONS: std::ops::RangeInclusive<i16> = 0..=3;

/// When any broker will do, the client tries one broker for this long before it also tries the next.
const NEXT_BROKER_AFTER: Duration = Duration::from_secs(1);

impl Client {
    /// Creates a client. It opens its connections only when they are needed.
    pub fn new(env: Env, bootstrap: Vec<Address>, options: ConnectionOptions) -> Client {
        assert!(!bootstrap.is_empty(), "a client needs a bootstrap server");
        Client::with_state(env, bootstrap, options, false)
    }

    pub(crate) fn inside_broker(env: Env, broker: Address, options: ConnectionOptions) -> Client {
        Client::with_state(env, vec![broker], options, true)
    }

    fn with_state(env: Env, bootstrap: Vec<Address>, options: ConnectionOptions, is_inside_broker: bool) -> Client {
        let (cluster, connections) = Default::default();
        Client { shared: Arc::new(ClientState { env, bootstrap, is_inside_broker, options, cluster, connections }) }
    }

    /// Returns a client of the same cluster that shares no connection and no metadata with this one.
    pub(crate) fn detached(&self) -> Client {
        let ClientState { env, bootstrap, options, is_inside_broker, .. } = &*self.shared;
        Client::with_state(env.clone(), bootstrap.clone(), options.clone(), *is_inside_broker)
    }

    /// Like [`Client::detached`], but it begins at this broker.
    pub(crate) fn via(&self, broker: Address) -> Client {
        let ClientState { env, options, is_inside_broker, .. } = &*self.shared;
        Client::with_state(env.clone(), vec![broker], options.clone(), *is_inside_broker)
    }

    pub(crate) fn is_bootstrap(&self, address: &Address) -> bool {
        self.shared.bootstrap.contains(address)
    }

    pub(crate) fn is_inside_broker(&self) -> bool {
        self.shared.is_inside_broker
    }

    pub fn env(&self) -> &Env {
        &self.shared.env
    }

    pub fn options(&self) -> &ConnectionOptions {
        &self.shared.options
    }

    /// Returns the cached metadata.
    pub fn cluster(&self) -> Arc<Cluster> {
        self.shared.cluster.lock().clone()
    }

    /// Fetches metadata and caches it. With `Topics::None` only the brokers are updated, and the cached topics stay.
    pub async fn metadata(&self, topics: Topics<'_>) -> Result<Arc<Cluster>, CallError> {
        let named = |name: &String| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() };
        let only_brokers = matches!(topics, Topics::None);
        let (topics, create) = match topics {
            Topics::All => (None, false),
            Topics::Named { names, create } => (Some(names.iter().map(named).collect()), create),
            Topics::None => (Some(Vec::new()), false),
        };
        let connection = self.any().await?;
        let version = connection.version_of(ApiKey::Metadata, METADATA_VERSIONS)?;
        // Before version 4, a Metadata request always allows the auto-creation of topics.
        let allow_auto_topic_creation = create || version < 4;
        let request = MetadataRequest { topics, allow_auto_topic_creation, ..Default::default() };
        let timeout = self.shared.options.request_timeout;
        let response = connection.send(&request, version, timeout).await?.response().await?.into_owned()?;
        let mut cluster = Cluster::from(response);
        let mut known = self.shared.cluster.lock();
        if only_brokers {
            cluster.topics = known.topics.clone();
        }
        *known = Arc::new(cluster);
        Ok(known.clone())
    }

    /// Returns a connection to the first broker that responds. Tries the known brokers first, then the bootstrap
    /// servers.
    pub async fn any(&self) -> Result<Connection, CallError> {
        let known = self.cluster();
        let brokers = known.brokers.values().map(|broker| &broker.address).filter(|_| !self.shared.is_inside_broker);
        let mut attempts = Vec::new();
        for address in brokers.chain(&self.shared.bootstrap) {
            attempts.push(Box::pin(self.connection(address, Purpose::General)));
        }
        let outcome = first_success(&*self.shared.env.clock, NEXT_BROKER_AFTER, attempts).await;
        outcome.map_err(|mut errors| errors.pop().expect("the bootstrap list is not empty"))
    }

    /// Returns a connection to the broker with this id, at its address in the cached metadata.
    pub async fn broker(&self, id: i32, purpose: Purpose) -> Result<Connection, CallError> {
        let address = self.cluster().brokers.get(&id).map(|broker| broker.address.clone());
        let address = match address {
            Some(address) => address,
            None => {
                let cluster = self.metadata(Topics::None).await?;
                cluster.brokers.get(&id).ok_or(CallError::NoSuchBroker { id })?.address.clone()
            }
        };
        self.connection(&address, purpose).await.map_err(|error| self.advertised(error))
    }

    /// Adds a hint if an advertised address cannot be reached, which often happens with containers.
    fn advertised(&self, error: CallError) -> CallError {
        match error {
            _ if self.shared.is_inside_broker => error,
            CallError::Connect { address, reason, kind } if !self.shared.bootstrap.contains(&address) => {
                let hint = "the cluster says that a broker is there; see its advertised.listeners";
                CallError::Connect { reason: format!("{reason}; {hint}"), address, kind }
            }
            other => other,
        }
    }

    /// Returns a connection to the broker that the metadata names as controller, or else to any other. Each broker
    /// forwards to the controller, and the metadata names a dead one until it is fenced.
    pub async fn controller(&self) -> Result<Connection, CallError> {
        let mut cluster = self.cluster();
        if !cluster.brokers.contains_key(&cluster.controller_id) {
            cluster = self.metadata(Topics::None).await?;
        }
        if !cluster.brokers.contains_key(&cluster.controller_id) {
            return self.any().await;
        }
        match self.broker(cluster.controller_id, Purpose::General).await {
            Err(error) if error.is_retriable() => self.any().await.map_err(|_| error),
            outcome => outcome,
        }
    }

    /// Returns a connection to a group's coordinator. The inner error is the error code of the FindCoordinator
    /// response.
    pub async fn coordinator(&self, group: &str) -> Result<Result<Connection, ErrorCode>, CallError> {
        let request = FindCoordinatorRequest { key: group.to_owned(), ..Default::default() };
        let connection = self.any().await?;
        let timeout = self.shared.options.request_timeout;
        let response = connection.call_within(&request, FIND_COORDINATOR_VERSIONS, timeout).await?;
        match ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => {}
            error => return Ok(Err(error)),
        }
        let port = u16::try_from(response.port).unwrap_or(0);
        let address = Address::new(response.host, port);
        self.connection(&address, Purpose::Coordinator).await.map(Ok).map_err(|error| self.advertised(error))
    }

    async fn connection(&self, address: &Address, purpose: Purpose) -> Result<Connection, CallError> {
        let key = (address.clone(), purpose);
        let slot = self.shared.connections.lock().entry(key).or_default().clone();
        let mut slot = slot.lock().await;
        if let Some(connection) = slot.as_ref().filter(|connection| !connection.is_closed()) {
            return Ok(connection.clone());
        }
        let connection = Connection::open(&self.shared.env, address, &self.shared.options).await?;
        *slot = Some(connection.clone());
        Ok(connection)
    }
}

impl Cluster {
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.iter().find(|topic| topic.name == name)
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = (&Topic, &Partition)> {
        self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
    }

    /// Returns the broker id of a partition's leader, or -1 if the partition has none or does not exist.
    pub(crate) fn leader(&self, partition: &TopicPartition) -> i32 {
        let topic = self.topic(&partition.topic);
        let partitions = topic.map_or(&[][..], |topic| &topic.partitions);
        let found = partitions.binary_search_by_key(&partition.partition, |found| found.index);
        found.map_or(-1, |at| partitions[at].leader)
    }

    /// Groups partitions by the broker id of their leader.
    pub(crate) fn by_leader<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
    ) -> BTreeMap<i32, Vec<&'a TopicPartition>> {
        let mut by_leader: BTreeMap<i32, Vec<&TopicPartition>> = BTreeMap::new();
        for partition in partitions {
            by_leader.entry(self.leader(partition)).or_default().push(partition);
        }
        by_leader
    }
}

impl From<MetadataResponse> for Cluster {
    fn from(response: MetadataResponse) -> Cluster {
        let code = |code| ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        let brokers = response.brokers.into_iter().map(|broker| {
            let address = Address::new(broker.host, u16::try_from(broker.port).unwrap_or(0));
            (broker.node_id, Broker { address, rack: broker.rack })
        });
        let topics = response.topics.into_iter().map(|topic| {
            let mut partitions: Vec<Partition> = topic
                .partitions
                .into_iter()
                .map(|partition| Partition {
                    error: code(partition.error_code),
                    index: partition.partition_index,
                    isr: partition.isr_nodes,
                    leader: partition.leader_id,
                    leader_epoch: partition.leader_epoch,
                    offline: partition.offline_replicas,
                    replicas: partition.replica_nodes,
                })
                .collect();
            partitions.cold_sort_by_key(|partition| partition.index);
            Topic {
                error: code(topic.error_code),
                id: topic.topic_id,
                is_internal: topic.is_internal,
                name: topic.name.unwrap_or_default(),
                partitions,
            }
        });
        Cluster {
            brokers: brokers.collect_map(),
            controller_id: response.controller_id,
            id: response.cluster_id,
            topics: topics.collect(),
        }
    }
}
