//! Translates the node's configuration into the settings of storage, replication, coordinators and controller.
use std::sync::Arc;
use std::time::Duration;

use broker_services::authorizer::Authorizer;
use broker_services::auto_topic_creation::InternalTopics;
use broker_services::features::FEATURES;
use broker_services::recent_denials::RecentDenials;
use broker_services::share::partitions::{Bounded, DeadLetterSettings, ShareGroupSettings};
use controller::{
    CheckBroker, ControllerOptions, ControllerTimeouts, Placement, SnapshotPolicy, TokenOptions, TopicDefaults,
};
use coordinator::group::{
    Assignor, ConsumerGroupConfig, GroupConfig, MigrationPolicy, ShareGroupConfig, StreamsGroupConfig,
};
use coordinator::share_state::ShareStateConfig;
use coordinator::transaction::TransactionConfig;
use metadata::configs::BrokerConfigs;
use metrics::{Detail, Selection, Vocabulary};
use network::audit_events::Audit;
use node_config::{AuthorizerConfig, Config, SHARE_GROUP_BOUNDS, Source};
use record::BrokerId;
use replication::leader::LagMax;
use replication::throttle::QuotaWindows;
use replication::{FetchSettings, ReplicationSettings};

use crate::settings::memory_budget::MemoryBudget;

/// The capacity of the controller's request queue. Further callers wait.
const CONTROLLER_REQUESTS_MAX: usize = 1024;

/// The minimum `log.cleaner.backoff.ms`. Without a backoff the log cleaner would poll for work continuously.
pub(crate) const CLEANER_BACKOFF_MIN: Duration = Duration::from_millis(100);
pub(crate) const SEGMENT_FILES_MIN: u64 = 64;
/// The cap on open segment files: each costs the kernel a kilobyte, and a checkpoint that syncs many takes long.
const SEGMENT_FILES_MAX: u64 = 60_000;

/// The storage settings. Segments take up to three quarters of the file descriptors, unless connections need them.
pub(crate) fn settings(config: &Config, memory: &MemoryBudget, open_files_max: u64) -> storage::Settings {
    let of_one_directory = open_files_max / 4 * 3 / config.log_dirs.len().max(1) as u64;
    storage::Settings {
        new_journal_file_bytes_max: config.log.journal_file_bytes,
        memory_bytes_max: memory.tails_bytes,
        aborted_bytes_max: memory.aborted_bytes_max() / config.log_dirs.len().max(1),
        producer_bytes_max: memory.producers_bytes() / config.log_dirs.len().max(1),
        checkpoint_records: memory.journal_records_max() / config.log_dirs.len().max(1) as u64,
        commit_bytes_max: memory.commit_batch_bytes,
        segment_files_max: of_one_directory.clamp(SEGMENT_FILES_MIN, SEGMENT_FILES_MAX) as usize,
        retention_check: config.log.retention_check_interval,
        producer_expiration_check: config.log.producer_expiration_check_interval,
        compaction: storage::CompactionSettings {
            is_enabled: config.log.cleaner.is_enabled,
            backoff: config.log.cleaner.backoff.max(CLEANER_BACKOFF_MIN),
            key_bytes_max: config.log.cleaner.key_bytes_max,
            bytes_per_second_max: config.log.cleaner.bytes_per_second_max,
        },
        ..storage::Settings::default()
    }
}

/// The broker's static configs by key. Topic configs fall back to them, and DescribeConfigs shows them.
pub(crate) fn broker_configs(config: &Config) -> BrokerConfigs {
    let set = config.settings.iter().filter(|setting| *setting.source != Source::Default);
    let set = set.filter_map(|setting| Some((setting.key.name, setting.value?)));
    let of_listeners = config.settings.of_listeners().map(|(name, value, _)| (name, value));
    // `node.id` and `broker.id` are synonyms, so both are set, whichever was configured.
    let id = config.node_id.to_string();
    // Only the names of the store's options are ever described.
    let options = config.tier.iter().flat_map(|tier| tier.store.options.keys());
    let options: Vec<String> = options.map(|name| format!("{}{name}", config_keys::STORE_OPTION_PREFIX)).collect();
    let set = set.chain(of_listeners).chain(options.iter().map(|name| (&**name, "")));
    set.chain([("node.id", &*id), ("broker.id", &*id)]).collect()
}

