//! Evens out the preferred leaders and their traffic. Only the order of replicas changes, so nothing is copied.

use planted_bugs::planted;

use super::draft::{Draft, Horizon};
use super::load::Load;
use super::placement::scattered;
use crate::plan::Reason;

/// A plan passes over the partitions at most so many times for each kind of donor.
const PASSES_MAX: usize = 4;

/// Brokers with the most to spare give first, since an old broker gets back only what a new one has too much.
#[derive(Clone, Copy)]
enum Donor {
    StaysAtMean,
    AboveMean,
    Any,
}

pub fn balance(draft: &mut Draft) {
    // A change of a partition that moves anyway disturbs no further clients.
    for turn in 0..draft.moved.len() {
        improve(draft, draft.moved[turn], Donor::StaysAtMean);
    }
    for donor in [Donor::StaysAtMean, Donor::AboveMean, Donor::Any] {
        for _ in 0..PASSES_MAX {
            if !is_uneven(draft) {
                return;
            }
            let mut has_changed = false;
            for index in scattered(draft.partitions.len(), 0) {
                if draft.is_full() {
                    return;
                }
                has_changed |= improve(draft, index, donor);
            }
            if !has_changed {
                break;
            }
        }
    }
}

fn is_uneven(draft: &Draft) -> bool {
    draft.leader_loads.iter().any(|load| draft.targets().any(|broker| load.scale.excess(load.level(broker)) > 0))
}

/// Gives the partition a better preferred leader, if it has one.
fn improve(draft: &mut Draft, index: usize, donor: Donor) -> bool {
    let partition = &draft.partitions[index];
    let Some(first) = partition.replicas.first() else { return false };
    let from = first.broker();
    if !partition.is_healthy
        || !draft.brokers[from].is_target
        || partition.is_reassigning && draft.horizon == Horizon::NextRound
    {
        return false;
    }
    // Leaderships come with moved replicas, so a broker may have inherited too many, and may then pass some on.
    let has_surplus = |load: &Load| load.scale.is_above(load.level(from));
    let passes_on = first.is_planned || draft.brokers[from].is_new && draft.leader_loads.iter().any(has_surplus);
    let may_lead = |to: usize| draft.is_receiver(to) || passes_on && draft.brokers[to].is_target;
    let is_called_for = |to: usize| {
        draft.leader_loads.iter().zip(partition.leader_amounts()).any(|(load, amount)| {
            let may_give = match donor {
                Donor::StaysAtMean => load.can_spare(from, amount) && !load.can_spare(to, 0),
                Donor::AboveMean => load.is_above_mean(from),
                Donor::Any => true,
            };
            may_give && load.calls_for(from, to, amount)
        })
    };
    let candidates = (partition.replicas.iter().map(|slot| slot.broker()).enumerate().skip(1))
        .filter(|&(_, to)| may_lead(to) && is_called_for(to))
        .filter(|&(_, to)| passes_on || !draft.is_cooling_down(index, from, to))
        .map(|(position, to)| (draft.leader_gain(index, from, to), position));
    let Some((gain, position)) = candidates.max() else { return false };
    planted!(NoHysteresis => let gain = 1);
    if gain <= 0 || draft.immobility(index, Reason::BalanceLeaders).is_some() {
        return false;
    }
    draft.prefer(index, position);
    true
}
