//! Black-box tests of the storage engine on a simulated disk: appended data is readable, is acknowledged once durable,
//! and survives a shutdown, a kill or a power loss.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::disk::replace_file;
use env::sim::SeededRng;
use env::sim::disk::{Call, Fault};
use env::sync::Mutex;
use record::{LeaderEpoch, Offset, Timestamp};
use storage::directory_state::DirectoryState;
use storage::{
    AppendError, Durability, LogConfig, LogListener, MetaError, OpenError, ReadError, Settings, Slice, TruncateError,
};

use crate::harness::{self, Harness, append, batch, contents, idempotent_batch, settings};

// Linux errno values.
const EBUSY: i32 = 16;
const ENOTEMPTY: i32 = 39;
const EDQUOT: i32 = 122;

#[derive(Default)]
struct RecordingListener(Mutex<Vec<Offset>>);

impl LogListener for RecordingListener {
    fn acknowledged_end_advanced(&self, durable_end: Offset) {
        self.0.lock().push(durable_end);
    }

    fn went_offline(&self) {
        self.0.lock().push(Offset::NONE);
    }
}

#[test]
fn an_append_is_durable_after_its_commit_and_readable_before() {
    let test = Harness::new(settings());
    let log = test.create("a");
    let heard = Arc::new(RecordingListener::default());
    log.set_listener(heard.clone());
    let appended = append(&log, &batch(1, 3, 10)).unwrap();
    assert_eq!((appended.base_offset, appended.last_offset, appended.end), (Offset(0), Offset(2), Offset(3)));
    assert_eq!((log.ends().log_end, log.ends().durable_end), (Offset(3), Offset(0)));
    assert_eq!(contents(&log).len(), batch(1, 3, 10).len());
    test.run();
    assert_eq!(log.ends().durable_end, Offset(3));
    assert_eq!(*heard.0.lock(), [Offset(3)]);
    append(&log, &batch(2, 1, 10)).unwrap();
    append(&log, &batch(3, 1, 10)).unwrap();
    test.run();
    assert_eq!(*heard.0.lock(), [Offset(3), Offset(5)], "one commit batch for both");
}

#[test]
fn everything_is_there_after_a_kill_and_after_a_power_loss() {
    for kill in [true, false] {
        let test = Harness::new(settings());
        let logs = [test.create("a"), test.create("b")];
        for tag in 0..40 {
            append(&logs[tag as usize % 2], &batch(tag, 2, 300)).unwrap();
            if tag % 7 == 0 {
                test.run();
            }
        }
        test.run();
        let before: Vec<Vec<u8>> = logs.iter().map(|log| contents(log)).collect();
        let disk = if kill { test.disk.kill() } else { test.disk.power_loss(&mut SeededRng::new(7)) };
        let test = Harness::on(disk, settings()).unwrap();
        let after: Vec<Vec<u8>> = ["a", "b"].iter().map(|topic| contents(&test.log(topic))).collect();
        assert_eq!(before, after);
        assert!(!test.dir.properties().was_clean);
        let again = append(&test.log("a"), &batch(99, 1, 1)).unwrap();
        assert_eq!(again.base_offset, Offset(40));
    }
}

#[test]
fn a_log_directory_that_was_made_without_a_sync_survives_a_power_loss() {
    let disk = env::sim::Disk::new(1);
    env::Disk::create_dir(&disk, harness::ROOT.as_ref()).unwrap();
    let test = Harness::on(disk, settings()).unwrap();
    let log = test.create("a");
    append(&log, &batch(1, 2, 300)).unwrap();
    test.run();
    let restarted = Harness::on(test.disk.durable_image(), settings()).unwrap();
    assert_eq!(contents(&restarted.log("a")), contents(&log));
}

