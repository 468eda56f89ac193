//! Evens out the replicas: their bytes, their write rate, their count, and the count of each topic.
//!
//! A move needs a gap in one of these that calls for it, and must lower the score of all of them together. Two brokers
//! swap a large replica for a small one in two such moves.

use std::collections::{BTreeMap, BTreeSet};

use planted_bugs::planted;
use smallvec::SmallVec;

use super::draft::Draft;
use super::load::{Holding, Load};
use super::obstacles::Obstacle;
use super::placement::{Racks, SHORTLIST, scattered};
use crate::plan::{Balance, Reason};

/// A move is the best of this many that would help.
const SAMPLE: usize = 16;
/// Once one move is found, at most this many more replicas are looked at for a better one.
const LOOKAHEAD: usize = 128;
/// For each so many partitions in the cluster, a pair of brokers gets one more move in a row, and the sample shrinks.
/// A single choice matters less there, and the time more.
const PARTITIONS_PER_BATCHED_MOVE: usize = 65_536;
const SAMPLE_MIN: usize = 4;
/// A gap in a topic's replicas is negligible up to one for each so many of its partitions. In a large cluster Kafka's
/// placement leaves such gaps in every topic, and closing them would copy most of the data.
const PARTITIONS_PER_NEGLIGIBLE_REPLICA: usize = 32;

pub fn balance(draft: &mut Draft) {
    let mut balancer = ReplicaBalancer::new(draft);
    loop {
        balancer.even_out_brokers();
        let moves = balancer.moves;
        (0..balancer.draft.topics.len()).for_each(|topic| balancer.spread_topic(topic));
        if balancer.moves == moves {
            break;
        }
    }
    let ReplicaBalancer { obstacles, .. } = balancer;
    for ((broker, obstacle), partitions) in obstacles {
        draft.obstacles.add(Reason::Balance, broker, obstacle, partitions);
    }
}

struct ReplicaBalancer<'d, 'a> {
    draft: &'d mut Draft<'a>,
    /// The partitions of each broker, built when first needed. Those that have left it stay listed.
    partitions_of: Vec<Vec<u32>>,
    /// For each resource, the targets by their level.
    by_level: [BTreeSet<(u64, usize)>; 3],
    /// What a move costs beyond its bytes. Without it, only the smallest partitions would ever be chosen.
    overhead_bytes: u64,
    obstacles: BTreeMap<(usize, Obstacle), u64>,
    /// The brokers and racks for which the rack spread lets no replica go from the broker to the rack.
    closed: BTreeSet<(usize, Option<usize>)>,
    batch: usize,
    moves: usize,
}

#[derive(Clone, Copy)]
struct Candidate {
    partition: usize,
    position: usize,
    to: usize,
    gain_per_byte: i128,
}

impl<'d, 'a> ReplicaBalancer<'d, 'a> {
    fn new(draft: &'d mut Draft<'a>) -> Self {
        let by_level = draft
            .replica_loads
            .each_ref()
            .map(|load| draft.targets().map(|broker| (load.level(broker), broker)).collect());
        let bytes: u128 = draft.partitions.iter().map(|partition| u128::from(partition.model.size_bytes)).sum();
        let overhead_bytes = (bytes / draft.partitions.len().max(1) as u128 / 4) as u64 + 1;
        let batch = 1 + draft.partitions.len() / PARTITIONS_PER_BATCHED_MOVE;
        Self {
            draft,
            batch,
            closed: BTreeSet::new(),
            partitions_of: Vec::new(),
            by_level,
            overhead_bytes,
            obstacles: BTreeMap::new(),
            moves: 0,
        }
    }

    /// Helps the broker that is furthest from the mean, until none can be helped.
    fn even_out_brokers(&mut self) {
        loop {
            let moves = self.moves;
            let mut stuck = vec![[false; 3]; self.draft.brokers.len()];
            self.obstacles.clear();
            while let Some((resource, broker)) = self.most_uneven(&stuck) {
                if self.draft.must_stop() {
                    self.obstacles.clear();
                    return;
                }
                match self.find_move(resource, broker) {
                    Some(candidate) => self.apply_batch(resource, candidate),
                    None => stuck[broker][resource] = true,
                }
            }
            if self.moves == moves {
                return;
            }
        }
    }

    fn most_uneven(&self, stuck: &[[bool; 3]]) -> Option<(usize, usize)> {
        let extremes = self.by_level.iter().enumerate().flat_map(|(resource, levels)| {
            let scale = &self.draft.replica_loads[resource].scale;
            let is_open = |&&(_, broker): &&(u64, usize)| !stuck[broker][resource];
            let mut below = levels.iter().take_while(|(level, _)| scale.is_below(*level)).filter(is_open);
            let lowest = below.find(|(_, broker)| self.draft.is_receiver(*broker));
            let highest = levels.iter().rev().take_while(|(level, _)| scale.is_above(*level)).find(is_open);
            lowest.into_iter().chain(highest).map(move |&(level, broker)| (scale.excess(level), resource, broker))
        });
        extremes.max().map(|(_, resource, broker)| (resource, broker))
    }

