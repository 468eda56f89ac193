//! Tests that truncation is cheap and restores the exact producer state, also across restarts.

use std::time::Duration;

use env::Disk as _;
use env::sim::SeededRng;
use record::{LeaderEpoch, Offset};
use storage::{Durability, Log, LogConfig, Settings};

use crate::harness::{Harness, append, batch, contents, idempotent_batch, settings, sized_idempotent_batch};

fn small_snapshots() -> Settings {
    Settings { snapshot_bytes: 4 << 10, ..settings() }
}

/// Describes the log's producer state as text.
fn producers(log: &Log) -> Vec<String> {
    log.active_producers().iter().map(|(id, entry)| format!("{id}: {:?}", entry.batches())).collect()
}

/// Randomly interleaves appends of three producers, truncations and crashes. After each step, the producer state must
/// be what it was when the log last had that end offset.
fn truncate_at_random(seed: u64, settings: &Settings) {
    let mut chance = SeededRng::new(seed);
    let snapshot_bytes = [0, 3 << 10, 1 << 30][chance.index(3)];
    let settings = Settings { snapshot_bytes, ..settings.clone() };
    let mut test = Harness::new(settings.clone());
    let config = LogConfig { segment_bytes: 8 << 10, ..LogConfig::default() };
    test.create_with("cut", config.clone());
    let mut sequences = [0; 3];
    // The producer state and the next sequence numbers after each batch.
    let mut history = vec![(producers(&test.log("cut")), sequences)];
    for tag in 0..120 {
        let log = test.log("cut");
        match chance.index(20) {
            0 => {
                let left = history.len() - 1 - chance.index(history.len().min(30));
                assert_eq!(test.wait(log.truncate_to(Offset(left as i64))), Ok(Offset(left as i64)), "seed {seed}");
                history.truncate(left + 1);
                sequences = history[left].1;
            }
            1 => test.run_for(Duration::from_secs(2)),
            2 => test.run(),
            3 => {
                test.run();
                let disk = if chance.happens(0.5) { test.disk.kill() } else { test.disk.power_loss(&mut chance) };
                test.process.end();
                test = Harness::on(disk, settings.clone()).unwrap();
                test.log("cut").configure(config.clone());
            }
            producer => {
                let producer = producer % 3;
                let value_bytes = 100 + chance.index(900);
                let bytes = sized_idempotent_batch(tag, producer as i64, sequences[producer], value_bytes);
                append(&log, &bytes).unwrap();
                sequences[producer] += 1;
                history.push((producers(&log), sequences));
            }
        }
        let (expected, _) = history.last().unwrap();
        assert_eq!(producers(&test.log("cut")), *expected, "seed {seed}, step {tag}");
    }
    assert!(!test.dir.is_offline());
    test.process.end();
}

#[test]
fn what_is_left_of_the_producers_is_what_they_were() {
    for seed in 0..40 {
        truncate_at_random(seed, &settings());
    }
}

/// Shows that the randomized truncation test detects the planted bugs.
#[cfg(feature = "mutants")]
#[test]
fn planted_bugs_of_truncations_are_found() {
    for mutant in storage::Mutant::OF_TRUNCATIONS {
        let settings = Settings { mutant: Some(mutant), ..settings() };
        let is_found = |seed| std::panic::catch_unwind(|| truncate_at_random(seed, &settings)).is_err();
        assert!((0..300).any(is_found), "not found: {mutant:?}");
    }
}

/// The start of the log is corrupted on disk, so reading it again would lose producer state and report damage.
#[test]
fn neither_a_truncation_nor_the_start_after_it_reads_the_log_from_its_beginning() {
    let test = Harness::new(small_snapshots());
    let log = test.create_with("a", LogConfig { segment_bytes: 20 << 10, ..LogConfig::default() });
    append(&log, &idempotent_batch(0, 1, 0)).unwrap();
    for sequence in 0..100 {
        append(&log, &sized_idempotent_batch(1, 7, sequence, 1000)).unwrap();
        test.run_for(Duration::from_secs(1));
    }
    let first = log.directory().join("00000000000000000000.log");
    test.disk.rot(&first, 500, 0x55);
    assert_eq!(test.wait(log.truncate_to(Offset(95))), Ok(Offset(95)));
    let left = producers(&log);
    assert!(left[0].starts_with("1:") && left[1].contains("last_sequence: Sequence(93)"), "{left:?}");
    // No checkpoint includes the truncation, so recovery must replay it.
    let test = Harness::on(test.disk.kill(), small_snapshots()).unwrap();
    assert_eq!(producers(&test.log("a")), left);
    assert_eq!(test.dir.faulty_ranges(), 0, "the damaged start was not read");
}

