//! The life of a node: opens its directories, its metadata and its sockets, puts the rooms together, and takes them apart
//! again. Decides nothing about records, groups or requests.
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use controller::Handle;
use env::Env;
use metrics::{BrokerMetrics, Source};
use node_config::Config;
use record::BrokerId;
use replication::Replicas;
use server::answer_memory::AnswerMemory;
use server::api::{FETCH_FOLLOWER, SERVED};
use server::auto_creation::AutoCreation;
use server::broker::{Broker, Settings};
use server::error_counts::ErrorCounts;
use server::fetch_session::FetchSessions;
use server::groups::GroupCoordinators;
use server::latest_offsets::LatestOffsets;
use server::producer_ids::ProducerIds;
use server::request_times::RequestTimes;
use server::share_partitions::{DeadLetterOffice, SharePartitions};
use server::share_persister::{self, SharePersister};
use server::share_sessions::ShareSessions;
use server::share_states::ShareStates;
use server::telemetry::Telemetry;
use server::to_brokers::ToBrokers;
use server::transactions::{self, Transactions};
use storage::LogDirs;

use crate::cluster::broker_lifecycle::{Lifecycle, Times};
use crate::cluster::cluster_metadata::{ClusterMetadata, log_ended};
use crate::cluster::controller_requests::ControllerLink;
use crate::cluster::log_reports::LogReports;
use crate::cluster::registration;
use crate::cluster_time::clock::ClusterClock;
use crate::disks::disk_monitor::{self, BrokerParts};
use crate::disks::failure_handler::{Failure, Watch};
use crate::disks::log_dirs::{self, Directories, MetadataDir};
use crate::health::{BrokerStatus, Monitors};
use crate::listeners::client_listeners::ClientListeners;
use crate::listeners::socket_server::Reception;
use crate::listeners::sockets::{self, advertised};
use crate::metadata_publisher::Publisher;
use crate::settings::component_settings;
use crate::settings::ignored_keys::KeysWithoutEffect;
use crate::settings::log_cleaner::Cleaner;
use crate::settings::memory_budget::Memory;
use crate::shared_server::Beginning;
use crate::start_error::StartError;

/// A running node. Dropping it stops nothing: [`Node::stop`] does.
pub struct Node {
    env: Env,
    /// Keeps other processes out of the directories.
    directories: Directories,
    failure: Failure,
    controller: Handle,
    lifecycle: Arc<Lifecycle>,
    broker: Arc<Broker>,
    reception: Arc<Reception>,
    addresses: Vec<(String, SocketAddr)>,
    http: Option<SocketAddr>,
    /// Whether a controlled shutdown is wanted, and has not been tried yet.
    gives_leadership_away: AtomicBool,
}

/// The parts of a node that exist before its broker.
struct Parts {
    cluster_id: String,
    directories: Directories,
    begun: Beginning,
    memory: Memory,
}

/// Choices of simulations alone: sizes of the log engine with which a short run sees everything, and a bug to be found.
#[derive(Default)]
pub struct Tuning {
    pub storage: Option<storage::Settings>,
    #[cfg(feature = "mutants")]
    pub watermark_over_received: bool,
}

