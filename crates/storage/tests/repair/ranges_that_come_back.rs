//! Tests logs that mix given-up offsets with a range that has come back, although the give-up has counted it as lost.
use super::transactions_in_doubt::{committed_without, data, in_doubt, other};
use super::unseen_markers::{put_file_back, restarted, with_damaged_journal};
use super::*;

const EARLIER: i64 = 3;
const LATER: i64 = 20;

/// Two aborted transactions, whose markers lie in different segments, and then a committed one of each producer.
fn two_aborts(first_to_end: i64) -> Vec<(Vec<u8>, Origin)> {
    let padding = || (0..16).map(|_| (plain(None, Some(&[0; 200])), CLIENT));
    let mut batches = vec![other(), data(1), data(2), (end(first_to_end, 1, false), MARKER)];
    batches.extend(padding());
    batches.extend([(end(3 - first_to_end, 1, false), MARKER), other()]);
    for id in [1, 2] {
        batches.extend([(transactional(id, 1, 0, None, None), CLIENT), (end(id, 2, true), MARKER)]);
    }
    batches
}

fn whole(batches: &[(Vec<u8>, Origin)]) -> Replica {
    let replica = with_damaged_journal(batches, &[]);
    replica.test.close();
    Replica::on(replica.test.disk.kill())
}

/// A replica that has given up only the earlier marker. Its offset has gone to producer 1.
fn with_unfinished_give_up(batches: &[(Vec<u8>, Origin)]) -> Replica {
    let mut replica = with_damaged_journal(batches, &[EARLIER, LATER]);
    replica.outcomes.extend([1, 2].map(|offset| (Offset(offset), false)));
    assert_eq!(replica.repair_segment(replica.log.damaged_segments().remove(0), &[], true), Ok(()));
    assert_eq!(replica.faulty(), [LATER]);

    let outcomes = replica.outcomes.clone();
    replica.test.close();
    Replica { outcomes, ..Replica::on(replica.test.disk.kill()) }
}

fn put_segment_back(replica: &Replica, offset: i64, whole: &Replica) {
    let base_of = |path: &PathBuf| path.file_stem().unwrap().to_str().unwrap().parse::<i64>().unwrap();
    let path = whole.segment_files().into_iter().rfind(|path| base_of(path) <= offset).unwrap();
    put_file_back(replica, &path, whole);
}

