//! Constructs the components of a broker and wires them together into the [`Broker`] that request handlers use.
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use broker_services::activity::Activity;
use broker_services::auto_topic_creation::AutoCreation;
use broker_services::channels::broker_channel::BrokerChannel;
use broker_services::client_telemetry::Telemetry;
use broker_services::fetch_session::FetchSessions;
use broker_services::group_coordinator::GroupCoordinators;
use broker_services::group_lag::LagMonitor;
use broker_services::producer_ids::ProducerIds;
use broker_services::registry::{RegistryContext, RegistryService, RegistrySettings};
use broker_services::share::coordinator::ShareCoordinators;
use broker_services::share::latest_offsets::LatestOffsets;
use broker_services::share::partitions::{DeadLetterQueue, SharePartitions};
use broker_services::share::persister::{self, SharePersister};
use broker_services::share::sessions::ShareSessions;
use broker_services::transactions::{self, TransactionCoordinators};
use broker_services::{Broker, Settings};
use handlers::broker_apis::{FETCH_FOLLOWER, SERVED};
use network::error_counts::ErrorCounts;
use network::handler_memory::HandlerMemory;
use network::request_times::RequestTimes;
use network::response_memory::ResponseMemory;
use record::BrokerId;
use replication::Replicas;
use replication::tiering::Tiering;
use storage::LogDirs;

use crate::cluster::cluster_metadata::ClusterMetadata;
use crate::cluster::controller_requests::AlterPartitionSender;
use crate::settings::component_settings;
use crate::shared_server::SharedServer;

/// The options of a start. The simulator sets small storage sizes, so that a short run covers everything, and a planted bug.
#[derive(Default)]
pub struct Tuning {
    pub storage: Option<storage::Settings>,
    /// Sampling adds events to every simulated second, so most simulations do without it.
    pub without_history: bool,
    /// The start sets this while it adopts or recovers the logs, which a restart would only begin again.
    pub is_recovering: Arc<AtomicBool>,
    #[cfg(feature = "mutants")]
    pub watermark_over_received: bool,
}

