//! A broker goes or comes back: its partitions get other leaders and smaller in-sync sets, and partitions without a
//! leader get one (`ReplicationControlManager.generateLeaderAndIsrUpdates`).

use metadata::{PartitionId, Standing};
use record::BrokerId;

use super::PartitionUpdater;
use crate::controller_state::ControllerState;
use crate::decision::ImageDraft;

/// How a broker goes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ShutdownKind {
    /// The broker will not come back. Another replica may lead partitions for which only this one was eligible.
    Unregistered,
    /// The broker keeps all its records. Where it is eligible, it may lead again without a loss.
    Clean,
    /// The broker may lack records that it had, and is no longer eligible anywhere.
    Unclean,
    /// The broker has crashed: it is `Unclean` for topics with `durability=relaxed`, and `Clean` for all others.
    Crashed,
}

/// Removes a broker from every in-sync set, and has others lead its partitions. `concerns` selects the partitions.
pub fn leave(
    state: &ControllerState,
    draft: &mut ImageDraft,
    broker: BrokerId,
    shutdown: ShutdownKind,
    concerns: impl Fn(PartitionId) -> bool,
) {
    let of_broker = draft.image().topics.of_broker(broker);
    let held: Vec<PartitionId> = of_broker
        .filter(|(id, standing)| (*standing == Standing::InSync || shutdown != ShutdownKind::Clean) && concerns(*id))
        .map(|(id, _)| id)
        .collect();
    let mut updater = PartitionUpdater::new(state, Some(broker));
    for id in held {
        updater.change(draft, id, |change, rules| {
            change.isr.retain(|member| *member != broker);
            let is_lossy = shutdown == ShutdownKind::Unclean || shutdown == ShutdownKind::Crashed && rules.is_relaxed;
            change.lost = is_lossy.then_some(broker);
            change.election = rules.election();
        });
    }
}

/// Elects leaders for partitions that have none.
pub fn elect_leaderless(state: &ControllerState, draft: &mut ImageDraft) {
    let leaderless: Vec<PartitionId> = draft.image().topics.leaderless().collect();
    let mut updater = PartitionUpdater::new(state, None);
    for id in leaderless {
        updater.change(draft, id, |change, rules| change.election = rules.election());
    }
}
