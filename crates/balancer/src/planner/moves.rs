//! Turns a finished draft into the moves of a plan.

use std::collections::BTreeSet;

use super::draft::{Draft, PartitionState, Slot};
use crate::cluster_model::Reassignment;
use crate::plan::{Move, Plan, Reason};

impl Draft<'_> {
    pub fn into_plan(self) -> Plan {
        let mut moves: Vec<Move> = self.moved.iter().filter_map(|&it| self.move_of(&self.partitions[it])).collect();
        moves.sort_by_key(|planned| planned.reason);
        let (blocked, warnings) = (self.obstacles.blocked(&self), self.obstacles.warnings(&self));
        Plan { moves, blocked, warnings, is_cut_short: self.is_out_of_steps() }
    }

    fn move_of(&self, partition: &PartitionState) -> Option<Move> {
        let ids = |slots: &[Slot]| -> Vec<i32> { slots.iter().map(|slot| self.brokers[slot.broker()].id).collect() };
        let staying = partition.model.replicas.iter().filter(|it| it.reassignment != Some(Reassignment::Removing));
        let old_replicas: Vec<i32> = staying.map(|replica| replica.broker).collect();
        let (reason, goal) = (partition.reason?, ids(&partition.replicas));
        let new_replicas = match &partition.next_round {
            None => goal,
            Some(first) if reason == Reason::Balance => self.step_towards(&old_replicas, goal).unwrap_or(ids(first)),
            Some(first) => ids(first),
        };
        let added = new_replicas.iter().filter(|id| !old_replicas.contains(id)).count() as u64;
        (old_replicas != new_replicas).then(|| Move {
            topic: self.model.topics[partition.model.topic].name.clone(),
            partition: partition.model.index,
            old_replicas,
            new_replicas,
            bytes: partition.model.copy_bytes().saturating_mul(added),
            reason: if added == 0 { Reason::BalanceLeaders } else { reason },
        })
    }

    /// Replaces one replica that `goal` lacks by one that it has, and keeps the number of racks. The search may have
    /// moved a replica on or back, and following it step by step would copy that replica twice.
    fn step_towards(&self, old: &[i32], goal: Vec<i32>) -> Option<Vec<i32>> {
        let added: Vec<i32> = goal.iter().copied().filter(|id| !old.contains(id)).collect();
        if added.len() <= 1 {
            return Some(goal);
        }
        let registered = &self.brokers[..self.model.brokers.len()];
        let rack = |id: &i32| self.rack(registered.binary_search_by_key(id, |broker| broker.id).ok()?);
        let racks = |ids: &[i32]| ids.iter().filter_map(rack).collect::<BTreeSet<_>>().len();
        let replace = |from: i32, to: i32| old.iter().map(|&id| if id == from { to } else { id }).collect::<Vec<_>>();
        let removed = old.iter().filter(|id| !goal.contains(id));
        let mut steps = removed.flat_map(|&from| added.iter().map(move |&to| replace(from, to)));
        steps.find(|step| racks(step) >= racks(old))
    }
}
