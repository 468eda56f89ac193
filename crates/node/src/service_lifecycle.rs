//! The services of a node: the components that start with it, react to metadata changes, or stop with it.
//!
//! To add one, implement [`Service`] here and give it a place in [`Services::of_broker`] or [`Services::of_controller`].
use std::sync::{Arc, Weak};
use std::time::Duration;

use broker_services::Broker;
use broker_services::client_telemetry::Telemetry;
use broker_services::group_coordinator::GroupCoordinators;
use broker_services::share::coordinator::ShareCoordinators;
use broker_services::share::partitions::SharePartitions;
use broker_services::table_host::TableHost;
use broker_services::transactions::TransactionCoordinators;
use config_keys::Value;
use env::sync::Mutex;
use link::{LinkConfig, Links};
use metadata::{Resource, Update};
use protocol::Uuid;
use replication::Replicas;
use replication::tiering::Tiering;
use storage::LogDir;
use table_writer::Tables;
use tokio::sync::Semaphore;

use crate::cluster::broker_lifecycle::BrokerLifecycle;
use crate::cluster::cluster_metadata::ClusterMetadata;
use crate::disks::disk_monitor::{self, MonitoredBroker};
use crate::disks::failure_handler::{FailureHandler, FatalFailure};
use crate::listeners::connection_limits::DynamicConnectionLimits;
use crate::settings::broker_configs::NodeConfigs;
use crate::settings::ignored_configs::IgnoredConfigWarnings;
use crate::settings::log_cleaner;
use crate::shared_server::SharedServer;
use crate::stall_watchdog;
use crate::tiering::NodeTier;

/// A component of a node. Its methods must not block. `apply` is called before `start`, because a broker
/// must catch up with the metadata before it is unfenced.
trait Service: Send + Sync {
    /// Called once. On a broker, that is after it is unfenced and before it serves its first client.
    fn start(&self, _shared: &SharedServer) {}
    /// Called for each metadata change. On a broker, the first is the image in which this process has registered.
    fn apply(&self, _update: &Update) {}
    /// Called once, after the controlled shutdown and before the metadata log and the log directories are closed.
    fn stop(&self) {}
}

/// Services start and apply changes in the order of this list, and stop in the reverse order.
pub(crate) struct Services(Vec<Arc<dyn Service>>);

impl Services {
    /// Lists the services of a broker. Their order matters for correctness:
    /// - Cordoned directories are known before the replicas choose a directory for a new partition.
    /// - The permit for the bucket is current before the replicas report their logs for an election.
    /// - Replicas become leaders before the coordinators load their partitions, and before their uploads begin.
    /// - Links see only the metadata that replicas and coordinators have applied.
    /// - The broker stops taking requests before the coordinators stop.
    pub fn of_broker(
        shared: &SharedServer,
        broker: &Arc<Broker>,
        lifecycle: &Arc<BrokerLifecycle>,
        failure: &FatalFailure,
    ) -> Self {
        let (configs, replicas, sockets) = (&shared.configs, &broker.replicas, &shared.socket_server);
        let tier = shared.tier.clone().map(|tier| {
            Arc::new(TierAccess { tier, configs: configs.clone(), lifecycle: lifecycle.clone() }) as Arc<dyn Service>
        });
        let always: Vec<Arc<dyn Service>> = vec![
            Arc::new(Cordons { configs: configs.clone(), replicas: replicas.clone(), lifecycle: lifecycle.clone() }),
            Arc::new(LogCleaner {
                configs: configs.clone(),
                replicas: replicas.clone(),
                key_bytes_max: shared.memory.keys_bytes_max,
            }),
            Arc::new(Scrubbers::new(shared, replicas.directories().online().cloned().collect())),
            Arc::new(Mutex::new(IgnoredConfigWarnings::new(broker.node_id))),
            Arc::new(Replication { replicas: replicas.clone(), lifecycle: lifecycle.clone() }),
            Arc::new(Coordinators {
                groups: broker.groups.clone(),
                share_partitions: broker.share_partitions.clone(),
                share_states: broker.share_coordinators.clone(),
                transactions: broker.transactions.clone(),
            }),
            Arc::new(FailureHandler {
                env: shared.env.clone(),
                controller: broker.controller.clone(),
                to_controller: broker.controller_channel.clone(),
                lifecycle: lifecycle.clone(),
                node_id: broker.node_id,
                replicas: replicas.clone(),
                report_max: shared.config().log_dir_failure_timeout,
                failure: failure.clone(),
            }),
            Arc::new(DiskMonitoring(Some(MonitoredBroker {
                lifecycle: lifecycle.clone(),
                replicas: replicas.clone(),
            }))),
            Arc::new(StallWatchdog(Some(Arc::downgrade(broker)))),
            Arc::new(ClientConnections {
                limits: sockets.connection_limits.clone(),
                closing: sockets.limits.closing.clone(),
            }),
            broker.telemetry.clone(),
            Links::new(broker, link_config(shared)),
        ];
        let tiering = broker.tiering.clone().map(|tiering| Arc::new(Uploads(tiering)) as Arc<dyn Service>);
        let tables = (broker.tables.clone())
            .map(|tables| Arc::new(TableWriters { tables, broker: Arc::downgrade(broker) }) as Arc<dyn Service>);
        Self(tier.into_iter().chain(always).chain(tiering).chain(tables).collect())
    }

