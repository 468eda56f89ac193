//! Starts this node's part of the KRaft quorum and its controller, which follows the metadata log and is the active
//! controller while this node leads the quorum. This happens before the log directories of topics are opened.
use std::sync::Arc;
use std::time::Duration;

use broker_services::suspected_dead_brokers::SuspectedBrokers;
use connections::{Address, Links, SetupTimeout};
use controller::{ControllerHandle, ControllerOptions};
use env::Env;
use metadata::Update;
use node_config::{ClusterConfig, Config};
use quorum::kraft::{
    BlockerReason, FormationBlocker, InitialVoter, Members, OpenError, Quorum, ReplicaKey, Settings, SocketNetwork,
    Standalone, Timing,
};
use record::BrokerId;

use crate::auth::connection_security::OutboundEnvs;
use crate::cluster::deleted_topics::DeletedTopicsFile;
use crate::cluster::failure_detector::FailureDetector;
use crate::cluster::metadata_log;
use crate::cluster::metadata_subscribers::Subscribers;
use crate::cluster::reached_brokers::ReachedBrokers;
use crate::disks::log_dirs::{self, MetadataDir};
use crate::start_error::StartError;

pub(crate) struct ClusterMetadata {
    pub quorum: Quorum,
    pub controller: ControllerHandle,
    pub subscribers: Arc<Subscribers>,
    pub removed_topics: Arc<DeletedTopicsFile>,
    /// Whether `ottla quorum recover` or `rejoin` has replaced this node's metadata log, and the old one is still there.
    pub has_old_log: bool,
    pub doubts: Arc<SuspectedBrokers>,
    pub links: Links,
    pub reached: Arc<ReachedBrokers>,
}

/// How long a node waits for its cluster before it logs that at INFO. `WAIT_WARNING_AFTER` is the same for WARN.
const WAIT_INFO_AFTER: Duration = Duration::from_secs(1);
const WAIT_WARNING_AFTER: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The longest that a node configured as a single-node cluster waits at startup to be contacted by former peers.
const LISTEN_MAX: Duration = Duration::from_secs(10);
/// How often a node checks whether the quorum has a problem to log.
const NOTICE_CHECK_EVERY: Duration = Duration::from_millis(500);
const NOTICE_REPEAT_EVERY: Duration = Duration::from_secs(60);

impl ClusterMetadata {
    /// Opens the metadata log and starts the controller. `endpoints` are this node's advertised controller listeners.
    pub async fn open(
        env: &Env,
        outbound: &OutboundEnvs,
        config: &Config,
        directory: &MetadataDir,
        endpoints: Vec<metadata::Endpoint>,
        options: ControllerOptions,
    ) -> Result<ClusterMetadata, StartError> {
        let settings = settings(config, directory, endpoints);
        let links = Links::new(setup_timeout(config));
        let network =
            Arc::new(SocketNetwork::new(&outbound.to_controllers, settings.node_id, &settings.listener, links.clone()));
        let opened = Quorum::open_with(&outbound.to_controllers, &directory.log(), settings, network).await;
        let (quorum, events) = opened.map_err(|error| refused(&error))?;
        let subscribers = Arc::new(Subscribers::default());
        let removed_topics = Arc::new(DeletedTopicsFile::open(&env.disk, &directory.log()));
        let (log, events) = metadata_log::open(env, &quorum, events, &subscribers, &removed_topics);
        let doubts = Arc::new(SuspectedBrokers::default());
        // A node that is configured as a single one suspects nobody, and only finds out whether it reaches added brokers.
        let is_alone = config.cluster.is_alone(config.node_id);
        let failure_detector = FailureDetector::new(
            &outbound.to_brokers,
            config.cluster.is_broker.then(|| env.clone()),
            config.cluster.is_broker || config.to_brokers_security.tls.is_some(),
            links_to_brokers(config, &links),
            BrokerId(config.node_id),
            &config.inter_broker_listener,
            if is_alone { Arc::default() } else { doubts.clone() },
        );
        let (publishing, follows) = (subscribers.clone(), failure_detector.clone());
        let on_update = move |update: &Update| {
            publishing.publish(update);
            if !update.delta.brokers.is_empty() {
                follows.follow(&update.image);
            }
        };
        let controller = controller::start(env, log, events, options, Box::new(on_update));
        if !is_alone {
            failure_detector.report_to(controller.clone());
        }
        if !config.controller_listeners.is_empty() || !config.cluster.is_controller {
            env.spawn.task("quorum notices", Box::pin(log_notices(env.clone(), quorum.clone(), controller.clone())));
        }
        let has_old_log = directory.has_old_log(&*env.disk);
        let reached = failure_detector.reached.clone();
        Ok(ClusterMetadata { quorum, controller, subscribers, removed_topics, has_old_log, doubts, links, reached })
    }

