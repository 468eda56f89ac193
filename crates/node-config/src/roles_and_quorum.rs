//! The configs that define a node's place in its cluster: its roles, the controllers' addresses, and the session and
//! quorum timeouts. They are validated as in `KafkaConfig.validateValues`.
use std::time::Duration;

use connections::Address;

use crate::errors::Problem;
use crate::listeners::Listeners;
use crate::raw_config_values::Settings;
use crate::voters::{Voter, address, voter};

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ClusterConfig {
    /// Whether `process.roles` includes `broker`.
    pub is_broker: bool,
    /// Whether `process.roles` includes `controller`. The node of a single-node cluster is always a controller.
    pub is_controller: bool,
    /// `controller.listener.names`. Other nodes reach the controllers at the first of these listeners.
    pub controller_listeners: Vec<String>,
    /// The value of `controller.quorum.voters`.
    pub voters: Vec<Voter>,
    /// `controller.quorum.bootstrap.servers` without this node's own address.
    pub bootstrap_servers: Vec<Address>,
    /// The value of `broker.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// The value of `broker.session.timeout.ms`.
    pub session_max: Duration,
    /// The value of `initial.broker.registration.timeout.ms`.
    pub registration_max: Duration,
    /// The value of `controlled.shutdown.enable`.
    pub controlled_shutdown: bool,
    /// The value of `controller.socket.timeout.ms`.
    pub request_timeout: Duration,
    /// `leader.imbalance.check.interval.seconds`, or `None` if `auto.leader.rebalance.enable` is false.
    pub rebalance_interval: Option<Duration>,
    /// The value of `unclean.leader.election.interval.ms`.
    pub unclean_election_interval: Duration,
    pub quorum: QuorumConfig,
}