#[test]
fn tails_are_flushed_to_segments_and_memory_is_given_back() {
    let test = Harness::new(settings());
    let log = test.create("a");
    for tag in 0..50 {
        append(&log, &batch(tag, 1, 1000)).unwrap();
        test.run();
    }
    assert!(test.dir.counters().segment_writes >= 4, "{:?}", test.dir.counters());
    assert!(test.dir.memory_in_use() < 24 << 10);
    test.run_for(Duration::from_secs(2));
    assert_eq!(test.dir.memory_in_use(), 0);
    let read = log.read(Offset(10), 3000, Offset(100), true).unwrap();
    let Slice::File(slice) = &read.slices[0] else { panic!("not in a file: {read:?}") };
    assert!(slice.may_be_sent());
    assert_eq!(slice.size_bytes, 2 * batch(1, 1, 1000).len());
    let bytes = contents(&log);
    let mut offset = Offset(0);
    for batch in record::Batches::new(&bytes) {
        let batch = batch.unwrap();
        assert_eq!(batch.base_offset(), offset);
        assert_eq!(batch.partition_leader_epoch(), LeaderEpoch(1));
        offset = batch.next_offset();
    }
    assert_eq!(offset, Offset(50));
}

#[test]
fn a_log_rolls_reads_across_segments_and_comes_back_rolled() {
    let test = Harness::new(settings());
    let config = LogConfig { segment_bytes: 4000, ..LogConfig::default() };
    let log = test.create_with("a", config);
    for tag in 0..30 {
        append(&log, &batch(tag, 1, 1000)).unwrap();
    }
    test.run_for(Duration::from_secs(2));
    let before = contents(&log);
    let disk = test.disk.power_loss(&mut SeededRng::new(3));
    let test = Harness::on(disk, settings()).unwrap();
    assert_eq!(contents(&test.log("a")), before);
}

#[test]
fn a_clean_shutdown_leaves_nothing_to_replay() {
    let test = Harness::new(settings());
    let log = test.create("a");
    for tag in 0..20 {
        append(&log, &batch(tag, 1, 500)).unwrap();
    }
    let before = contents(&log);
    test.close();
    assert!(matches!(append(&log, &batch(1, 1, 1)), Err(AppendError::Offline)));
    let test = Harness::on(test.disk.power_loss(&mut SeededRng::new(1)), settings()).unwrap();
    assert!(test.dir.properties().was_clean);
    let log = test.log("a");
    assert_eq!(contents(&log), before);
    append(&log, &batch(21, 1, 500)).unwrap();
    test.run();
    let before = contents(&log);
    let test = Harness::on(test.disk.power_loss(&mut SeededRng::new(2)), settings()).unwrap();
    assert_eq!(contents(&test.log("a")), before);
}

#[test]
fn checkpoints_recycle_journal_files_and_the_log_goes_on() {
    let settings = Settings { checkpoint_bytes: 64 << 10, ..settings() };
    let test = Harness::new(settings.clone());
    let logs: Vec<_> = ["a", "b", "c"].iter().map(|topic| test.create(topic)).collect();
    for tag in 0..1500 {
        append(&logs[tag as usize % 3], &batch(tag, 1, 700)).unwrap();
        if tag % 3 == 0 {
            test.run();
        }
    }
    test.run_for(Duration::from_millis(50));
    let counters = test.dir.counters();
    assert!(counters.checkpoints >= 5 && counters.recycled_files >= 2, "{counters:?}");
    let before: Vec<Vec<u8>> = logs.iter().map(|log| contents(log)).collect();
    let test = Harness::on(test.disk.power_loss(&mut SeededRng::new(11)), settings).unwrap();
    let after: Vec<Vec<u8>> = ["a", "b", "c"].iter().map(|topic| contents(&test.log(topic))).collect();
    assert!(before == after);
}

#[test]
fn a_duplicate_gets_the_original_offsets_also_after_a_restart() {
    let test = Harness::new(settings());
    let log = test.create("a");
    let first = append(&log, &idempotent_batch(1, 7, 0)).unwrap();
    append(&log, &idempotent_batch(2, 7, 1)).unwrap();
    let again = append(&log, &idempotent_batch(1, 7, 0)).unwrap();
    assert!(again.is_duplicate && !first.is_duplicate);
    assert_eq!((again.base_offset, again.end), (first.base_offset, first.end));
    assert!(matches!(append(&log, &idempotent_batch(9, 7, 5)), Err(AppendError::Producer(_))));
    test.run();
    let test = Harness::on(test.disk.power_loss(&mut SeededRng::new(5)), settings()).unwrap();
    let log = test.log("a");
    assert!(append(&log, &idempotent_batch(2, 7, 1)).unwrap().is_duplicate);
    assert_eq!(append(&log, &idempotent_batch(3, 7, 2)).unwrap().base_offset, Offset(2));
}

