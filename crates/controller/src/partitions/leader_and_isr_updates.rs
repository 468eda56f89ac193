//! Updates leaders and ISRs when a broker goes away, and elects leaders for offline partitions when one returns
//! (`ReplicationControlManager.generateLeaderAndIsrUpdates`).

use metadata::{Broker, PartitionId, ReplicaMembership};
use record::BrokerId;

use super::PartitionUpdater;
use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;
use crate::durability_changes;

/// How a broker went away, which determines whether it stays in the ELR.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ShutdownKind {
    /// The broker was unregistered. Its partitions are re-evaluated even where it is only in the ELR.
    Unregistered,
    /// The broker still has all its records, so it can be elected cleanly where it is in the ELR.
    Clean,
    /// The broker may have lost records, and is removed from every ELR.
    Unclean,
    /// The broker has crashed. That counts as `Unclean` for topics with `durability=relaxed`, else as `Clean`.
    Crashed,
}

/// Removes a broker from ISRs, and elects new leaders where it led. `concerns` selects the partitions.
pub fn leave(
    state: &ControllerState,
    draft: &mut ImageDraft,
    broker: BrokerId,
    shutdown: ShutdownKind,
    concerns: impl Fn(PartitionId) -> bool,
) {
    let of_broker = draft.image().topics.of_broker(broker);
    let held: Vec<PartitionId> = of_broker
        .filter(|(id, standing)| {
            (*standing == ReplicaMembership::InSync || shutdown != ShutdownKind::Clean) && concerns(*id)
        })
        .map(|(id, _)| id)
        .collect();
    let mut updater = PartitionUpdater::new(state, Some(broker));
    for id in held {
        let is_lossy = shutdown == ShutdownKind::Unclean
            || shutdown == ShutdownKind::Crashed && durability_changes::is_relaxed(state, &state.image, id);
        updater.change(draft, id, |change, rules| {
            change.isr.retain(|member| *member != broker);
            change.lost = is_lossy.then_some(broker);
            change.election = rules.election();
        });
    }
}

/// Elects leaders for partitions that have none, after this broker was unfenced. For a broker of Kafka all of them are
/// visited, as Kafka does. Otherwise only the broker's own are, or an outage would cost brokers times partitions.
pub fn elect_leaderless(state: &ControllerState, draft: &mut ImageDraft, broker: &Broker) {
    let topics = &draft.image().topics;
    let has_no_leader = |id: &PartitionId| topics.partition(*id).is_some_and(|partition| partition.leader.is_none());
    let leaderless: Vec<PartitionId> = match broker.reports_logs() {
        true => topics.hosted_by(broker.id).filter(has_no_leader).collect(),
        false => topics.leaderless().collect(),
    };
    let mut updater = PartitionUpdater::new(state, None);
    for id in leaderless {
        updater.change(draft, id, |change, rules| change.election = rules.election());
    }
}
