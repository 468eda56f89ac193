//! Configures and starts the nodes of a simulated cluster, as its shape says, and inspects their
//! metadata and replicas for the invariant checks.
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use controller::ControllerHandle;
use env::sim::{Host, SeededRng};
use metadata::Image;

use node::{ControllerOnlyNode, Node, Tuning};
use node_config::{Config, Profile, Sources};
use record::{BrokerId, Offset, TopicId};
use replication::{Partition, Replicas};
use storage::{Log, Settings};

use crate::clients::admin::REPLICAS_MAX;
use crate::clients::transactions::INTERNAL_PARTITIONS;
use crate::clients::{registry, streams_groups};
use crate::cluster::{MIN_IN_SYNC, NodeIdentity, PORT, Process, id_of};
use crate::invariant_checks::partition_snapshots::{
    BatchKind, BatchSummary, PartitionMetadata, PartitionSnapshot, Replica, TopicIdPartition,
};
use crate::shape::{Controllers, Shape, override_keys};
use crate::single_broker::broker::{DATA, RESOURCES};

/// The port of the controller listener.
const CONTROLLER_PORT: u16 = 9093;
/// Separate controllers have ids above this one.
const BROKER_ID_MAX: i32 = 1000;

/// The nodes of one cluster. Clones share their state.
#[derive(Clone)]
pub struct Nodes {
    settings: Settings,
    /// The number of KRaft voters. Unless the shape has separate controllers, they are the first brokers.
    controllers: usize,
    shape: Shape,
    /// The seed from which each node's own keys are drawn.
    seed: u64,
    /// The randomly chosen timeouts of all nodes, as `KEY=VALUE`.
    times: Arc<[String]>,
    has_history: bool,
    state: Arc<Mutex<NodesState>>,
}

#[derive(Default)]
struct NodesState {
    /// Each node's parsed configuration, cached because parsing takes longer than many simulated startups.
    configs: BTreeMap<BrokerId, Arc<Config>>,
    /// The metadata handle of each node's last process. Its image stays readable after the process has ended.
    followers: BTreeMap<BrokerId, ControllerHandle>,
    /// The replicas of each broker's last process.
    replicas: BTreeMap<BrokerId, (Host, Weak<Replicas>)>,
    /// The newest metadata image seen so far. A restarted node may have an older one.
    newest: Option<Arc<Image>>,
    /// Each replica's log at the last inspection.
    logs: BTreeMap<(BrokerId, TopicIdPartition), Vec<BatchSummary>>,
}

impl Nodes {
    pub fn new(controllers: usize, has_short_timeouts: bool, chance: &mut SeededRng) -> Self {
        let settings = crate::single_broker::settings(chance);
        let choices = if has_short_timeouts { 1 } else { 3 };
        let session_ms = *chance.pick(&[600, 2_000, 9_000][..choices]);
        let times = [
            ("broker.session.timeout.ms", session_ms),
            ("broker.heartbeat.interval.ms", session_ms / 4),
            ("replica.lag.time.max.ms", *chance.pick(&[500, 2_000, 30_000][..choices.max(2)])),
            ("replica.fetch.wait.max.ms", *chance.pick(&[20, 500])),
            ("group.share.record.lock.duration.ms", *chance.pick(&[1_000, 3_000])),
        ];
        let times = times.iter().map(|(key, ms)| format!("{key}={ms}")).collect();
        Self { settings, controllers, shape: Shape::PLAIN, seed: 0, times, has_history: false, state: Arc::default() }
    }

    pub fn with_shape(self, shape: Shape, seed: u64) -> Self {
        Self { shape, seed, ..self }
    }

    pub fn shape(&self) -> Shape {
        self.shape
    }

    /// Gives each broker a rack of its own, and lets consumers read from followers.
    pub fn with_racks(mut self) -> Self {
        let selector = format!("replica.selector.class={}", node_config::RACK_AWARE_SELECTOR);
        self.times = self.times.iter().cloned().chain([selector, "broker.rack={rack}".to_owned()]).collect();
        self
    }