    /// Tries the brokers at the other extreme, and those of the broker's own rack, which the rack spread never forbids.
    /// In a large cluster the latter come first, since a search that finds nothing takes long there.
    fn find_move(&mut self, resource: usize, broker: usize) -> Option<Candidate> {
        self.list_partitions();
        let in_rack = if self.batch > 1 { self.try_partners(resource, broker, true) } else { None };
        in_rack.or_else(|| self.try_partners(resource, broker, false))
    }

    fn try_partners(&mut self, resource: usize, broker: usize, is_in_rack: bool) -> Option<Candidate> {
        let draft = &*self.draft;
        let load = &draft.replica_loads[resource];
        let is_source = load.scale.is_above(load.level(broker));
        let mut levels = self.by_level[resource].iter();
        let pairs = std::iter::from_fn(|| if is_source { levels.next() } else { levels.next_back() })
            .map(|&(_, partner)| if is_source { (broker, partner) } else { (partner, broker) })
            .take_while(|&(from, to)| load.scale.is_gap(load.level(from), load.level(to)))
            .filter(|&(from, to)| draft.is_receiver(to) && (!is_in_rack || draft.rack(from) == draft.rack(to)));
        let mut tried = [0; 2];
        for (from, to) in pairs {
            if self.closed.contains(&(from, draft.rack(to))) {
                continue;
            }
            let tried = &mut tried[usize::from(draft.rack(from) == draft.rack(to))];
            *tried += 1;
            if *tried > SHORTLIST {
                continue;
            }
            match self.best_replica(resource, from, to) {
                Ok(candidate) => return Some(candidate),
                Err(None) => _ = self.closed.insert((from, draft.rack(to))),
                Err(Some(obstacles)) => {
                    for (obstacle, partitions) in obstacles {
                        let known = self.obstacles.entry((broker, obstacle)).or_default();
                        *known = partitions.max(*known);
                    }
                }
            }
        }
        None
    }

    /// Fails with the obstacles of the replicas that would help, or with `None` if the rack spread forbids them all.
    fn best_replica(
        &self,
        resource: usize,
        from: usize,
        to: usize,
    ) -> Result<Candidate, Option<BTreeMap<Obstacle, u64>>> {
        let partitions = &self.partitions_of[from];
        let mut obstacles = None;
        let mut sample: SmallVec<Candidate, SAMPLE> = SmallVec::new();
        let mut lookahead = LOOKAHEAD;
        for index in scattered(partitions.len(), self.moves * LOOKAHEAD).map(|turn| partitions[turn] as usize) {
            lookahead -= usize::from(!sample.is_empty());
            if sample.len() == (SAMPLE / self.batch).max(SAMPLE_MIN) || lookahead == 0 {
                break;
            }
            self.draft.spend_step();
            let partition = &self.draft.partitions[index];
            if !partition.position(from).is_some_and(|position| self.draft.fits_racks(index, position, to, Racks::Keep))
            {
                continue;
            }
            let obstacles = obstacles.get_or_insert_with(BTreeMap::new);
            let amount = partition.replica_amounts()[resource];
            if self.draft.replica_loads[resource].calls_for(from, to, amount) {
                match self.evaluate(index, from, to) {
                    Some(Ok(candidate)) => sample.push(candidate),
                    Some(Err(obstacle)) => *obstacles.entry(obstacle).or_default() += 1,
                    None => {}
                }
            }
        }
        sample.into_iter().max_by_key(|candidate| candidate.gain_per_byte).ok_or(obstacles)
    }

    /// Moves replicas of the topic off brokers that have too many of them, the smallest first.
    fn spread_topic(&mut self, topic: usize) {
        let draft = &*self.draft;
        if draft.must_stop() || draft.topics[topic].partitions.len() < 2 {
            return;
        }
        let scale = draft.topics[topic].scale;
        let mut emptiest = None;
        for broker in draft.targets().filter(|&broker| draft.is_receiver(broker)) {
            let holding = draft.topic_holding(topic, broker);
            if emptiest.is_none_or(|emptiest| scale.level(holding) < scale.level(emptiest)) {
                emptiest = Some(holding);
            }
            if holding.amount == 0 {
                break;
            }
        }
        let Some(emptiest) = emptiest else { return };
        let negligible = (draft.topics[topic].partitions.len() / PARTITIONS_PER_NEGLIGIBLE_REPLICA) as u64;
        let calls_for = |from: Holding, to: Holding| {
            scale.calls_for(from, to, 1) && scale.level(from) > scale.level(to.plus(negligible))
        };
        let mut partitions: Vec<usize> = draft.topics[topic].partitions.clone().collect();
        partitions.sort_by_key(|&index| draft.partitions[index].model.size_bytes);

        for index in partitions {
            for position in 0..self.draft.partitions[index].replicas.len() {
                let draft = &*self.draft;
                let from = draft.partitions[index].replicas[position].broker();
                let holding = draft.topic_holding(topic, from);
                if draft.must_stop() || !draft.brokers[from].is_target || !calls_for(holding, emptiest) {
                    continue;
                }
                let candidates = (draft.targets_by_load.iter().map(|&(_, to)| to))
                    .filter(|&to| draft.is_receiver(to))
                    .inspect(|_| draft.spend_step())
                    .filter(|&to| calls_for(holding, draft.topic_holding(topic, to)))
                    .filter_map(|to| self.evaluate(index, from, to)?.ok());
                if let Some(best) = candidates.take(SHORTLIST).max_by_key(|candidate| candidate.gain_per_byte) {
                    self.apply(best);
                }
            }
        }
    }

