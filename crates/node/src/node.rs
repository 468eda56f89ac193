//! Starts and stops a broker node: its metadata, its log directories, its services and its listeners.
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_services::Broker;
use broker_services::future_combinators::BoxedFuture;
use env::Env;
use metrics::{BrokerMetrics, MetricsSource};
use node_config::Config;
use storage::LogDirs;

use crate::adoption;
use crate::broker_builder::{Tuning, build_broker};
use crate::cluster::broker_lifecycle::{BrokerLifecycle, LifecycleTimeouts};
use crate::cluster::cluster_metadata::log_ended;
use crate::cluster::metadata_subscribers::Subscribers;
use crate::cluster::replica_log_reports::LogReports;
use crate::cluster::{former_controller, registration};
use crate::cluster_time::clock::ClusterClock;
use crate::console::listener::{ApiContext, ApiListeners, ApiUrls};
use crate::disks::failure_handler::FatalFailure;
use crate::disks::log_dirs::{self, MetadataDir, OpenedLogDirs};
use crate::disks::startup_timeout::STARTUP_TIMEOUT;
use crate::health::BrokerStatus;
use crate::listeners::client_listeners::{ClientListeners, ListenerStatus};
use crate::listeners::socket_server::SocketServer;
use crate::listeners::sockets::{self, Listeners};
use crate::metadata_publisher::MetadataPublisher;
use crate::service_lifecycle::Services;
use crate::settings::component_settings;
use crate::settings::descriptor_budget::DescriptorBudget;
use crate::settings::memory_budget::MemoryBudget;
use crate::shared_server::SharedServer;
use crate::start_error::StartError;

/// A running broker, which may also be a controller. Dropping it does not stop it: call [`Node::stop`].
pub struct Node {
    /// The open log directories, which are locked against other processes.
    directories: OpenedLogDirs,
    failure: FatalFailure,
    lifecycle: Arc<BrokerLifecycle>,
    services: Arc<Services>,
    broker: Arc<Broker>,
    socket_server: Arc<SocketServer>,
    subscribers: Arc<Subscribers>,
    addresses: Vec<(String, SocketAddr)>,
    http: Option<SocketAddr>,
    api_context: ApiContext,
    urls: ApiUrls,
    /// Whether `controlled.shutdown.enable` is set and the controlled shutdown has not been attempted yet.
    controlled_shutdown: AtomicBool,
}

/// How long a process waits for `stop` after the controlled shutdown, before it exits with its logs still open. Only a
/// stuck disk should reach this limit, not a busy machine, a slow disk, or the waits for clients and for other voters.
pub const STOP_MAX: Duration = Duration::from_secs(20);
/// How long a stopping node waits for its connections to finish their in-flight requests.
const DRAIN_MAX: Duration = Duration::from_millis(700);
/// The timeout of a controlled shutdown. Kafka waits five minutes, but service managers kill the process sooner.
const CONTROLLED_SHUTDOWN_MAX: Duration = Duration::from_secs(20);
/// How long a shutdown waits for the controller to accept the replicas' log directories.
const ASSIGNMENTS_WAIT_MAX: Duration = Duration::from_secs(3);
const DRAIN_STEP: Duration = Duration::from_millis(5);

/// The limits that the host sets for this process.
#[derive(Clone, Copy, Debug)]
pub struct Resources {
    pub memory_bytes: u64,
    /// The limit on open file descriptors, including sockets.
    pub open_files_max: u64,
}

