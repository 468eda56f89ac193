//! The life of a node: opens its directories, its metadata and its sockets, puts the rooms together, and takes them apart
//! again. Decides nothing about records, groups or requests.
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::Env;
use metrics::{BrokerMetrics, MetricsSource};
use node_config::Config;
use server::broker::Broker;
use storage::LogDirs;

use crate::broker_builder::{Tuning, build_broker};
use crate::cluster::broker_lifecycle::{BrokerLifecycle, LifecycleTimeouts};
use crate::cluster::cluster_metadata::log_ended;
use crate::cluster::log_reports::LogReports;
use crate::cluster::registration;
use crate::cluster_time::clock::ClusterClock;
use crate::disks::failure_handler::FatalFailure;
use crate::disks::log_dirs::{self, MetadataDir, OpenedLogDirs};
use crate::health::BrokerStatus;
use crate::listeners::client_listeners::{ClientListeners, ListenerStatus};
use crate::listeners::socket_server::SocketServer;
use crate::listeners::sockets::{self, Listeners};
use crate::metadata_publisher::MetadataPublisher;
use crate::services::Services;
use crate::settings::component_settings;
use crate::settings::memory_budget::MemoryBudget;
use crate::shared_server::SharedServer;
use crate::start_error::StartError;

/// A running node. Dropping it stops nothing: [`Node::stop`] does.
pub struct Node {
    /// Keeps other processes out of the directories.
    directories: OpenedLogDirs,
    failure: FatalFailure,
    lifecycle: Arc<BrokerLifecycle>,
    services: Arc<Services>,
    broker: Arc<Broker>,
    socket_server: Arc<SocketServer>,
    addresses: Vec<(String, SocketAddr)>,
    http: Option<SocketAddr>,
    /// Whether a controlled shutdown is wanted, and has not been tried yet.
    controlled_shutdown: AtomicBool,
}

/// How long a stopping node lets its connections finish what they have shared.
const DRAIN_MAX: Duration = Duration::from_millis(700);
/// How long a stopping node waits until others lead its partitions. Kafka waits for five minutes, but service managers
/// kill earlier.
const CONTROLLED_SHUTDOWN_MAX: Duration = Duration::from_secs(20);
const DRAIN_STEP: Duration = Duration::from_millis(5);

/// What this process may use of the machine.
#[derive(Clone, Copy, Debug)]
pub struct Resources {
    pub memory_bytes: u64,
    /// Files, sockets and whatever else has a descriptor.
    pub open_files_max: u64,
}

impl Node {
    pub async fn start(env: Env, config: &Config, resources: Resources) -> Result<Node, StartError> {
        Self::start_tuned(env, config, resources, Tuning::default()).await
    }

    /// Starts the metadata first: it says to which cluster the log directories belong, and this node votes before they
    /// are recovered.
    pub async fn start_tuned(
        env: Env,
        config: &Config,
        resources: Resources,
        mut tuning: Tuning,
    ) -> Result<Node, StartError> {
        let (env, clock) = ClusterClock::install(env);
        let memory = MemoryBudget::of(config, resources.memory_bytes);
        let config = &memory.fit(config);
        let settings = || {
            let settings = component_settings::settings(config, &memory, resources.open_files_max);
            settings.on_volume(log_dirs::smallest_volume_bytes(&env, config))
        };
        let settings = tuning.storage.take().unwrap_or_else(settings);
        let place = MetadataDir::find(&env, config).await?;
        if place.has_lost_its_log() && config.cluster.is_alone(config.node_id) {
            log_dirs::check_without_metadata(&env, config, &place, settings.clone()).await?;
        }
        let shared = SharedServer::start(&env, clock, config, &place, &memory).await?;
        let controller = shared.metadata.controller.clone();
        let started = async {
            let cluster_id = shared.metadata.cluster_id(&env).await?;
            let directories = log_dirs::open(&env, config, &place, &cluster_id, settings).await?;
            let logs = directories.logs.clone();
            let started = Self::start_in(directories, shared, cluster_id, &tuning).await;
            if started.is_err() {
                // The directories are closed cleanly, so that the next start has nothing to recover.
                log_dirs::close(&logs).await;
            }
            started
        };
        let started = started.await;
        if started.is_err() {
            controller.close().await;
        }
        started
    }

    /// Starts the broker in log directories that are open already.
    async fn start_in(
        directories: OpenedLogDirs,
        shared: SharedServer,
        cluster_id: String,
        tuning: &Tuning,
    ) -> Result<Node, StartError> {
        let (env, config, failure) = (&shared.env, shared.config(), FatalFailure::default());
        let broker = build_broker(&shared, cluster_id, &directories.logs, tuning);
        let mut advertised = sockets::bind(env, config, &ClientListeners::advertised(config)).await?;
        let lifecycle = new_lifecycle(config, &broker, &advertised);
        shared.http_endpoints.follow(lifecycle.clone());
        let services = Arc::new(Services::of_broker(&shared, &broker, &lifecycle, &failure));
        MetadataPublisher::subscribe(&shared.metadata, &broker, &lifecycle, &services);
        join_cluster(&shared, &lifecycle).await?;
        sockets::open(&mut advertised)?;
        services.start(&shared);
        let (listeners, addresses) = ClientListeners::start(
            &shared.configs,
            &shared.socket_server,
            &broker,
            &shared.metadata.subscribers,
            advertised,
        )
        .await?;
        show_status(&shared, &broker, &lifecycle, listeners);
        Ok(Node {
            directories,
            failure,
            lifecycle,
            services,
            broker,
            socket_server: shared.socket_server.clone(),
            addresses,
            http: shared.http_endpoints.address(),
            controlled_shutdown: AtomicBool::new(config.cluster.controlled_shutdown),
        })
    }

