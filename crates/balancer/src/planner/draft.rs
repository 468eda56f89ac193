//! A plan in the making: the assignment as it will be once all moves have ended, with the loads and the space that
//! follow from it. Brokers and partitions are numbered here in an order that does not depend on the model's.

use std::cell::{Cell, OnceCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::disk_space::{BrokerSpace, bytes_needed};
use super::load::{Holding, Load, ONE, Scale};
use super::obstacles::Obstacles;
use crate::cluster_model::{ClusterModel, Partition, Reassignment};
use crate::plan::{Balance, Goals, Reason};

/// With a tolerance of a tenth, these make gaps below 1 GiB and 1 MiB/s negligible.
const MEAN_BYTES_MIN: u64 = 10 << 30;
const MEAN_RATE_MIN: u64 = 10 << 20;

/// Balancing looks at no more candidates than this, plus `STEPS_PER_PARTITION` for each partition.
const STEPS_MIN: usize = 1_000_000;
const STEPS_PER_PARTITION: usize = 64;

#[derive(Clone, Copy, Eq, PartialEq)]
pub enum Horizon {
    /// A partition gets at most one new replica.
    NextRound,
    AllRounds,
}

pub struct Draft<'a> {
    pub model: &'a ClusterModel,
    pub goals: Goals,
    pub horizon: Horizon,
    pub brokers: Vec<BrokerState<'a>>,
    /// Sorted by topic name and index.
    pub partitions: Vec<PartitionState<'a>>,
    pub topics: Vec<TopicState>,
    /// Bytes, write rate and count of the replicas, as in [`PartitionState::replica_amounts`].
    pub replica_loads: [Load; 3],
    /// Traffic and count of the preferred leaders, as in [`PartitionState::leader_amounts`].
    pub leader_loads: [Load; 2],
    /// The brokers that may get replicas, by the sum of their levels.
    pub targets_by_load: BTreeSet<(u64, usize)>,
    pub obstacles: Obstacles,
    /// The partitions that have a move, in the order in which they got it.
    pub moved: Vec<usize>,
    /// The size of the healing or the drains, while one of their moves looks for a target above the limit on disk use.
    pub job_bytes: Option<u64>,
    steps_left: Cell<usize>,
}

#[derive(Default)]
pub struct BrokerState<'a> {
    pub id: i32,
    /// A number that the brokers of one rack share, and its name.
    pub rack: Option<(usize, &'a str)>,
    pub is_up: bool,
    pub is_target: bool,
    pub is_draining: bool,
    pub is_new: bool,
    /// A replica that leaves makes no room yet, since it stays until its move has ended.
    pub replica_room: Option<usize>,
    pub space: BrokerSpace,
}

pub struct PartitionState<'a> {
    pub model: &'a Partition,
    /// An index into [`Draft::topics`].
    pub topic: usize,
    pub replicas: SmallVec<Slot, 3>,
    /// The most urgent reason for which this plan moves the partition.
    pub reason: Option<Reason>,
    pub is_reassigning: bool,
    /// How many times this plan has replaced one of its replicas.
    pub replacements: u16,
    /// The replicas after the next round, if `replicas` also has changes that must wait for a later one.
    pub next_round: Option<Box<[Slot]>>,
    /// Whether it has a leader, and all replicas are in sync or about to be.
    pub is_healthy: bool,
}

#[derive(Clone, Copy)]
pub struct Slot {
    broker: u32,
    pub directory: Option<u16>,
    pub is_lost: bool,
    /// Whether this plan has put the replica here.
    pub is_planned: bool,
}

pub struct TopicState {
    pub partitions: Range<usize>,
    pub scale: Scale,
    /// The replicas on each broker, counted only for the topics that a plan looks at.
    counts: OnceCell<FxHashMap<u32, u32>>,
}

impl Slot {
    pub fn broker(&self) -> usize {
        self.broker as usize
    }
}

impl PartitionState<'_> {
    pub fn replica_amounts(&self) -> [u64; 3] {
        [self.model.size_bytes, self.model.write_rate, 1]
    }

    pub fn leader_amounts(&self) -> [u64; 2] {
        [self.model.write_rate.saturating_add(self.model.read_rate), 1]
    }

    pub fn position(&self, broker: usize) -> Option<usize> {
        self.replicas.iter().position(|slot| slot.broker() == broker)
    }
}

