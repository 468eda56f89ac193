//! Healing and draining: replicas that are lost or on a draining broker get another broker.

use std::cmp::Reverse;

use smallvec::SmallVec;

use super::disk_space::bytes_needed;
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
    evacuate_all(draft, &lost, Reason::Heal);

    // The largest go first, while there is the most room, and the small ones then even out the targets.
    let mut draining = affected(draft, Reason::Drain);
    draining.sort_by_cached_key(|&index| {
        let partition = &draft.partitions[index];
        (partition.is_healthy, Reverse(partition.model.size_bytes))
    });
    evacuate_all(draft, &draining, Reason::Drain);
}

fn must_leave(draft: &Draft, slot: &Slot, reason: Reason) -> bool {
    if reason == Reason::Heal { slot.is_lost } else { !slot.is_lost && draft.brokers[slot.broker()].is_draining }
}

fn affected(draft: &Draft, reason: Reason) -> Vec<usize> {
    let is_affected =
        |&index: &usize| draft.partitions[index].replicas.iter().any(|slot| must_leave(draft, slot, reason));
    (0..draft.partitions.len()).filter(is_affected).collect()
}

fn evacuate_all(draft: &mut Draft, partitions: &[usize], reason: Reason) {
    // A target gets at most one replica of each partition.
    let sizes = partitions.iter().map(|&index| bytes_needed(draft.partitions[index].model, 0));
    let job_bytes = sizes.fold(0, u64::saturating_add);
    partitions.iter().for_each(|&index| evacuate(draft, index, reason, job_bytes));
}

fn evacuate(draft: &mut Draft, index: usize, reason: Reason, job_bytes: u64) {
    let partition = &draft.partitions[index];
    let leaving = partition.replicas.iter().filter(|slot| must_leave(draft, slot, reason));
    let mut leaving: SmallVec<usize, 3> = leaving.map(Slot::broker).collect();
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
            None => relocate(draft, index, from, reason, job_bytes),
        };
        if let Err(obstacle) = outcome {
            draft.obstacles.add(reason, from, obstacle, 1);
        }
    }
}

fn relocate(draft: &mut Draft, index: usize, from: usize, reason: Reason, job_bytes: u64) -> Result<(), Obstacle> {
    let position = draft.partitions[index].position(from).expect("a replica stays until its own turn");
    let place = |draft: &mut Draft, racks| match draft.relocate(index, position, reason, racks) {
        // A disk above the limit takes a small job only if no other can.
        Err(Obstacle::NoSpace) => {
            draft.job_bytes = Some(job_bytes);
            let outcome = draft.relocate(index, position, reason, racks);
            draft.job_bytes = None;
            outcome
        }
        outcome => outcome,
    };

    match place(draft, Racks::Keep) {
        // A copy in a rack that has one already is better than no copy. A drain has the copy, and so can wait.
        Err(obstacle) if reason == Reason::Heal && obstacle != Obstacle::DirectoryBusy => {
            place(draft, Racks::Any)?;
            draft.obstacles.give_up_rack(from);
            Ok(())
        }
        outcome => outcome,
    }
}
