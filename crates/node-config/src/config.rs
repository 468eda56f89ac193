//! The typed configuration of a node, built from the raw settings. A key that is read neither here nor in `node` has no
//! effect, and must be marked so in the key tables of `config-keys`.
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use http_client::Proxies;

use crate::authorizer::AuthorizerConfig;
use crate::config_value_sources::Sources;
use crate::console_listener::ConsoleConfig;
use crate::default_value_overrides::Profile;
use crate::errors::Problem;
use crate::http_access::HttpAccess;
use crate::http_listener::{HttpListener, http};
use crate::listener_security::{ListenerSecurity, OutboundSecurity, TO_CONTROLLERS};
use crate::listener_warnings;
use crate::listeners::{Endpoint, Listener, Listeners, SecurityProtocol};
use crate::raw_config_values::{Settings, log_dirs, node_id, without_duplicates};
use crate::registry_and_proxy::{RegistryConfig, RestProxyConfig};
use crate::roles_and_quorum::ClusterConfig;
use crate::tier::TierConfig;
use crate::validation::{contradictions, warnings};

/// The lower bound of `ottla.replica.stall.timeout.ms`, since disks and followers are checked eight times per timeout.
const STALL_TIMEOUT_MIN: Duration = Duration::from_millis(100);

#[derive(Clone, Debug)]
pub struct Config {
    pub profile: Profile,
    pub ephemeral: bool,
    pub node_id: i32,
    pub rack: Option<String>,
    /// The id to give to a new cluster. With `None` the node generates one.
    pub cluster_id: Option<String>,
    /// The log directories: at least one, without duplicates.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`. With `None` the metadata log is in the first of `log_dirs`.
    pub metadata_log_dir: Option<PathBuf>,
    /// The value of `log.dir.failure.timeout.ms`.
    pub log_dir_failure_timeout: Duration,
    /// The listeners for clients: at least one, if this node is a broker.
    pub listeners: Vec<Listener>,
    pub advertised: Vec<Endpoint>,
    pub inter_broker_listener: String,
    /// The controller listeners, to which brokers and other controllers connect.
    pub controller_listeners: Vec<Listener>,
    pub controller_advertised: Vec<Endpoint>,
    /// The TLS and SASL settings of each listener, including controller listeners, by listener name.
    pub security: BTreeMap<String, ListenerSecurity>,
    pub to_brokers_security: OutboundSecurity,
    pub to_controllers_security: OutboundSecurity,
    /// The HTTP proxies through which OAuth providers are reached.
    pub proxies: Proxies,
    pub cluster: ClusterConfig,
    /// `None` if no authorizer is configured, so that all requests are allowed.
    pub access: Option<AuthorizerConfig>,
    pub audit_log: Option<PathBuf>,
    /// The value of `ottla.takeover`.
    pub is_takeover: bool,
    pub replication: ReplicationConfig,
    pub http: Option<HttpListener>,
    pub http_access: HttpAccess,
    pub console: Option<ConsoleConfig>,
    pub registry: RegistryConfig,
    pub rest_proxy: RestProxyConfig,
    /// `None` without `ottla.tier.url`.
    pub tier: Option<TierConfig>,
    pub network: NetworkConfig,
    /// The value of `ottla.task.threads`, or `None` if the number follows from the cores.
    pub task_threads: Option<usize>,
    pub topics: TopicDefaults,
    pub log: LogConfig,
    pub fetch: FetchConfig,
    pub offsets: OffsetsConfig,
    pub quotas: QuotaConfig,
    pub describe_topic_partitions_max: usize,
    /// `ottla.memory.bytes`. With `None` a quarter of the host's memory is used.
    pub memory_bytes: Option<u64>,
    /// `ottla.client.state.bytes`. With `None` a quarter of the host's memory is used.
    pub client_state_bytes: Option<u64>,
    /// `ottla.replicas.max`. With `None` it follows from the host's memory.
    pub replicas_max: Option<u64>,
    /// `ottla.cluster.partitions.max`. With `None` it follows from the host's memory.
    pub cluster_partitions_max: Option<u64>,
    pub settings: Settings,
    /// Configured Java authentication classes, which Ottla cannot load. A new node refuses to start if there are any.
    pub unsupported_classes: Vec<Problem>,
    /// Warnings about the configuration, to be logged once.
    pub notes: Vec<String>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct NetworkConfig {
    pub backlog: u32,
    /// `connections.max.idle.ms`, or `None` if idle connections are never closed.
    pub connections_max_idle: Option<Duration>,
    /// `socket.receive.buffer.bytes`, if set explicitly. Kafka's default would prevent the kernel's auto-tuning.
    pub receive_buffer_bytes: Option<usize>,
    pub request_bytes_max: usize,
    pub send_buffer_bytes: Option<usize>,
    /// `queued.max.request.bytes`. With `None` the limit is derived from `memory_bytes`.
    pub requests_bytes_max: Option<u64>,
    /// The maximum size of the metrics in one PushTelemetry request.
    pub telemetry_bytes_max: usize,
}

/// The `replica.*` configs of followers and of the ISR.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ReplicationConfig {
    pub backoff_max: Duration,
    pub fetch_bytes_min: i32,
    pub fetch_partition_bytes_max: i32,
    pub fetch_response_bytes_max: i32,
    pub fetch_wait_max: Duration,
    pub lag_max: Duration,
    /// The value of `replica.lag.max.messages`.
    pub lag_messages_max: Option<i64>,
    pub request_timeout: Duration,
    /// The value of `ottla.replica.stall.timeout.ms`.
    pub stall_timeout: Option<Duration>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct TopicDefaults {
    pub auto_create: bool,
    pub delete_enabled: bool,
    pub num_partitions: i32,
    pub replication_factor: i16,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LogConfig {
    pub retention_check_interval: Duration,
    pub producer_expiration_check_interval: Duration,
    /// The value of `ottla.disk.warning.free.bytes`.
    pub warning_free_bytes: u64,
    /// The value of `ottla.journal.file.bytes`.
    pub journal_file_bytes: u64,
    pub cleaner: CleanerConfig,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerConfig {
    pub is_enabled: bool,
    pub backoff: Duration,
    pub key_bytes_max: usize,
    pub bytes_per_second_max: f64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct FetchConfig {
    pub response_bytes_max: usize,
    pub session_slots: usize,
}

/// The number and the length of the sample windows of client quotas and controller mutation quotas.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct QuotaConfig {
    pub windows: u32,
    pub window: Duration,
    pub mutation_windows: u32,
    pub mutation_window: Duration,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct OffsetsConfig {
    pub commit_timeout: Duration,
    pub metadata_bytes_max: usize,
    pub retention: Duration,
    pub retention_check_interval: Duration,
    pub topic_partitions: i32,
    pub topic_replication_factor: i16,
    pub topic_segment_bytes: u64,
}

/// Builds the typed configuration from the raw settings, or returns all inconsistencies among them.
pub(crate) fn config(sources: &Sources<'_>, settings: Settings) -> Result<Config, Vec<Problem>> {
    let mut problems = Vec::new();
    let listeners = Listeners::of(&settings).map_err(|problem| problems.push(problem)).ok();
    let http = http(&settings).map_err(|problem| problems.push(problem)).ok();
    let access = AuthorizerConfig::of(&settings).map_err(|problem| problems.push(problem)).ok();
    problems.extend(contradictions(&settings));
    let (Some(listeners), Some(http), Some(access), true) = (listeners, http, access, problems.is_empty()) else {
        return Err(problems);
    };
    let cluster = ClusterConfig::of(&settings, node_id(&settings), &listeners)?;
    let SecurityConfigs { security, to_brokers_security, to_controllers_security } =
        SecurityConfigs::of(&settings, &listeners, cluster.is_alone(node_id(&settings)))?;
    // Strimzi's brokers accept a controller's certificate on their replication listener too.
    let shares_certificate = sources.profile == Profile::Strimzi && !cluster.is_broker;
    let to_brokers_security = if shares_certificate { to_controllers_security.clone() } else { to_brokers_security };
    let http_access = HttpAccess::of(&settings, &listeners).map_err(|problem| vec![problem])?;
    let console = ConsoleConfig::of(&settings, &http_access, &security).map_err(|problem| vec![problem])?;
    let registry = RegistryConfig::of(&settings, &http_access).map_err(|problem| vec![problem])?;
    let rest_proxy = RestProxyConfig::of(&settings, &http_access).map_err(|problem| vec![problem])?;
    let tier = TierConfig::of(&settings, sources.variables).map_err(|problem| vec![problem])?;
    let Listeners { listeners, advertised, inter_broker, controllers, controllers_advertised, .. } = listeners;
    let warn = |listener: &Listener| listener_warnings::warnings(listener, &security[&listener.name], access.as_ref());
    let mut notes: Vec<String> = listeners.iter().chain(&controllers).flat_map(warn).collect();
    for (service, listener) in [
        ("console", console.as_ref().map(|console| &console.listener)),
        ("registry", registry.listener.as_ref()),
        ("proxy", rest_proxy.listener.as_ref()),
    ] {
        notes.extend(listener.and_then(|listener| http_access.warning(service, listener, &security, access.as_ref())));
    }
    // Without a controller listener, no other broker can ever join this node.
    let stays_alone = cluster.is_alone(node_id(&settings)) && controllers.is_empty();
    notes.extend(warnings(&settings, stays_alone, sources.ephemeral));
    notes.extend(unknown_listener_warnings(&settings, &listeners, &cluster.controller_listeners));
    if !stays_alone && access.as_ref().is_some_and(|access| access.super_users.is_empty()) {
        let why = "other nodes need it before any ACL is known, and will be refused";
        notes.push(format!("super.users is empty: {why}"));
    }
    if access.is_none() && settings.text("super.users").is_some_and(|users| !users.is_empty()) {
        notes.push("super.users is set, and everybody may do everything: authorizer.class.name is not".to_owned());
    }

    let set = &settings;
    let number = |name| set.number(name);
    let (ms, size) = (|name| set.ms(name), |name| set.size(name));
    let limited = |name| u64::try_from(set.number(name)).ok();
    let buffer = |name| usize::try_from(set.number(name)).ok().filter(|_| set.is_written(name));
    Ok(Config {
        profile: sources.profile,
        ephemeral: sources.ephemeral,
        node_id: node_id(set),
        rack: set.some_text("broker.rack").map(str::to_owned),
        cluster_id: set.some_text("ottla.cluster.id").map(str::to_owned),
        log_dirs: without_duplicates(log_dirs(set)).into_iter().map(PathBuf::from).collect(),
        metadata_log_dir: set.some_text("metadata.log.dir").map(PathBuf::from),
        log_dir_failure_timeout: ms("log.dir.failure.timeout.ms"),
        listeners,
        advertised,
        inter_broker_listener: inter_broker,
        controller_listeners: controllers,
        controller_advertised: controllers_advertised,
        security,
        to_brokers_security,
        to_controllers_security,
        proxies: Proxies::of(sources.variables),
        cluster,
        access,
        audit_log: set.some_text("ottla.audit.log").map(PathBuf::from),
        is_takeover: set.boolean("ottla.takeover"),
        replication: ReplicationConfig {
            backoff_max: ms("replica.fetch.backoff.ms"),
            fetch_bytes_min: number("replica.fetch.min.bytes") as i32,
            fetch_partition_bytes_max: number("replica.fetch.max.bytes") as i32,
            fetch_response_bytes_max: number("replica.fetch.response.max.bytes") as i32,
            fetch_wait_max: ms("replica.fetch.wait.max.ms"),
            lag_max: ms("replica.lag.time.max.ms"),
            lag_messages_max: Some(settings.number("replica.lag.max.messages")).filter(|most| *most >= 0),
            request_timeout: ms("replica.socket.timeout.ms"),
            stall_timeout: Some(ms("ottla.replica.stall.timeout.ms"))
                .filter(|timeout| !timeout.is_zero())
                .map(|timeout| timeout.max(STALL_TIMEOUT_MIN)),
        },
        http,
        http_access,
        console,
        registry,
        rest_proxy,
        tier,
        network: NetworkConfig {
            backlog: number("socket.listen.backlog.size") as u32,
            connections_max_idle: limited("connections.max.idle.ms").map(Duration::from_millis),
            receive_buffer_bytes: buffer("socket.receive.buffer.bytes"),
            request_bytes_max: size("socket.request.max.bytes"),
            send_buffer_bytes: buffer("socket.send.buffer.bytes"),
            requests_bytes_max: limited("queued.max.request.bytes"),
            telemetry_bytes_max: size("telemetry.max.bytes"),
        },
        task_threads: Some(size("ottla.task.threads")).filter(|count| *count > 0),
        topics: TopicDefaults {
            auto_create: set.boolean("auto.create.topics.enable"),
            delete_enabled: set.boolean("delete.topic.enable"),
            num_partitions: number("num.partitions") as i32,
            replication_factor: number("default.replication.factor") as i16,
        },
        log: LogConfig {
            retention_check_interval: ms("log.retention.check.interval.ms"),
            producer_expiration_check_interval: ms("producer.id.expiration.check.interval.ms"),
            warning_free_bytes: settings.number("ottla.disk.warning.free.bytes") as u64,
            journal_file_bytes: settings.number("ottla.journal.file.bytes") as u64,
            cleaner: CleanerConfig {
                is_enabled: settings.boolean("log.cleaner.enable"),
                backoff: ms("log.cleaner.backoff.ms"),
                key_bytes_max: size("log.cleaner.dedupe.buffer.size"),
                bytes_per_second_max: settings.double("log.cleaner.io.max.bytes.per.second"),
            },
        },
        fetch: FetchConfig {
            response_bytes_max: size("fetch.max.bytes"),
            session_slots: size("max.incremental.fetch.session.cache.slots"),
        },
        offsets: OffsetsConfig {
            commit_timeout: ms("offsets.commit.timeout.ms"),
            metadata_bytes_max: size("offset.metadata.max.bytes"),
            retention: Duration::from_secs(60) * number("offsets.retention.minutes") as u32,
            retention_check_interval: ms("offsets.retention.check.interval.ms"),
            topic_partitions: number("offsets.topic.num.partitions") as i32,
            topic_replication_factor: number("offsets.topic.replication.factor") as i16,
            topic_segment_bytes: number("offsets.topic.segment.bytes") as u64,
        },
        quotas: QuotaConfig {
            windows: number("quota.window.num") as u32,
            window: Duration::from_secs(number("quota.window.size.seconds") as u64),
            mutation_windows: number("controller.quota.window.num") as u32,
            mutation_window: Duration::from_secs(number("controller.quota.window.size.seconds") as u64),
        },
        describe_topic_partitions_max: size("max.request.partition.size.limit"),
        memory_bytes: limited("ottla.memory.bytes"),
        client_state_bytes: limited("ottla.client.state.bytes"),
        replicas_max: limited("ottla.replicas.max"),
        cluster_partitions_max: limited("ottla.cluster.partitions.max"),
        settings,
        unsupported_classes: Vec::new(),
        notes,
    })
}

/// How clients authenticate on each listener, and how this node authenticates to other nodes.
pub(crate) struct SecurityConfigs {
    security: BTreeMap<String, ListenerSecurity>,
    to_brokers_security: OutboundSecurity,
    to_controllers_security: OutboundSecurity,
}

impl SecurityConfigs {
    /// Reads the security settings. A single node needs no credentials of its own. If it has a controller listener,
    /// other nodes may join later, so it uses its credentials for them, but an error in them does not stop the startup.
    pub fn of(settings: &Settings, listeners: &Listeners, is_alone: bool) -> Result<Self, Vec<Problem>> {
        let mut problems = Vec::new();
        let mut security = BTreeMap::new();
        for listener in listeners.listeners.iter().chain(&listeners.controllers) {
            match ListenerSecurity::of(settings, listener) {
                Ok(of_listener) => drop(security.insert(listener.name.clone(), of_listener)),
                Err(problem) => problems.push(problem),
            }
        }
        // The inter-broker listener's certificate is also this node's client certificate.
        if let Some(between) = security.get_mut(&listeners.inter_broker).filter(|_| !is_alone)
            && let Some(tls) = &mut between.tls
        {
            tls.is_between_nodes = true;
        }
        let mut own = |spoken: Option<(&str, SecurityProtocol)>, mechanism_key| match spoken {
            Some((name, protocol)) if !is_alone => {
                let login = OutboundSecurity::of(settings, name, protocol, mechanism_key);
                login.map_err(|problem| problems.push(problem)).unwrap_or_default()
            }
            Some((name, protocol)) if !listeners.controllers.is_empty() => {
                OutboundSecurity::of(settings, name, protocol, mechanism_key).unwrap_or_default()
            }
            _ => OutboundSecurity::default(),
        };
        let inter_broker = listeners.listeners.iter().find(|listener| listener.name == listeners.inter_broker);
        let inter_broker = inter_broker.map(|listener| (listener.name.as_str(), listener.protocol));
        let to_brokers_security = own(inter_broker, "sasl.mechanism.inter.broker.protocol");
        let to_controllers = listeners.to_controllers.as_ref().map(|(name, protocol)| (name.as_str(), *protocol));
        let to_controllers_security = own(to_controllers, TO_CONTROLLERS);
        match problems.is_empty() {
            true => Ok(Self { security, to_brokers_security, to_controllers_security }),
            false => Err(problems),
        }
    }
}

/// Warns about settings for listeners that this node does not have. Settings for the controller listeners are valid on
/// a broker-only node too: they say how it connects to the controllers.
fn unknown_listener_warnings(settings: &Settings, listeners: &[Listener], of_controllers: &[String]) -> Vec<String> {
    let names = listeners.iter().map(|listener| &listener.name).chain(of_controllers);
    let known: Vec<String> = names.map(|name| name.to_lowercase()).collect();
    let is_there = |name: &str| {
        config_keys::split_listener_key(name).is_some_and(|(listener, _)| known.iter().any(|one| one == listener))
    };
    let unknown = settings.of_listeners().filter(|(name, ..)| !is_there(name));
    unknown
        .map(|(name, _, source)| format!("{}: {name} has no effect: there is no such listener", settings.place(source)))
        .collect()
}
