//! Moves leaderships off a broker that is in maintenance, and back to it afterwards. The broker stays in its ISRs.

use metadata::{PartitionId, Replicas};
use record::BrokerId;

use super::damaged_replicas::yields_to_intact;
use super::unhealthy_disk_failover::prefers_demoted;
use super::{Election, PartitionUpdater, can_lead};
use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;

/// Hands each partition that the broker leads to another in-sync replica, if one is on a healthy disk.
pub fn move_leaders_off(state: &ControllerState, draft: &mut ImageDraft, broker: BrokerId) {
    if draft.image().topics.leader_count(broker) == 0 {
        return;
    }
    let image = draft.image().clone();
    let mut updater = PartitionUpdater::new(state, None);
    for (id, _) in image.topics.of_broker(broker) {
        let Some(partition) = image.topics.partition(id).filter(|known| known.leader == Some(broker)) else { continue };
        let is_successor = |member: &BrokerId| {
            let is_on_good_disk = |directory| state.sessions.disks.is_good(*member, directory);
            *member != broker
                && !yields_to_intact(state, id, partition, *member)
                && can_lead(&image, partition, *member)
                && partition.directory_of(*member).is_some_and(is_on_good_disk)
        };
        let (successors, others): (Replicas, Replicas) = partition.isr.iter().copied().partition(is_successor);
        if !successors.is_empty() {
            updater.passed_over = others;
            updater.change(draft, id, |_, _| {});
        }
    }
}

/// Elects the broker where it is the preferred replica and in sync, at most `elections_max` times. Returns how often.
pub fn return_leaders(
    state: &ControllerState,
    draft: &mut ImageDraft,
    broker: BrokerId,
    elections_max: usize,
) -> usize {
    let image = draft.image().clone();
    if !image.brokers.is_active(broker) || image.operations.drain_of(broker).is_some() {
        return 0;
    }
    let is_due = |id: &PartitionId| {
        let partition = image.topics.partition(*id);
        partition.is_some_and(|known| known.preferred_leader() == Some(broker) && known.isr.contains(&broker))
            && !prefers_demoted(state, *id)
    };
    let mut updater = PartitionUpdater::new(state, None);
    let elect = |id| updater.change(draft, id, |change, _| change.election = Election::Preferred);
    image.topics.imbalanced().filter(is_due).filter_map(elect).take(elections_max).count()
}
