//! Exhaustive crash tests. They combine sequences of operations, every point at which the process can be killed or lose
//! power, the subsets of unsynced writes that survive, and further crashes during recovery. Acknowledged data must
//! survive, nothing else may appear, and recovered data must survive a later power loss.
//!
//! By default sequences of three operations are sampled. `OTTLA_ENUMERATION=10` runs ten times as much, including all
//! of them. `OTTLA_SEED` draws other samples.

use crate::crash_model::{self, Bounds, Op, Pace, Report, enumerate, run_with_lowered_threshold, sample};

const OPS: &[Op] = &Op::ALL;

fn factor() -> u64 {
    std::env::var("OTTLA_ENUMERATION").ok().and_then(|text| text.parse().ok()).unwrap_or(1)
}

fn seed(number: u64) -> u64 {
    number + std::env::var("OTTLA_SEED").ok().and_then(|text| text.parse::<u64>().ok()).unwrap_or(0)
}

fn print(name: &str, report: &Report) {
    println!("{name}: {report}");
    assert!(report.recoveries > 0);
}

#[test]
fn every_sequence_of_one_and_two_operations_survives() {
    let mut report = Report::default();
    let bounds = Bounds { outcomes_max: 8 * factor() as usize, second_crashes: 1, seed: seed(1) };
    for length in 1..=2 {
        enumerate(OPS, length, &bounds, &mut report);
    }
    print("one and two", &report);
}

#[test]
fn every_sequence_of_three_operations_survives() {
    let mut report = Report::default();
    let bounds = Bounds { outcomes_max: 2 * factor() as usize, second_crashes: 0, seed: seed(2) };
    if factor() < 10 {
        sample(OPS, 3, 300 * factor(), &bounds, &mut report);
    } else {
        enumerate(OPS, 3, &bounds, &mut report);
    }
    print("three", &report);
}

#[test]
fn sampled_sequences_of_four_and_five_operations_survive() {
    let mut report = Report::default();
    let bounds = Bounds { outcomes_max: 3, second_crashes: 1, seed: seed(3) };
    sample(OPS, 4, 60 * factor(), &bounds, &mut report);
    sample(OPS, 5, 60 * factor(), &bounds, &mut report);
    print("four and five", &report);
}

#[test]
fn sampled_sequences_survive_with_syncs_of_the_whole_file_system() {
    crash_model::FILE_SYSTEM_SYNC_MIN.set(1);
    let mut report = Report::default();
    sample(OPS, 4, 60 * factor(), &Bounds { outcomes_max: 3, second_crashes: 0, seed: seed(4) }, &mut report);
    print("the whole file system", &report);
}

#[test]
fn operations_of_tiering_survive() {
    let (mut report, bounds) = (Report::default(), Bounds { outcomes_max: 3, second_crashes: 1, seed: seed(7) });
    let mut chance = env::sim::SeededRng::new(bounds.seed);
    for beginning in [&[Op::Tier, Op::Roll, Op::Append, Op::DeleteLocal][..], &[Op::ResetTiered, Op::Append]] {
        crash_model::run(beginning, Pace::Settled, &bounds, &mut report);
        for op in Op::TIERED {
            crash_model::run_after(beginning, &[op, Op::Append], Pace::Settled, &bounds, &mut report);
            for _ in 0..factor() {
                let rest = [op, *chance.pick(&Op::TIERED), *chance.pick(&Op::TIERED)];
                crash_model::run_after(beginning, &rest, Pace::Random(chance.next_u64()), &bounds, &mut report);
            }
        }
    }
    print("tiering", &report);
}

#[test]
fn tiering_survives_the_deletion_of_a_part_of_a_segment_on_a_full_disk() {
    let (mut report, bounds) = (Report::default(), Bounds { outcomes_max: 3, second_crashes: 1, seed: 7 });
    let (beginning, rest) = ([Op::ResetTiered, Op::Append], [Op::AppendDirect, Op::Full, Op::DeleteLocal]);
    for pace in [Pace::Settled, Pace::Random(16659300736252010754)] {
        crash_model::run_after(&beginning, &rest, pace, &bounds, &mut report);
    }
    print("a local deletion on a full disk", &report);
}

