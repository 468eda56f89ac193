//! Repair of the rack spread: a replica that shares its rack with another moves to a rack that the partition lacks.

use std::collections::BTreeSet;

use super::draft::Draft;
use super::placement::Racks;
use crate::plan::{Balance, Reason};

pub fn repair(draft: &mut Draft) {
    let racks: BTreeSet<usize> = draft.targets().filter_map(|broker| draft.rack(broker)).collect();
    if racks.is_empty() {
        return;
    }
    for index in 0..draft.partitions.len() {
        if draft.goals.balance != Balance::All && !draft.partitions[index].model.regains_rack {
            continue;
        }
        while let Some(position) = misplaced_replica(draft, index, &racks) {
            if draft.is_full() {
                return;
            }
            let from = draft.partitions[index].replicas[position].broker();
            let obstacle = draft.immobility(index, Reason::RepairRacks);
            if let Some(obstacle) =
                obstacle.or_else(|| draft.relocate(index, position, Reason::RepairRacks, Racks::Add).err())
            {
                draft.obstacles.add(Reason::RepairRacks, from, obstacle, 1);
                break;
            }
        }
    }
}

/// Of the replicas that share a rack, the position of the one on the most loaded broker, if a rack is unused.
fn misplaced_replica(draft: &Draft, index: usize, racks: &BTreeSet<usize>) -> Option<usize> {
    let partition = &draft.partitions[index];
    if !partition.is_healthy || draft.is_busy(index) {
        return None;
    }
    let replicas_in =
        |rack: usize| partition.replicas.iter().filter(|slot| draft.rack(slot.broker()) == Some(rack)).count();
    let sharing = (partition.replicas.iter().enumerate())
        .filter(|(_, slot)| draft.rack(slot.broker()).is_some_and(|rack| replicas_in(rack) > 1));
    let (position, _) = sharing.max_by_key(|(_, slot)| draft.total_level(slot.broker()))?;
    racks.iter().any(|&rack| replicas_in(rack) == 0).then_some(position)
}