    pub fn of_controller(shared: &SharedServer) -> Self {
        let configs = shared.configs.clone();
        let tier = shared.tier.clone().map(|tier| Arc::new(ControllerTier { tier, configs }) as Arc<dyn Service>);
        let always: [Arc<dyn Service>; 3] = [
            Arc::new(Scrubbers::new(shared, Vec::new())),
            Arc::new(DiskMonitoring(None)),
            Arc::new(StallWatchdog(None)),
        ];
        Self(tier.into_iter().chain(always).collect())
    }

    pub fn start(&self, shared: &SharedServer) {
        self.0.iter().for_each(|service| service.start(shared));
    }

    pub fn apply(&self, update: &Update) {
        self.0.iter().for_each(|service| service.apply(update));
    }

    pub fn stop(&self) {
        self.0.iter().rev().for_each(|service| service.stop());
    }
}

/// Passes `cordoned.log.dirs` to the heartbeats and to the placement of new replicas.
struct Cordons {
    configs: Arc<NodeConfigs>,
    replicas: Arc<Replicas>,
    lifecycle: Arc<BrokerLifecycle>,
}

impl Service for Cordons {
    fn apply(&self, update: &Update) {
        let cordoned = self.configs.cordoned_log_dirs(&update.image);
        let directories = self.replicas.directories();
        let ids = cordoned.iter().filter_map(|path| directories.find(path.to_str()?)?.online());
        let can_cordon = update.image.metadata_version().has_cordoned_directories();
        self.lifecycle.cordon(can_cordon.then(|| ids.map(|directory| Uuid(directory.id().0)).collect()));
        self.replicas.placement().cordon(cordoned);
    }
}

struct LogCleaner {
    configs: Arc<NodeConfigs>,
    replicas: Arc<Replicas>,
    /// The largest deduplication buffer that fits into this host's memory.
    key_bytes_max: usize,
}

impl Service for LogCleaner {
    fn apply(&self, update: &Update) {
        log_cleaner::reconfigure(&self.configs, update, self.replicas.directories(), self.key_bytes_max);
    }
}

/// Starts the scrubbers of the log directories and of the metadata log, and passes `ottla.scrub.interval.ms` to them.
struct Scrubbers {
    configs: Arc<NodeConfigs>,
    directories: Vec<LogDir>,
}

impl Scrubbers {
    fn new(shared: &SharedServer, mut directories: Vec<LogDir>) -> Self {
        directories.push(shared.metadata.quorum.directory().clone());
        Self { configs: shared.configs.clone(), directories }
    }
}

impl Service for Scrubbers {
    fn apply(&self, update: &Update) {
        const KEY: &str = "ottla.scrub.interval.ms";
        let interval_ms = match self.configs.dynamic_value(&update.image, KEY) {
            Some(Value::Number(ms)) => ms,
            _ => self.configs.config().settings.number(KEY),
        };

        let interval = u64::try_from(interval_ms).ok().map(Duration::from_millis);
        self.directories.iter().for_each(|directory| directory.configure_scrubber(interval));
    }
}

impl Service for Mutex<IgnoredConfigWarnings> {
    fn apply(&self, update: &Update) {
        self.lock().warn(update);
    }
}

struct Replication {
    replicas: Arc<Replicas>,
    lifecycle: Arc<BrokerLifecycle>,
}

impl Service for Replication {
    fn start(&self, _shared: &SharedServer) {
        let lifecycle = Arc::downgrade(&self.lifecycle);
        self.replicas.on_reports(Box::new(move || lifecycle.upgrade().iter().for_each(|it| it.heartbeat_now())));
    }