    /// Listener name and address of each socket that takes Kafka's protocol.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    pub fn http(&self) -> Option<SocketAddr> {
        self.http
    }

    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    pub fn directories(&self) -> &LogDirs {
        &self.directories.logs
    }

    /// Whether no log directory had to be recovered at the start.
    pub fn was_clean(&self) -> bool {
        self.directories().opened().all(|directory| directory.facts().was_clean)
    }

    /// Waits until the node cannot go on, and returns the reason: no log directory is left, or that of the metadata log
    /// has failed. Kafka's broker halts then.
    pub async fn failed(&self) -> String {
        self.failure.wait().await
    }

    /// Gives this broker's leaderships to others, if there are any, and takes no further requests. Lets those finish
    /// that have shared, and seals the logs.
    pub async fn stop(self) {
        self.leave().await;
        self.services.stop();
        let clock = &self.broker.env.clock;
        let deadline = clock.now() + DRAIN_MAX;
        while self.socket_server.counts.total() > 0 && clock.now() < deadline {
            clock.sleep_until(clock.now() + DRAIN_STEP).await;
        }
        self.broker.controller.close().await;
        self.socket_server.of_controllers.closing.close();
        log_dirs::close(self.directories()).await;
    }

    /// Controlled shutdown: waits until others lead this broker's partitions, or until that has taken too long. Only
    /// the first call does anything.
    pub async fn leave(&self) {
        let node_id = self.broker.node_id;
        let brokers = &self.broker.image().brokers;
        // The last broker has nobody to hand over to. But a controller-only node outlives it, and must end its session.
        let others = brokers.iter().any(|broker| broker.id != node_id && broker.is_active())
            || self.broker.quorum.voters().iter().any(|voter| brokers.find(voter.key.id).is_none());
        if !self.controlled_shutdown.swap(false, Ordering::Relaxed) || !others {
            return;
        }
        if let Err(reason) = self.lifecycle.leave(CONTROLLED_SHUTDOWN_MAX).await {
            tracing::warn!("the broker stops without handing over its partitions: {reason}");
        }
    }
}

/// Prepares the registration of a broker whose advertised listeners are bound.
fn new_lifecycle(config: &Config, broker: &Broker, advertised: &Listeners) -> Arc<BrokerLifecycle> {
    let (env, logs) = (&broker.env, broker.replicas.directories());
    let endpoints = sockets::advertised(&config.advertised, &config.listeners, advertised);
    let mut registration = registration::broker_request(env, config, &broker.cluster_id, endpoints, logs);
    let log_reports = LogReports::new(env.clone(), broker.replicas.clone(), &mut registration);
    let times = LifecycleTimeouts {
        heartbeat_interval: config.cluster.heartbeat_interval,
        registration_max: config.cluster.registration_max,
        session_max: config.cluster.session_max,
    };
    BrokerLifecycle::new(env.clone(), registration, log_reports, times)
}

/// Registers the broker, starts its heartbeats, and waits until the controller has unfenced it.
async fn join_cluster(shared: &SharedServer, lifecycle: &Arc<BrokerLifecycle>) -> Result<(), StartError> {
    let joined = async {
        lifecycle.register(&shared.to_controller).await?;
        if let Some(written) = lifecycle.log_reports.note_epoch(lifecycle.epoch()) {
            written.await;
        }
        shared.env.spawn.task("heartbeats", Box::pin(lifecycle.clone().run(shared.to_controller.clone())));
        shared.clock_sync.wait_for_time().await;
        lifecycle.wait_until_unfenced().await;
        Ok(())
    };
    // Without metadata the broker would never see that it is unfenced.
    tokio::select! { biased;
        () = shared.metadata.controller.ended() => Err(log_ended(&shared.metadata.quorum)),
        joined = joined => joined,
    }
}

/// Switches the HTTP endpoints from the progress of the startup to the health and the metrics of the running broker.
fn show_status(
    shared: &SharedServer,
    broker: &Arc<Broker>,
    lifecycle: &Arc<BrokerLifecycle>,
    listeners: Arc<ListenerStatus>,
) {
    let (monitors, limits) = (shared.monitors(listeners), &shared.socket_server.limits);
    let source = MetricsSource {
        broker: broker.clone(),
        node: monitors.clone(),
        frame_memory: limits.memory.clone(),
        closing: limits.closing.clone(),
        started_ms: shared.env.clock.wall_ms(),
    };
    let metrics = BrokerMetrics::start(source, component_settings::metrics(shared.config()));
    shared.http_endpoints.show(Arc::new(BrokerStatus { metrics, monitors, lifecycle: lifecycle.clone() }));
}
