//! The partition changes of the moves that the controller starts itself. Unlike an operator's reassignment they pin
//! nothing, accept cordoned brokers that already have the replica, and never elect uncleanly.

use metadata::{Broker, PartitionId, Replicas};

use super::unhealthy_disk_failover::is_demoted;
use super::{Election, PartitionUpdater, can_lead};
use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;

/// Starts the reassignment of a partition that has none.
pub fn begin(state: &ControllerState, draft: &mut ImageDraft, id: PartitionId, target: &Replicas) {
    PartitionUpdater::new(state, None).change(draft, id, |change, _| {
        change.adding = target.iter().copied().filter(|broker| !change.replicas.contains(broker)).collect();
        change.removing = change.replicas.iter().copied().filter(|broker| !target.contains(broker)).collect();
        change.replicas = target.iter().chain(&change.removing).copied().collect();
    });
}

/// Sets the replicas at once, and ends any reassignment. The caller makes sure that they include the leader.
pub fn set_replicas(state: &ControllerState, draft: &mut ImageDraft, id: PartitionId, replicas: &Replicas) {
    PartitionUpdater::new(state, None).change(draft, id, |change, _| {
        change.replicas = replicas.clone();
        change.isr.retain(|broker| replicas.contains(broker));
        change.adding.clear();
        change.removing.clear();
    });
}

/// Completes a reassignment that has become complete without a change of its partition, as by a lower min ISR.
pub fn complete_if_possible(state: &ControllerState, draft: &mut ImageDraft, id: PartitionId) {
    PartitionUpdater::new(state, None).change(draft, id, |_, _| {});
}

/// Moves the leadership to the preferred replica, if that is in sync and on a healthy disk.
pub fn elect_preferred(state: &ControllerState, draft: &mut ImageDraft, id: PartitionId) {
    let partition = draft.image().topics.partition(id).filter(|partition| partition.leader.is_some());
    if partition.is_some_and(|it| it.preferred_leader().is_some_and(|broker| !is_demoted(state, it, broker))) {
        PartitionUpdater::new(state, None).change(draft, id, |change, _| change.election = Election::Preferred);
    }
}

/// Moves the leadership to another ISR member for which `is_fit` holds. Returns whether there is one.
pub fn elect_another(
    state: &ControllerState,
    draft: &mut ImageDraft,
    id: PartitionId,
    is_fit: impl Fn(&Broker) -> bool,
) -> bool {
    let image = &state.image;
    let Some(partition) = image.topics.partition(id) else { return false };
    let (candidates, others): (Replicas, Replicas) = partition.isr.iter().copied().partition(|member| {
        partition.leader != Some(*member)
            && can_lead(image, partition, *member)
            && image.brokers.find(*member).is_some_and(|broker| is_fit(broker))
    });
    let mut updater = PartitionUpdater { passed_over: others, ..PartitionUpdater::new(state, None) };
    !candidates.is_empty() && updater.change(draft, id, |_, _| {}).is_some()
}
