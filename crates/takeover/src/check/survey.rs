//! Asks the brokers and the controllers of a cluster, side by side and each within a time limit. A request that fails
//! becomes a gap in the description.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use client::admin::quorum;
use client::{Address, CallError, Client, Cluster, Connection, ConnectionOptions, Session, Topics};
use env::Env;
use env::collections::Collect;
use node_config::{Config, Endpoint, SecurityProtocol};

use super::description::{Description, NodeDescription, Subject};
use super::requests;
use crate::concurrency::side_by_side;

/// The most nodes that are asked at the same time.
const CONCURRENT_NODES_MAX: usize = 64;
/// The configs of this many topics take about 1 MiB.
pub(crate) const TOPICS_PER_REQUEST: usize = 500;
/// The configs of topics are asked of another broker after a failure, but of no more than this many.
const TOPIC_CONFIG_BROKERS_MAX: usize = 3;

/// How the check reaches a cluster. Each environment applies the TLS and SASL settings of its connections.
pub struct Access {
    pub plaintext: Env,
    pub to_brokers: Env,
    /// Without it, controllers get plaintext or the brokers' credentials, as the brokers' configuration suggests.
    pub to_controllers: Option<Env>,
    /// The bootstrap servers. Without any, the node's configuration leads to the brokers.
    pub brokers: Vec<Address>,
    pub options: ConnectionOptions,
}

pub(super) struct Survey {
    access: Access,
    pub description: Description,
    /// The client of the brokers, once one has responded.
    pub client: Option<Client>,
    /// The addresses at which the controllers were asked.
    controllers: BTreeMap<i32, Address>,
}

/// A node that has responded, and the outcome of each request to it.
struct Responses {
    connection: Connection,
    node: NodeDescription,
    failures: Vec<(Subject, String)>,
}

impl Survey {
    pub fn new(access: Access) -> Survey {
        Survey { access, description: Description::default(), client: None, controllers: BTreeMap::new() }
    }

    /// Asks the whole cluster. Fails if no broker responds; what the controllers have said is kept even then.
    pub async fn ask_cluster(&mut self, config: Option<&Config>) -> Result<(), CallError> {
        let mut bootstrap = self.access.brokers.clone();
        if let Some(config) = config.filter(|_| bootstrap.is_empty()) {
            self.ask_configured_controllers(config).await;
            bootstrap = self.known_brokers(config);
            if let Some(own) = self.description.nodes.get_mut(&config.node_id) {
                own.is_broker = config.cluster.is_broker;
            }
        }
        if bootstrap.is_empty() {
            self.description.gap(Subject::Cluster, None, "the file does not lead to a broker");
            return Ok(());
        }
        let client = Client::new(self.access.to_brokers.clone(), bootstrap, self.access.options.clone());
        let cluster = client.metadata(Topics::All).await?;
        self.client = Some(client);
        self.description.cluster_id.clone_from(&cluster.id);
        self.description.topics.clone_from(&cluster.topics);
        let brokers = self.ask_brokers(&cluster).await;
        let Some((address, connection)) = brokers.first() else {
            self.description.gap(Subject::Cluster, None, "no broker responds at its advertised address");
            return Ok(());
        };
        if !self.description.versions().all(|(_, versions)| versions.uses_zookeeper) {
            Box::pin(self.ask_quorum(address, connection)).await;
        }
        self.ask_topic_configs(&brokers).await;
        match requests::reassignments(connection).await {
            Ok(reassignments) => self.description.reassignments = reassignments,
            Err(error) => self.description.gap(Subject::Reassignments, None, error),
        }
        Ok(())
    }

    /// Asks the controllers that a node's configuration names.
    pub async fn ask_configured_controllers(&mut self, config: &Config) {
        let env = self.access.to_controllers.clone().unwrap_or_else(|| self.access.plaintext.clone());
        let mut addresses: BTreeMap<i32, Address> =
            config.cluster.voters.iter().map(|voter| (voter.id, voter.address.clone())).collect_map();
        if addresses.is_empty() {
            let asked = config.cluster.bootstrap_servers.iter().map(|address| {
                let (env, address, options) = (env.clone(), address.clone(), self.access.options.clone());
                async move {
                    let connection = open(&env, &address, &options).await?;
                    Ok((
                        requests::versions(&connection, options.connect_timeout).await?,
                        requests::controllers(&connection).await,
                    ))
                }
            });
            for outcome in side_by_side(&env, CONCURRENT_NODES_MAX, asked.collect()).await {
                let listed = outcome.and_then(|(versions, listed)| {
                    self.description.unnamed = Some(versions);
                    listed
                });
                match listed {
                    Ok((cluster_id, listed)) => (self.description.cluster_id, addresses) = (Some(cluster_id), listed),
                    Err(error) => self.description.gap(Subject::Controller, None, error),
                }
            }
            if !addresses.is_empty() {
                self.description.gaps.clear();
            }
        }
        self.ask_controllers(&env, addresses).await;
    }