    pub fn with_registry(mut self) -> Self {
        let (key, value) = registry::LISTENER;
        self.times = self.times.iter().cloned().chain([format!("{key}={value}")]).collect();
        self
    }

    /// Runs the samplers of traffic and lag, so that they meet the faults too.
    pub fn with_history(self) -> Self {
        Self { has_history: true, ..self }
    }

    /// Leaves `replica.lag.time.max.ms` at its default, so that the stall timeout comes first.
    pub fn with_default_lag_time(mut self) -> Self {
        self.times = self.times.iter().filter(|key| !key.starts_with("replica.lag.time.max.ms=")).cloned().collect();
        self
    }

    /// Lets idle brokers rest for longer, since their timers would take most of the time of a large simulation.
    pub fn with_rare_checks(mut self) -> Self {
        let Settings { retention_check, producer_expiration_check, compaction, .. } = Settings::default();
        self.settings = Settings { retention_check, producer_expiration_check, compaction, ..self.settings };
        self.times = self.times.iter().filter(|key| !key.starts_with("replica.fetch.wait.max.ms=")).cloned().collect();
        self
    }

    pub fn rack_of(broker: BrokerId) -> String {
        format!("rack-{broker}")
    }

    fn state(&self) -> MutexGuard<'_, NodesState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The newest image of the metadata that any node has.
    fn image(&self) -> Option<Arc<Image>> {
        let mut state = self.state();
        let images = state.followers.values().map(ControllerHandle::image).chain(state.newest.clone());
        state.newest = images.max_by_key(|image| image.position.offset);
        state.newest.clone()
    }

    pub fn voters(&self) -> Vec<BrokerId> {
        let are_separate = matches!(self.shape.controllers, Some(Controllers::Separate | Controllers::Colocated));
        let before_first = if are_separate { BROKER_ID_MAX } else { 0 };
        (0..self.controllers).map(|place| BrokerId(before_first + id_of(place).0)).collect()
    }

    /// The running voter that has load reports, which only the active controller keeps.
    pub fn active_controller(&self) -> Option<BrokerId> {
        let state = self.state();
        let is_up = |voter: &BrokerId| state.replicas.get(voter).is_some_and(|(machine, _)| machine.is_up());
        self.voters().into_iter().filter(is_up).find(|voter| {
            let loads = state.followers[voter].loads();
            state.followers.keys().any(|broker| loads.of(*broker).is_some())
        })
    }

    fn config(&self, seat: &NodeIdentity, voters: &[(BrokerId, IpAddr)]) -> Arc<Config> {
        self.state().configs.entry(seat.id).or_insert_with(|| Arc::new(config(self, seat, voters))).clone()
    }
}

