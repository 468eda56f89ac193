//! Moves load away from disks that `disk_health` has found stuck, full or slow; this is called demotion, and Kafka has
//! no equivalent. Replicas on such disks hand leadership to ISR members on healthy disks, and leave the ISR if min ISR
//! and at least two healthy replicas remain. They can still be elected if no other replica can.

use metadata::failing_disks::{demotes, isr_floor};
use metadata::{Partition, PartitionId, ReplicaMembership, Replicas};
use record::BrokerId;

use super::{PartitionUpdater, can_lead};
use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;

/// Removes a broker's replicas on unhealthy disks from leadership and ISR, where other replicas can take over.
pub fn demote(state: &ControllerState, draft: &mut ImageDraft, broker: BrokerId) {
    let mut failing = state.sessions.disks.failing();
    failing.retain(|disk| disk.broker == broker.0 && disk.is_demoted && disk.state.is_failing());
    if failing.is_empty() {
        return;
    }
    let image = draft.image().clone();
    let mut updater = PartitionUpdater::new(state, None);
    for (id, _) in image.topics.of_broker(broker).filter(|(_, standing)| *standing == ReplicaMembership::InSync) {
        let Some(partition) = image.topics.partition(id) else { continue };
        let directory = partition.directory_of(broker);
        if !directory.is_some_and(|directory| failing.iter().any(|disk| demotes(disk, broker, directory))) {
            continue;
        }
        let is_good = |member: &BrokerId| {
            let is_on_good_disk = |directory| state.sessions.disks.is_good(*member, directory);
            can_lead(&image, partition, *member) && partition.directory_of(*member).is_some_and(is_on_good_disk)
        };
        let (good, others): (Replicas, Replicas) = partition.isr.iter().copied().partition(is_good);
        let leaves = good.len() >= min_good_replicas(&mut updater, id, partition);
        let resigns = partition.leader == Some(broker) && !good.is_empty();
        if leaves || resigns {
            updater.passed_over = if resigns { others } else { Replicas::new() };
            updater.change(draft, id, |change, _| change.isr.retain(|member| !leaves || *member != broker));
        }
    }
}

/// Whether the `wanted` ISR adds a replica on an unhealthy (demoted) disk although the ISR is large enough without it.
pub(super) fn adds_demoted(
    updater: &mut PartitionUpdater<'_>,
    id: PartitionId,
    partition: &Partition,
    wanted: &Replicas,
) -> bool {
    let state = updater.state;
    let is_demoted = |broker: &&BrokerId| is_demoted(state, partition, **broker);
    wanted.iter().filter(is_demoted).any(|broker| !partition.isr.contains(broker))
        && partition.isr.iter().filter(|member| !is_demoted(member)).count()
            >= min_good_replicas(updater, id, partition)
}

/// Whether the preferred replica is on an unhealthy (demoted) disk, so that leader rebalancing must skip it.
pub(super) fn prefers_demoted(state: &ControllerState, id: PartitionId) -> bool {
    let Some(partition) = state.image.topics.partition(id) else { return false };
    partition.preferred_leader().is_some_and(|preferred| is_demoted(state, partition, preferred))
}

pub(super) fn is_demoted(state: &ControllerState, partition: &Partition, broker: BrokerId) -> bool {
    partition.directory_of(broker).is_some_and(|directory| state.sessions.disks.is_demoted(broker, directory))
}

fn min_good_replicas(updater: &mut PartitionUpdater<'_>, id: PartitionId, partition: &Partition) -> usize {
    let min_isr = updater.rules.of(updater.state, id).map_or(usize::MAX, |rules| rules.min_isr);
    isr_floor(min_isr.min(partition.replicas.len()))
}

#[cfg(test)]
mod tests;
