//! Healing and draining: replicas that are lost or on a draining broker get another broker.

use std::cmp::Reverse;

use smallvec::SmallVec;

use super::draft::{Draft, Slot};
use super::obstacles::Obstacle;
use super::placement::Racks;
use crate::plan::Reason;

pub fn heal_and_drain(draft: &mut Draft) {
    let mut lost = affected(draft, Reason::Heal);
    lost.sort_by_cached_key(|&index| {
        let partition = draft.partitions[index].model;
        let in_sync = partition.replicas.iter().filter(|replica| replica.is_in_sync && !replica.is_lost).count();
        (in_sync, !draft.model.topics[partition.topic].is_internal, partition.size_bytes)
    });
    lost.into_iter().for_each(|index| evacuate(draft, index, Reason::Heal));

    // The largest go first, while there is the most room, and the small ones then even out the targets.
    let mut draining = affected(draft, Reason::Drain);
    draining.sort_by_cached_key(|&index| {
        let partition = &draft.partitions[index];
        (partition.is_healthy, Reverse(partition.model.size_bytes))
    });
    draining.into_iter().for_each(|index| evacuate(draft, index, Reason::Drain));
}

fn must_leave(draft: &Draft, slot: &Slot, reason: Reason) -> bool {
    if reason == Reason::Heal { slot.is_lost } else { !slot.is_lost && draft.brokers[slot.broker()].is_draining }
}

fn affected(draft: &Draft, reason: Reason) -> Vec<usize> {
    let is_affected =
        |&index: &usize| draft.partitions[index].replicas.iter().any(|slot| must_leave(draft, slot, reason));
    (0..draft.partitions.len()).filter(is_affected).collect()
}

fn evacuate(draft: &mut Draft, index: usize, reason: Reason) {
    let partition = &draft.partitions[index];
    let leaving = partition.replicas.iter().filter(|slot| must_leave(draft, slot, reason));
    let mut leaving: SmallVec<[usize; 3]> = leaving.map(Slot::broker).collect();
    // A replica that is out of sync leaves first, so that the partition keeps its good copies for longer.
    leaving.sort_by_key(|&broker| {
        partition.model.replicas.iter().any(|replica| replica.broker == draft.brokers[broker].id && replica.is_in_sync)
    });
    for from in leaving {
        if draft.is_busy(index) {
            return;
        }
        let outcome = match draft.immobility(index, reason) {
            Some(obstacle) => Err(obstacle),
            None if draft.is_full() && draft.partitions[index].reason.is_none() => return,
            None => relocate(draft, index, from, reason),
        };
        if let Err(obstacle) = outcome {
            draft.obstacles.add(reason, from, obstacle, 1);
        }
    }
}

fn relocate(draft: &mut Draft, index: usize, from: usize, reason: Reason) -> Result<(), Obstacle> {
    let position = draft.partitions[index].position(from).expect("a replica stays until its own turn");
    match draft.relocate(index, position, reason, Racks::Keep) {
        // A copy in a rack that has one already is better than no copy. A drain has the copy, and so can wait.
        Err(obstacle) if reason == Reason::Heal && obstacle != Obstacle::DirectoryBusy => {
            draft.relocate(index, position, reason, Racks::Any)?;
            draft.obstacles.give_up_rack(from);
            Ok(())
        }
        outcome => outcome,
    }
}