/// Kafka's `controller.quorum.*` configs, and the thresholds for snapshots of the metadata log.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct QuorumConfig {
    /// The value of `controller.quorum.auto.join.enable`.
    pub joins: bool,
    pub election_timeout: Duration,
    pub election_backoff_max: Duration,
    pub fetch_timeout: Duration,
    pub request_timeout: Duration,
    pub retry_backoff: Duration,
    /// `metadata.max.idle.interval.ms`, or `None` if no-op records are disabled.
    pub idle_max: Option<Duration>,
    /// The value of `metadata.log.max.record.bytes.between.snapshots`.
    pub snapshot_after_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`, or `None` if time-based snapshots are disabled.
    pub snapshot_after: Option<Duration>,
}

impl ClusterConfig {
    /// The name of the listener at which nodes reach the controllers. A single node without one gets a placeholder.
    pub fn controller_listener(&self) -> String {
        self.controller_listeners.first().cloned().unwrap_or_else(|| "CONTROLLER".to_owned())
    }

    /// Whether this is a single-node cluster: the configuration names no other controller.
    pub fn is_alone(&self, node_id: i32) -> bool {
        self.bootstrap_servers.is_empty() && self.voters.iter().all(|voter| voter.id == node_id)
    }

    pub(crate) fn of(settings: &Settings, node_id: i32, listeners: &Listeners) -> Result<ClusterConfig, Vec<Problem>> {
        let ms = |name| settings.ms(name);
        let roles = settings.list("process.roles");
        let mut problems = Vec::new();
        let voters = collect(settings, "controller.quorum.voters", "id@host:port", voter, &mut problems);
        let mut bootstrap_servers =
            collect(settings, "controller.quorum.bootstrap.servers", "host:port", address, &mut problems);
        let joins = settings.boolean("controller.quorum.auto.join.enable");
        bootstrap_servers.retain(|address| !listeners.is_own_controller(address, joins));
        let mut config = ClusterConfig {
            is_broker: roles.contains(&"broker"),
            is_controller: roles.contains(&"controller"),
            controller_listeners: listeners.controller_names.clone(),
            voters,
            bootstrap_servers,
            heartbeat_interval: ms("broker.heartbeat.interval.ms"),
            session_max: ms("broker.session.timeout.ms"),
            registration_max: ms("initial.broker.registration.timeout.ms"),
            controlled_shutdown: settings.boolean("controlled.shutdown.enable"),
            request_timeout: ms("controller.socket.timeout.ms"),
            rebalance_interval: settings
                .boolean("auto.leader.rebalance.enable")
                .then(|| ms("leader.imbalance.check.interval.seconds") * 1000),
            unclean_election_interval: ms("unclean.leader.election.interval.ms"),
            quorum: QuorumConfig::of(settings),
        };
        if config.is_alone(node_id) {
            config.is_controller = true; // No other node could be its controller.
        }
        problems.extend(config.contradictions(settings, node_id, listeners));
        if problems.is_empty() { Ok(config) } else { Err(problems) }
    }

    fn contradictions(&self, settings: &Settings, node_id: i32, listeners: &Listeners) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut check = |holds: bool, name: &str, rule: String, remedy: &str| {
            if !holds {
                problems.push(Problem { subject: settings.subject(name), rule, remedy: remedy.to_owned() });
            }
        };
        let names_itself = self.voters.iter().any(|voter| voter.id == node_id);
        check(
            self.voters.is_empty() || names_itself == self.is_controller,
            "controller.quorum.voters",
            match self.is_controller {
                true => format!("must name this node, {node_id}, as it is a controller"),
                false => format!("must not name this node, {node_id}, as it is no controller"),
            },
            "correct node.id, process.roles or the list",
        );
        check(
            self.is_alone(node_id) || !self.controller_listeners.is_empty(),
            "controller.listener.names",
            "must name the listener of the controllers, as there are other nodes".to_owned(),
            "write controller.listener.names=CONTROLLER",
        );
        check(
            self.is_alone(node_id) || !self.is_controller || !listeners.controllers.is_empty(),
            "listeners",
            "must have a listener of controller.listener.names, as this node is a controller and there are others"
                .to_owned(),
            "add one such as CONTROLLER://:9093",
        );
        check(
            self.is_controller || listeners.controllers.is_empty(),
            "listeners",
            "must not have a listener of controller.listener.names, as this node is no controller".to_owned(),
            "take it out, or add controller to process.roles",
        );
        check(
            self.heartbeat_interval < self.session_max,
            "broker.heartbeat.interval.ms",
            "must be below broker.session.timeout.ms".to_owned(),
            "write a third of it",
        );
        problems
    }
}

impl QuorumConfig {
    fn of(settings: &Settings) -> QuorumConfig {
        let ms = |name| settings.ms(name);
        QuorumConfig {
            joins: settings.boolean("controller.quorum.auto.join.enable"),
            election_timeout: ms("controller.quorum.election.timeout.ms"),
            election_backoff_max: ms("controller.quorum.election.backoff.max.ms"),
            fetch_timeout: ms("controller.quorum.fetch.timeout.ms"),
            request_timeout: ms("controller.quorum.request.timeout.ms"),
            retry_backoff: ms("controller.quorum.retry.backoff.ms"),
            idle_max: Some(ms("metadata.max.idle.interval.ms")).filter(|interval| !interval.is_zero()),
            snapshot_after_bytes: settings.number("metadata.log.max.record.bytes.between.snapshots").max(1) as u64,
            snapshot_after: Some(ms("metadata.log.max.snapshot.interval.ms")).filter(|interval| !interval.is_zero()),
        }
    }
}

/// Parses each element of a list config, and adds an error to `problems` for each invalid one.
fn collect<T>(
    settings: &Settings,
    name: &'static str,
    form: &str,
    parse: impl Fn(&str) -> Option<T>,
    problems: &mut Vec<Problem>,
) -> Vec<T> {
    let mut parsed = Vec::new();
    for text in settings.list(name) {
        match parse(text.trim()) {
            Some(element) => parsed.push(element),
            None => problems.push(Problem {
                subject: settings.subject(name),
                rule: format!("must be a list of {form}, and {text} is none"),
                remedy: format!("write {form}, separated by commas"),
            }),
        }
    }
    parsed
}