    fn apply(&self, update: &Update) {
        self.replicas.apply(update);
        if self.replicas.has_new_reports(update) {
            self.lifecycle.heartbeat_now();
        }
    }
}

/// Keeps the settings of tiered storage and the broker's permit for the bucket current.
struct TierAccess {
    tier: Arc<NodeTier>,
    configs: Arc<NodeConfigs>,
    lifecycle: Arc<BrokerLifecycle>,
}

impl Service for TierAccess {
    fn apply(&self, update: &Update) {
        self.tier.apply(update, &self.configs, self.lifecycle.incarnation());
    }
}

/// Keeps the settings of tiered storage current on a controller without the broker role.
struct ControllerTier {
    tier: Arc<NodeTier>,
    configs: Arc<NodeConfigs>,
}

impl Service for ControllerTier {
    fn apply(&self, update: &Update) {
        self.tier.configure(update, &self.configs);
    }
}

struct Uploads(Arc<Tiering>);

impl Service for Uploads {
    fn start(&self, _shared: &SharedServer) {
        self.0.start();
    }

    fn apply(&self, update: &Update) {
        self.0.apply(update);
    }

    fn stop(&self) {
        self.0.stop();
    }
}

struct TableWriters {
    tables: Arc<Tables>,
    broker: Weak<Broker>,
}

impl Service for TableWriters {
    fn start(&self, _shared: &SharedServer) {
        if let Some(broker) = self.broker.upgrade() {
            self.tables.start(Arc::new(TableHost::new(broker)));
        }
    }

    fn apply(&self, update: &Update) {
        self.tables.apply(update);
    }

    fn stop(&self) {
        self.tables.stop();
    }
}

fn link_config(shared: &SharedServer) -> LinkConfig {
    let config = shared.config();
    LinkConfig {
        directory: config.settings.text("ottla.link.config.dir").map(Into::into),
        registry_topic: config.registry.topic.clone(),
        serves_registry: config.registry.listener.is_some(),
        fetch_bytes_max: shared.memory.link_bytes(),
    }
}

impl Service for Links {
    fn start(&self, _shared: &SharedServer) {
        Links::start(self);
    }

    fn apply(&self, update: &Update) {
        Links::apply(self, update);
    }

    fn stop(&self) {
        Links::stop(self);
    }
}

/// The coordinators are one service, because they do not stop in the reverse of the order in which they apply changes.
struct Coordinators {
    groups: GroupCoordinators,
    share_partitions: SharePartitions,
    share_states: ShareCoordinators,
    transactions: TransactionCoordinators,
}

impl Service for Coordinators {
    fn apply(&self, update: &Update) {
        self.groups.apply(update);
        self.share_partitions.apply(update);
        self.share_states.apply(update);
        self.transactions.apply(update);
    }

    fn stop(&self) {
        self.transactions.close();
        self.groups.close();
        self.share_states.close();
    }
}

impl Service for FailureHandler {
    fn start(&self, _shared: &SharedServer) {
        self.spawn_tasks();
    }
}

struct DiskMonitoring(Option<MonitoredBroker>);

impl Service for DiskMonitoring {
    fn start(&self, shared: &SharedServer) {
        let ClusterMetadata { controller, quorum, .. } = &shared.metadata;
        disk_monitor::start(&shared.env, shared.config(), controller, quorum, self.0.clone(), shared.disks.clone());
    }
}

struct StallWatchdog(Option<Weak<Broker>>);

impl Service for StallWatchdog {
    fn start(&self, shared: &SharedServer) {
        let ClusterMetadata { controller, quorum, .. } = &shared.metadata;
        let broker = self.0.as_ref().and_then(Weak::upgrade);
        let producer_budget = shared.memory.producer_budget(shared.config());
        stall_watchdog::start(&shared.env, controller, quorum.directory(), broker.as_ref(), producer_budget);
    }
}

struct ClientConnections {
    limits: Arc<DynamicConnectionLimits>,
    closing: Arc<Semaphore>,
}

impl Service for ClientConnections {
    fn start(&self, shared: &SharedServer) {
        self.limits.refresh(&shared.metadata.controller.image());
    }

    fn apply(&self, update: &Update) {
        self.limits.refresh(&update.image);
    }

    fn stop(&self) {
        self.closing.close();
    }
}

impl Service for Telemetry {
    fn apply(&self, update: &Update) {
        if update.delta.configs.iter().any(|resource| matches!(resource, Resource::ClientMetrics(_))) {
            self.subscriptions_changed();
        }
    }
}