impl<'a> Draft<'a> {
    pub fn new(model: &'a ClusterModel, goals: &Goals, horizon: Horizon) -> Self {
        let mut brokers = broker_states(model, horizon);
        let mut partitions = partition_states(model, &mut brokers);
        let (replica_loads, leader_loads) = loads(&brokers, &partitions);
        let target_count = brokers.iter().filter(|broker| broker.is_target).count();
        let mut topics: Vec<TopicState> = Vec::new();
        for topic in partitions.chunk_by_mut(|a, b| a.model.topic == b.model.topic) {
            topic.iter_mut().for_each(|partition| partition.topic = topics.len());
            let slots = topic.iter().flat_map(|partition| &partition.replicas);
            let total = slots.filter(|slot| brokers[slot.broker()].is_target).count() as u64;
            let start = topics.last().map_or(0, |last| last.partitions.end);
            topics.push(TopicState {
                partitions: start..start + topic.len(),
                scale: Scale::new(total, target_count, 1),
                counts: OnceCell::new(),
            });
        }
        let mut draft = Self {
            model,
            goals: *goals,
            horizon,
            steps_left: Cell::new(STEPS_MIN + STEPS_PER_PARTITION * partitions.len()),
            brokers,
            partitions,
            topics,
            replica_loads,
            leader_loads,
            targets_by_load: BTreeSet::new(),
            obstacles: Obstacles::default(),
            moved: Vec::new(),
            job_bytes: None,
        };
        draft.targets_by_load = draft.targets().map(|broker| (draft.total_level(broker), broker)).collect();
        draft
    }

    pub fn targets(&self) -> impl Iterator<Item = usize> {
        (0..self.brokers.len()).filter(|&broker| self.brokers[broker].is_target)
    }

    /// Whether balancing may give the broker replicas and leaderships.
    pub fn is_receiver(&self, broker: usize) -> bool {
        let broker = &self.brokers[broker];
        match self.goals.balance {
            Balance::Off => false,
            Balance::NewBrokers => broker.is_target && broker.is_new,
            Balance::All => broker.is_target,
        }
    }

    pub fn total_level(&self, broker: usize) -> u64 {
        self.replica_loads.iter().map(|load| load.level(broker)).sum()
    }

    /// The topic's replicas on the broker.
    pub fn topic_holding(&self, topic: usize, broker: usize) -> Holding {
        let topic = &self.topics[topic];
        let counts = topic.counts.get_or_init(|| {
            let mut counts = FxHashMap::default();
            for slot in self.partitions[topic.partitions.clone()].iter().flat_map(|partition| &partition.replicas) {
                *counts.entry(slot.broker).or_default() += 1;
            }
            counts
        });
        let amount = counts.get(&(broker as u32)).map_or(0, |&count| u64::from(count));
        Holding { amount, ..self.replica_loads[0].holdings[broker] }
    }

    pub fn is_full(&self) -> bool {
        self.moved.len() >= self.goals.moves_max
    }

    pub fn spend_step(&self) {
        self.steps_left.set(self.steps_left.get().saturating_sub(1));
    }

    pub fn must_stop(&self) -> bool {
        self.is_full() || self.is_out_of_steps()
    }

    pub fn is_out_of_steps(&self) -> bool {
        self.steps_left.get() == 0
    }

    /// Whether the partition can get a new replica only after an earlier move has ended.
    pub fn is_busy(&self, partition: usize) -> bool {
        let partition = &self.partitions[partition];
        self.horizon == Horizon::NextRound && (partition.is_reassigning || partition.replacements > 0)
    }