#[test]
fn other_logs_are_written_while_a_truncation_reads_much() {
    let test = Harness::new(Settings { snapshot_bytes: u64::MAX, memory_bytes_max: 64 << 20, ..settings() });
    let log = test.create("a");
    append(&log, &idempotent_batch(0, 7, 0)).unwrap();
    test.run_for(Duration::from_secs(2));
    for sequence in 1..80 {
        append(&log, &sized_idempotent_batch(1, 7, sequence, 100_000)).unwrap();
        test.run();
    }
    test.run_for(Duration::from_secs(2));
    let other = test.create("b");
    for tag in 0..100 {
        append(&other, &batch(tag, 1, 1000)).unwrap();
    }
    while test.process.step_named("committer") {}
    let mut truncation = log.truncate_to(Offset(75));
    let written = test.dir.counters().segment_write_bytes;
    while test.dir.counters().segment_write_bytes == written {
        assert!(test.process.step_named("flusher"), "it has much to do");
    }
    assert!(truncation.try_recv().is_err(), "the truncation is still being prepared");
    assert_eq!(test.wait(truncation), Ok(Offset(75)));
}

#[test]
fn an_empty_leader_epoch_is_forgotten_even_if_no_record_is_truncated() {
    let test = Harness::new(settings());
    let log = test.create("a");
    append(&log, &batch(1, 3, 10)).unwrap();
    test.run();
    log.assign_epoch(LeaderEpoch(5), Offset(3));
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(5)));
    assert_eq!(test.wait(log.truncate_to(Offset(3))), Ok(Offset(3)));
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(1)));
    assert_eq!(log.end_offset_for_epoch(LeaderEpoch(1)), Some((LeaderEpoch(1), Offset(3))));
}

#[test]
fn an_empty_leader_epoch_in_the_checkpoint_costs_neither_later_records_nor_their_epoch() {
    for durability in [Durability::Flush, Durability::Relaxed] {
        let config = LogConfig { durability, ..LogConfig::default() };
        let test = Harness::new(settings());
        let log = test.create_with("a", config.clone());
        append(&log, &batch(1, 3, 10)).unwrap();
        log.assign_epoch(LeaderEpoch(5), Offset(3));
        test.close();

        let test = Harness::on(test.disk.kill(), settings()).unwrap();
        let log = test.log("a");
        log.configure(config);
        assert_eq!(log.latest_epoch(), Some(LeaderEpoch(5)));
        assert_eq!(test.wait(log.truncate_to(Offset(3))), Ok(Offset(3)));
        append(&log, &batch(2, 3, 10)).unwrap();
        test.run();
        let disk = test.disk.kill();
        test.process.end();

        let test = Harness::on(disk, settings()).unwrap();
        let log = test.log("a");
        assert_eq!((log.ends().log_end, log.epoch_at(Offset(0))), (Offset(6), Some(LeaderEpoch(1))), "{durability:?}");
    }
}

#[test]
fn a_replica_move_sees_that_its_source_was_truncated() {
    let test = Harness::new(settings());
    let log = test.create("a");
    for tag in 0..4 {
        append(&log, &batch(tag, 1, 10)).unwrap();
    }
    let before = log.begin_copy();
    assert_eq!(test.wait(log.truncate_to(Offset(4))), Ok(Offset(4)));
    assert_eq!(log.rewrites(), before, "nothing was truncated");
    assert_eq!(test.wait(log.truncate_to(Offset(2))), Ok(Offset(2)));
    append(&log, &batch(8, 2, 10)).unwrap();
    assert_ne!(log.rewrites(), before);
}

#[test]
fn a_log_may_be_deleted_during_its_truncation() {
    for steps in 0..40 {
        let test = Harness::new(small_snapshots());
        let log = test.create("a");
        for sequence in 0..30 {
            append(&log, &sized_idempotent_batch(1, 7, sequence, 1000)).unwrap();
        }
        test.run_for(Duration::from_secs(2));
        let mut chance = SeededRng::new(steps);
        let truncation = log.truncate_to(Offset(9));
        for _ in 0..steps / 2 {
            let runnable = test.process.runnable();
            if !runnable.is_empty() {
                test.process.step_at(*chance.pick(&runnable));
            }
        }
        assert_eq!(test.wait(test.dir.delete_log(&log)), Ok(()));
        drop(truncation);
        let other = test.create("b");
        append(&other, &batch(1, 1, 10)).unwrap();
        test.run_for(Duration::from_secs(2));
        assert!(!test.dir.is_offline(), "after {steps} steps");
        assert!(test.disk.read_dir(log.directory().as_ref()).is_err(), "its files are gone");
        assert_eq!(contents(&other).len(), batch(1, 1, 10).len());
    }
}