#[test]
fn a_truncation_ends_at_a_batch_boundary_and_is_durable() {
    let test = Harness::new(settings());
    let log = test.create("a");
    for tag in 0..20 {
        append(&log, &batch(tag, 2, 1000)).unwrap();
    }
    test.run_for(Duration::from_secs(2));
    for tag in 20..23 {
        append(&log, &batch(tag, 2, 1000)).unwrap();
    }
    log.learn_high_watermark(Offset(10));
    assert_eq!(
        test.wait(log.truncate_to(Offset(4))),
        Err(TruncateError::BelowHighWatermark { high_watermark: Offset(10) })
    );
    let ticket = log.truncate_to(Offset(21));
    assert!(matches!(append(&log, &batch(1, 1, 1)), Err(AppendError::Paused)));
    assert_eq!(test.wait(ticket), Ok(Offset(20)));
    assert_eq!(log.ends().log_end, Offset(20));
    assert_eq!(append(&log, &batch(77, 1, 900)).unwrap().base_offset, Offset(20));
    test.run();
    let before = contents(&log);
    let test = Harness::on(test.disk.power_loss(&mut SeededRng::new(5)), settings()).unwrap();
    assert_eq!(contents(&test.log("a")), before);
}

/// The journal commit with the new log start offset notes the log end offset from before the truncation, but its sync
/// returns after the truncation. That end offset must not be acknowledged.
#[test]
fn a_log_start_that_is_asked_for_during_a_truncation_acknowledges_nothing_that_comes_later() {
    let test = Harness::new(settings());
    let log = test.create("a");
    for tag in 0..10 {
        append(&log, &batch(tag, 1, 100)).unwrap();
    }
    test.run_for(Duration::from_secs(2));
    log.learn_high_watermark(Offset(3));
    let mut truncation = log.truncate_to(Offset(5));
    while log.ends().durable_end > Offset(5) {
        assert!(test.process.step_named("flusher") || test.process.step_named("committer"), "the record is written");
    }
    let log_start = log.advance_log_start(Offset(2));
    test.process.step_named("committer");
    while truncation.try_recv().is_err() {
        assert!(test.process.step_named("flusher"), "the truncation needs only the flusher");
    }
    append(&log, &batch(10, 1, 100)).unwrap();
    while log.ends().log_start < Offset(2) {
        assert!(test.process.step_named("committer"), "the commit is pending");
    }
    assert_eq!((log.ends().log_end, log.ends().durable_end), (Offset(6), Offset(5)), "no commit batch has it yet");
    assert_eq!(test.wait(log_start), Ok(Offset(2)));
    assert_eq!(log.ends().durable_end, Offset(6));
}

#[test]
fn a_later_log_start_removes_segments_and_survives() {
    let test = Harness::new(settings());
    let log = test.create_with("a", LogConfig { segment_bytes: 3000, ..LogConfig::default() });
    for tag in 0..20 {
        append(&log, &batch(tag, 1, 1000)).unwrap();
    }
    test.run_for(Duration::from_secs(2));
    let size = log.size_bytes();
    assert_eq!(test.wait(log.advance_log_start(Offset(11))), Ok(Offset(11)));
    assert!(log.size_bytes() < size);
    assert!(matches!(log.read(Offset(10), 10, Offset(20), true), Err(ReadError::OutOfRange { .. })));
    let before = contents(&log);
    let test = Harness::on(test.disk.power_loss(&mut SeededRng::new(5)), settings()).unwrap();
    let log = test.log("a");
    assert_eq!(log.ends().log_start, Offset(11));
    assert_eq!(contents(&log), before);
}