fn conflict_of(result: Result<(), Stop>) -> OutcomeConflict {
    match result {
        Err(Stop::Repair(RepairError::OtherOutcome(conflict))) => conflict,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_range_that_comes_back_during_a_give_up_is_taken_if_it_has_the_postponed_marker() {
    let batches = two_aborts(1);
    let [from_file, from_source] = [(); 2].map(|()| with_unfinished_give_up(&batches));
    put_segment_back(&from_file, LATER, &whole(&batches));

    assert_eq!(from_file.repair(&[], false), Ok(()));
    assert_eq!(from_source.repair(&[&whole(&batches)], false), Ok(()));
    for replica in [from_file, from_source] {
        assert_eq!(replica.committed(), committed_without(&batches, &[]));
    }
}

#[test]
fn a_range_that_comes_back_without_the_postponed_marker_is_refused_and_can_be_given_up() {
    let batches = two_aborts(2);
    let whole = whole(&batches);
    for is_put_back in [true, false] {
        let mut replica = with_unfinished_give_up(&batches);
        if is_put_back {
            put_segment_back(&replica, LATER, &whole);
        }

        let conflict = conflict_of(replica.repair(&[&whole], false));
        assert!(!conflict.are_given_up && conflict.offsets.contains(&Offset(LATER)));
        assert_eq!(replica.faulty(), [LATER]);
        assert_eq!(replica.log.first_undecided_offset(), Some(Offset(1)));

        replica.conflicts.push(conflict);
        assert_eq!(replica.repair(&[&whole], true), Ok(()));
        for replica in [&replica, &restarted(&replica), &replica.copy(uncompacted())] {
            assert_eq!(replica.committed(), whole.committed());
        }
    }
}

#[test]
fn a_replica_that_has_got_one_range_back_takes_no_markers_that_were_placed_without_it() {
    let batches = two_aborts(2);
    let whole = whole(&batches);
    let leader = with_unfinished_give_up(&batches);
    assert_eq!(leader.repair(&[], true), Ok(()));

    for (put_back, lost) in [(EARLIER, LATER), (LATER, EARLIER)] {
        let mut follower = with_damaged_journal(&batches, &[EARLIER, LATER]);
        put_segment_back(&follower, put_back, &whole);
        let conflict = conflict_of(follower.repair(&[&leader], false));
        assert_eq!(conflict, OutcomeConflict { offsets: Offset(lost)..Offset(lost + 1), are_given_up: true });

        follower.conflicts.push(conflict);
        follower.outcomes.clone_from(&leader.outcomes);
        assert_eq!(follower.repair(&[&leader], true), Ok(()));
        assert_eq!(
            [follower.committed(), follower.copy(uncompacted()).committed()],
            [(); 2].map(|()| whole.committed())
        );
    }
}

#[test]
fn a_range_that_comes_back_with_the_next_transaction_is_refused_while_a_third_range_is_faulty() {
    let mut batches = two_aborts(2);
    batches.truncate(LATER as usize + 1);
    batches.push((transactional(2, 1, 0, None, None), CLIENT));
    batches.extend((0..16).map(|_| (plain(None, Some(&[0; 200])), CLIENT)));
    batches.extend([
        (end(2, 2, true), MARKER),
        (transactional(1, 1, 0, None, None), CLIENT),
        (end(1, 2, true), MARKER),
        other(),
    ]);
    let lost = [EARLIER, LATER, LATER + 1, LATER + 18];
    let committed = committed_without(&batches, &lost);

    let mut replica = with_damaged_journal(&batches, &lost);
    replica.outcomes.extend([1, 2].map(|offset| (Offset(offset), false)));
    settle(&mut replica, &[], &committed, 1);
    put_segment_back(&replica, LATER, &whole(&batches));
    assert!(!conflict_of(replica.repair(&[], false)).are_given_up);

    let file = replica.test.disk.visible(&replica.segment_files()[1]).unwrap();
    settle(&mut replica, &[], &committed, 2);
    assert_eq!(replica.committed(), committed);
    let mut set_aside = replica.test.disk.files().into_iter().filter(|(path, _)| path.ends_with(".damaged"));
    assert!(set_aside.any(|(path, _)| replica.test.disk.visible(&path).unwrap() == file));
}

#[test]
fn a_range_that_comes_back_is_refused_if_the_next_records_have_another_outcome_which_a_third_range_decides() {
    let mut batches = two_aborts(2);
    batches.truncate(LATER as usize + 2);
    batches.push((transactional(1, 1, 0, None, None), CLIENT));
    batches.extend([(end(1, 2, true), MARKER), (transactional(2, 1, 0, None, None), CLIENT)]);
    batches.extend((0..16).map(|_| (plain(None, Some(&[0; 200])), CLIENT)));
    batches.extend([(end(2, 2, true), MARKER), other()]);
    let lost = [EARLIER, LATER, LATER + 21];
    let committed = committed_without(&batches, &lost);

    let mut replica = with_damaged_journal(&batches, &lost);
    settle(&mut replica, &[], &committed, 1);
    put_segment_back(&replica, LATER, &whole(&batches));
    settle(&mut replica, &[], &committed, 2);
    assert_eq!(replica.committed(), committed);
}

#[test]
fn a_replica_takes_all_that_one_which_has_seen_the_markers_has_given_up() {
    for first_to_end in [1, 2] {
        let batches = two_aborts(first_to_end);
        let witness = whole(&batches);
        witness.damage([EARLIER, LATER]);
        assert_eq!(witness.repair(&[], true), Ok(()));

        let replica = with_damaged_journal(&batches, &[EARLIER, LATER]);
        assert_eq!(replica.repair(&[&witness], false), Ok(()));
        assert_eq!(replica.committed(), committed_without(&batches, &[]));
    }
}

/// Does what the repair task and an operator who knows the true outcomes do, for at most this many segments.
fn settle(replica: &mut Replica, sources: &[&Replica], committed: &[i64], segments: usize) {
    let left = replica.log.damaged_segments().len().saturating_sub(segments);
    let refused = replica.log.damaged_segments().into_iter().filter(|segment| segment.verify().is_err());
    replica.refused_files = refused.map(|segment| segment.offsets()).collect();
    while let Some(segment) = replica.log.damaged_segments().into_iter().rev().skip(left).next_back() {
        match replica.repair_segment(segment, sources, true) {
            Ok(()) => replica.conflicts.clear(),
            Err(Stop::Repair(RepairError::OtherOutcome(conflict))) => {
                assert!(!replica.conflicts.contains(&conflict), "{conflict:?} has no way out");
                replica.conflicts.push(conflict);
            }
            Err(Stop::Repair(RepairError::InDoubt(transactions))) => {
                let stated = replica.outcomes.len();
                let outcomes = transactions.iter().map(|it| (it.last_offset, committed.contains(&it.last_offset.0)));
                replica.outcomes.extend(outcomes);
                if replica.outcomes.len() == stated {
                    assert!(!replica.conflicts.is_empty(), "the true outcomes are refused: {transactions:?}");
                    *replica = sources.first().expect("the leader has offsets for its markers").copy(uncompacted());
                }
            }
            Err(stop) => panic!("{stop:?}"),
        }
    }
}

/// Transactions that reach over several segments.
fn long_transactions(rng: &mut SeededRng) -> Vec<(Vec<u8>, Origin)> {
    let mut producers = [(0, 0); 3];
    let mut batches = vec![other()];
    for step in 0..23 {
        let id = if step < 20 { rng.next_u64() as usize % 3 } else { step - 20 };
        let (epoch, sequence) = &mut producers[id];
        if step >= 20 || *sequence > 0 && !rng.next_u64().is_multiple_of(4) {
            (*epoch, *sequence) = (*epoch + 1, 0);
            batches.push((end(id as i64, *epoch, rng.next_u64().is_multiple_of(2)), MARKER));
        } else {
            batches.push((transactional(id as i64, *epoch, *sequence, None, None), CLIENT));
            *sequence += 1;
        }
        if rng.next_u64().is_multiple_of(2) {
            batches.push((plain(None, Some(&[0; 1600])), CLIENT));
        }
    }
    batches.push(other());
    batches
}

#[test]
fn no_transaction_gets_a_wrong_outcome_whenever_and_wherever_files_are_put_back() {
    let first_seed = std::env::var("OTTLA_SEED").map_or(0, |seed| seed.parse().unwrap());

    // The further seeds have each found a fault.
    for seed in (first_seed..first_seed + 100).chain([113, 427, 1017, 2018, 2642, 3912, 4249]) {
        println!("seed {seed}");
        let mut rng = SeededRng::new(seed);
        let batches = long_transactions(&mut rng);
        let whole = whole(&batches);
        let committed = whole.committed();

        let mut lost = Vec::from_iter(1..batches.len() as i64 - 1);
        let one_in = |offset: i64| if batches[offset as usize].1 == MARKER { 2 } else { 6 + seed % 2 * 100 };
        lost.retain(|offset| rng.next_u64().is_multiple_of(one_in(*offset)));
        let [mut leader, mut follower] = [(); 2].map(|()| with_damaged_journal(&batches, &lost));

        let mut go_on = |replica: &mut Replica, sources: &[&Replica]| {
            while !replica.faulty().is_empty() {
                let faulty = replica.faulty();
                match rng.next_u64() % 3 {
                    0 => put_segment_back(replica, faulty[rng.next_u64() as usize % faulty.len()], &whole),
                    _ => settle(replica, sources, &committed, 1),
                }
            }
        };
        go_on(&mut leader, &[]);
        go_on(&mut follower, &[&leader]);

        for replica in [&leader, &follower, &restarted(&follower), &follower.copy(uncompacted())] {
            assert_eq!(in_doubt(replica, &[]), []);
            let served = replica.committed();
            assert!(served.iter().all(|offset| committed.contains(offset)), "{lost:?} {served:?} {committed:?}");
            assert!(
                committed.iter().all(|it| served.contains(it) || lost.contains(it)),
                "{lost:?} {served:?} {committed:?}"
            );
        }
    }
}