    /// Whether the active controller denies that the broker is registered with this epoch. It asks the controllers that
    /// have responded.
    pub async fn is_stale_epoch(&self, broker: i32, epoch: i64) -> bool {
        let env = self.access.to_controllers.as_ref().unwrap_or(&self.access.plaintext);
        let has_responded = |id: &i32| self.description.nodes.get(id).is_some_and(|node| node.versions.is_some());
        let asked = self.controllers.iter().filter(|(id, _)| has_responded(id)).map(|(_, address)| {
            let (env, address, options) = (env.clone(), address.clone(), self.access.options.clone());
            async move { requests::is_registered(&open(&env, &address, &options).await?, broker, epoch).await }
        });
        let outcomes = side_by_side(env, CONCURRENT_NODES_MAX, asked.collect()).await;
        outcomes.contains(&Ok(false)) && !outcomes.contains(&Ok(true))
    }

    /// The inter-broker addresses of the configured node, and of those controllers that are brokers too.
    fn known_brokers(&self, config: &Config) -> Vec<Address> {
        let address =
            |Endpoint { host, port, .. }, default: &str| Address::new(host.as_deref().unwrap_or(default), port);
        let own = config.advertised.iter().find(|endpoint| endpoint.name == config.inter_broker_listener);
        let combined = self.controllers.iter().filter_map(|(id, controller)| {
            let endpoint = self.description.nodes.get(id)?.configs.as_ref()?.review().inter_broker?;
            Some(address(endpoint, &controller.host))
        });
        let own = own.map(|own| address(own.clone(), &env::process::host_name()));
        own.into_iter().chain(combined).filter(|address| address.port != 0).collect()
    }

