//! Tests that a log directory with many logs does little work for each, and loses nothing by that.
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::Disk as _;
use env::sim::disk::{Call, Fault};
use env::sim::{Disk, SeededRng};
use record::Offset;
use storage::{Log, Settings};

use crate::harness::{Harness, NOW, ROOT, append, batch, contents, idempotent_batch, settings};

const SECONDS_2: Duration = Duration::from_secs(2);

/// Creates logs and appends a batch to each. The batches are durable, but not in segments yet.
fn fill(test: &Harness, count: u64) -> Vec<Arc<Log>> {
    let create = |tag: u64| {
        let log = test.create(&format!("log{tag}"));
        append(&log, &idempotent_batch(tag, 1, 0)).unwrap();
        log
    };
    let logs = (0..count).map(create).collect();
    test.run();
    logs
}

fn checkpoint_twice(test: &Harness) {
    for _ in 0..2 {
        test.dir.checkpoint();
        test.run_for(SECONDS_2);
    }
}

fn log_directories(disk: &Disk) -> usize {
    disk.read_dir(Path::new(ROOT))
        .unwrap()
        .iter()
        .filter(|entry| entry.name.trim_start_matches("deleted~").starts_with("log"))
        .count()
}

/// Recovers from `disk`, and checks that each log has at least its durable batches, and no others than were appended.
fn assert_recovered(disk: Disk, settings: Settings, logs: &[Arc<Log>]) -> Harness {
    let test = Harness::on(disk, settings).unwrap();
    for log in logs.iter().filter(|log| log.ends().durable_end > Offset::ZERO) {
        let recovered = test.log(&log.name().topic);
        assert!(recovered.ends().log_end >= log.ends().durable_end, "{log:?}");
        assert!(contents(log).starts_with(&contents(&recovered)), "{log:?}");
    }
    test
}

#[test]
fn one_sync_covers_all_logs_but_those_on_another_file_system() {
    let test = Harness::new(Settings { file_system_sync_min: 50, ..settings() });
    test.disk.mount(format!("{ROOT}/log7-0.8"), 1 << 30, 0);
    let logs = fill(&test, 40);
    checkpoint_twice(&test);
    let counters = test.dir.counters();
    assert_eq!((counters.file_system_syncs, counters.segment_syncs), (1, 0));
    assert!(test.disk.durable(format!("{ROOT}/log7-0.8/00000000000000000000.log")).is_some());
    assert_recovered(test.disk.durable_image(), settings(), &logs);
}

#[test]
fn after_a_slow_sync_of_the_file_system_files_are_synced_one_by_one_for_a_while() {
    let test = Harness::new(Settings { file_system_sync_min: 5, ..settings() });
    let logs = fill(&test, 10);
    test.dir.checkpoint();
    while test.process.step_named("flusher") {}
    test.process.set_now(env::Clock::now(&*test.process) + SECONDS_2);
    for (pause_s, syncs) in [(1, (1, 10)), (60, (2, 10))] {
        test.run_for(Duration::from_secs(pause_s));
        assert!(logs.iter().all(|log| append(log, &batch(0, 1, 10)).is_ok()));
        test.run();
        checkpoint_twice(&test);
        assert_eq!((test.dir.counters().file_system_syncs, test.dir.counters().segment_syncs), syncs);
    }
}

#[test]
fn a_failed_sync_of_the_file_system_takes_the_directory_offline() {
    let test = Harness::new(Settings { file_system_sync_min: 5, ..settings() });
    let logs = fill(&test, 10);
    test.disk.inject(Fault::input_output(Call::SyncData).on_path("log3-0"));
    checkpoint_twice(&test);
    assert!(test.dir.is_offline());
    assert_eq!(test.dir.counters().checkpoints, 0);
    assert_recovered(test.disk.durable_image(), settings(), &logs);
}

/// With few file descriptors, segments are synced between checkpoints and during them.
#[test]
fn more_logs_than_file_descriptors_survive_a_power_loss_after_each_checkpoint() {
    for seed in 0..20 {
        let mut chance = SeededRng::new(seed);
        let file_system_sync_min = if seed % 2 == 0 { 3 } else { usize::MAX };
        let settings = Settings { segment_files_max: 5, file_system_sync_min, segment_write_bytes: 1, ..settings() };
        let test = Harness::new(settings.clone());
        let (mut logs, mut checkpoints) = (Vec::new(), 0);
        for tag in 0..40 {
            logs.push(test.create(&format!("log{tag}")));
            append(logs.last().unwrap(), &batch(tag, 1, 100)).unwrap();
            test.dir.checkpoint();
            for _ in 0..chance.index(60) {
                let runnable = test.process.runnable();
                match (runnable.is_empty(), test.process.next_timer()) {
                    (false, _) => assert!(test.process.step_at(*chance.pick(&runnable))),
                    (true, at) => test.process.set_now(at.unwrap()),
                }
                if std::mem::replace(&mut checkpoints, test.dir.counters().checkpoints) < checkpoints {
                    assert_recovered(test.disk.durable_image(), settings.clone(), &logs).process.end();
                }
            }
        }
        assert!(checkpoints > 1, "seed {seed}");
        test.process.end();
    }
}