impl Node {
    /// The future is boxed so that it is compiled in this crate, and not in the one that awaits it.
    pub fn start(env: Env, config: &Config, resources: Resources) -> BoxedFuture<'_, Result<Node, StartError>> {
        Self::start_observed(env, config, resources, Arc::default())
    }

    /// Like [`Node::start`], and sets `is_recovering` while the node adopts or recovers its logs.
    pub fn start_observed(
        env: Env,
        config: &Config,
        resources: Resources,
        is_recovering: Arc<AtomicBool>,
    ) -> BoxedFuture<'_, Result<Node, StartError>> {
        Box::pin(Self::start_tuned(env, config, resources, Tuning { is_recovering, ..Tuning::default() }))
    }

    /// Starts the node. The metadata starts first, because it determines the cluster id of the log directories, and so
    /// that this node votes in the quorum while its logs are being recovered.
    pub async fn start_tuned(
        env: Env,
        config: &Config,
        resources: Resources,
        mut tuning: Tuning,
    ) -> Result<Node, StartError> {
        let (env, clock) = ClusterClock::install(env);
        let memory = MemoryBudget::of(config, resources.memory_bytes);
        let config = &*Box::new(memory.fit(config));
        Box::pin(crate::takeover_check::before_start(&env, config)).await?;
        let responsive = Box::pin(log_dirs::without_stuck(&env, config)).await;
        let settings = || {
            let settings = component_settings::settings(config, &memory, resources.open_files_max);
            settings.on_volume(log_dirs::smallest_volume_bytes(&env, &responsive))
        };
        let settings = tuning.storage.take().unwrap_or_else(settings);
        let set_recovering = |is_recovering| tuning.is_recovering.store(is_recovering, Ordering::Relaxed);
        set_recovering(true);
        adoption::adopt(&env, config, &settings).await?;
        set_recovering(false);
        let place = MetadataDir::find(&env, &responsive).await?;
        if place.has_lost_its_log() && config.cluster.is_alone(config.node_id) {
            log_dirs::check_without_metadata(&env, &responsive, &place, settings.clone()).await?;
        }
        let descriptors = DescriptorBudget::new(resources.open_files_max, config.log_dirs.len())
            .with_rest_listeners(config.registry.listener.is_some(), config.rest_proxy.listener.is_some());
        let mut shared = SharedServer::start(&env, clock, config, &place, &memory, descriptors).await?;
        let controller = shared.metadata.controller.clone();
        let started = async {
            let cluster_id = shared.metadata.cluster_id(&env).await?;
            shared.start_tier(&cluster_id);
            shared.tier.iter().for_each(|node| node.tier.bucket.limit_connections(descriptors.store_connections_max));
            set_recovering(true);
            let directories = log_dirs::open(&env, config, &responsive.log_dirs, &place, &cluster_id, settings).await?;
            set_recovering(false);
            let logs = directories.logs.clone();
            let counts = [shared.socket_server.counts.clone(), shared.socket_server.controller_counts.clone()];
            let adjust = descriptors.adjust_segment_files(env.clock.clone(), counts, logs.clone());
            env.spawn.task("descriptors", Box::pin(adjust));
            let started = Self::start_in(directories, shared, cluster_id, &tuning).await;
            if started.is_err() {
                // The directories are closed cleanly, so that the next start has nothing to recover.
                log_dirs::close(&*env.clock, &logs).await;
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
        let lifecycle = new_lifecycle(&shared, &broker, &advertised);
        shared.http_endpoints.follow(lifecycle.clone());
        let services = Arc::new(Services::of_broker(&shared, &broker, &lifecycle, &failure));
        MetadataPublisher::subscribe(&shared.metadata, &broker, &lifecycle, &services, &failure);
        join_cluster(&shared, &lifecycle, &failure).await?;
        sockets::open(&mut advertised)?;
        services.start(&shared);
        crate::activity_sampler::start(&broker);
        broker_services::group_lag::start_sampler(&broker);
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
            subscribers: shared.metadata.subscribers.clone(),
            addresses,
            http: shared.http_endpoints.address(),
            api_context: ApiContext {
                to_brokers: shared.to_brokers.clone(),
                buffer_bytes_max: shared.memory.http_bytes(),
                work_bytes_max: shared.memory.console_work_bytes(),
                schema_bytes_max: shared.memory.pooled_schema_bytes(),
                rest_connections_max: shared.socket_server.rest_connections_max,
                proxy_connections_max: shared.socket_server.proxy_connections_max,
            },
            urls: ApiUrls::default(),
            controlled_shutdown: AtomicBool::new(config.cluster.controlled_shutdown),
        })
    }

    /// The listener name and the bound address of each socket that serves the Kafka protocol.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    pub fn http(&self) -> Option<SocketAddr> {
        self.http
    }

    /// Serves the console, the schema registry and the REST proxy until the node stops.
    pub fn serve_apis(&mut self, listeners: ApiListeners) {
        self.urls = listeners.serve(&self.broker, &self.socket_server, &self.api_context).unwrap_or_default();
    }

    pub fn urls(&self) -> &ApiUrls {
        &self.urls
    }

    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Calls `observer` with the present metadata, and with each later update once this node has applied it.
    pub fn observe_metadata(&self, observer: impl FnMut(&metadata::Update) + Send + 'static) {
        self.subscribers.subscribe(Box::new(observer));
    }

    pub fn directories(&self) -> &LogDirs {
        &self.directories.logs
    }

    /// Whether the previous shutdown was clean, so that no log directory needed recovery.
    pub fn was_clean(&self) -> bool {
        self.directories().opened().all(|directory| directory.properties().was_clean)
    }

    /// Waits until the metadata log or the last log directory has failed, and returns why. Kafka halts then too.
    pub async fn failed(&self) -> String {
        self.failure.wait().await
    }

    /// Shuts down in this order: controlled shutdown, report the last directory assignments, stop the services, wait for
    /// in-flight requests, close the metadata log, close the controller listeners, close the log directories.
    pub async fn stop(self) {
        self.leave().await;
        // Only the metadata can tell the next start that a directory which has left `log.dirs` had these replicas.
        let (clock, assignments) = (&self.broker.env.clock, self.broker.replicas.placement().assignments());
        let deadline = clock.now() + ASSIGNMENTS_WAIT_MAX;
        while !assignments.is_empty() && clock.now() < deadline {
            clock.sleep_until(clock.now() + DRAIN_STEP).await;
        }
        self.services.stop();
        let deadline = clock.now() + DRAIN_MAX;
        while self.socket_server.counts.total() > 0 && clock.now() < deadline {
            clock.sleep_until(clock.now() + DRAIN_STEP).await;
        }
        self.broker.controller.close().await;
        self.socket_server.of_controllers.closing.close();
        log_dirs::close(&**clock, self.directories()).await;
    }

    /// Runs the controlled shutdown, at most once: waits, with a timeout, until others lead this broker's partitions.
    pub async fn leave(&self) {
        let node_id = self.broker.node_id;
        let brokers = &self.broker.image().brokers;
        // The last broker has nobody to hand leaderships to, but a controller-only node must still end its session.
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
fn new_lifecycle(shared: &SharedServer, broker: &Broker, advertised: &Listeners) -> Arc<BrokerLifecycle> {
    let (env, logs) = (&broker.env, broker.replicas.directories());
    let (config, limits) = (shared.config(), shared.memory.partition_limits(shared.config()));
    let endpoints = sockets::advertised(&config.advertised, &config.listeners, advertised);
    let mut registration =
        registration::broker_request(env, config, shared.is_taking_over, limits, &broker.cluster_id, endpoints, logs);
    let log_reports =
        LogReports::new(env.clone(), broker.replicas.clone(), shared.metadata.reached.clone(), &mut registration);
    let times = LifecycleTimeouts {
        heartbeat_interval: config.cluster.heartbeat_interval,
        registration_max: config.cluster.registration_max,
        session_max: config.cluster.session_max,
    };
    BrokerLifecycle::new(env.clone(), registration, log_reports, times)
}

/// Registers the broker, starts its heartbeats, and waits until the controller has unfenced it.
async fn join_cluster(
    shared: &SharedServer,
    lifecycle: &Arc<BrokerLifecycle>,
    failure: &FatalFailure,
) -> Result<(), StartError> {
    let joined = async {
        let (config, quorum) = (shared.config(), &shared.metadata.quorum);
        Box::pin(former_controller::leave_quorum(&shared.env, config, quorum, &shared.to_controller)).await;
        lifecycle.register(&shared.to_controller).await?;
        if let Some(written) = lifecycle.log_reports.note_epoch(lifecycle.epoch()) {
            // If a directory is stuck, the disk monitor reports it once the broker runs.
            let clock = &shared.env.clock;
            tokio::select! { biased;
                () = written => {}
                () = clock.sleep_until(clock.now() + STARTUP_TIMEOUT) => {}
            }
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
        reason = failure.wait() => Err(StartError(reason)),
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
    let session = lifecycle.clone();
    let sockets = shared.socket_server.clone();
    let source = MetricsSource {
        has_session: Box::new(move || session.has_session()),
        lacks_descriptors: Box::new(move || sockets.notice().is_some()),
        broker: broker.clone(),
        node: monitors.clone(),
        frame_memory: limits.memory.clone(),
        closing: limits.closing.clone(),
        started_ms: shared.env.clock.wall_ms(),
    };
    let metrics = BrokerMetrics::start(source, component_settings::metrics(shared.config()));
    shared.http_endpoints.check_broker_address();
    shared.http_endpoints.show(Arc::new(BrokerStatus { metrics, monitors, lifecycle: lifecycle.clone() }));
}