#[test]
fn a_deleted_topic_may_be_made_again_at_once() {
    let test = Harness::new(settings());
    let log = test.create("a");
    append(&log, &batch(1, 1, 1000)).unwrap();
    test.run_for(Duration::from_secs(2));
    let ticket = test.dir.delete_log(&log);
    let name = log.name().clone();
    let new = test.dir.create_log(name, harness::topic_id("a2"), LogConfig::default(), None).unwrap();
    append(&new, &batch(2, 1, 10)).unwrap();
    assert_eq!(test.wait(ticket), Ok(()));
    assert!(matches!(append(&log, &batch(1, 1, 1)), Err(AppendError::Deleted)));
    let test = Harness::on(test.disk.power_loss(&mut SeededRng::new(5)), settings()).unwrap();
    assert_eq!(test.dir.logs().len(), 1);
    assert_eq!(contents(&test.log("a2")).len(), batch(2, 1, 10).len());
}

#[test]
fn a_relaxed_log_acknowledges_what_is_written_and_another_what_is_synced() {
    let test = Harness::new(settings());
    let relaxed = LogConfig { durability: Durability::Relaxed, ..LogConfig::default() };
    let log = test.create_with("a", relaxed.clone());
    // One journal commit holds the log's creation and its first batch. It is written in one step, and synced in the
    // next.
    append(&log, &batch(1, 1, 100)).unwrap();
    assert_eq!(log.acknowledged_end(), Offset(0));
    test.process.step_named("committer");
    assert_eq!((log.acknowledged_end(), log.ends().durable_end), (Offset(1), Offset(0)));
    let killed = Harness::on(test.disk.fork().kill(), settings()).unwrap();
    assert_eq!(contents(&killed.log("a")), contents(&log), "what is acknowledged outlives the process");
    test.run();
    assert_eq!(log.ends().durable_end, Offset(1));

    log.configure(LogConfig::default());
    append(&log, &batch(2, 1, 100)).unwrap();
    test.process.step_named("committer");
    assert_eq!(log.acknowledged_end(), Offset(1));
    test.run();
    assert_eq!(log.acknowledged_end(), Offset(2));

    log.configure(relaxed);
    append(&log, &batch(3, 1, 100)).unwrap();
    test.process.step_named("committer");
    assert_eq!((log.acknowledged_end(), log.ends().durable_end), (Offset(3), Offset(2)));
}

#[test]
fn a_log_whose_deletion_no_journal_has_yet_is_whole_after_a_crash() {
    let test = Harness::new(settings());
    let log = test.create("a");
    append(&log, &batch(1, 1, 100)).unwrap();
    test.run();
    let before = contents(&log);
    let checkpoints = test.dir.counters().checkpoints;
    test.dir.checkpoint();
    let deletion = test.dir.delete_log(&log);
    while test.dir.counters().checkpoints == checkpoints {
        assert!(test.process.step_named("flusher"), "it waits for the committer");
    }
    let crashed = Harness::on(test.disk.fork().kill(), settings()).unwrap();
    assert_eq!(contents(&crashed.log("a")), before);
    assert_eq!(test.wait(deletion), Ok(()));
    let crashed = Harness::on(test.disk.fork().kill(), settings()).unwrap();
    assert!(crashed.dir.logs().is_empty());
}

#[test]
fn a_log_may_be_deleted_as_soon_as_recovery_has_repaired_it() {
    let test = Harness::new(settings());
    let log = test.create("a");
    append(&log, &batch(1, 1, 100)).unwrap();
    test.run_for(Duration::from_secs(2));
    append(&log, &batch(2, 1, 100)).unwrap();
    test.run();
    // The second batch is only in the journal, so after recovery the flusher still has to sync the log's directory.
    let test = Harness::on(test.disk.fork().kill(), settings()).unwrap();
    let log = test.log("a");
    assert_eq!(test.wait(test.dir.delete_log(&log)), Ok(()));
    test.dir.checkpoint();
    test.run();
    assert!(!test.dir.is_offline(), "what is gone was to be synced");
}

#[test]
fn timestamps_are_found_in_segments_that_have_no_file_yet() {
    let test = Harness::new(settings());
    let log = test.create_with("a", storage::LogConfig { segment_bytes: 1000, ..Default::default() });
    for tag in 0..4 {
        let mut builder = record::BatchBuilder::default();
        builder.append(Timestamp(1000 + tag), None, Some(&[0; 900]));
        append(&log, &builder.build().into()).unwrap();
    }
    for written in [false, true] {
        for (wanted, offset) in [(0, 0), (1001, 1), (1003, 3)] {
            let found = test.wait(log.offset_for_timestamp(Timestamp(wanted), Offset(4))).unwrap().unwrap();
            assert_eq!(found.offset, Offset(offset), "timestamp {wanted}, written: {written}");
        }
        assert_eq!(test.wait(log.offset_for_timestamp(Timestamp(1004), Offset(4))).unwrap(), None);
        let latest = test.wait(log.offset_of_max_timestamp(Offset(4))).unwrap().unwrap();
        assert_eq!((latest.offset, latest.timestamp), (Offset(3), Timestamp(1003)));
        test.run_for(Duration::from_secs(2));
    }
}

