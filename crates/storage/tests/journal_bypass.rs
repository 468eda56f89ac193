//! Logs that bypass the journal without a break must not hold up other logs, or their own operations.
use std::sync::Arc;
use std::time::Duration;

use env::sim::disk::{Call, Fault};
use record::Offset;
use storage::{Log, Settings};

use crate::harness::{self, Harness, append, batch};

const LARGE_BYTES: usize = 40 << 10;

/// Returns logs whose segments have their files, so that each large append can bypass the journal.
fn with_logs(count: usize) -> (Harness, Vec<Arc<Log>>) {
    let test = Harness::new(Settings { direct_bytes: 32 << 10, memory_bytes_max: 64 << 20, ..harness::settings() });
    let logs: Vec<_> = (0..count).map(|index| test.create(&format!("t{index}"))).collect();
    for log in &logs {
        append(log, &batch(0, 1, LARGE_BYTES)).unwrap();
        test.run_for(Duration::from_secs(2));
    }
    (test, logs)
}

fn finish_one_commit(test: &Harness) {
    let commits = test.dir.counters().commits;
    while test.dir.counters().commits == commits {
        assert!(test.process.step_named("committer") || test.process.step_any(), "the group commit ends");
    }
}

#[test]
fn the_log_start_offset_advances_while_every_group_commit_has_a_large_append() {
    let (test, logs) = with_logs(1);
    let _ticket = logs[0].advance_log_start(Offset(1));
    append(&logs[0], &batch(1, 1, LARGE_BYTES)).unwrap();
    finish_one_commit(&test);
    assert_eq!(logs[0].ends().log_start, Offset(1));
}

#[test]
fn a_small_append_does_not_wait_for_large_ones_that_need_several_group_commits() {
    let (test, logs) = with_logs(9);
    let (small, large) = logs.split_last().unwrap();
    let before = test.dir.counters();
    assert!(large.iter().all(|log| append(log, &batch(1, 1, LARGE_BYTES)).is_ok()));
    append(small, &batch(1, 1, 4 << 10)).unwrap();
    finish_one_commit(&test);
    assert_eq!(small.acknowledged_end(), Offset(2));
    assert_eq!(large[7].acknowledged_end(), Offset(1), "the first group commit is full");
    test.run();
    assert!(large.iter().all(|log| log.acknowledged_end() == Offset(2)));
    assert_eq!(test.dir.counters().direct_writes - before.direct_writes, 8);
}

#[test]
fn an_append_during_a_direct_write_bypasses_the_journal_in_the_next_group_commit() {
    let (test, logs) = with_logs(1);
    let before = test.dir.counters();
    append(&logs[0], &batch(1, 1, LARGE_BYTES)).unwrap();
    assert!(test.process.step_named("committer"), "the first write is made");
    for tag in 2..5 {
        append(&logs[0], &batch(tag, 1, LARGE_BYTES / 3)).unwrap();
    }
    test.run();
    assert_eq!(logs[0].acknowledged_end(), Offset(5));
    let journal_bytes = test.dir.counters().journal_bytes - before.journal_bytes;
    assert!(journal_bytes < LARGE_BYTES as u64 / 3, "{journal_bytes}");
}

#[test]
fn logs_stay_in_the_journal_while_their_directories_cannot_be_opened_for_a_sync() {
    let journal = Settings { journal_file_bytes: 1 << 20, commit_bytes_max: 256 << 10, ..Settings::default() };
    let test = Harness::new(Settings { direct_bytes: 32 << 10, ..journal });
    let log = test.create("a");
    test.run();
    let append_and_count_direct_writes = || {
        append(&log, &batch(0, 1, LARGE_BYTES)).unwrap();
        test.run_for(Duration::from_secs(2));
        assert_eq!(log.acknowledged_end(), log.ends().log_end);
        test.dir.counters().direct_writes
    };

    test.disk.inject(Fault::no_descriptors(Call::SyncDir).on_path("/a-0"));
    assert_eq!([(); 2].map(|()| append_and_count_direct_writes()), [0, 0]);
    assert!(!test.dir.is_offline());
    assert_eq!([(); 2].map(|()| append_and_count_direct_writes()), [1, 2]);
}
