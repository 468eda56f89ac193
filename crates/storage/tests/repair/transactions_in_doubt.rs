//! Tests that offsets which the log has never seen are given up only with the outcomes of the transactions before them.
use storage::TransactionInDoubt;

use super::unseen_markers::{
    DATA_OFFSET, History, aborted, histories, put_file_back, random_batches, restarted, with_damaged_journal,
};
use super::*;

pub(super) fn in_doubt(replica: &Replica, sources: &[&Replica]) -> Vec<TransactionInDoubt> {
    match replica.repair(sources, true) {
        Ok(()) => Vec::new(),
        Err(Stop::Repair(RepairError::InDoubt(transactions))) => transactions,
        Err(stop) => panic!("{stop:?}"),
    }
}

pub(super) fn committed_without(batches: &[(Vec<u8>, Origin)], lost: &[i64]) -> Vec<i64> {
    let mut committed = with_damaged_journal(batches, &[]).committed();
    committed.retain(|offset| !lost.contains(offset));
    committed
}

pub(super) fn other() -> (Vec<u8>, Origin) {
    (plain(None, None), CLIENT)
}

pub(super) fn data(id: i64) -> (Vec<u8>, Origin) {
    (transactional(id, 0, 0, None, None), CLIENT)
}

#[test]
fn a_lost_marker_is_given_up_only_with_its_outcome_which_the_other_replicas_take_over() {
    for history in histories() {
        let marker = history.marker_offset();
        let [mut leader, follower] = [(); 2].map(|()| history.with_unseen(&[marker]));

        let [transaction] = &in_doubt(&leader, &[&follower])[..] else { panic!("{history:?}") };
        assert_eq!((transaction.first_offset.0, transaction.last_offset.0), (DATA_OFFSET, DATA_OFFSET));
        assert_eq!(transaction.next_marker, Some((Offset(marker + 2), history.commits[1])));
        assert!(transaction.has_later_records());
        assert_eq!(leader.faulty(), [marker]);

        leader.outcomes.insert(transaction.last_offset, history.commits[0]);
        assert_eq!(leader.repair(&[&follower], true), Ok(()));
        assert_eq!(follower.repair(&[&leader], false), Ok(()), "{history:?}");
        for replica in [&leader, &follower, &restarted(&leader), &restarted(&follower), &leader.copy(uncompacted())] {
            assert_eq!(replica.committed(), committed_without(&history.batches(), &[]), "{history:?}");
        }
    }
}

#[test]
fn a_transaction_whose_last_marker_is_given_up_does_not_stay_open() {
    for commits in [false, true] {
        let batches = [other(), data(1), (end(1, 1, commits), MARKER), other()];
        let mut replica = with_damaged_journal(&batches, &[2]);
        assert_eq!(in_doubt(&replica, &[])[0].next_marker, None);

        replica.outcomes.insert(Offset(1), commits);
        assert_eq!(replica.repair(&[], true), Ok(()));
        for replica in [&replica, &restarted(&replica), &replica.copy(uncompacted())] {
            assert_eq!(replica.committed(), committed_without(&batches, &[]));
        }
    }
}

#[test]
fn outcomes_that_need_more_markers_than_were_lost_are_refused() {
    let batches = [other(), data(1), data(2), other(), (end(1, 1, true), MARKER), (end(2, 1, true), MARKER)];
    let mut replica = with_damaged_journal(&batches, &[3]);
    replica.outcomes.extend([(Offset(1), false), (Offset(2), false)]);
    assert_eq!(in_doubt(&replica, &[]).len(), 2);
    assert_eq!(replica.faulty(), [3]);

    replica.outcomes.insert(Offset(1), true);
    assert_eq!(replica.repair(&[], true), Ok(()));
    assert_eq!(replica.committed(), [0, 1]);
}

/// Both transactions at offset 3 need a marker, but that of producer 2 can wait, since its next record is aborted too.
#[test]
fn a_marker_that_is_needless_takes_no_offset_from_another() {
    let later_data = |id, epoch, sequence| (transactional(id, epoch, sequence, None, None), CLIENT);
    let marker = |id, epoch, commits| (end(id, epoch, commits), MARKER);
    let first = [other(), data(1), data(2), marker(1, 1, false), later_data(2, 0, 1), marker(2, 1, false)];
    let rest = [later_data(2, 1, 0), marker(2, 2, true), later_data(1, 1, 0), marker(1, 2, true)];
    let batches = [&first[..], &rest].concat();

    let mut replica = with_damaged_journal(&batches, &[3, 5]);
    replica.outcomes.extend([1, 2].map(|offset| (Offset(offset), false)));
    assert_eq!(in_doubt(&replica, &[]).last().unwrap().last_offset, Offset(4));

    // If a source has the later range, its marker shows the same.
    let mut with_source = with_damaged_journal(&batches, &[3, 5]);
    with_source.outcomes.clone_from(&replica.outcomes);
    assert_eq!(with_source.repair(&[&with_damaged_journal(&batches, &[3])], true), Ok(()));

    replica.outcomes.insert(Offset(4), false);
    assert_eq!(replica.repair(&[], true), Ok(()));
    assert_eq!([replica.committed(), with_source.committed()], [[0, 6, 8]; 2]);
}

