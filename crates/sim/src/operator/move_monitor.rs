//! Watches every metadata update on every broker. It checks the rules that each reassignment must keep, and counts what
//! was copied.
mod move_rules;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use env::sim::{Host, World};
use env::{Disk as _, Instant};
use metadata::{Drain, Image, Partition, Topic};
use node::Node;
use record::BrokerId;
use replication::Replicas;
use storage::Log;
use tokio::sync::Notify;

use self::move_rules::check_change;
use super::balancing::HEAL_AFTER;
use super::write_history::{PartitionName, known_topic};
use super::{EventLog, Failure};

/// `min.insync.replicas` of all topics that have as many replicas.
const MIN_ISR: usize = 2;
/// How full a move may make a log directory, in percent, and how full a move that heals.
const FILLED_PERCENT_MAX: u64 = 80;
const HEALING_FILLED_PERCENT_MAX: u64 = 90;
/// The journal may grow by this much during a move, which no plan can foresee.
const JOURNAL_GROWTH_BYTES: u64 = 2 << 20;

/// The observer of one cluster. Clones share their state.
#[derive(Clone)]
pub struct MoveMonitor {
    world: World,
    event_log: EventLog,
    state: Arc<Mutex<MonitorState>>,
    violated: Arc<Notify>,
}

#[derive(Default)]
struct MonitorState {
    brokers: BTreeMap<i32, (Host, Weak<Replicas>)>,
    newest: Arc<Image>,
    /// How often the metadata may have gone back. Processes that have started since know the history that counts.
    rollbacks: u32,
    /// The value of `rollbacks` at the start of the process that `newest` is from.
    newest_rollbacks: u32,
    /// Whether the faults of the scenario leave every partition its min ISR.
    requires_min_isr: bool,
    /// Whether logs may be left over, because they may have records that the cluster has lost.
    allows_strays: bool,
    /// The partitions whose replication factor the operator changes, each with the partition epoch from which the rules
    /// of moves apply to it again.
    resized: BTreeMap<PartitionName, i32>,
    moves: Moves,
    /// The replicas that have ever been added or removed.
    moved: BTreeSet<(PartitionName, i32)>,
    /// The newest metadata when the nodes last came back from an outage.
    before_return: Arc<Image>,
    /// The replicas that moves have removed since then, under a leader that had not registered again.
    removed_before_return: BTreeSet<(PartitionName, i32)>,
    /// The brokers whose processes have started and not stopped.
    running: BTreeSet<i32>,
    /// Since when each broker has been stopped or fenced. Healing counts from the fencing, which is no earlier.
    absent_since: BTreeMap<i32, Instant>,
    /// The brokers that healing may have given up at some time, with the broker epochs that they had then.
    given_up: BTreeSet<(BrokerId, i64)>,
    violation: Option<Failure>,
}

/// What has moved in some period.
#[derive(Clone, Debug, Default)]
pub struct Moves {
    /// The partitions whose list of replicas has changed, if only in its order.
    pub reassigned: BTreeSet<PartitionName>,
    /// The bytes that were copied to each broker, also by moves that were cancelled.
    pub copied_bytes: BTreeMap<i32, u64>,
    /// The brokers that the controller has treated as new.
    pub new_brokers: BTreeSet<String>,
}

impl MoveMonitor {
    pub fn new(world: &World, event_log: &EventLog) -> Self {
        Self { world: world.clone(), event_log: event_log.clone(), state: Arc::default(), violated: Arc::default() }
    }

