//! Evens out the preferred leaders and their traffic. Only the order of replicas changes, so nothing is copied.

use super::draft::{Draft, Horizon};
use super::placement::scattered;
use crate::plan::Reason;
use crate::planted_bugs::{Mutant, has};

pub fn balance(draft: &mut Draft) {
    // A change of a partition that moves anyway disturbs no further clients.
    for turn in 0..draft.moved.len() {
        improve(draft, draft.moved[turn]);
    }
    while !draft.must_stop() && is_uneven(draft) {
        let mut has_changed = false;
        for index in scattered(draft.partitions.len(), 0) {
            if draft.must_stop() {
                return;
            }
            draft.spend_step();
            has_changed |= improve(draft, index);
        }
        if !has_changed {
            return;
        }
    }
}

fn is_uneven(draft: &Draft) -> bool {
    draft.leader_loads.iter().any(|load| draft.targets().any(|broker| load.scale.excess(load.level(broker)) > 0))
}

/// Gives the partition a better preferred leader, if it has one.
fn improve(draft: &mut Draft, index: usize) -> bool {
    let partition = &draft.partitions[index];
    let Some(first) = partition.replicas.first() else { return false };
    let from = first.broker();
    if !partition.is_healthy
        || !draft.brokers[from].is_target
        || partition.is_reassigning && draft.horizon == Horizon::NextRound
    {
        return false;
    }
    // A replica that this plan has added need not keep the leadership that it has inherited.
    let may_lead = |to: usize| draft.is_receiver(to) || first.is_planned && draft.brokers[to].is_target;
    let is_called_for = |to: usize| {
        draft.leader_loads.iter().zip(partition.leader_amounts()).any(|(load, amount)| load.calls_for(from, to, amount))
    };
    let candidates = (partition.replicas.iter().map(|slot| slot.broker()).enumerate().skip(1))
        .filter(|&(_, to)| may_lead(to) && is_called_for(to))
        .filter(|&(_, to)| first.is_planned || !draft.is_cooling_down(index, from, to))
        .map(|(position, to)| (draft.leader_gain(index, from, to), position));
    match candidates.max() {
        Some((gain, position))
            if (gain > 0 || has(Mutant::NoHysteresis)) && draft.immobility(index, Reason::BalanceLeaders).is_none() =>
        {
            draft.prefer(index, position);
            true
        }
        _ => false,
    }
}