/// The replica cannot take offset 5 from the source before it has settled offset 3, which has no room for two markers.
#[test]
fn a_later_range_that_a_source_has_given_up_counts_as_lost() {
    let markers = [(end(1, 1, true), MARKER), (end(2, 1, true), MARKER)];
    let batches = [&[other(), data(1), data(2), other(), other(), other()][..], &markers].concat();

    let mut source = with_damaged_journal(&batches, &[5]);
    source.outcomes.extend([1, 2].map(|offset| (Offset(offset), true)));
    assert_eq!(source.repair(&[], true), Ok(()));
    source.damage([3]);

    let mut replica = with_damaged_journal(&batches, &[3, 5]);
    replica.outcomes.clone_from(&source.outcomes);

    // The source's own damage hides which transactions it had open, so the replica gives up both offsets itself.
    let Err(Stop::Repair(RepairError::OtherOutcome(conflict))) = replica.repair(&[&source], true) else {
        panic!("the markers for offset 3 are planned, and offset 5 is refused")
    };
    replica.conflicts.push(conflict);
    assert_eq!(replica.repair(&[&source], true), Ok(()));
    assert_eq!(replica.committed(), [0, 1, 2, 4]);
}

#[test]
fn an_abort_marker_that_was_seen_in_a_later_range_ends_the_search_for_the_next_marker() {
    let later_data = |epoch| (transactional(1, epoch, 0, None, None), CLIENT);
    let marker = |epoch, commits| (end(1, epoch, commits), MARKER);
    let first = [other(), data(1), marker(1, true), later_data(1), other()];
    let batches = [&first[..], &[marker(2, false), later_data(2), marker(3, true)]].concat();

    let replica = with_damaged_journal(&batches, &[2, 3]);
    replica.test.close();
    let mut replica = Replica::on(replica.test.disk.kill());
    replica.damage_batch(&with_damaged_journal(&batches, &[]), 5);
    assert_eq!(in_doubt(&replica, &[])[0].next_marker, Some((Offset(5), false)));

    replica.outcomes.insert(Offset(1), true);
    assert_eq!(replica.repair(&[], true), Ok(()));
    assert_eq!(replica.committed(), [0, 1, 4, 6]);
}

/// The source has the transaction's data, and has lost the batch behind it too.
#[test]
fn a_transaction_that_begins_in_recovered_batches_is_in_doubt_too() {
    let batches = History { commits: [false, true], gap: 0 }.batches();
    let source = with_damaged_journal(&batches, &[2]);
    let mut replica = with_damaged_journal(&batches, &[DATA_OFFSET, 2]);
    assert_eq!(in_doubt(&replica, &[&source])[0].last_offset, Offset(DATA_OFFSET));

    replica.outcomes.insert(Offset(DATA_OFFSET), false);
    assert_eq!(replica.repair(&[&source], true), Ok(()));
    assert_eq!(replica.committed(), committed_without(&batches, &[]));
}

#[test]
fn a_replica_that_has_seen_the_marker_needs_no_outcome_and_corrects_one_that_has_not() {
    for history in histories() {
        let marker = history.marker_offset();
        let witness = with_damaged_journal(&history.batches(), &[]);
        witness.test.close();
        let witness = Replica::on(witness.test.disk.kill());
        witness.damage([marker]);
        let replica = history.with_unseen(&[marker]);
        assert!(replica.log.may_hide_markers_from(Offset(marker)));
        assert!(!witness.log.may_hide_markers_from(Offset(marker)));

        assert_eq!(witness.repair(&[], true), Ok(()));
        assert_eq!(replica.repair(&[&witness], false), Ok(()), "{history:?}");
        assert_eq!(replica.committed(), committed_without(&history.batches(), &[]), "{history:?}");
    }
}