#[test]
fn timestamps_are_found_in_segments_and_in_the_tail() {
    let test = Harness::new(settings());
    let log = test.create("a");
    for tag in 0..30i64 {
        let mut builder = record::BatchBuilder::default();
        builder.append(Timestamp(1000 + tag * 10), None, Some(&[0; 900]));
        let bytes = builder.build().into();
        append(&log, &bytes).unwrap();
        if tag == 20 {
            test.run_for(Duration::from_secs(2));
        }
    }
    for (wanted, offset) in [(0, 0), (1000, 0), (1001, 1), (1150, 15), (1255, 26), (1290, 29)] {
        let found = test.wait(log.offset_for_timestamp(Timestamp(wanted), Offset(30))).unwrap().unwrap();
        assert_eq!(found.offset, Offset(offset), "timestamp {wanted}");
    }
    assert_eq!(test.wait(log.offset_for_timestamp(Timestamp(1291), Offset(30))).unwrap(), None);
    let latest = test.wait(log.offset_of_max_timestamp(Offset(30))).unwrap().unwrap();
    assert_eq!((latest.offset, latest.timestamp), (Offset(29), Timestamp(1290)));
}

#[test]
fn the_greatest_timestamp_may_be_below_the_log_start() {
    let test = Harness::new(settings());
    let log = test.create("a");
    for timestamp in [1030, 1010, 1020] {
        let mut builder = record::BatchBuilder::default();
        builder.append(Timestamp(timestamp), None, Some(&[0; 10]));
        append(&log, &builder.build().into()).unwrap();
    }
    assert_eq!(test.wait(log.advance_log_start(Offset(1))), Ok(Offset(1)));
    for written in [false, true] {
        let latest = test.wait(log.offset_of_max_timestamp(Offset(3))).unwrap().unwrap();
        assert_eq!((latest.offset, latest.timestamp), (Offset(0), Timestamp(1030)), "written: {written}");
        test.run_for(Duration::from_secs(2));
    }
}

#[test]
fn a_failed_sync_takes_the_directory_offline_and_is_not_tried_again() {
    let test = Harness::new(settings());
    let log = test.create("a");
    let heard = Arc::new(RecordingListener::default());
    log.set_listener(heard.clone());
    append(&log, &batch(1, 1, 100)).unwrap();
    test.run();
    test.disk.inject(Fault::input_output(Call::SyncData));
    append(&log, &batch(2, 1, 100)).unwrap();
    test.run();
    assert!(test.dir.is_offline());
    assert_eq!(*heard.0.lock(), [Offset(1), Offset::NONE]);
    assert!(matches!(append(&log, &batch(3, 1, 1)), Err(AppendError::Offline)));
}

#[test]
fn a_start_names_the_journal_file_that_it_cannot_read() {
    let test = Harness::new(settings());
    append(&test.create("a"), &batch(1, 1, 100)).unwrap();
    test.run();
    let disk = test.disk.kill();
    disk.inject(Fault::input_output(Call::Read).on_path("/lane/"));
    let error = Harness::on(disk, settings()).err().expect("the disk has refused to read").to_string();
    assert!(error.starts_with("/data/lane/"), "{error}");
}

#[test]
fn a_locked_directory_and_one_of_another_node_are_refused() {
    let test = Harness::new(settings());
    assert!(matches!(Harness::on(test.disk.clone(), settings()), Err(OpenError::Locked { .. })));
    let disk = test.disk.kill();
    let process = harness::SimProcess::new(1);
    let env = harness::env_on(&disk, &process);
    let other = storage::Identity { cluster_id: None, node_id: 2 };
    let opened = storage::LogDir::open(&env, Path::new(harness::ROOT), &other, settings());
    assert!(matches!(opened, Err(OpenError::Meta(MetaError::Foreign { key: "node.id", .. }))));
}