#[test]
fn tiering_survives_a_truncation_to_the_local_start_behind_a_segment_that_was_never_synced() {
    let (mut report, bounds) = (Report::default(), Bounds { outcomes_max: 3, second_crashes: 1, seed: 18 });
    let (beginning, rest) =
        ([Op::Tier, Op::Roll, Op::Append, Op::DeleteLocal], [Op::Switch, Op::CutCommitted, Op::Append]);
    crash_model::run_after(&beginning, &rest, Pace::Random(12752825030347537593), &bounds, &mut report);
    print("a truncation to the local start", &report);
}

/// No log ever has `direct_bytes` pending here, so each direct write shows that the threshold has fallen.
#[test]
fn small_appends_that_bypass_the_journal_survive_among_journaled_ones() {
    let mut report = Report::default();
    let bounds = Bounds { outcomes_max: 8 * factor() as usize, second_crashes: 1, seed: seed(5) };
    let cases: [(&[Op], u64); 4] = [
        // The later direct writes leave gaps in two segments, for batches that are only in the journal.
        (&[Op::AppendToAll, Op::Append, Op::AppendOther, Op::AppendToAll], 6),
        // The main log uses the journal until its new segment has a file.
        (&[Op::RollOnce, Op::AppendToAll, Op::AppendToAll], 5),
        // The deferred log is alone in the next group commit, which is then too small to bypass the journal.
        (&[Op::AppendToAllDeferred], 2),
        // One of three writes fails, so its batch goes through the journal in the same group commit.
        (&[Op::FailSegmentWrite, Op::AppendToAll, Op::AppendToAll], 5),
    ];
    for (sequence, expected) in cases {
        let direct_writes = run_with_lowered_threshold(sequence, Pace::Settled, &bounds, &mut report);
        assert_eq!(direct_writes, expected, "the direct writes of {sequence:?}");
    }
    print("a lowered threshold", &report);
}

#[test]
fn every_operation_survives_between_small_appends_that_bypass_the_journal() {
    let mut report = Report::default();
    let bounds = Bounds { outcomes_max: 2, second_crashes: 0, seed: seed(6) };
    let mut chance = env::sim::SeededRng::new(bounds.seed);
    for op in Op::ALL {
        let sequence = [Op::Append, Op::AppendToAll, op, Op::AppendToAll];
        let direct_writes = run_with_lowered_threshold(&sequence, Pace::Settled, &bounds, &mut report);
        assert!(direct_writes >= 3, "{sequence:?} has only {direct_writes} direct writes");
        // At a random pace the operation can meet a direct write in progress, or a log that is deferred.
        for _ in 0..factor() {
            let sequence = [Op::Append, *chance.pick(&[Op::AppendToAll, Op::AppendToAllDeferred]), op, Op::AppendToAll];
            run_with_lowered_threshold(&sequence, Pace::Random(chance.next_u64()), &bounds, &mut report);
        }
    }
    print("every operation at a lowered threshold", &report);
}

#[test]
fn a_compaction_survives_after_a_refused_truncation_has_raised_the_high_watermark() {
    let (mut report, bounds) = (Report::default(), Bounds { outcomes_max: 2, second_crashes: 0, seed: seed(2) });
    let sequence = [Op::AppendDirect, Op::Compact, Op::CutCommitted];
    crash_model::run(&sequence, Pace::Random(14337913143918386632), &bounds, &mut report);
    print("a refused truncation", &report);
}

/// Tests one sequence of operations with many more crashes than the others get. `OTTLA_SEQUENCE` selects another.
#[test]
fn one_sequence_survives_many_crashes() {
    let asked = std::env::var("OTTLA_SEQUENCE").unwrap_or_else(|_| "Append Roll Truncate".to_owned());
    let find = |name: &str| {
        *OPS.iter().chain(&Op::TIERED).find(|op| format!("{op:?}") == name).unwrap_or_else(|| panic!("no {name}"))
    };
    let sequence: Vec<Op> = asked.split_whitespace().map(find).collect();
    let mut report = Report::default();
    let bounds = Bounds { outcomes_max: 20, second_crashes: 2, seed: seed(3) };
    crash_model::run_one(&sequence, &bounds, &mut report);
    print(&asked, &report);
}