    fn state(&self) -> MutexGuard<'_, MonitorState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn watch(&self, node: &Node, machine: Host) {
        let broker = node.broker();
        self.state().brokers.insert(broker.node_id.0, (machine, Arc::downgrade(&broker.replicas)));
        self.state().running.insert(broker.node_id.0);
        let (monitor, mut previous, rollbacks) = (self.clone(), Arc::<Image>::default(), self.state().rollbacks);
        node.observe_metadata(move |update| {
            let before = std::mem::replace(&mut previous, update.image.clone());
            monitor.on_update(&before, &update.image, rollbacks);
        });
    }

    pub fn note_stop(&self, node: i32) {
        let mut state = self.state();
        state.running.remove(&node);
        state.absent_since.entry(node).or_insert(self.world.now());
    }

    /// Runs a scenario until it ends, or until the metadata breaks a rule.
    pub async fn guard(&self, scenario: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
        tokio::select! { biased;
            () = self.violated.notified() => Err(self.state().violation.clone().expect("it was set before the notice")),
            result = scenario => result,
        }
    }

    /// What has moved since the last call of [`MoveMonitor::take_moves`].
    pub fn moves(&self) -> Moves {
        self.state().moves.clone()
    }

    pub fn take_moves(&self) -> Moves {
        std::mem::take(&mut self.state().moves)
    }

    pub fn require_min_isr(&self) {
        self.state().requires_min_isr = true;
    }

    /// Whether a file belongs to a log that is no replica's. Its partition may be back on the broker, with a new log.
    pub fn is_stray(&self, broker: i32, path: &str) -> bool {
        // The path of a log's file ends with `/<topic>-<partition>.<log id>/<file>`.
        let name = path.rsplit('/').nth(1).and_then(|directory| directory.rsplit_once('.')?.0.rsplit_once('-'));
        let place = name.and_then(|(topic, index)| Some(PartitionName(known_topic(topic)?, index.parse().ok()?)));
        let (state, broker) = (self.state(), BrokerId(broker));
        place.is_some_and(|place| {
            partition_in(&state.newest, place).is_none_or(|partition| !partition.replicas.contains(&broker))
                || state.log(broker, place).is_some_and(|log| !Path::new(path).starts_with(log.directory()))
        })
    }

    pub fn allow_resizing(&self, place: PartitionName) {
        self.state().resized.insert(place, i32::MAX);
    }

    pub fn end_resizing(&self) {
        let MonitorState { resized, newest, .. } = &mut *self.state();
        for (place, epoch) in resized {
            *epoch = partition_in(newest, *place).map_or(0, |partition| partition.partition_epoch.min(*epoch));
        }
    }

    pub fn allow_strays(&self) {
        self.state().allows_strays = true;
    }

    /// Whether a broker may keep this file of a log that it no longer owns. It cannot delete one in an offline directory.
    pub fn may_keep_stray(&self, broker: i32, path: &str) -> bool {
        let state = self.state();
        let is_online = |replicas: Arc<Replicas>| {
            replicas.directories().online().any(|directory| Path::new(path).starts_with(directory.path()))
        };
        state.allows_strays || !state.brokers[&broker].1.upgrade().is_some_and(is_online)
    }

    /// Announces that the controllers come back with older metadata.
    pub fn expect_rollback(&self) {
        self.state().rollbacks += 1;
    }

    /// Whether the broker has a replica that is not just being added, and with `always`, whether it has never moved.
    /// A replica that is being removed has moved, since the record that ends its move may be committed later.
    pub fn is_replica(&self, broker: i32, place: PartitionName, always: bool) -> bool {
        let state = self.state();
        let Some(partition) = partition_in(&state.newest, place) else { return false };
        let has_moved = state.moved.contains(&(place, broker)) || partition.removing.contains(&BrokerId(broker));
        settled(partition).contains(&BrokerId(broker)) && !(always && has_moved)
    }

    /// Announces that the nodes come back from an outage.
    pub fn note_return(&self) {
        let mut state = self.state();
        state.before_return = state.newest.clone();
        state.removed_before_return.clear();
    }

    /// Whether the controller had removed this replica before the last outage, by a record that was committed after it.
    pub fn was_removed_before_return(&self, broker: i32, place: PartitionName) -> bool {
        self.state().removed_before_return.contains(&(place, broker))
    }

    /// The log of a replica on a running broker.
    pub fn log(&self, broker: BrokerId, place: PartitionName) -> Option<Arc<Log>> {
        self.state().log(broker, place)
    }

    fn on_update(&self, before: &Image, after: &Arc<Image>, rollbacks: u32) {
        let mut state = self.state();
        let is_newer = (rollbacks, after.position.offset) > (state.newest_rollbacks, state.newest.position.offset);
        if is_newer {
            state.note_absences(after, self.world.now());
        }
        let mut result = partitions(after).try_for_each(|(place, topic, partition)| {
            let old = before.topics.partition((topic.id, place.1));
            if old.is_none_or(|old| old.partition_epoch != partition.partition_epoch) {
                check_partition(&state, after, topic, place, partition)?;
            }
            // A node that catches up applies many changes at once, and their sum need not keep the rules.
            let old = old.filter(|old| (1..=2).contains(&(partition.partition_epoch - old.partition_epoch)));
            let Some(old) = old.filter(|old| !state.is_resized(place, old)) else { return Ok(()) };
            let is_given_up =
                |broker: &BrokerId| [before, after].iter().any(|image| state.is_given_up(image, old, *broker));
            let is_requested = match old.is_reassigning() {
                true => !is_own_move(before, topic, place),
                false => partition.is_reassigning() && !is_own_move(after, topic, place),
            };
            let has_given_up = check_change(old, partition, is_requested, &is_given_up).map_err(|kind| {
                Failure::new(
                    kind,
                    format!("{place} had {}, and has {}", describe_partition(old), describe_partition(partition)),
                )
            })?;
            if has_given_up && is_newer {
                self.event_log.count("move drops an ELR member that healing has given up", 1);
            }
            Ok(())
        });
        if is_newer || before.position == state.newest.position {
            state.newest_rollbacks = state.newest_rollbacks.max(rollbacks);
            let before = std::mem::replace(&mut state.newest, after.clone());
            state.moves.new_brokers.extend(after.operations.with_prefix("new.").map(|(id, _)| id.to_owned()));
            for (place, topic, partition) in partitions(after) {
                let Some(old) = before.topics.partition((topic.id, place.1)) else { continue };
                if (&old.replicas, &old.adding) != (&partition.replicas, &partition.adding) {
                    result = result.and(self.note_move(&mut state, place, old, partition));
                }
            }
        }
        if let (Err(failure), None) = (result, &state.violation) {
            state.violation = Some(failure);
            self.violated.notify_one();
        }
    }

    /// Counts a change of a partition's replicas, and checks the disks that a move has filled.
    fn note_move(
        &self,
        state: &mut MonitorState,
        place: PartitionName,
        old: &Partition,
        new: &Partition,
    ) -> Result<(), Failure> {
        let (before, after) = (settled(old), settled(new));
        let what = match () {
            () if new.is_reassigning() => "move begins",
            () if before != after => "move ends",
            () if old.is_reassigning() => "move is cancelled",
            () => "replicas are reordered",
        };
        self.event_log.note(&self.world, what, &format!("{place}: {}", describe_partition(new)));
        state.moves.reassigned.insert(place);
        state.moved.extend(before.symmetric_difference(&after).map(|broker| (place, broker.0)));

        let epoch_in = |image: &Image| Some(image.brokers.find(new.leader?)?.epoch);
        if epoch_in(&state.newest).is_some_and(|epoch| Some(epoch) == epoch_in(&state.before_return)) {
            state.removed_before_return.extend(before.difference(&after).map(|broker| (place, broker.0)));
        }

        let heals = before.iter().any(|broker| !state.newest.brokers.is_active(*broker) || !old.isr.contains(broker));
        let cancelled = old.adding.iter().filter(|broker| !new.replicas.contains(broker));
        for &broker in after.difference(&before).chain(cancelled) {
            // The newcomer of a cancelled move may have deleted its log already. Then all of it is taken to be copied.
            let log = state.log(broker, place);
            let counted = log.clone().or_else(|| state.log(new.leader?, place));
            *state.moves.copied_bytes.entry(broker.0).or_default() += counted.map_or(0, |log| log.size_bytes());
            let Some(log) = log else { continue };
            let Ok(space) = state.brokers[&broker.0].0.disk().space(&log.directory()) else { continue };
            let percent_max = if heals { HEALING_FILLED_PERCENT_MAX } else { FILLED_PERCENT_MAX };
            let used_bytes = space.total_bytes - space.free_bytes;
            // Any other directory is as good as unlimited, unless a fault has filled it.
            let is_limited = log.directory().starts_with(super::balancing::VOLUMES);
            if is_limited && used_bytes > space.total_bytes / 100 * percent_max + JOURNAL_GROWTH_BYTES {
                let details = format!("{} on broker {broker} has {space:?}", log.directory().display());
                return Err(Failure::new("a move fills a disk", details));
            }
        }
        Ok(())
    }
}