    /// Puts a replica on `to` in place of the one at `position`.
    ///
    /// If the partition is busy, the move counts for the loads but is left out of the plan. So balancing can wait for
    /// the right partition, and does not move a worse one that it would have to move back.
    pub fn replace(&mut self, index: usize, position: usize, to: usize, reason: Reason) {
        if self.is_busy(index) {
            let partition = &mut self.partitions[index];
            partition.next_round.get_or_insert_with(|| partition.replicas.as_slice().into());
        } else {
            self.note_move(index, reason);
        }
        let old = self.partitions[index].replicas[position];
        let from = old.broker();
        for broker in [from, to] {
            self.targets_by_load.remove(&(self.total_level(broker), broker));
        }

        let partition = &mut self.partitions[index];
        let BrokerState { replica_room, space, .. } = &mut self.brokers[to];
        *replica_room = replica_room.map(|room| room.saturating_sub(1));
        let directory = space.next_directory();
        space.reserve(directory, bytes_needed(partition.model, 0));
        if !old.is_lost {
            self.brokers[from].space.release(old.directory, partition.model.size_bytes);
        }
        let directory = directory.map(|index| index as u16);
        partition.replicas[position] = Slot { broker: to as u32, directory, is_lost: false, is_planned: true };
        partition.replacements = partition.replacements.saturating_add(1);

        for (load, amount) in self.replica_loads.iter_mut().zip(partition.replica_amounts()) {
            load.transfer(from, to, amount);
        }
        if let Some(counts) = self.topics[partition.topic].counts.get_mut() {
            *counts.entry(old.broker).or_default() -= 1;
            *counts.entry(to as u32).or_default() += 1;
        }
        if position == 0 {
            self.transfer_leadership(index, from, to);
        }
        for broker in [from, to] {
            if self.brokers[broker].is_target {
                self.targets_by_load.insert((self.total_level(broker), broker));
            }
        }
    }

    /// Makes the replica at `position` the preferred leader.
    pub fn prefer(&mut self, index: usize, position: usize) {
        self.note_move(index, Reason::BalanceLeaders);
        let replicas = &mut self.partitions[index].replicas;
        let (from, to) = (replicas[0].broker(), replicas[position].broker());
        replicas[..=position].rotate_right(1);
        self.transfer_leadership(index, from, to);
    }

    fn transfer_leadership(&mut self, index: usize, from: usize, to: usize) {
        for (load, amount) in self.leader_loads.iter_mut().zip(self.partitions[index].leader_amounts()) {
            load.transfer(from, to, amount);
        }
    }

    fn note_move(&mut self, index: usize, reason: Reason) {
        if self.partitions[index].reason.is_none() {
            self.partitions[index].reason = Some(reason);
            self.moved.push(index);
        }
    }
}

fn broker_states(model: &ClusterModel, horizon: Horizon) -> Vec<BrokerState<'_>> {
    let names: BTreeSet<&str> = model.brokers.iter().filter_map(|broker| broker.rack.as_deref()).collect();
    let racks: BTreeMap<&str, usize> = names.into_iter().zip(0..).collect();
    let states = model.brokers.iter().map(|broker| BrokerState {
        id: broker.id,
        rack: broker.rack.as_deref().map(|name| (racks[name], name)),
        is_up: broker.is_up,
        is_target: broker.is_target
            && broker.is_up
            && !broker.is_draining
            && broker.directories.iter().any(|directory| directory.is_target),
        is_draining: broker.is_draining,
        is_new: broker.is_new,
        replica_room: broker.replica_room,
        space: BrokerSpace::new(broker, horizon == Horizon::AllRounds),
    });
    let mut states: Vec<BrokerState> = states.collect();
    states.sort_by_key(|broker| broker.id);
    states
}