fn config(nodes: &Nodes, seat: &NodeIdentity, voters: &[(BrokerId, IpAddr)]) -> Config {
    let (mut roles, mut listeners, mut log_dirs) = (Vec::new(), Vec::new(), DATA.to_owned());
    if let Some(own) = seat.addresses.get(seat.place()) {
        roles.push("broker");
        listeners.push(format!("PLAINTEXT://{}", SocketAddr::new(own.ip(), PORT)));
        log_dirs = nodes.shape.log_dirs().join(",");
    }
    if let Some((_, ip)) = voters.iter().find(|(voter, _)| *voter == seat.id) {
        roles.push("controller");
        listeners.push(format!("CONTROLLER://{}", SocketAddr::new(*ip, CONTROLLER_PORT)));
    }
    let voters: Vec<String> =
        voters.iter().map(|(voter, ip)| format!("{voter}@{}", SocketAddr::new(*ip, CONTROLLER_PORT))).collect();
    let replicas = seat.addresses.len().min(REPLICAS_MAX);
    let keys = [
        ("node.id", seat.id.to_string()),
        ("process.roles", roles.join(",")),
        ("controller.quorum.voters", voters.join(",")),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned()),
        ("listeners", listeners.join(",")),
        ("log.dirs", log_dirs),
        ("offsets.topic.num.partitions", INTERNAL_PARTITIONS.to_string()),
        ("offsets.topic.replication.factor", replicas.to_string()),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000".to_owned()),
        ("transaction.state.log.min.isr", MIN_IN_SYNC.min(replicas).to_string()),
        ("transaction.state.log.num.partitions", INTERNAL_PARTITIONS.to_string()),
        ("transaction.state.log.replication.factor", replicas.to_string()),
        ("group.share.heartbeat.interval.ms", "500".to_owned()),
        ("group.share.min.heartbeat.interval.ms", "1".to_owned()),
        ("group.share.min.record.lock.duration.ms", "1000".to_owned()),
        ("group.share.min.session.timeout.ms", "1".to_owned()),
        ("group.share.session.timeout.ms", "3000".to_owned()),
        ("group.streams.heartbeat.interval.ms", "500".to_owned()),
        ("group.streams.initial.rebalance.delay.ms", "300".to_owned()),
        ("group.streams.min.heartbeat.interval.ms", "1".to_owned()),
        ("group.streams.min.session.timeout.ms", "1".to_owned()),
        ("group.streams.session.timeout.ms", streams_groups::SESSION.as_millis().to_string()),
        ("ottla.http.listener", String::new()),
        ("share.coordinator.snapshot.update.records.per.snapshot", "20".to_owned()),
        ("share.coordinator.state.topic.min.isr", MIN_IN_SYNC.min(replicas).to_string()),
        ("share.coordinator.state.topic.num.partitions", INTERNAL_PARTITIONS.to_string()),
        ("share.coordinator.state.topic.prune.interval.ms", "1000".to_owned()),
        ("share.coordinator.state.topic.replication.factor", replicas.to_string()),
    ];
    let keys = keys.iter().map(|(key, value)| format!("{key}={value}"));
    let mut overrides: Vec<String> =
        keys.chain(nodes.times.iter().map(|key| key.replace("{rack}", &Nodes::rack_of(seat.id)))).collect();
    override_keys(&mut overrides, nodes.shape.own_keys(nodes.seed, seat.id.0));
    let sources = Sources {
        profile: Profile::Server,
        file: None,
        variables: &[],
        overrides: &overrides,
        strict: true,
        ephemeral: false,
    };
    Config::load(&sources).unwrap_or_else(|errors| panic!("{errors}"))
}

impl Nodes {
    pub fn start(&self, machine: &Host, seat: &NodeIdentity, voters: &[(BrokerId, IpAddr)]) -> Process {
        let process = Process::default();
        let (env, machine, nodes, ours) = (machine.env(), machine.clone(), self.clone(), process.clone());
        let (config, id) = (self.config(seat, voters), seat.id);
        self.state().replicas.remove(&id);
        self.state().logs.retain(|(broker, _), _| *broker != id);
        env.clone().spawn.task(
            "node",
            Box::pin(async move {
                if !config.cluster.is_broker {
                    let node = ControllerOnlyNode::start(env, &config, RESOURCES).await;
                    let node = node.unwrap_or_else(|error| panic!("controller {id} does not start: {error}"));
                    ours.set_started(true);
                    ours.is_to_stop().await;
                    node.stop().await;
                    return ours.has_stopped();
                }
                let tuning = Tuning {
                    storage: Some(nodes.settings.clone()),
                    without_history: !nodes.has_history,
                    ..Tuning::default()
                };
                let node = match Node::start_tuned(env, &config, RESOURCES, tuning).await {
                    Ok(node) => node,
                    // The power failed during startup. The simulator takes the host down as soon as this task yields.
                    Err(_) if machine.disk().is_off() => return,
                    Err(error) => panic!("broker {id} does not start: {error}"),
                };
                nodes.state().followers.insert(id, node.broker().controller.clone());
                nodes.state().replicas.insert(id, (machine, Arc::downgrade(&node.broker().replicas)));
                ours.set_started(true);
                ours.is_to_stop().await;
                node.stop().await;
                ours.has_stopped();
            }),
        );
        process
    }