pub(crate) fn authorizer(access: AuthorizerConfig, audit: Option<Arc<dyn Audit>>, env: &env::Env) -> Authorizer {
    let AuthorizerConfig { allows_without_acls, super_users } = access;
    let denials = Some(RecentDenials::new(env.clock.clone()));
    let refused_nodes = Some(broker_services::authorizer::RefusedNodes::new(env.clock.clone()));
    Authorizer { super_users, allows_without_acls, audit, denials, refused_nodes, ..Authorizer::default() }
}

pub(crate) fn topic_defaults(config: &Config) -> TopicDefaults {
    let node_config::TopicDefaults { auto_create: _, delete_enabled, num_partitions, replication_factor } =
        config.topics;
    TopicDefaults { partitions: num_partitions, replication_factor, delete_enabled }
}

pub(crate) fn internal_topics(config: &Config) -> InternalTopics {
    let number = |name| config.settings.number(name);
    let is_set = |name| config.settings.find(name).is_some_and(|setting| setting.source.is_written());
    InternalTopics {
        default_partitions: is_set("num.partitions").then_some(config.topics.num_partitions),
        default_replication_factor: is_set("default.replication.factor").then_some(config.topics.replication_factor),
        offsets_partitions: config.offsets.topic_partitions,
        offsets_replication_factor: config.offsets.topic_replication_factor,
        offsets_segment_bytes: i32::try_from(config.offsets.topic_segment_bytes).unwrap_or(i32::MAX),
        share_states_partitions: number("share.coordinator.state.topic.num.partitions") as i32,
        share_states_replication_factor: number("share.coordinator.state.topic.replication.factor") as i16,
        share_states_segment_bytes: number("share.coordinator.state.topic.segment.bytes") as i32,
        share_states_min_isr: number("share.coordinator.state.topic.min.isr") as i16,
        transactions_partitions: number("transaction.state.log.num.partitions") as i32,
        transactions_replication_factor: number("transaction.state.log.replication.factor") as i16,
        transactions_segment_bytes: number("transaction.state.log.segment.bytes") as i32,
        transactions_min_isr: number("transaction.state.log.min.isr") as i32,
    }
}

/// The lower bound of `group.initial.rebalance.delay.ms`, so that members that join together share the first
/// generation. Otherwise all but the first would wait for its next heartbeat. In Kafka they share it by luck of timing.
const INITIAL_REBALANCE_DELAY_MIN: Duration = Duration::from_millis(5);