pub(crate) fn build_broker(shared: &SharedServer, cluster_id: String, logs: &LogDirs, tuning: &Tuning) -> Arc<Broker> {
    let SharedServer { env, memory, to_brokers: to_others, socket_server, to_controller, .. } = shared;
    let ClusterMetadata { quorum, controller, doubts, links, .. } = &shared.metadata;
    let (config, node_id) = (shared.config(), BrokerId(shared.config().node_id));
    #[cfg_attr(not(feature = "mutants"), allow(unused_mut))]
    let mut replicas = Replicas::new(
        to_others.clone(),
        node_id,
        component_settings::replication(config, links.clone()),
        logs.clone(),
        component_settings::broker_configs(config),
    );
    #[cfg(feature = "mutants")]
    {
        replicas.watermark_over_received = tuning.watermark_over_received;
    }
    let replicas = Arc::new(replicas);
    let tiering = shared.tier.as_ref().map(|node| {
        replicas.set_tier(node.tier.clone());
        Tiering::new(replicas.clone(), node.tier.clone())
    });
    let share_states =
        ShareCoordinators::new(env.clone(), replicas.clone(), component_settings::share_state_config(config));
    let to_brokers = Arc::new(BrokerChannel::new(
        to_others.clone(),
        links.clone(),
        node_id,
        controller.clone(),
        config.inter_broker_listener.clone(),
        config.replication.request_timeout,
    ));
    let share_persister = SharePersister::new(persister::PersisterContext {
        env: env.clone(),
        node_id,
        controller: controller.clone(),
        states: share_states.clone(),
        broker_channel: to_brokers.clone(),
        controller_channel: to_controller.clone(),
        internal_topics: component_settings::internal_topics(config),
    });
    let groups = GroupCoordinators::new(
        env.clone(),
        replicas.clone(),
        component_settings::group_config(config),
        share_persister.clone(),
        memory.group_limits(),
    );
    let share_settings = component_settings::share_group_settings(config);
    let share_sessions = ShareSessions::new(share_settings.sessions_max);
    let share_partitions = SharePartitions::new(
        env.clone(),
        node_id,
        controller.clone(),
        Arc::new(share_persister.clone()),
        DeadLetterQueue {
            env: env.clone(),
            node_id,
            controller: controller.clone(),
            broker_channel: to_brokers.clone(),
            controller_channel: to_controller.clone(),
            settings: component_settings::dead_letter_settings(config),
        },
        share_settings,
    );
    let producer_ids = Arc::new(ProducerIds::new(to_controller.clone()));
    let around = transactions::TransactionContext {
        env: env.clone(),
        node_id,
        controller: controller.clone(),
        replicas: replicas.clone(),
        groups: groups.clone(),
        producer_ids: producer_ids.clone(),
        broker_channel: to_brokers.clone(),
    };
    let transactions = TransactionCoordinators::new(
        around,
        component_settings::transaction_config(config),
        memory.transactional_id_limits(),
    );
    let telemetry = Arc::new(Telemetry::new(config.network.telemetry_bytes_max));
    let registry = Arc::new(RegistryService::new(RegistryContext {
        env: env.clone(),
        node_id,
        cluster_id: cluster_id.clone(),
        controller: controller.clone(),
        controller_channel: to_controller.clone(),
        broker_channel: to_brokers.clone(),
        replicas: replicas.clone(),
        authorizer: socket_server.authorizer.clone(),
        audit: socket_server.audit.clone(),
        settings: RegistrySettings {
            topic: config.registry.topic.clone(),
            has_listener: config.registry.listener.is_some(),
            is_read_only: config.registry.is_read_only,
            state_bytes_max: memory.registry_bytes(),
            internal_topics: component_settings::internal_topics(config),
        },
    }));
    tiering.iter().for_each(|tiering| tiering.set_schema_topic(registry.schema_topic()));
    replicas.start(Arc::new(AlterPartitionSender::new(to_controller.clone())));

    Arc::new(Broker {
        env: env.clone(),
        node_id,
        cluster_id,
        controller: controller.clone(),
        controller_channel: to_controller.clone(),
        quorum: quorum.clone(),
        authorizer: socket_server.authorizer.clone(),
        audit: socket_server.audit.clone(),
        group_lag: LagMonitor::new(to_brokers.clone()),
        latest_offsets: LatestOffsets {
            node_id,
            controller: controller.clone(),
            replicas: replicas.clone(),
            broker_channel: to_brokers,
        },
        replicas,
        tiering,
        tables: shared.tier.as_ref().and_then(|node| node.tables.clone()),
        groups,
        marker_writer: transactions.marker_writer(),
        share_partitions,
        share_sessions,
        share_coordinators: share_states,
        share_persister,
        transactions,
        fetch_sessions: FetchSessions::new(config.fetch.session_slots, memory.session_partitions_max),
        searches: broker_services::record_search::SearchQueue::default(),
        registry,
        handler_memory: HandlerMemory::new(memory.handler_limits(), env.clock.clone()),
        response_memory: ResponseMemory::new(memory.responses_bytes),
        health: socket_server.health.clone(),
        catalog_endpoint: Default::default(),
        console_logins: Default::default(),
        links: Default::default(),
        loggers: socket_server.loggers.clone(),
        quotas: socket_server.quotas.clone(),
        telemetry,
        auto_creation: AutoCreation::default(),
        suspected_brokers: doubts.clone(),
        request_times: RequestTimes::new(FETCH_FOLLOWER + 1),
        error_counts: ErrorCounts::new(SERVED.len()),
        activity: Activity::new(env.clock.clone(), if tuning.without_history { 0 } else { memory.history_bytes }),
        producer_ids,
        late_transactions: Default::default(),
        producer_creators: Default::default(),
        client_state_log_limit: Default::default(),
        settings: Settings {
            auto_create_topics: config.topics.auto_create,
            add_partitions_retry_backoff: config.settings.ms("add.partitions.to.txn.retry.backoff.ms"),
            add_partitions_retry_max: config.settings.ms("add.partitions.to.txn.retry.backoff.max.ms"),
            internal_topics: component_settings::internal_topics(config),
            token_key: config.settings.secret("delegation.token.secret.key"),
            fetch_bytes_max: config.fetch.response_bytes_max,
            request_partitions_max: config.describe_topic_partitions_max,
            replica_selector: component_settings::replica_selector(config),
        },
    })
}