    /// The leader epoch in which this broker leads or follows the partition, if that is known.
    pub fn leader_epoch(&self, broker: BrokerId, (topic, partition): TopicIdPartition) -> Option<i32> {
        let replicas = self.state().replicas.get(&broker)?.1.upgrade()?;
        let name = self.image()?.topics.by_id(TopicId(topic.0))?.name.clone();
        Some(replicas.partition(&name, partition as i32)?.leader_epoch().value())
    }

    /// The state of the partition in the newest metadata. `None` if the partition does not exist.
    pub fn partition_metadata(&self, (topic, partition): TopicIdPartition) -> Option<PartitionMetadata> {
        let image = self.image()?;
        let partition = image.topics.by_id(TopicId(topic.0))?.partitions.find(partition as i32)?;
        Some(PartitionMetadata {
            leader: partition.leader,
            leader_epoch: partition.leader_epoch.value(),
            partition_epoch: partition.partition_epoch,
            replicas: partition.replicas.to_vec(),
            in_sync: partition.isr.to_vec(),
            eligible: partition.elr.to_vec(),
            last_known_eligible: partition.last_known_elr.to_vec(),
            min_in_sync: MIN_IN_SYNC.min(partition.replicas.len()),
        })
    }

    /// The epoch of the broker's registration in the newest metadata.
    pub fn broker_epoch(&self, broker: BrokerId) -> Option<i64> {
        Some(self.image()?.brokers.find(broker)?.epoch)
    }

    /// Whether some broker limits the rate of catch-up now.
    pub fn is_catch_up_paced(&self) -> bool {
        let state = self.state();
        let running = state.replicas.values().filter(|(machine, _)| machine.is_up());
        running.filter_map(|(_, replicas)| replicas.upgrade()).any(|it| it.limits().catch_up_status().rate.is_some())
    }

    /// How many offsets the replicas outside the ISR lack in all.
    pub fn lag_outside_isr(&self) -> i64 {
        let (image, mut lag) = (self.image().unwrap_or_default(), 0);
        let state = self.state();
        for topic in image.topics.iter() {
            for (index, partition) in topic.partitions.iter() {
                let log_end = |broker: &BrokerId| {
                    Some(state.replicas.get(broker)?.1.upgrade()?.partition(&topic.name, index)?.log().ends().log_end.0)
                };
                let leader_end = partition.leader.as_ref().and_then(log_end).unwrap_or(0);
                let behind = partition.replicas.iter().filter(|broker| !partition.isr.contains(broker));
                lag += behind.map(|broker| (leader_end - log_end(broker).unwrap_or(0)).max(0)).sum::<i64>();
            }
        }
        lag
    }

    pub fn has_leaderless_partition(&self) -> bool {
        self.image().is_some_and(|image| image.topics.leaderless().next().is_some())
    }

    /// The names and partition counts of the topics that do not set `min.insync.replicas`.
    pub fn topics_with_default_min_isr(&self) -> Vec<(String, usize)> {
        let image = self.image().unwrap_or_default();
        let has_default =
            |name: &str| image.configs.value(&metadata::Resource::topic(name), "min.insync.replicas").is_none();
        let topics = image.topics.iter().filter(|topic| has_default(&topic.name));
        topics.map(|topic| (topic.name.to_string(), topic.partitions.len())).collect()
    }

    /// Names the partitions whose ISR is not full, each with its leader, ISR and ELR.
    pub fn describe_shrunk_isrs(&self) -> String {
        let (image, mut lines) = (self.image().unwrap_or_default(), Vec::new());
        for topic in image.topics.iter() {
            for (index, it) in topic.partitions.iter().filter(|(_, it)| it.isr.len() < it.replicas.len()) {
                lines.push(format!(
                    "{}-{index} has leader {:?}, ISR {:?} and ELR {:?}",
                    topic.name, it.leader, it.isr, it.elr
                ));
            }
        }
        lines.join("; ")
    }