pub(crate) fn group_config(config: &Config) -> GroupConfig {
    let set = &config.settings;
    let (ms, size) = (|name| set.ms(name), |name| set.size(name));
    let protocols = set.list("group.coordinator.rebalance.protocols");
    let migration = set.text("group.consumer.migration.policy").unwrap_or_default();
    GroupConfig {
        consumer: ConsumerGroupConfig {
            assignment_interval: ms("group.consumer.assignment.interval.ms"),
            assignors: set.list("group.consumer.assignors").into_iter().filter_map(Assignor::by_name).collect(),
            heartbeat_interval: ms("group.consumer.heartbeat.interval.ms"),
            members_max: size("group.consumer.max.size"),
            migration: MigrationPolicy::by_name(migration).unwrap_or_default(),
            session_timeout: ms("group.consumer.session.timeout.ms"),
        },
        serves_consumer_protocol: protocols.contains(&"consumer"),
        serves_streams_protocol: protocols.contains(&"streams"),
        initial_rebalance_delay: ms("group.initial.rebalance.delay.ms").max(INITIAL_REBALANCE_DELAY_MIN),
        members_max: size("group.max.size"),
        node_id: BrokerId(config.node_id),
        offset_metadata_max: config.offsets.metadata_bytes_max,
        commit_timeout: config.offsets.commit_timeout,
        retention_check_interval: config.offsets.retention_check_interval,
        retention: config.offsets.retention,
        session_timeout_max: ms("group.max.session.timeout.ms"),
        session_timeout_min: ms("group.min.session.timeout.ms"),
        share: ShareGroupConfig {
            assignment_interval: ms("group.share.assignment.interval.ms"),
            heartbeat_interval: ms("group.share.heartbeat.interval.ms"),
            initialize_retry_interval: ms("group.share.initialize.retry.interval.ms"),
            members_max: size("group.share.max.size"),
            session_timeout: ms("group.share.session.timeout.ms"),
        },
        streams: StreamsGroupConfig {
            acceptable_recovery_lag: set.number("group.streams.acceptable.recovery.lag"),
            assignment_interval: ms("group.streams.assignment.interval.ms"),
            heartbeat_interval: ms("group.streams.heartbeat.interval.ms"),
            initial_rebalance_delay: ms("group.streams.initial.rebalance.delay.ms"),
            members_max: size("group.streams.max.size"),
            rack_aware_tags: set
                .list("group.streams.rack.aware.assignment.tags")
                .into_iter()
                .map(str::to_owned)
                .collect(),
            session_timeout: ms("group.streams.session.timeout.ms"),
            standby_replicas: set.number("group.streams.num.standby.replicas") as i32,
            task_offset_interval: ms("group.streams.task.offset.interval.ms"),
        },
        ..GroupConfig::default()
    }
}

pub(crate) fn share_group_settings(config: &Config) -> ShareGroupSettings {
    let [deliveries_max, lock_ms, locks_max] = SHARE_GROUP_BOUNDS.map(|names| {
        let [default, least, most] = names.map(|name| config.settings.number(name) as i32);
        Bounded { default, least, most }
    });
    let sessions_max = config.settings.size("group.share.max.share.sessions");
    ShareGroupSettings { deliveries_max, lock_ms, locks_max, sessions_max }
}

pub(crate) fn dead_letter_settings(config: &Config) -> DeadLetterSettings {
    DeadLetterSettings {
        creates_topics: config.settings.boolean("errors.deadletterqueue.auto.create.topics.enable"),
        prefix: config.settings.text("errors.deadletterqueue.topic.name.prefix").unwrap_or_default().to_owned(),
    }
}

pub(crate) fn share_state_config(config: &Config) -> ShareStateConfig {
    let set = &config.settings;
    ShareStateConfig {
        cold_snapshot_interval: set.ms("share.coordinator.cold.partition.snapshot.interval.ms"),
        prune_interval: set.ms("share.coordinator.state.topic.prune.interval.ms"),
        updates_per_snapshot: set.number("share.coordinator.snapshot.update.records.per.snapshot") as u32,
        commit_timeout: set.ms("share.coordinator.write.timeout.ms"),
        ..ShareStateConfig::default()
    }
}