/// How long a stopping node lets its connections finish what they have begun.
const DRAIN_MAX: Duration = Duration::from_millis(700);
/// How long a stopping node waits until others lead its partitions. Kafka waits for five minutes, but service managers
/// kill earlier.
const LEAVE_MAX: Duration = Duration::from_secs(20);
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
        let memory = Memory::of(config, resources.memory_bytes);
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
        let begun = Beginning::of(&env, clock, config, &place, &memory).await?;
        let controller = begun.metadata.controller.clone();
        let started = async {
            let cluster_id = begun.metadata.cluster_id(&env).await?;
            let directories = log_dirs::open(&env, config, &place, &cluster_id, settings).await?;
            let logs = directories.logs.clone();
            let parts = Parts { cluster_id, directories, begun, memory };
            let started = Self::start_in(parts, env.clone(), config, tuning).await;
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

    #[cfg_attr(not(feature = "mutants"), allow(unused_variables))]
    async fn start_in(parts: Parts, env: Env, config: &Config, tuning: Tuning) -> Result<Node, StartError> {
        let node_id = BrokerId(config.node_id);
        let Parts { cluster_id, directories, begun, memory } = parts;
        let Beginning { configs, to_brokers: to_others, reception, metadata, to_controller, pages, clock_sync, .. } =
            begun;
        let ClusterMetadata { quorum, controller, audience, removed_topics, doubts, links } = metadata;
        #[cfg_attr(not(feature = "mutants"), allow(unused_mut))]
        let mut replicas = Replicas::new(
            to_others.clone(),
            node_id,
            component_settings::replication(config, links.clone()),
            directories.logs.clone(),
            component_settings::broker_configs(config),
        );
        #[cfg(feature = "mutants")]
        {
            replicas.watermark_over_received = tuning.watermark_over_received;
        }
        let replicas = Arc::new(replicas);
        let share_states =
            ShareStates::new(env.clone(), replicas.clone(), component_settings::share_state_config(config));
        let to_brokers = Arc::new(ToBrokers::new(
            to_others,
            links,
            node_id,
            controller.clone(),
            config.inter_broker_listener.clone(),
            config.replication.request_timeout,
        ));
        let share_persister = SharePersister::new(share_persister::Parts {
            env: env.clone(),
            node_id,
            controller: controller.clone(),
            states: share_states.clone(),
            to_brokers: to_brokers.clone(),
            to_controller: to_controller.clone(),
            internal_topics: component_settings::internal_topics(config),
        });
        let groups = GroupCoordinators::new(
            env.clone(),
            replicas.clone(),
            component_settings::group_config(config),
            share_persister.clone(),
        );
        let share_settings = component_settings::share_group_settings(config);
        let share_sessions = ShareSessions::new(share_settings.sessions_max);
        let share_partitions = SharePartitions::new(
            env.clone(),
            node_id,
            controller.clone(),
            Arc::new(share_persister.clone()),
            DeadLetterOffice {
                env: env.clone(),
                node_id,
                controller: controller.clone(),
                to_brokers: to_brokers.clone(),
                to_controller: to_controller.clone(),
                settings: component_settings::dead_letter_settings(config),
            },
            share_settings,
        );
        let producer_ids = Arc::new(ProducerIds::new(to_controller.clone()));
        let around = transactions::Parts {
            env: env.clone(),
            node_id,
            controller: controller.clone(),
            replicas: replicas.clone(),
            groups: groups.clone(),
            producer_ids: producer_ids.clone(),
            to_brokers: to_brokers.clone(),
        };
        let transactions = Transactions::new(around, component_settings::transaction_config(config));
        let telemetry = Arc::new(Telemetry::new(config.network.telemetry_bytes_max));
        replicas.start(Arc::new(ControllerLink::new(to_controller.clone())));

        let mut listeners = sockets::bind(&env, config, &ClientListeners::advertised(config)).await?;
        let endpoints = advertised(&config.advertised, &config.listeners, &listeners);
        let mut registration = registration::broker_request(&env, config, &cluster_id, endpoints, &directories.logs);
        let log_reports = LogReports::new(env.clone(), replicas.clone(), &mut registration);
        let times = Times {
            heartbeat_interval: config.cluster.heartbeat_interval,
            registration_max: config.cluster.registration_max,
            session_max: config.cluster.session_max,
        };
        let lifecycle = Lifecycle::new(env.clone(), registration, log_reports.clone(), times);
        pages.follow(lifecycle.clone());
        let certificates = configs.certificates.clone();
        let mut publisher = Publisher {
            node_id,
            replicas: replicas.clone(),
            groups: groups.clone(),
            share_partitions: share_partitions.clone(),
            share_states: share_states.clone(),
            transactions: transactions.clone(),
            configs: configs.clone(),
            cleaner: Cleaner { key_bytes_max: memory.keys_bytes_max },
            keys_without_effect: KeysWithoutEffect::new(node_id),
            connection_limits: reception.connection_limits.clone(),
            telemetry: telemetry.clone(),
            lifecycle: lifecycle.clone(),
            removed_topics,
            is_registered: false,
        };
        audience.join(Box::new(move |update: &metadata::Update| publisher.publish(update)));
        let entered = async {
            lifecycle.register(&to_controller).await?;
            if let Some(written) = log_reports.note_epoch(lifecycle.epoch()) {
                written.await;
            }
            env.spawn.task("heartbeats", Box::pin(lifecycle.clone().run(to_controller.clone())));
            clock_sync.wait_for_time().await;
            lifecycle.enter().await;
            Ok::<(), StartError>(())
        };
        // Without metadata the broker would never see that it is unfenced.
        tokio::select! { biased;
            () = controller.ended() => return Err(log_ended(&quorum)),
            entered = entered => entered?,
        }
        sockets::open(&mut listeners)?;

        let failure = Failure::default();
        let watch = Watch {
            env: env.clone(),
            controller: controller.clone(),
            to_controller: to_controller.clone(),
            lifecycle: lifecycle.clone(),
            node_id,
            replicas: replicas.clone(),
            report_max: config.log_dir_failure_timeout,
            failure: failure.clone(),
        };
        watch.start();
        let parts = BrokerParts { lifecycle: lifecycle.clone(), replicas: replicas.clone() };
        let disks = disk_monitor::start(&env, config, &controller, &quorum, Some(parts));

        let broker = Arc::new(Broker {
            env: env.clone(),
            node_id,
            cluster_id,
            controller: controller.clone(),
            to_controller: to_controller.clone(),
            quorum,
            authorizer: reception.authorizer.clone(),
            audit: reception.audit.clone(),
            latest_offsets: LatestOffsets {
                node_id,
                controller: controller.clone(),
                replicas: replicas.clone(),
                to_brokers,
            },
            replicas,
            groups,
            marker_writer: transactions.marker_writer(),
            share_partitions,
            share_sessions,
            share_states,
            share_persister,
            transactions,
            fetch_sessions: FetchSessions::new(config.fetch.session_slots),
            answer_memory: AnswerMemory::new(memory.answers_bytes),
            loggers: reception.loggers.clone(),
            quotas: reception.quotas.clone(),
            telemetry,
            auto_creation: AutoCreation::default(),
            doubts,
            request_times: RequestTimes::new(FETCH_FOLLOWER + 1),
            error_counts: ErrorCounts::new(SERVED.len()),
            producer_ids,
            settings: Settings {
                auto_create_topics: config.topics.auto_create,
                add_partitions_retry_backoff: config.settings.ms("add.partitions.to.txn.retry.backoff.ms"),
                add_partitions_retry_max: config.settings.ms("add.partitions.to.txn.retry.backoff.max.ms"),
                internal_topics: component_settings::internal_topics(config),
                token_key: config.settings.secret("delegation.token.secret.key"),
                fetch_bytes_max: config.fetch.response_bytes_max,
                request_partitions_max: config.describe_topic_partitions_max,
            },
        });
        let reception = Arc::new(reception);
        reception.connection_limits.refresh(&broker.image());
        let (listeners, addresses) =
            ClientListeners::start(&configs, &reception, &broker, &audience, listeners).await?;
        let monitors = Arc::new(Monitors { clock: env.clock.clone(), disks, certificates, listeners });
        let source = Source {
            broker: broker.clone(),
            node: monitors.clone(),
            frame_memory: reception.limits.memory.clone(),
            closing: reception.limits.closing.clone(),
            started_ms: env.clock.wall_ms(),
        };
        let metrics = BrokerMetrics::start(source, component_settings::metrics(config));
        pages.show(Arc::new(BrokerStatus { metrics, monitors, lifecycle: lifecycle.clone() }));
        let http = pages.address();
        let gives_leadership_away = AtomicBool::new(config.cluster.gives_leadership_away);
        Ok(Node {
            env,
            directories,
            failure,
            controller,
            lifecycle,
            broker,
            reception,
            addresses,
            http,
            gives_leadership_away,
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
        self.failure.told().await
    }

    /// Gives this broker's leaderships to others, if there are any, and takes no further requests. Lets those finish
    /// that have begun, and seals the logs.
    pub async fn stop(self) {
        self.leave().await;
        self.reception.limits.closing.close();
        self.broker.transactions.close();
        self.broker.groups.close();
        self.broker.share_states.close();
        let deadline = self.env.clock.now() + DRAIN_MAX;
        while self.reception.counts.total() > 0 && self.env.clock.now() < deadline {
            self.env.clock.sleep_until(self.env.clock.now() + DRAIN_STEP).await;
        }
        self.controller.close().await;
        self.reception.of_controllers.closing.close();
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
        if !self.gives_leadership_away.swap(false, Ordering::Relaxed) || !others {
            return;
        }
        if let Err(reason) = self.lifecycle.leave(LEAVE_MAX).await {
            tracing::warn!("the broker stops without handing over its partitions: {reason}");
        }
    }
}