    /// Returns the brokers that have responded.
    async fn ask_brokers(&mut self, cluster: &Cluster) -> Vec<(Address, Connection)> {
        let addresses: BTreeMap<i32, Address> =
            cluster.brokers.iter().map(|(id, it)| (*id, it.address.clone())).collect_map();
        let topics = Arc::new(cluster.topics.iter().map(|topic| topic.name.clone()).collect_set());
        let env = self.access.to_brokers.clone();
        let responding = self.ask_nodes(&env, addresses, Some(topics)).await;
        let replicas =
            cluster.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.replicas);
        let fenced: BTreeSet<i32> = replicas.filter(|id| !cluster.brokers.contains_key(id)).copied().collect_set();
        for id in fenced {
            self.description.nodes.entry(id).or_default().is_broker = true;
            self.description.gap(Subject::Broker, Some(id), format!("broker {id} has replicas, and is fenced or down"));
        }
        responding
    }

    /// Describes the quorum, and asks the voters that were asked neither as brokers nor as controllers yet.
    async fn ask_quorum(&mut self, address: &Address, connection: &Connection) {
        let (env, options) = (self.access.to_brokers.clone(), self.access.options.clone());
        // A broker holds the request back while there is no active controller.
        let session = Session::inside_broker(env.clone(), address.clone(), options).for_optional_request();
        match quorum::describe(&session).await {
            Ok(Some(quorum)) => self.description.quorum = Some(quorum),
            Ok(None) => self.description.gap(Subject::Quorum, None, "the broker does not serve DescribeQuorum"),
            Err(error) => self.description.gap(Subject::Quorum, None, error),
        }
        let review = self.description.nodes.values().find_map(|node| node.configs.as_ref()).map(|it| it.review());
        let configured = review.iter().flat_map(|review| &review.voters);
        let mut addresses: BTreeMap<i32, Address> = configured.map(|it| (it.id, it.address.clone())).collect_map();
        let mut voters: Vec<i32> = addresses.keys().copied().collect();
        if let Some(quorum) = &self.description.quorum {
            voters.clone_from(&quorum.voters);
            if voters.iter().any(|id| !addresses.contains_key(id)) {
                addresses.extend(requests::voter_addresses(connection).await.unwrap_or_default());
            }
        }
        let leader =
            self.description.quorum.as_ref().and_then(|it| Some((it.leader, addresses.get(&it.leader)?.clone())));
        let mut unasked = BTreeMap::new();
        for id in voters {
            let node = self.description.nodes.entry(id).or_default();
            node.is_controller = true;
            match addresses.remove(&id) {
                _ if node.is_broker || self.controllers.contains_key(&id) => {}
                Some(address) => drop(unasked.insert(id, address)),
                None => self.description.gap(Subject::Controller, Some(id), format!("node {id} has no known address")),
            }
        }
        let is_plaintext = review.is_some_and(|review| review.to_controllers == Some(SecurityProtocol::Plaintext));
        let guessed = if is_plaintext { self.access.plaintext.clone() } else { env };
        let env = self.access.to_controllers.clone().unwrap_or(guessed);
        self.ask_controllers(&env, unasked).await;
        let has_responded = |id: &i32| self.description.nodes.get(id).is_some_and(|node| node.versions.is_some());
        let Some((_, leader)) = leader.filter(|(id, _)| has_responded(id)) else { return };
        match async { requests::controllers(&open(&env, &leader, &self.access.options).await?).await }.await {
            Ok((_, registered)) => self.description.registered_controllers = Some(registered.into_keys().collect()),
            Err(error) => self.description.gap(Subject::Registrations, None, error),
        }
    }

    async fn ask_controllers(&mut self, env: &Env, addresses: BTreeMap<i32, Address>) {
        self.controllers.extend(addresses.clone());
        self.ask_nodes(env, addresses, None).await;
    }

    /// Asks brokers, for which `topics` are those of the Metadata response, or else controllers.
    async fn ask_nodes(
        &mut self,
        env: &Env,
        addresses: BTreeMap<i32, Address>,
        topics: Option<Arc<BTreeSet<String>>>,
    ) -> Vec<(Address, Connection)> {
        let asked = addresses.iter().map(|(id, address)| {
            ask_node(env.clone(), *id, address.clone(), self.access.options.clone(), topics.clone())
        });
        let outcomes = side_by_side(env, CONCURRENT_NODES_MAX, asked.collect()).await;
        let (is_broker, mut responding) = (topics.is_some(), Vec::new());
        for ((id, address), outcome) in addresses.into_iter().zip(outcomes) {
            let known = self.description.nodes.entry(id).or_default();
            match outcome {
                Ok(Responses { connection, node, failures }) => {
                    *known = NodeDescription { is_controller: known.is_controller, ..node };
                    // A combined node that responds as a broker is known, even if its controller listener has failed.
                    self.description.gaps.retain(|gap| gap.node != Some(id));
                    failures.into_iter().for_each(|(subject, error)| self.description.gap(subject, Some(id), error));
                    responding.extend((!connection.is_closed()).then_some((address, connection)));
                }
                Err(error) if is_broker => self.description.gap(Subject::Broker, Some(id), error),
                Err(error) => self.description.gap(Subject::Controller, Some(id), error),
            }
            let known = self.description.nodes.entry(id).or_default();
            *(if is_broker { &mut known.is_broker } else { &mut known.is_controller }) = true;
        }
        responding
    }

    async fn ask_topic_configs(&mut self, brokers: &[(Address, Connection)]) {
        let names: Vec<String> = self.description.topics.iter().map(|topic| topic.name.clone()).collect();
        let mut brokers = brokers.iter().take(TOPIC_CONFIG_BROKERS_MAX).peekable();
        let mut failure = "the response lacks it".to_owned();
        for names in names.chunks(TOPICS_PER_REQUEST) {
            let mut results = BTreeMap::new();
            while let Some((_, connection)) = brokers.peek() {
                match requests::topic_configs(connection, names).await {
                    Ok(received) => {
                        results = received;
                        break;
                    }
                    Err(error) => (failure, _) = (error, brokers.next()),
                }
            }
            for name in names {
                match results.remove(name).unwrap_or_else(|| Err(failure.clone())) {
                    Ok(configs) => drop(self.description.topic_configs.insert(name.clone(), configs)),
                    Err(error) => self.description.gap(Subject::TopicConfigs, None, format!("{name}: {error}")),
                }
            }
        }
    }
}

async fn ask_node(
    env: Env,
    id: i32,
    address: Address,
    options: ConnectionOptions,
    topics: Option<Arc<BTreeSet<String>>>,
) -> Result<Responses, String> {
    let connection = open(&env, &address, &options).await?;
    let mut node = NodeDescription {
        versions: Some(requests::versions(&connection, options.connect_timeout).await?),
        ..Default::default()
    };
    let mut failures = Vec::new();
    match requests::node_configs(&connection, id).await {
        Ok(configs) => node.configs = Some(configs),
        Err(error) => failures.push((Subject::NodeConfigs, error)),
    }
    if let Some(topics) = topics {
        match requests::directories(&connection, &topics).await {
            Ok(directories) => node.directories = directories,
            Err(error) => failures.push((Subject::LogDirs, error)),
        }
    }
    Ok(Responses { connection, node, failures })
}

/// Connects within the connect timeout. A frozen node accepts the connection, and then leaves ApiVersions unanswered.
async fn open(env: &Env, address: &Address, options: &ConnectionOptions) -> Result<Connection, String> {
    let limit = options.connect_timeout;
    tokio::select! { biased;
        opened = Box::pin(Connection::open(env, address, options)) => opened.map_err(|error| error.to_string()),
        () = env.clock.sleep_until(env.clock.now() + limit) => {
            Err(format!("{address} has not responded within {} ms", limit.as_millis()))
        }
    }
}