pub(crate) fn transaction_config(config: &Config) -> TransactionConfig {
    let set = &config.settings;
    let defaults = TransactionConfig::default();
    TransactionConfig {
        timeout_ms_max: set.number("transaction.max.timeout.ms") as i32,
        timeout_check_interval: set.ms("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
        expiration: set.ms("transactional.id.expiration.ms"),
        expiration_check_interval: set.ms("transaction.remove.expired.transaction.cleanup.interval.ms"),
        // A longer wait is left to the leaders' retries, since a held request delays those that were sent with it.
        hold_max: set.ms("add.partitions.to.txn.retry.backoff.max.ms").min(defaults.hold_max),
        ..defaults
    }
}

pub(crate) fn controller(config: &Config, check_broker: Arc<CheckBroker>) -> ControllerOptions {
    let quorum = &config.cluster.quorum;
    // The quorum manages `kraft.version`.
    let features = FEATURES.iter().filter(|feature| feature.name != "kraft.version");
    ControllerOptions {
        node_id: BrokerId(config.node_id),
        is_controller: config.cluster.is_controller,
        may_link: config.settings.text("ottla.link.config.dir").is_some(),
        defaults: topic_defaults(config),
        placement: placement(config),
        broker_configs: broker_configs(config),
        check_broker,
        features: features.map(|feature| (feature.name, feature.versions.clone())).collect(),
        bootstrap_records: Vec::new(),
        times: ControllerTimeouts {
            session_max: config.cluster.session_max,
            idle_max: quorum.idle_max,
            rebalance_interval: config.cluster.rebalance_interval,
            election_wait: config.settings.ms("ottla.leader.election.wait.ms"),
            unclean_election_interval: config.cluster.unclean_election_interval,
            token_check_interval: config.settings.ms("delegation.token.expiry.check.interval.ms"),
        },
        tokens: TokenOptions {
            key: config.settings.secret("delegation.token.secret.key"),
            lifetime_max_ms: config.settings.number("delegation.token.max.lifetime.ms"),
            renewal_ms: config.settings.number("delegation.token.expiry.time.ms"),
        },
        snapshots: SnapshotPolicy { after_bytes: quorum.snapshot_after_bytes, after: quorum.snapshot_after },
        requests_max: CONTROLLER_REQUESTS_MAX,
    }
}

pub(crate) fn replication(config: &Config, links: connections::Links) -> ReplicationSettings {
    let set = &config.replication;
    ReplicationSettings {
        inter_broker_listener: config.inter_broker_listener.clone(),
        lag_max: LagMax { time: set.lag_max, messages: set.lag_messages_max, stall: set.stall_timeout },
        fetch: FetchSettings {
            backoff_max: set.backoff_max,
            fetchers: config.settings.number("num.replica.fetchers") as usize,
            partition_bytes_max: set.fetch_partition_bytes_max,
            bytes_min: set.fetch_bytes_min,
            response_bytes_max: set.fetch_response_bytes_max,
            wait_max: set.fetch_wait_max,
            request_timeout: set.request_timeout,
            links,
        },
        quota_windows: QuotaWindows {
            count: config.settings.number("replication.quota.window.num") as u32,
            length: Duration::from_secs(config.settings.number("replication.quota.window.size.seconds") as u64),
        },
    }
}

pub(crate) fn replica_selector(config: &Config) -> Option<broker_services::ReplicaSelector> {
    config.settings.some_text("replica.selector.class").map(|class| match class {
        node_config::RACK_AWARE_SELECTOR => broker_services::ReplicaSelector::RackAware,
        _ => broker_services::ReplicaSelector::Other,
    })
}

fn placement(config: &Config) -> Placement {
    match config.settings.text("ottla.replica.placement") {
        Some("round-robin") => Placement::RoundRobin,
        _ => Placement::RackAware,
    }
}

pub(crate) fn metrics(config: &Config) -> Selection {
    let set = &config.settings;
    Selection {
        vocabularies: set.list("ottla.metrics.dialects").into_iter().filter_map(Vocabulary::named).collect(),
        detail: set.text("ottla.metrics.detail").and_then(Detail::named).unwrap_or(Detail::Auto),
        shown_max: set.size("ottla.metrics.shown.max"),
    }
}

#[cfg(test)]
mod tests {
    use node_config::{Profile, Sources};

    use super::*;

    #[test]
    fn the_round_robin_placement_can_be_chosen() {
        let placement_of = |text: &str| {
            let (profile, file) = (Profile::Server, Some(("server.properties", text.as_bytes())));
            let sources = Sources { profile, file, variables: &[], overrides: &[], strict: false, ephemeral: false };
            placement(&Config::load(&sources).unwrap())
        };
        assert_eq!(placement_of(""), Placement::RackAware);
        assert_eq!(placement_of("ottla.replica.placement=round-robin"), Placement::RoundRobin);
    }
}
