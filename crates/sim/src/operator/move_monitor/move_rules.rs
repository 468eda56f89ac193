//! The rules that a change of a partition's replicas must keep (docs/balancing.md), as a pure function.
use metadata::Partition;
use record::BrokerId;

use super::{min_isr, settled};

/// Checks one or two successive changes of a partition. Returns whether they have dropped an ELR member below min ISR,
/// which only healing may do, or the rule that they have broken. As in Kafka, a reassignment that an operator has
/// requested begins even without a leader, and completes even below min ISR.
pub fn check_change(
    old: &Partition,
    new: &Partition,
    is_requested: bool,
    is_given_up: &dyn Fn(&BrokerId) -> bool,
) -> Result<bool, &'static str> {
    let (before, after) = (settled(old), settled(new));
    // Between two changes a newcomer may have joined the ISR and left it again, so less is known about those.
    let is_one_change = new.partition_epoch == old.partition_epoch + 1;
    let was_in_sync = |broker: &BrokerId| old.isr.contains(broker) || new.isr.contains(broker);
    if before.len() != after.len() {
        return Err("a move changes the replication factor");
    }
    if is_one_change && !after.difference(&before).all(was_in_sync) {
        return Err("a replica is removed before its successor is in sync");
    }
    let is_leaderless = old.leader.is_none() && new.leader.is_none();
    if is_leaderless && !is_requested && new.replicas.iter().any(|it| !old.replicas.contains(it)) {
        return Err("a partition without a leader is reassigned");
    }

    // An unclean election gives up the eligible replicas.
    let is_unclean = old.leader.is_none() && new.leader.is_some_and(|leader| !old.elr.contains(&leader));
    let dropped: Vec<BrokerId> =
        old.isr.iter().chain(&old.elr).copied().filter(|it| !new.replicas.contains(it)).collect();
    let (kept, rule) = match is_one_change {
        true => (new.isr.len(), "a move drops a complete replica while the ISR is below its minimum"),
        // A replica that the second change takes from an ISR at its minimum enters the ELR.
        false => {
            let was_in_sync_between =
                |it: &&BrokerId| was_in_sync(it) || old.adding.contains(it) && new.elr.contains(it);
            (
                new.replicas.iter().filter(was_in_sync_between).count(),
                "a move leaves fewer complete replicas than min ISR",
            )
        }
    };
    if is_unclean || is_requested || dropped.is_empty() || kept >= min_isr(new) {
        return Ok(false);
    }
    // The old replica of a move stays as long as the others may restore min ISR.
    let may_go = |broker: &BrokerId| {
        !old.isr.contains(broker)
            && is_given_up(broker)
            && (!old.removing.contains(broker) || new.replicas.iter().any(is_given_up))
    };
    if dropped.iter().all(may_go) { Ok(true) } else { Err(rule) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(partition_epoch: i32, lists: [&[i32]; 5]) -> Partition {
        let [replicas, adding, removing, isr, elr] = lists.map(|ids| ids.iter().copied().map(BrokerId).collect());
        Partition {
            replicas,
            adding,
            removing,
            isr,
            elr,
            leader: Some(BrokerId(1)),
            partition_epoch,
            ..Partition::default()
        }
    }

    fn check(old: &Partition, new: &Partition, given_up: &[i32]) -> Result<bool, &'static str> {
        check_change(old, new, false, &|broker| given_up.contains(&broker.0))
    }

    #[test]
    fn below_min_isr_only_an_elr_member_that_healing_has_given_up_may_be_dropped() {
        let target_is_gone = partition(1, [&[1, 2, 4, 3], &[4], &[3], &[1], &[4]]);
        let cancelled = partition(2, [&[1, 2, 3], &[], &[], &[1], &[]]);
        assert_eq!(check(&target_is_gone, &cancelled, &[4]), Ok(true));
        assert!(check(&target_is_gone, &cancelled, &[2]).is_err());

        let mut source_is_gone = partition(1, [&[4, 2, 1, 3], &[4], &[3], &[4], &[3]]);
        let mut completed = partition(2, [&[4, 2, 1], &[], &[], &[4], &[]]);
        (source_is_gone.leader, completed.leader) = (Some(BrokerId(4)), Some(BrokerId(4)));
        assert_eq!(check(&source_is_gone, &completed, &[2, 3]), Ok(true));
        assert!(check(&source_is_gone, &completed, &[3]).is_err(), "the others may still restore min ISR");
    }

    #[test]
    fn only_a_requested_reassignment_completes_below_min_isr() {
        let moving = partition(1, [&[2, 4, 3, 1], &[2], &[4], &[4], &[3]]);
        let ended = partition(2, [&[2, 3, 1], &[], &[], &[2], &[3]]);
        assert!(check(&moving, &ended, &[]).is_err());
        assert_eq!(check_change(&moving, &ended, true, &|_| false), Ok(false));
    }

    #[test]
    fn a_newcomer_in_the_elr_counts_only_if_a_change_was_not_seen() {
        let moving = partition(1, [&[1, 2, 4, 3], &[4], &[3], &[1, 3, 4], &[]]);
        let ended = |partition_epoch| partition(partition_epoch, [&[1, 2, 4], &[], &[], &[1], &[4]]);
        assert!(check(&moving, &ended(2), &[]).is_err());
        assert_eq!(check(&moving, &ended(3), &[]), Ok(false));
    }
}
