//! Where a replica may go, and where it goes best: the hard constraints, and the gain of a move in the score.

use std::cmp::Reverse;

use planted_bugs::planted;
use smallvec::SmallVec;

use super::disk_space::{bytes_needed, fill_percent_max, heal_percent_max};
use super::draft::Draft;
use super::load::ONE;
use super::obstacles::Obstacle;
use crate::cluster_model::Mobility;
use crate::plan::Reason;

/// The weights of bytes, write rate and replica count in the score.
const WEIGHTS: [i64; 3] = [2, 1, 1];

/// A replica goes to the best of this many least loaded brokers that can take it.
pub const SHORTLIST: usize = 8;

/// What a move must do to the number of racks that a partition is in.
#[derive(Clone, Copy, Eq, PartialEq)]
pub enum Racks {
    Any,
    Keep,
    Add,
}

impl Draft<'_> {
    /// What keeps all replicas of the partition where they are.
    pub fn immobility(&self, partition: usize, reason: Reason) -> Option<Obstacle> {
        let partition = self.partitions[partition].model;
        let has_leader = partition.leader.is_some();
        planted!(ReassignWithoutLeader => let has_leader = true);
        match partition.mobility {
            // Removing a replica also strikes it from the eligible leaders, and it may have the only complete log.
            _ if !has_leader => Some(Obstacle::NoLeader),
            Mobility::Cancelled => Some(Obstacle::Cancelled),
            Mobility::Pinned if reason > Reason::Drain => Some(Obstacle::Pinned),
            Mobility::Free | Mobility::Pinned | Mobility::RecentlyMoved => None,
        }
    }

    /// Whether a recent move keeps balancing from shifting the partition's load. A new broker is exempt, since it may
    /// need a second replica or the leadership of a partition that has just moved, and nothing returns from it.
    pub fn is_cooling_down(&self, partition: usize, from: usize, to: usize) -> bool {
        self.partitions[partition].model.mobility == Mobility::RecentlyMoved
            && (self.brokers[from].is_new || !self.brokers[to].is_new)
    }

    /// What keeps the target `to` from taking the place of the replica at `position`, apart from space.
    pub fn misfit(&self, index: usize, position: usize, to: usize, racks: Racks) -> Option<Obstacle> {
        let partition = &self.partitions[index];
        if partition.position(to).is_some() {
            return Some(Obstacle::TooFewBrokers);
        }
        if !self.fits_racks(index, position, to, racks) {
            return Some(Obstacle::TooFewRacks);
        }
        partition.model.excluded_targets.contains(&self.brokers[to].id).then_some(Obstacle::FailedTargets)
    }

    pub fn fits_racks(&self, index: usize, position: usize, to: usize, racks: Racks) -> bool {
        let partition = &self.partitions[index];
        let adds_rack = |broker: usize| {
            let rack = self.rack(broker);
            let mut others = partition.replicas.iter().enumerate().filter(|&(other, _)| other != position);
            rack.is_some() && others.all(|(_, slot)| self.rack(slot.broker()) != rack)
        };
        let from = partition.replicas[position].broker();
        match racks {
            Racks::Any => true,
            Racks::Keep => adds_rack(to) || !adds_rack(from),
            Racks::Add => adds_rack(to) && !adds_rack(from),
        }
    }

    pub fn lack_of_space(&self, partition: usize, to: usize, reason: Reason) -> Option<Obstacle> {
        if self.brokers[to].replica_room == Some(0) {
            return Some(Obstacle::ReplicaLimit);
        }
        let (bytes, percent) = (bytes_needed(self.partitions[partition].model, 0), self.percent_max(reason));
        let space = &self.brokers[to].space;
        if space.has_room(bytes, percent) && space.has_room_if_spread(bytes, percent) {
            return None;
        }
        if space.is_ample_for_replicas(bytes) || self.job_bytes.is_some_and(|job| space.is_ample_for_job(job, bytes)) {
            return None;
        }
        Some(if space.has_room_later(bytes, percent) { Obstacle::DirectoryBusy } else { Obstacle::NoSpace })
    }

    pub fn percent_max(&self, reason: Reason) -> u8 {
        let limit = if reason == Reason::Heal { heal_percent_max } else { fill_percent_max };
        limit(self.goals.disk_percent_max)
    }

    pub fn rack(&self, broker: usize) -> Option<usize> {
        self.brokers[broker].rack.map(|(rack, _)| rack)
    }

    /// By how much the score of the replicas falls if one of the partition moves.
    pub fn replica_gain(&self, partition: usize, from: usize, to: usize) -> i64 {
        let partition = &self.partitions[partition];
        let loads = self.replica_loads.iter().zip(partition.replica_amounts()).zip(WEIGHTS);
        let gain: i64 = loads.map(|((load, amount), weight)| weight * load.gain(from, to, amount)).sum();
        // A topic counts by its part of all replicas, and all topics together count half as much as the replica count.
        let topic = &self.topics[partition.topic];
        let [from, to] = [from, to].map(|broker| self.topic_holding(partition.topic, broker));
        gain + topic.scale.gain(from, to, 1) / (2 * ONE as i64) * self.replica_loads[2].scale.part_of(&topic.scale)
    }

    /// By how much the score of the leaders falls if the partition's preferred leader changes.
    pub fn leader_gain(&self, partition: usize, from: usize, to: usize) -> i64 {
        let loads = self.leader_loads.iter().zip(self.partitions[partition].leader_amounts());
        loads.map(|(load, amount)| load.gain(from, to, amount)).sum()
    }

    /// Moves the replica at `position` to the best broker that can take it, or returns the obstacle of the broker that
    /// comes closest.
    pub fn relocate(&mut self, index: usize, position: usize, reason: Reason, racks: Racks) -> Result<(), Obstacle> {
        let to = self.best_target(index, position, reason, racks)?;
        self.replace(index, position, to, reason);
        let partition = &self.partitions[index];
        // The preferred leader changes anyway, so it may as well become the replica whose broker leads the least.
        if position == 0 && partition.is_healthy && partition.model.mobility != Mobility::Pinned {
            let others = partition.replicas.iter().enumerate().skip(1);
            let gains = others
                .filter(|(_, slot)| self.brokers[slot.broker()].is_target)
                .map(|(position, slot)| (self.leader_gain(index, to, slot.broker()), position));
            if let Some((1.., position)) = gains.max() {
                self.prefer(index, position);
            }
        }
        Ok(())
    }

    fn best_target(&self, index: usize, position: usize, reason: Reason, racks: Racks) -> Result<usize, Obstacle> {
        let replicas = &self.partitions[index].replicas;
        let from = replicas[position].broker();
        let staying = replicas.iter().filter(|slot| !slot.is_lost && !self.brokers[slot.broker()].is_draining);
        let used_racks: SmallVec<usize, 4> =
            staying.filter(|slot| slot.broker() != from).filter_map(|slot| self.rack(slot.broker())).collect();

        let mut closest = Obstacle::TooFewBrokers;
        let mut shortlist: SmallVec<usize, SHORTLIST> = SmallVec::new();
        // A broker in a further rack comes first, however loaded it is.
        for shares_rack in [false, true] {
            for &(_, to) in &self.targets_by_load {
                if self.rack(to).is_some_and(|rack| used_racks.contains(&rack)) != shares_rack {
                    continue;
                }
                match self.misfit(index, position, to, racks).or_else(|| self.lack_of_space(index, to, reason)) {
                    Some(obstacle) => closest = closest.max(obstacle),
                    None => shortlist.push(to),
                }
                if shortlist.len() == SHORTLIST {
                    break;
                }
            }
            if let Some(&to) = shortlist.iter().min_by_key(|&&to| Reverse(self.replica_gain(index, from, to))) {
                return Ok(to);
            }
        }
        Err(closest)
    }
}

/// Returns 0 to `len` in a scattered order that begins at `start`, so that neighbours belong to different topics.
pub fn scattered(len: usize, start: usize) -> impl Iterator<Item = usize> {
    // A prime above any length has no factor in common with it, so its multiples reach every index once.
    const PRIME: u64 = 0x9e37_79b9_7f4a_7c55;
    let stride = (PRIME % len.max(1) as u64) as usize;
    let first = (start as u128 * stride as u128 % len.max(1) as u128) as usize;
    std::iter::successors(Some(first), move |index| Some((index + stride) % len.max(1))).take(len)
}