    /// Waits until the cluster has an id. There is no timeout, because the other nodes may be started hours later.
    pub async fn cluster_id(&self, env: &Env) -> Result<String, StartError> {
        let (mut info_at, mut warn_at) =
            (Some(env.clock.now() + WAIT_INFO_AFTER), env.clock.now() + WAIT_WARNING_AFTER);
        let mut ended = std::pin::pin!(self.controller.ended());
        loop {
            if let Some(id) = self.quorum.cluster_id() {
                return Ok(id);
            }
            let now = env.clock.now();
            // If the quorum reports a problem of its own, `log_notices` logs that instead.
            if now >= warn_at && self.quorum.notice().is_none() {
                warn_at = now + NOTICE_REPEAT_EVERY;
                tracing::warn!(
                    "this node still waits for its cluster: {}. A new cluster needs all nodes of \
                     controller.quorum.voters running, each with a node.id of its own and with the same list",
                    AwaitedNodes(self.quorum.waiting())
                );
            } else if info_at.take_if(|at| now >= *at).is_some() && self.quorum.notice().is_none() {
                tracing::info!(waiting = %AwaitedNodes(self.quorum.waiting()), "this node waits for its cluster");
            }
            tokio::select! { biased;
                () = &mut ended => return Err(log_ended(&self.quorum)),
                () = env.clock.sleep_until(now + POLL_INTERVAL) => {}
            }
        }
    }
}

/// The connection setup timeouts. Zero would allow no connection at all, so it means the default.
fn setup_timeout(config: &Config) -> SetupTimeout {
    let ms = |name| Some(config.settings.ms(name)).filter(|timeout| !timeout.is_zero());
    let default = SetupTimeout::default();
    SetupTimeout {
        initial: ms("socket.connection.setup.timeout.ms").unwrap_or(default.initial),
        max: ms("socket.connection.setup.timeout.max.ms").unwrap_or(default.max),
    }
}

/// As in Kafka, a controller-only node need not be able to reach brokers, so its connection failures are not reported.
pub(crate) fn links_to_brokers(config: &Config, links: &Links) -> Links {
    if config.cluster.is_broker { links.clone() } else { links.unreported() }
}

/// The startup error for a metadata log that has failed or closed.
pub(crate) fn log_ended(quorum: &Quorum) -> StartError {
    StartError(quorum.failure().unwrap_or_else(|| "the metadata log has ended; see the node's log".to_owned()))
}

/// Logs why the quorum has no leader, whenever the reason changes and otherwise once a minute.
async fn log_notices(env: Env, quorum: Quorum, controller: ControllerHandle) {
    let mut ended = std::pin::pin!(controller.ended());
    let (mut logged, mut repeat_at) = (None, env.clock.now());
    loop {
        tokio::select! { biased;
            () = &mut ended => return,
            () = env.clock.sleep_until(env.clock.now() + NOTICE_CHECK_EVERY) => {}
        }
        let (notice, now) = (quorum.notice(), env.clock.now());
        if let Some(text) = notice.as_ref().filter(|_| notice != logged || now >= repeat_at) {
            tracing::warn!("{text}");
            (logged, repeat_at) = (notice, now + NOTICE_REPEAT_EVERY);
        }
    }
}

fn settings(config: &Config, directory: &MetadataDir, endpoints: Vec<metadata::Endpoint>) -> Settings {
    let cluster = &config.cluster;
    let endpoint =
        |endpoint: metadata::Endpoint| (endpoint.listener, Address { host: endpoint.host, port: endpoint.port });
    Settings {
        node_id: BrokerId(config.node_id),
        endpoints: endpoints.into_iter().map(endpoint).collect(),
        listener: cluster.controller_listener(),
        is_controller: cluster.is_controller,
        // A node that is listed in `controller.quorum.voters` rejoins the quorum even if its disk was replaced.
        joins: cluster.quorum.joins || cluster.voters.iter().any(|voter| voter.id == config.node_id),
        replaces_voter: config.is_takeover,
        members: members(config, directory),
        static_voters: listed_voters(cluster),
        cluster_id: directory.cluster_id().map(str::to_owned),
        timing: Timing {
            election_timeout: cluster.quorum.election_timeout,
            election_backoff_max: cluster.quorum.election_backoff_max,
            fetch_timeout: cluster.quorum.fetch_timeout,
            request_timeout: cluster.quorum.request_timeout,
            retry_backoff: cluster.quorum.retry_backoff,
            ..Timing::default()
        },
    }
}

fn listed_voters(cluster: &ClusterConfig) -> Vec<InitialVoter> {
    cluster.voters.iter().map(|voter| InitialVoter { id: BrokerId(voter.id), address: voter.address.clone() }).collect()
}

