//! Relief of log directories that are too full. It begins at the limit, and aims at the use to which moves may fill a
//! directory, so the receivers do not need relief in turn.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::draft::Draft;
use super::obstacles::Obstacle;
use super::placement::Racks;
use crate::plan::Reason;

/// Relief that cannot bring a directory below the limit is worthwhile only if it frees this much of it.
const WORTHWHILE_PERCENT: u64 = 5;

pub fn relieve(draft: &mut Draft) {
    let mut full: BTreeMap<(usize, usize), Vec<usize>> = BTreeMap::new();
    for (broker, state) in draft.brokers.iter().enumerate().filter(|(_, broker)| broker.is_up && !broker.is_draining) {
        let directories = 0..state.space.directories.len();
        let too_full = directories.filter(|&directory| is_too_full(draft, broker, directory));
        full.extend(too_full.map(|directory| ((broker, directory), Vec::new())));
    }
    if full.is_empty() {
        return;
    }
    for (index, partition) in draft.partitions.iter().enumerate().filter(|(_, state)| state.model.size_bytes > 0) {
        for slot in partition.replicas.iter().filter(|slot| !slot.is_lost && !slot.is_planned) {
            let directory = draft.brokers[slot.broker()].space.locate(slot.directory);
            if let Some(partitions) = directory.and_then(|directory| full.get_mut(&(slot.broker(), directory))) {
                partitions.push(index);
            }
        }
    }
    let mut full: Vec<_> = full.into_iter().collect();
    full.sort_by_key(|&((broker, directory), _)| {
        Reverse(draft.brokers[broker].space.directories[directory].permille())
    });
    for ((broker, directory), partitions) in full {
        relieve_directory(draft, broker, directory, partitions);
    }
}

fn is_too_full(draft: &Draft, broker: usize, directory: usize) -> bool {
    let limit = draft.goals.disk_percent_max;
    limit < 100 && draft.brokers[broker].space.needs_relief(directory, limit)
}

/// Takes the largest replicas that are not more than has to go, and if that is not enough, the smallest of the others.
fn relieve_directory(draft: &mut Draft, broker: usize, directory: usize, mut partitions: Vec<usize>) {
    let size = |draft: &Draft, index: usize| draft.partitions[index].model.size_bytes;
    partitions.sort_by_key(|&index| Reverse(size(draft, index)));
    let space = draft.brokers[broker].space.directories[directory];
    let replica_bytes = partitions.iter().fold(0u64, |sum, &index| sum.saturating_add(size(draft, index)));
    // If other files fill the disk, emptying the broker would be in vain.
    let (limit, aim) = (draft.goals.disk_percent_max, draft.percent_max(Reason::RelieveDisk));
    let aim = if replica_bytes < space.bytes_above(aim) { limit } else { aim };
    if replica_bytes < space.bytes_above(limit).min(space.capacity() / 100 * WORTHWHILE_PERCENT) {
        partitions.clear();
    }

    let mut obstacles: BTreeMap<Obstacle, u64> = BTreeMap::new();
    let mut must_wait = false;
    let mut try_move = |draft: &mut Draft, index: usize| {
        if draft.is_full() || draft.is_busy(index) {
            must_wait = true;
            return;
        }
        let position = draft.partitions[index].position(broker).expect("the replica was found in this directory");
        let obstacle = draft.immobility(index, Reason::RelieveDisk);
        if let Some(obstacle) =
            obstacle.or_else(|| draft.relocate(index, position, Reason::RelieveDisk, Racks::Keep).err())
        {
            *obstacles.entry(obstacle).or_default() += 1;
        }
    };

    let mut too_large = Vec::new();
    for index in partitions {
        let space = &draft.brokers[broker].space.directories[directory];
        if size(draft, index) <= space.bytes_above(aim) {
            try_move(draft, index);
        } else {
            too_large.push(index);
        }
    }
    while let Some(index) = too_large.pop().filter(|_| is_too_full(draft, broker, directory)) {
        try_move(draft, index);
    }

    if is_too_full(draft, broker, directory) && !must_wait {
        if obstacles.is_empty() {
            obstacles.insert(Obstacle::OtherFiles, 0);
        }
        for (obstacle, partitions) in obstacles {
            draft.obstacles.add(Reason::RelieveDisk, broker, obstacle, partitions);
        }
    }
}