#[test]
fn a_transaction_in_doubt_does_not_stay_open_once_its_records_are_deleted() {
    for log_start in [3, 4] {
        let batches = [other(), data(1), other(), (end(1, 1, true), MARKER), other()];
        let replica = with_damaged_journal(&batches, &[2, 3]);
        replica.log.learn_high_watermark(Offset(5));
        replica.test.wait(replica.log.advance_log_start(Offset(log_start))).unwrap();

        assert_eq!(replica.repair(&[], true), Ok(()));
        for replica in [&replica, &restarted(&replica)] {
            assert_eq!((replica.faulty(), replica.log.first_undecided_offset()), (vec![], None), "{log_start}");
        }
    }
}

#[test]
fn a_give_up_that_does_not_complete_leaves_no_outcome_behind_once_the_file_is_back() {
    let history = History { commits: [true, true], gap: 0 };
    let whole = with_damaged_journal(&history.batches(), &[]);
    whole.test.close();
    let whole = Replica::on(whole.test.disk.kill());

    let mut replica = history.with_unseen(&[history.marker_offset()]);
    replica.outcomes.insert(Offset(DATA_OFFSET), false);
    let segment = replica.log.damaged_segments().remove(0);
    replica.until(|| segment.prepare().then_some(())).unwrap();
    let mut repair = SegmentRepair::begin(segment, true).unwrap();
    replica.write(&mut repair, &[], true).unwrap();
    repair.discard().unwrap();
    drop(repair);

    whole.segment_files().iter().for_each(|path| put_file_back(&replica, path, &whole));
    assert_eq!(replica.repair(&[], false), Ok(()));
    assert_eq!((aborted(&replica), replica.committed()), (vec![], whole.committed()));
}

#[test]
fn a_transaction_that_loses_its_records_and_its_marker_does_not_stay_open() {
    let batches = [other(), data(1), (end(1, 1, true), MARKER), other()];
    let replica = with_damaged_journal(&batches, &[2]);
    replica.test.close();
    let replica = Replica::on(replica.test.disk.kill());
    replica.damage_batch(&with_damaged_journal(&batches, &[]), 1);

    assert_eq!(replica.repair(&[], true), Ok(()));
    for replica in [&replica, &restarted(&replica), &replica.copy(uncompacted())] {
        assert_eq!(replica.committed(), [0, 3]);
    }
}

#[test]
fn a_transaction_whose_records_were_unseen_is_in_doubt_at_a_marker_that_was_seen() {
    let batches = [other(), data(1), other(), (end(1, 1, false), MARKER), other()];
    let whole = with_damaged_journal(&batches, &[]);
    let [source, replica] = [&[][..], &[1]].map(|unseen| {
        let replica = with_damaged_journal(&batches, unseen);
        replica.test.close();
        let replica = Replica::on(replica.test.disk.kill());
        replica.damage_batch(&whole, 3);
        replica
    });
    assert_eq!(in_doubt(&replica, &[&source])[0].last_offset, Offset(1));
}

/// The operator knows the true outcomes, and states each one that the repair asks for.
#[test]
fn consumers_get_exactly_the_committed_records_that_are_left_after_any_loss() {
    for seed in 0..120 {
        let mut rng = SeededRng::new(seed);
        let batches = random_batches(&mut rng);

        // The loss of only markers leaves no offset to spare.
        let mut lost = Vec::from_iter(1..batches.len() as i64 - 1);
        match seed % 2 {
            0 => lost.retain(|offset| batches[*offset as usize].1 == MARKER && !rng.next_u64().is_multiple_of(4)),
            _ => lost.retain(|_| rng.next_u64().is_multiple_of(3 + seed % 8)),
        }
        let committed = committed_without(&batches, &lost);

        // The leader also lacks batches that the follower has.
        let mut unseen = Vec::from_iter(1..batches.len() as i64 - 1);
        unseen.retain(|offset| lost.contains(offset) || seed % 4 < 2 && rng.next_u64().is_multiple_of(6));
        let [mut leader, follower] = [&unseen, &lost].map(|offsets| with_damaged_journal(&batches, offsets));

        while let transactions @ [_, ..] = &in_doubt(&leader, &[&follower])[..] {
            let stated = leader.outcomes.len();
            leader
                .outcomes
                .extend(transactions.iter().map(|it| (it.last_offset, committed.contains(&it.last_offset.0))));
            assert!(leader.outcomes.len() > stated, "the true outcomes are refused: {seed} {lost:?} {transactions:?}");
        }

        assert_eq!(follower.repair(&[&leader], false), Ok(()), "{seed} {lost:?}");
        for replica in [&leader, &follower, &restarted(&leader), &leader.copy(uncompacted())] {
            assert_eq!(replica.committed(), committed, "{seed} {lost:?}");
            assert_eq!(aborted(replica), aborted(&leader), "{seed} {lost:?}");
        }
    }
}