    /// The name of a topic in the newest metadata.
    pub fn topic_name(&self, (topic, _): TopicIdPartition) -> Option<String> {
        Some(self.image()?.topics.by_id(TopicId(topic.0))?.name.to_string())
    }

    /// The partition that the schema registry owns, if there is one.
    pub fn registry_place(&self) -> Option<TopicIdPartition> {
        Some((protocol::Uuid(self.image()?.registry_topic()?.id.0), 0))
    }

    pub fn images(&self) -> Vec<(BrokerId, Arc<Image>)> {
        self.state().followers.iter().map(|(broker, follower)| (*broker, follower.image())).collect()
    }

    /// Calls `show` with the present state of the partition on all running brokers.
    pub fn inspect(&self, place: TopicIdPartition, is_relaxed: bool, show: &mut dyn FnMut(&PartitionSnapshot<'_>)) {
        let (Some(image), Some(partition_metadata)) = (self.image(), self.partition_metadata(place)) else { return };
        let Some(topic) = image.topics.by_id(TopicId(place.0.0)) else { return };
        let NodesState { followers, replicas, logs, .. } = &mut *self.state();

        let mut running: Vec<(BrokerId, i64, Arc<Partition>, Vec<BrokerId>)> = Vec::new();
        for (&broker, (_, replicas)) in replicas.iter().filter(|(_, (machine, _))| machine.is_up()) {
            let Some(replicas) = replicas.upgrade() else { continue };
            let partition = replicas.partition(&topic.name, place.1 as i32).filter(|partition| !partition.is_offline());
            let Some(partition) = partition else { continue };
            let Some(epoch) = followers[&broker].image().brokers.find(broker).map(|it| it.epoch) else { continue };

            update_summaries(logs.entry((broker, place)).or_default(), &partition.log());
            let awaited = partition.awaited_replicas();
            running.push((broker, epoch, partition, awaited));
        }
        let replicas = running.iter().map(|(broker, broker_epoch, partition, awaited)| {
            let (log, leader) = (partition.log(), partition.ends(None).ok());
            Replica {
                broker: *broker,
                broker_epoch: *broker_epoch,
                leads: leader.map(|ends| (ends.epoch.value(), &awaited[..])),
                log_start: log.ends().log_start.0,
                log: &logs[&(*broker, place)],
                durable_end: log.ends().durable_end.0,
                high_watermark: leader.map_or(log.high_watermark_learned(), |ends| ends.high_watermark).0,
                last_stable: leader.map_or(0, |ends| ends.last_stable_offset.0),
            }
        });
        show(&PartitionSnapshot {
            place,
            is_relaxed,
            partition_metadata: &partition_metadata,
            replicas: &replicas.collect::<Vec<_>>(),
        });
    }
}

/// Brings `stamps` up to date with one entry for each record of `log`. Offset and leader epoch identify a record, so the
/// leader epoch cache is enough. Reading the log would warm the page cache and so change what the simulation tests.
fn update_summaries(stamps: &mut Vec<BatchSummary>, log: &Log) {
    let ends = log.ends();
    let epoch_at = |offset| log.epoch_at(Offset(offset)).map_or(-1, |epoch| epoch.value());
    let is_gone = |stamp: &mut BatchSummary| {
        stamp.offsets.end > ends.log_end.0 || stamp.leader_epoch != epoch_at(stamp.offsets.start)
    };
    while stamps.pop_if(is_gone).is_some() {}
    for offset in stamps.last().map_or(ends.log_start.0, |stamp| stamp.offsets.end)..ends.log_end.0 {
        let (offsets, leader_epoch) = (offset..offset + 1, epoch_at(offset));
        stamps.push(BatchSummary { offsets, leader_epoch, crc: 0, key: None, content: BatchKind::Plain });
    }
}