    /// Returns `None` for a move that does not help or is no option, and an obstacle that an operator could remove.
    fn evaluate(&self, index: usize, from: usize, to: usize) -> Option<Result<Candidate, Obstacle>> {
        let draft = &*self.draft;
        let partition = &draft.partitions[index];
        let position = partition.position(from)?;
        // Moving a partition more often than it has replicas is a detour, so that also bounds the moves of a plan.
        if usize::from(partition.replacements) >= partition.replicas.len()
            || draft.misfit(index, position, to, Racks::Keep).is_some()
            || draft.is_cooling_down(index, from, to)
            || self.exceeds_share(index, to)
        {
            return None;
        }
        let gain = draft.replica_gain(index, from, to);
        let is_better = gain > 0;
        planted!(NoHysteresis => let is_better = true);
        if !is_better {
            return None;
        }
        let obstacle = draft.immobility(index, Reason::Balance);
        if let Some(obstacle) = obstacle.or_else(|| draft.lack_of_space(index, to, Reason::Balance)) {
            return Some(Err(obstacle));
        }
        if !partition.is_healthy {
            return Some(Err(Obstacle::UnderReplicated));
        }
        // A leadership goes with its replica, which is welcome only if the broker can spare it.
        let [_, leaders] = &draft.leader_loads;
        let gain = match position {
            0 if leaders.can_spare(from, 1) && !leaders.can_spare(to, 0) => gain + gain / 8,
            0 => gain - gain / 4,
            _ => gain,
        };
        let cost = i128::from(partition.model.copy_bytes()) + i128::from(self.overhead_bytes);
        Some(Ok(Candidate { partition: index, position, to, gain_per_byte: (i128::from(gain) << 48) / cost }))
    }

    /// Whether a new broker would get more bytes or replicas than its share. It could not pass the surplus on.
    fn exceeds_share(&self, index: usize, to: usize) -> bool {
        let [bytes, _, count] = &self.draft.replica_loads;
        let has_share = |load: &Load| !load.scale.is_below(load.level(to));
        self.draft.goals.balance == Balance::NewBrokers
            && (has_share(bytes) && bytes.would_overload(to, self.draft.partitions[index].model.size_bytes)
                || has_share(bytes) && has_share(count) && count.would_overload(to, 1))
    }

    fn apply_batch(&mut self, resource: usize, first: Candidate) {
        let from = self.draft.partitions[first.partition].replicas[first.position].broker();
        self.apply(first);
        for _ in 1..self.batch {
            let load = &self.draft.replica_loads[resource];
            if self.draft.must_stop() || !load.scale.is_gap(load.level(from), load.level(first.to)) {
                return;
            }
            let Ok(next) = self.best_replica(resource, from, first.to) else { return };
            self.apply(next);
        }
    }

    fn apply(&mut self, Candidate { partition, position, to, .. }: Candidate) {
        let from = self.draft.partitions[partition].replicas[position].broker();
        for (levels, load) in self.by_level.iter_mut().zip(&self.draft.replica_loads) {
            levels.remove(&(load.level(from), from));
            levels.remove(&(load.level(to), to));
        }
        self.draft.replace(partition, position, to, Reason::Balance);
        for (levels, load) in self.by_level.iter_mut().zip(&self.draft.replica_loads) {
            levels.extend([(load.level(from), from), (load.level(to), to)]);
        }
        if let Some(partitions) = self.partitions_of.get_mut(to) {
            partitions.push(partition as u32);
        }
        self.moves += 1;
    }

    fn list_partitions(&mut self) {
        if self.partitions_of.is_empty() {
            self.partitions_of = vec![Vec::new(); self.draft.brokers.len()];
            for (index, partition) in self.draft.partitions.iter().enumerate() {
                partition.replicas.iter().for_each(|slot| self.partitions_of[slot.broker()].push(index as u32));
            }
        }
    }
}