impl MonitorState {
    fn is_resized(&self, place: PartitionName, partition: &Partition) -> bool {
        self.resized.get(&place).is_some_and(|epoch| partition.partition_epoch < *epoch)
    }

    fn note_absences(&mut self, image: &Image, now: Instant) {
        for broker in image.brokers.iter() {
            if self.absent_since.get(&broker.id.0).is_some_and(|since| now - *since >= HEAL_AFTER) && broker.fenced {
                self.given_up.insert((broker.id, broker.epoch));
            }
            if broker.fenced {
                self.absent_since.entry(broker.id.0).or_insert(now);
            } else if self.running.contains(&broker.id.0) {
                self.absent_since.remove(&broker.id.0);
            }
        }
    }

    /// Whether healing may have given a replica up: its directory is offline, or its broker is fenced for long or for good.
    fn is_given_up(&self, image: &Image, partition: &Partition, id: BrokerId) -> bool {
        image.brokers.find(id).is_none_or(|broker| match broker.fenced {
            true => self.given_up.contains(&(id, broker.epoch)) || image.operations.drain_of(id) == Some(Drain::Remove),
            false => partition.directory_of(id).is_some_and(|directory| !broker.has_online_directory(directory)),
        })
    }

    fn log(&self, broker: BrokerId, place: PartitionName) -> Option<Arc<Log>> {
        let partition = self.brokers.get(&broker.0)?.1.upgrade()?.partition(place.0, place.1)?;
        (!partition.is_offline()).then(|| partition.log())
    }
}