#[test]
fn a_directory_that_has_lost_its_meta_properties_keeps_the_records_in_its_journal() {
    let test = Harness::new(settings());
    let log = test.create("a");
    append(&log, &batch(1, 1, 100)).unwrap();
    test.run();
    let (written, disk) = (contents(&log), test.disk.kill());
    assert!(disk.files().iter().all(|(path, _)| !path.ends_with(".log")), "only the journal has the records");
    let (root, path) = (Path::new(harness::ROOT), Path::new(harness::ROOT).join("meta.properties"));
    let own = disk.visible(&path).unwrap();
    let assert_refused = || {
        let expected = MetaError::OnlyJournal { directory: harness::ROOT.to_owned() };
        assert_eq!(Harness::on(disk.clone(), settings()).err(), Some(OpenError::Meta(expected.clone())));
        assert_eq!(DirectoryState::read(&disk, root), Err(expected));
    };
    env::Disk::remove_file(&disk, &path).unwrap();
    assert_refused();
    // A start script then runs `kafka-storage.sh format --ignore-formatted`.
    let kafkas = "version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nnode.id=1\ndirectory.id=dYX4nmfPQ9CnNFLtbTKK0g\n";
    replace_file(&disk, &path, kafkas.as_bytes()).unwrap();
    assert_refused();
    replace_file(&disk, &path, &own).unwrap();
    assert_eq!(contents(&Harness::on(disk, settings()).unwrap().log("a")), written);
}

#[test]
fn an_interrupted_formatting_is_repeated() {
    let disk = env::sim::disk::Disk::new(1);
    disk.inject(Fault::input_output(Call::CreateFile).on_path("meta.properties").times(1));
    assert!(Harness::on(disk.clone(), settings()).is_err());
    assert!(disk.visible("/data/lane/lane-00000").is_some(), "the journal is there");
    assert!(Harness::on(disk.kill(), settings()).is_ok());
}

#[test]
fn a_full_disk_refuses_produces_and_takes_them_again_when_there_is_space() {
    let test = Harness::new(settings());
    let log = test.create("a");
    let other = test.create("b");
    append(&log, &batch(1, 1, 1000)).unwrap();
    test.run_for(Duration::from_secs(2));
    test.disk.set_free_bytes(32 << 10);
    for tag in 0..30 {
        // These batches are admitted before the flusher notices that the disk is full.
        append(&log, &batch(tag, 1, 2000)).unwrap();
    }
    test.run_for(Duration::from_secs(5));
    assert!(!test.dir.admits(1) && test.dir.refuses_produce() && !test.dir.is_offline());
    assert_eq!(log.ends().durable_end, log.ends().log_end, "the journal was written in advance");
    let before = contents(&log);
    assert_eq!(test.wait(test.dir.delete_log(&other)), Ok(()), "deletes go on");
    test.disk.set_free_bytes(1 << 30);
    test.run_for(Duration::from_secs(5));
    assert!(test.dir.admits(1) && !test.dir.refuses_produce());
    assert_eq!(test.dir.memory_in_use(), 0, "what waited is written");
    let test = Harness::on(test.disk.power_loss(&mut SeededRng::new(9)), settings()).unwrap();
    assert_eq!(contents(&test.log("a")), before);
}

#[test]
fn a_journal_that_finds_no_space_waits_for_it() {
    // A copy-on-write file system needs new space even for preallocated files.
    let test = Harness::new(settings());
    let log = test.create("a");
    append(&log, &batch(1, 1, 100)).unwrap();
    test.run();
    for fault in [Fault::no_space(Call::Write), Fault::new(Call::Write, EDQUOT)] {
        let before = log.ends().log_end;
        test.disk.inject(fault.on_path("/lane/").times(2));
        append(&log, &batch(2, 1, 100)).unwrap();
        test.run();
        assert_eq!(log.ends().durable_end, before, "nothing is acknowledged without space");
        test.run_for(Duration::from_secs(5));
        assert_eq!(log.ends().durable_end, log.ends().log_end);
        assert!(!test.dir.is_offline() && !test.dir.refuses_produce());
    }
    let before = contents(&log);
    let test = Harness::on(test.disk.power_loss(&mut SeededRng::new(5)), settings()).unwrap();
    assert_eq!(contents(&test.log("a")), before);
}