fn members(config: &Config, directory: &MetadataDir) -> Members {
    let cluster = &config.cluster;
    // A node that replaces one of Kafka belongs to an existing cluster, even if it has no metadata log.
    let may_form = cluster.is_controller && !directory.is_taking_over;
    if cluster.is_alone(config.node_id) {
        // A leader contacts an idle voter twice per fetch timeout, and followers request votes when that expires.
        let calls_within = (cluster.quorum.fetch_timeout * 3 / 2).min(LISTEN_MAX);
        let listen_for = if may_have_peers(config) { calls_within } else { Duration::ZERO };
        let has_configured_cluster_id = config.cluster_id.is_some();
        return Members::Standalone(Standalone { listen_for, has_configured_cluster_id, may_form });
    }
    let (listed, prepared) = (listed_voters(cluster), &directory.prepared.founders);
    match listed.is_empty() {
        true if may_form && prepared.iter().any(|founder| founder.id.0 == config.node_id) => {
            Members::InitialVoters(prepared.clone())
        }
        true => Members::BootstrapServers(cluster.bootstrap_servers.clone()),
        // A node that has lost its metadata log forms no cluster either, since the other voters may still have it.
        false if may_form && !directory.has_lost_its_log() => Members::InitialVoters(listed),
        false => Members::BootstrapServers(listed.into_iter().map(|voter| voter.address).collect()),
    }
}

/// Whether other nodes may have joined this node, although its configuration names none. Kafka's single-node examples
/// list only `localhost` as a controller; unless auto-join is enabled, such a node starts without waiting for peers.
fn may_have_peers(config: &Config) -> bool {
    let is_local = |address: &str| ["localhost:", "127.0.0.1:", "[::1]:"].iter().any(|host| address.starts_with(host));
    let listed =
        ["controller.quorum.voters", "controller.quorum.bootstrap.servers"].map(|key| config.settings.list(key));
    let mut addresses = listed.iter().flatten().filter_map(|entry| entry.trim().rsplit('@').next()).peekable();
    let is_only_local = addresses.peek().is_some() && addresses.all(is_local);
    !config.controller_listeners.is_empty() && (config.cluster.quorum.joins || !is_only_local)
}

fn refused(error: &OpenError) -> StartError {
    match error {
        OpenError::Storage(error) => log_dirs::refused(error),
        error => StartError(error.to_string()),
    }
}

/// Formats the nodes that this one is waiting for, each with the reason.
pub(crate) struct AwaitedNodes(pub Vec<FormationBlocker>);

impl std::fmt::Display for AwaitedNodes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.0.is_empty() {
            return write!(f, "the controllers are electing a leader");
        }
        for (place, FormationBlocker { address, reason }) in self.0.iter().enumerate() {
            let comma = if place == 0 { "" } else { ", " };
            write!(f, "{comma}{}:{} ", address.host, address.port)?;
            match reason {
                BlockerReason::NoResponse => write!(f, "does not respond")?,
                BlockerReason::Refuses { error } => write!(f, "refuses this node with {error}")?,
                BlockerReason::OtherNode { replica: answers } => {
                    write!(f, "is node {} and should be another one", answers.id)?
                }
                BlockerReason::OtherCluster { cluster_id } => write!(f, "belongs to the cluster {cluster_id}")?,
                BlockerReason::NoCluster => {
                    write!(f, "has no cluster either (a new cluster needs controller.quorum.voters)")?
                }
                BlockerReason::SeesOthers { seen } => {
                    let seen: Vec<String> = seen.iter().map(|ReplicaKey { id, .. }| id.to_string()).collect();
                    write!(f, "has reached only the nodes {} so far", seen.join(", "))?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_whose_directory_is_from_a_takeover_forms_no_cluster_without_the_key() {
        env::sim::simulate(env::sim::Settings::seed(1), |world: env::sim::World| async move {
            let (machine, config) = (world.host("node"), Config::for_tests_at("/data", "0.0.0.0", 9092));
            let env = machine.env();
            let may_form = |directory: MetadataDir| match members(&config, &directory) {
                Members::Standalone(standalone) => standalone.may_form,
                _ => panic!("the configuration names no other node"),
            };
            assert!(may_form(MetadataDir::find(&env, &config).await.expect("it is empty")));
            let cluster_id = Some("MkU3OEVBNTcwNTJENDM2Qk".to_owned());
            let identity = storage::Identity { cluster_id, node_id: config.node_id };
            storage::format_for_takeover(&env, &config.log_dirs[0], &identity, None, None).expect("it is empty");
            assert!(!may_form(MetadataDir::find(&env, &config).await.expect("it is formatted")));
        });
    }
}