#[test]
fn a_checkpoint_records_no_recovery_point_in_a_file_whose_name_is_not_durable() {
    let one_by_one = Settings { file_system_sync_min: usize::MAX, journal_file_bytes: 1 << 20, ..Settings::default() };
    let test = Harness::new(Settings { segment_files_max: 5, segment_write_bytes: 1, ..one_by_one });
    let mut logs = fill(&test, 400);
    test.disk.record_operations();
    test.dir.checkpoint();
    while !test.disk.recorded_operations().iter().any(|operation| operation.call == Call::SyncDir) {
        assert!(test.process.step_any());
    }
    // These logs get their files, and an early sync, while the checkpoint syncs the directories of the others.
    for tag in 0..10 {
        logs.push(test.create(&format!("new{tag}")));
        append(logs.last().unwrap(), &batch(tag, 1, 100)).unwrap();
    }
    test.run();
    assert_eq!(test.dir.counters().checkpoints, 1);
    assert_recovered(test.disk.durable_image(), settings(), &logs);
}

#[test]
fn a_recovery_that_writes_segments_syncs_them_before_file_descriptors_run_out() {
    let test = Harness::new(settings());
    let logs = fill(&test, 45);
    let small = Settings { memory_bytes_max: 0, segment_files_max: 10, ..settings() };
    let recovered = assert_recovered(test.disk.durable_image(), small, &logs);
    assert_eq!(recovered.dir.counters().file_system_syncs, 5);
    checkpoint_twice(&recovered);
    assert_recovered(recovered.disk.durable_image(), settings(), &logs);
}

#[test]
fn retention_visits_all_logs_in_several_steps() {
    let settings = Settings { memory_bytes_max: 16 << 20, retention_check: Duration::from_secs(60), ..settings() };
    let test = Harness::new(settings);
    let mut logs: Vec<_> = (0..600).map(|tag| test.create(&format!("log{tag}"))).collect();
    logs.drain(1..599);
    for log in &logs {
        append(log, &batch(1, 1, 10)).unwrap();
        log.learn_high_watermark(Offset(1));
    }
    test.run_for(Duration::from_secs(59));
    test.process.set_wall_ms(NOW.0 + (1 << 40));
    test.process.set_now(env::Clock::now(&*test.process) + SECONDS_2);
    test.process.step_named("flusher");
    assert_eq!([logs[0].segments(), logs[1].segments()], [2, 1], "only the first log has rolled");
    test.run();
    assert!(logs.iter().all(|log| log.ends().log_start == Offset(1)));
}

#[test]
fn the_flusher_does_not_wait_for_the_files_of_deleted_logs_and_the_next_start_removes_them() {
    let test = Harness::new(settings());
    let logs = fill(&test, 20);
    checkpoint_twice(&test);
    logs.iter().for_each(|log| drop(test.dir.delete_log(log)));
    test.dir.checkpoint();
    while test.process.step_named("committer") || test.process.step_named("flusher") {}
    assert_eq!((test.dir.counters().checkpoints, log_directories(&test.disk)), (3, 20));
    let restarted = Harness::on(test.disk.fork(), settings()).unwrap();
    for test in [test, restarted] {
        test.run();
        assert_eq!(log_directories(&test.disk), 0);
    }
}

#[test]
fn small_logs_get_no_further_files_and_idle_ones_are_not_read_at_a_start_or_a_stop() {
    let test = Harness::new(settings());
    fill(&test, 20);
    test.close();
    let files = test.disk.files().len();
    let test = Harness::on(test.disk.kill().durable_image(), settings()).unwrap();
    test.disk.inject(Fault::input_output(Call::Read).on_path("log5-0"));
    append(&test.log("log1"), &idempotent_batch(1, 1, 1)).unwrap();
    test.close();
    assert_eq!(test.disk.files().len(), files);
    let idle = test.disk.open(format!("{ROOT}/log5-0.6/00000000000000000000.log").as_ref(), env::OpenOptions::READ);
    assert!(idle.unwrap().read_at(&mut [0], 0).is_err(), "no earlier read has met the fault");
}