#[test]
fn files_that_somebody_holds_are_left_to_the_next_start() {
    // NFS and FUSE keep removed files under another name until they are closed.
    let test = Harness::new(settings());
    let (held, other) = (test.create("held"), test.create("other"));
    append(&held, &batch(1, 1, 1000)).unwrap();
    test.run_for(Duration::from_secs(2));
    let times = u64::MAX;
    test.disk.inject(Fault::new(Call::RemoveFile, EBUSY).on_path("held-0").times(times));
    test.disk.inject(Fault::new(Call::RemoveDir, ENOTEMPTY).on_path("held-0").times(times));
    assert_eq!(test.wait(test.dir.delete_log(&held)), Ok(()));
    test.run_for(Duration::from_secs(5));
    assert!(!test.dir.is_offline());
    append(&other, &batch(2, 1, 1000)).unwrap();
    test.run_for(Duration::from_secs(2));
    assert_eq!((other.ends().durable_end, test.dir.memory_in_use()), (Offset(1), 0), "the flusher goes on");
    test.close();
    let left = |disk: &env::sim::Disk| {
        let names = env::Disk::read_dir(disk, Path::new(harness::ROOT)).unwrap();
        names.iter().filter(|entry| entry.name.contains("held-0")).count()
    };
    let disk = test.disk.kill();
    assert_eq!(left(&disk), 1);
    let test = Harness::on(disk, settings()).unwrap();
    test.run_for(Duration::from_secs(2));
    assert_eq!(left(&test.disk), 0);
}

#[test]
fn a_stop_with_many_tails_leaves_them_in_the_journal() {
    let settings = Settings { journal_file_bytes: 1 << 20, journal_bytes_max: 16 << 20, ..settings() };
    let test = Harness::new(settings.clone());
    let names: Vec<String> = (0..300).map(|number| format!("t{number}")).collect();
    let logs: Vec<_> = names.iter().map(|name| test.create(name)).collect();
    test.run();
    for (tag, log) in logs.iter().enumerate() {
        append(log, &batch(tag as u64, 1, 200)).unwrap();
    }
    let before: Vec<Vec<u8>> = logs.iter().map(|log| contents(log)).collect();
    let syncs_before = test.dir.counters().segment_syncs;
    test.disk.take_work();
    test.close();
    let syncs = test.disk.take_work().syncs;
    // Only the journal commits, including the final empty one, and the checkpoint are synced, but no segment.
    assert!(syncs < 12, "{syncs}");
    assert_eq!(test.dir.counters().segment_syncs, syncs_before);

    for round in 0..2 {
        let test = Harness::on(test.disk.power_loss(&mut SeededRng::new(round)), settings.clone()).unwrap();
        assert!(test.dir.properties().was_clean);
        let log = |name: &str| test.log(name);
        let after: Vec<Vec<u8>> = names.iter().map(|name| contents(&log(name))).collect();
        assert!(before == after);
        append(&test.log("t7"), &batch(99, 1, 10)).unwrap();
        test.run();
        let test = Harness::on(test.disk.kill(), settings.clone()).unwrap();
        assert!(!test.dir.properties().was_clean);
        assert_eq!(test.log("t7").ends().log_end, Offset(2));
        assert_eq!(test.log("t8").ends().log_end, Offset(1));
    }
}

#[test]
fn a_stop_that_cannot_write_its_files_in_time_leaves_them_in_the_journal() {
    let test = Harness::new(settings());
    let log = test.create("a");
    append(&log, &batch(1, 1, 500)).unwrap();
    let before = contents(&log);
    // Segment writes find the disk full and wait. The checkpoint succeeds, since its file already exists.
    test.disk.inject(Fault::no_space(Call::CreateDir).times(u64::MAX));
    test.close();
    let test = Harness::on(test.disk.power_loss(&mut SeededRng::new(4)), settings()).unwrap();
    assert!(test.dir.properties().was_clean);
    assert_eq!(contents(&test.log("a")), before);
}
