//! A young journal recycles its files instead of filling new ones with zeros, as long as checkpoints are cheap.
use std::sync::Arc;

use env::Disk as _;
use env::sim::SeededRng;
use storage::{Log, Settings};

use crate::harness::{Harness, ROOT, append, batch, contents};

const FILE_BYTES: u64 = 8 << 20;
const BATCH_BYTES: usize = 100 << 10;

fn settings() -> Settings {
    Settings {
        journal_file_bytes: FILE_BYTES,
        commit_bytes_max: 1 << 20,
        direct_bytes: usize::MAX,
        ..Settings::default()
    }
}

fn with_logs(count: usize) -> (Harness, Vec<Arc<Log>>) {
    let test = Harness::new(settings());
    let logs = (0..count).map(|index| test.create(&format!("t{index}"))).collect();
    (test, logs)
}

/// Appends to the logs in turn until the journal has taken so many bytes.
fn fill_to(test: &Harness, logs: &[Arc<Log>], journal_bytes: u64) {
    let bytes = batch(0, 1, BATCH_BYTES);
    for log in logs.iter().cycle().take_while(|_| test.dir.counters().journal_bytes < journal_bytes) {
        if !test.dir.admits(bytes.len()) {
            test.run();
            assert!(test.dir.admits(bytes.len()), "the journal gets its next file without a timer");
        }
        append(log, &bytes).unwrap();
        test.run();
    }
}

fn journal_files(test: &Harness) -> usize {
    let entries = test.disk.read_dir(format!("{ROOT}/lane").as_ref()).unwrap();
    entries.iter().filter(|entry| entry.name.starts_with("lane-")).count()
}

#[test]
fn the_journal_of_a_few_logs_grows_by_an_eighth_of_what_it_takes() {
    let (test, logs) = with_logs(3);
    fill_to(&test, &logs, 15 * FILE_BYTES);
    assert_eq!(journal_files(&test), 2);

    fill_to(&test, &logs, 19 * FILE_BYTES);
    assert_eq!(journal_files(&test), 3);
}

#[test]
fn the_journal_of_many_logs_grows_instead_of_syncing_them_all() {
    let (test, logs) = with_logs(30);
    fill_to(&test, &logs, 5 * FILE_BYTES / 2);
    assert_eq!((journal_files(&test), test.dir.counters().checkpoints), (4, 0));
}

#[test]
fn checkpoints_that_came_too_late_are_not_tried_for_the_next_files() {
    let (test, logs) = with_logs(1);
    fill_to(&test, &logs, 2 * FILE_BYTES - 3 * BATCH_BYTES as u64 - (64 << 10));

    // The flusher gets no further than its first checkpoint until a third of the next file is full.
    let commit = |batches: usize| {
        (0..batches).for_each(|_| assert!(append(&logs[0], &batch(1, 1, BATCH_BYTES)).is_ok()));
        while test.process.step_named("committer") {}
    };
    commit(5);
    while test.dir.counters().checkpoints == 2 && test.process.step_any() {}
    commit(27);
    test.run();
    assert_eq!(journal_files(&test), 3);

    let checkpoints = test.dir.counters().checkpoints;
    fill_to(&test, &logs, 9 * FILE_BYTES / 2);
    assert_eq!(test.dir.counters().checkpoints, checkpoints);
}

#[test]
fn a_power_loss_at_any_step_of_an_early_recycling_loses_nothing() {
    let (test, logs) = with_logs(1);
    fill_to(&test, &logs, FILE_BYTES - 3 * BATCH_BYTES as u64);
    assert_eq!(test.dir.counters().checkpoints, 0);

    let mut rng = SeededRng::new(1);
    let mut expected = contents(&logs[0]);
    append(&logs[0], &batch(1, 1, 3 * BATCH_BYTES)).unwrap();
    while test.process.step_any() {
        if logs[0].acknowledged_end() == logs[0].ends().log_end {
            expected = contents(&logs[0]);
        }
        let restarted = Harness::on(test.disk.fork().power_loss(&mut rng), settings()).unwrap();
        assert!(contents(&restarted.log("t0")).starts_with(&expected));
        assert_eq!(restarted.dir.faulty_ranges(), 0);
        restarted.process.end();
    }

    let counters = test.dir.counters();
    assert_eq!((counters.checkpoints, counters.recycled_files), (2, 1));
}