/// Also reserves the space of the reassignments under way, and adds the brokers that only assignments still name.
fn partition_states<'a>(model: &'a ClusterModel, brokers: &mut Vec<BrokerState>) -> Vec<PartitionState<'a>> {
    let mut by_name: Vec<usize> = (0..model.topics.len()).collect();
    by_name.sort_by_key(|&topic| &model.topics[topic].name);
    let mut ranks = vec![0; by_name.len()];
    by_name.into_iter().enumerate().for_each(|(rank, topic)| ranks[topic] = rank);
    let keyed = model.partitions.iter().map(|partition| ((ranks[partition.topic], partition.index), partition));
    let mut sorted: Vec<_> = keyed.collect();
    sorted.sort_unstable_by_key(|&(key, _)| key);

    let mut numbers: FxHashMap<i32, u32> = brokers.iter().map(|broker| broker.id).zip(0..).collect();
    let state = |(_, model): (_, &'a Partition)| {
        let mut state = PartitionState {
            model,
            topic: 0,
            replicas: SmallVec::new(),
            reason: None,
            is_reassigning: false,
            replacements: 0,
            next_round: None,
            is_healthy: model.leader.is_some(),
        };
        for replica in &model.replicas {
            let broker = *numbers.entry(replica.broker).or_insert_with(|| {
                brokers.push(BrokerState { id: replica.broker, ..BrokerState::default() });
                brokers.len() as u32 - 1
            });
            let space = &mut brokers[broker as usize].space;
            let present_bytes = match replica.reassignment {
                Some(Reassignment::Adding { copied_bytes }) => copied_bytes,
                Some(Reassignment::Removing) | None => model.size_bytes,
            };
            space.replica_bytes = space.replica_bytes.saturating_add(present_bytes);
            state.is_reassigning |= replica.reassignment.is_some();
            match replica.reassignment {
                Some(Reassignment::Removing) => {
                    if !replica.is_lost {
                        space.release(replica.directory, model.size_bytes);
                    }
                    continue;
                }
                Some(Reassignment::Adding { copied_bytes }) => {
                    let directory = space.locate(replica.directory).or(space.next_directory());
                    space.reserve(directory, bytes_needed(model, copied_bytes));
                }
                None => state.is_healthy &= replica.is_in_sync && !replica.is_lost,
            }
            let (directory, is_lost) = (replica.directory, replica.is_lost);
            state.replicas.push(Slot { broker, directory, is_lost, is_planned: false });
        }
        state
    };
    sorted.into_iter().map(state).collect()
}

/// Counts the loads. Means are taken over the targets, since balancing moves nothing to or from other brokers.
///
/// Bytes are those of the replicas and not the used bytes of the disks, which other programs and other brokers on the
/// same file system have a part in.
fn loads(brokers: &[BrokerState], partitions: &[PartitionState]) -> ([Load; 3], [Load; 2]) {
    let mut amounts = vec![[0u64; 5]; brokers.len()];
    let add = |sums: &mut [u64], amounts: &[u64]| {
        sums.iter_mut().zip(amounts).for_each(|(sum, &amount)| *sum = sum.saturating_add(amount));
    };
    for partition in partitions {
        for slot in &partition.replicas {
            add(&mut amounts[slot.broker()][..3], &partition.replica_amounts());
        }
        if let Some(first) = partition.replicas.first() {
            add(&mut amounts[first.broker()][3..], &partition.leader_amounts());
        }
    }
    let mut totals = [0; 5];
    let mut capacities = Vec::new();
    for (broker, amounts) in brokers.iter().zip(&amounts).filter(|(broker, _)| broker.is_target) {
        add(&mut totals, amounts);
        capacities.push(broker.space.capacity());
    }

    let targets = capacities.len().max(1);
    let smallest = capacities.iter().copied().min().unwrap_or(0);
    let mean_capacity = capacities.iter().map(|&capacity| u128::from(capacity)).sum::<u128>() / targets as u128;
    // While all disks are nearly empty, even traffic matters more than even percentages.
    let by_capacity = totals[0] / targets as u64 > smallest / 10;
    let inverse_share = |broker: &BrokerState| match u128::from(broker.space.capacity()) {
        capacity if by_capacity && capacity > 0 => {
            (mean_capacity * u128::from(ONE) / capacity).min(u128::from(ONE << 10)) as u64
        }
        _ => ONE,
    };
    let load = |index: usize, mean_min: u64, inverse_share: &dyn Fn(&BrokerState) -> u64| Load {
        scale: Scale::new(totals[index], targets, mean_min),
        holdings: (brokers.iter().zip(&amounts))
            .map(|(broker, amounts)| Holding { amount: amounts[index], inverse_share: inverse_share(broker) })
            .collect(),
    };
    let bytes = load(0, MEAN_BYTES_MIN.min(smallest / 10), &inverse_share);
    (
        [bytes, load(1, MEAN_RATE_MIN, &inverse_share), load(2, 1, &inverse_share)],
        [load(3, MEAN_RATE_MIN, &|_| ONE), load(4, 1, &|_| ONE)],
    )
}