fn check_partition(
    state: &MonitorState,
    image: &Image,
    topic: &Topic,
    place: PartitionName,
    partition: &Partition,
) -> Result<(), Failure> {
    let fail = |kind| Err(Failure::new(kind, format!("{place}: {}", describe_partition(partition))));
    // The reassignments of an operator are pinned, and those of the controller have an entry from their first batch on.
    let has_owner = || image.operations.pinned(topic.id).contains(place.1) || is_own_move(image, topic, place);
    // A higher replication factor pins nothing.
    let is_growing = state.is_resized(place, partition) && partition.removing.is_empty();
    match () {
        () if partition.is_reassigning() && !is_growing && !has_owner() => fail("a move has no owner"),
        () if state.requires_min_isr && partition.isr.len() < min_isr(partition) => fail("an ISR is below its minimum"),
        () => Ok(()),
    }
}

fn is_own_move(image: &Image, topic: &Topic, place: PartitionName) -> bool {
    image.operations.get(&format!("move.{}.{}", topic.id, place.1)).is_some()
}

/// The replicas that a partition keeps if its reassignment is cancelled.
pub fn settled(partition: &Partition) -> BTreeSet<BrokerId> {
    partition.replicas.iter().copied().filter(|broker| !partition.adding.contains(broker)).collect()
}

pub fn min_isr(partition: &Partition) -> usize {
    MIN_ISR.min(partition.replicas.len() - partition.adding.len())
}

pub fn partitions(image: &Image) -> impl Iterator<Item = (PartitionName, &Topic, &Partition)> {
    let topics = image.topics.iter().filter_map(|topic| Some((known_topic(&topic.name)?, &**topic)));
    topics.flat_map(|(name, topic)| {
        topic.partitions.iter().map(move |(index, it)| (PartitionName(name, index), topic, &**it))
    })
}

pub fn partition_in(image: &Image, place: PartitionName) -> Option<&Partition> {
    image.topics.by_name(place.0)?.partitions.find(place.1).map(|partition| &**partition)
}

pub fn describe_partition(partition: &Partition) -> String {
    let mut text = format!("leader {}", partition.leader.map_or(-1, |leader| leader.0));
    for (name, brokers) in [
        ("replicas", &partition.replicas),
        ("adding", &partition.adding),
        ("removing", &partition.removing),
        ("ISR", &partition.isr),
        ("ELR", &partition.elr),
        ("last ELR", &partition.last_known_elr),
    ] {
        if !brokers.is_empty() {
            text += &format!(", {name} {:?}", brokers.iter().map(|id| id.0).collect::<Vec<_>>());
        }
    }
    text
}
