//! A broker goes or comes back: its partitions get other leaders and smaller in-sync sets, and partitions without a
//! leader get one (`ReplicationControlManager.generateLeaderAndIsrUpdates`).

use metadata::{PartitionId, Standing};
use record::BrokerId;

use super::Changing;
use crate::controller_state::Machine;
use crate::decision::Draft;

/// How a broker goes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Leaving {
    /// The broker will not come back. Another replica may lead partitions for which only this one was eligible.
    ForGood,
    /// The broker keeps all its records. Where it is eligible, it may lead again without a loss.
    Whole,
    /// The broker may lack records that it had, and is no longer eligible anywhere.
    Lossy,
    /// The broker has crashed: it is `Lossy` for topics with `durability=relaxed`, and `Whole` for all others.
    Crashed,
}

/// Removes a broker from every in-sync set, and has others lead its partitions. `concerns` selects the partitions.
pub fn leave(
    machine: &Machine,
    draft: &mut Draft,
    broker: BrokerId,
    leaving: Leaving,
    concerns: impl Fn(PartitionId) -> bool,
) {
    let of_broker = draft.image().topics.of_broker(broker);
    let held: Vec<PartitionId> = of_broker
        .filter(|(id, standing)| (*standing == Standing::InSync || leaving != Leaving::Whole) && concerns(*id))
        .map(|(id, _)| id)
        .collect();
    let mut changing = Changing::new(machine, Some(broker));
    for id in held {
        changing.change(draft, id, |change, rules| {
            change.isr.retain(|member| *member != broker);
            let is_lossy = leaving == Leaving::Lossy || leaving == Leaving::Crashed && rules.is_relaxed;
            change.lost = is_lossy.then_some(broker);
            change.election = rules.election();
        });
    }
}

/// Elects leaders for partitions that have none.
pub fn elect_leaderless(machine: &Machine, draft: &mut Draft) {
    let leaderless: Vec<PartitionId> = draft.image().topics.leaderless().collect();
    let mut changing = Changing::new(machine, None);
    for id in leaderless {
        changing.change(draft, id, |change, rules| change.election = rules.election());
    }
}
