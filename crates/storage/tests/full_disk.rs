//! Tests a disk on which another program takes every byte or inode that is free or becomes free. The directory must
//! start, stop, serve reads and free space, with a crash after any step, and take appends again once there is space.
use std::path::Path;
use std::time::Duration;

use env::sim::disk::{Call, Exhausted, Fault, Tearing};
use env::sim::{Disk, SeededRng};
use env::{Clock as _, Disk as _};
use record::Offset;
use storage::{BrokerEpoch, LogConfig, Settings, TruncateError};

use crate::corruption_harness;
use crate::harness::{self, Harness, append, batch, contents, sized_idempotent_batch};

const TOPICS: [&str; 3] = ["deleted", "kept", "new"];
const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Deletion {
    AllRecords,
    Log,
    Reset,
    Retention,
    SomeRecords,
}

fn settings() -> Settings {
    Settings {
        journal_file_bytes: 128 << 10,
        journal_bytes_max: 1 << 20,
        commit_bytes_max: 64 << 10,
        direct_bytes: 9 << 10,
        direct_batch_bytes: 0,
        syncers: 1,
        ..harness::settings()
    }
}

fn config() -> LogConfig {
    LogConfig { segment_bytes: 30_000, ..LogConfig::default() }
}

/// The batch at this offset of any log. Every other one is large enough to bypass the journal.
fn batch_at(offset: Offset) -> bytes::Bytes {
    sized_idempotent_batch(offset.0 as u64, 7, offset.0 as i32, if offset.0 % 2 == 0 { 700 } else { 10_000 })
}

/// Appends the next batch if the directory admits it.
fn produce(test: &Harness, topic: &str) -> bool {
    let log = test.log(topic);
    let bytes = batch_at(log.ends().log_end);
    test.dir.admits(bytes.len()) && !append(&log, &bytes).unwrap().is_duplicate
}

/// A directory whose disk has run out between two steps, and which has then accepted all that it would.
fn filled(exhausted: Exhausted) -> Harness {
    let test = Harness::new(settings());
    let logs = TOPICS.map(|topic| test.create_with(topic, config()));
    for topic in [["deleted"; 14].as_slice(), &["kept"; 4]].concat() {
        while !produce(&test, topic) {
            test.run_for(SECOND);
        }
        test.run_for(SECOND / 10);
    }

    test.disk.exhaust(exhausted);
    let accepted = TOPICS.iter().cycle().take_while(|topic| produce(&test, topic)).count();
    assert!(accepted >= TOPICS.len(), "each log has records without a place in its files");
    test.run_for(2 * SECOND);

    assert!(test.dir.refuses_produce() && test.dir.memory_in_use() > 0);
    assert!(logs.iter().all(|log| log.acknowledged_end() == log.ends().log_end), "what was accepted is durable");
    test
}

fn restart(test: Harness) -> Harness {
    test.process.end();
    Harness::on(test.disk.kill(), settings()).expect("it starts on the full disk")
}

fn begin(deletion: Deletion, test: &Harness, end: Offset) {
    let Some(log) = test.dir.log(harness::topic_id("deleted"), 0) else { return };
    log.configure(config());
    log.learn_high_watermark(end);
    match deletion {
        Deletion::AllRecords => drop(log.advance_log_start(end)),
        Deletion::Log => drop(test.dir.delete_log(&log)),
        Deletion::Reset => drop(log.reset_to(end + 1)),
        Deletion::Retention => log.configure(LogConfig { retention_bytes: 0, ..config() }),
        Deletion::SomeRecords => drop(log.advance_log_start(end - 1)),
    }
}

/// The end offset and the batches of each of `TOPICS`.
type Written = [(Offset, Vec<u8>); 3];

fn written(test: &Harness) -> Written {
    TOPICS.map(|topic| (test.log(topic).ends().log_end, contents(&test.log(topic))))
}

/// Checks the records, and that the producer is known even if its records are gone.
fn check(test: &Harness, written: &Written, deletion: Option<Deletion>) {
    assert!(!test.dir.is_offline() && test.dir.faulty_ranges() == 0 && !test.dir.may_lack_logs());
    for (topic, (end, batches)) in TOPICS.into_iter().zip(written) {
        let deletion = deletion.filter(|_| topic == "deleted");
        let Some(log) = test.dir.log(harness::topic_id(topic), 0) else {
            assert_eq!(deletion, Some(Deletion::Log));
            continue;
        };
        if deletion == Some(Deletion::Reset) && log.ends().log_start > *end {
            continue;
        }

        let found = contents(&log);
        assert_eq!(log.ends().log_end, *end, "{topic}");
        assert_eq!(record::Batches::new(&found).count() as i64, *end - log.ends().log_start, "{topic}");
        assert!(batches.ends_with(&found) && (deletion.is_some() || found == *batches), "{topic}");
        assert!(append(&log, &batch_at(*end - 1)).unwrap().is_duplicate, "{topic}");
    }
}

fn check_freed(test: &Harness, deletion: Deletion) {
    let is_segment = |(path, _): &(String, u64)| path.contains("deleted-0") && path.ends_with(".log");
    let left: Vec<_> = test.disk.files().into_iter().filter(is_segment).collect();
    assert!(left.len() <= usize::from(deletion == Deletion::SomeRecords), "{left:?}");
}

fn check_resumes(test: Harness, written: &Written, deletion: Option<Deletion>) {
    test.disk.set_free_bytes(1 << 30);
    test.run_for(4 * SECOND);
    assert!(test.dir.admits(1) && test.dir.memory_in_use() == 0, "writes go on");
    test.dir.checkpoint();
    test.run_for(SECOND);
    test.process.end();

    let test = Harness::on(test.disk.durable_image(), settings()).unwrap();
    check(&test, written, deletion);
    test.process.end();
}

/// What a kill, a kill with a damaged checkpoint, and power losses leave of the disk.
fn crash_images(disk: &Disk, rng: &mut SeededRng) -> Vec<Disk> {
    let damaged = disk.fork().kill();
    damaged.rot(format!("{}/checkpoint-{}", harness::ROOT, rng.index(2)), 30, 1);
    let power_losses = disk.crash_fates(Tearing::At512, 3, rng).into_iter().map(|fates| disk.restart_with(&fates));
    power_losses.chain([disk.fork().kill(), damaged]).collect()
}

fn delete_with_crashes(deletion: Deletion) {
    for exhausted in [Exhausted::Both, Exhausted::Bytes, Exhausted::Inodes] {
        let test = filled(exhausted);
        let written = written(&test);
        let used_bytes = test.disk.used_bytes();
        begin(deletion, &test, written[0].0);

        let mut rng = SeededRng::new(1);
        let mut crashed_at = None;
        let deadline = test.process.now() + 8 * SECOND;
        while test.process.now() < deadline {
            if crashed_at.replace(test.disk.operations()) != crashed_at {
                for (index, image) in crash_images(&test.disk, &mut rng).into_iter().enumerate() {
                    println!("{exhausted:?}: image {index} of a crash at operation {crashed_at:?}");
                    let again = Harness::on(image, settings()).expect("it starts on the full disk");
                    check(&again, &written, Some(deletion));
                    begin(deletion, &again, written[0].0);
                    again.run_for(10 * SECOND);
                    check_freed(&again, deletion);
                    check_resumes(again, &written, Some(deletion));
                }
            }
            if !test.process.step_any() {
                test.process.set_now(test.process.next_timer().unwrap());
            }
        }

        check_freed(&test, deletion);
        assert!(test.disk.used_bytes() + 50_000 < used_bytes, "the removed files are closed");
        check_resumes(test, &written, Some(deletion));
    }
}

#[test]
fn retention_frees_space_with_a_crash_at_any_step() {
    delete_with_crashes(Deletion::Retention);
}

#[test]
fn deleting_some_records_frees_space_with_a_crash_at_any_step() {
    delete_with_crashes(Deletion::SomeRecords);
}

#[test]
fn deleting_all_records_frees_space_with_a_crash_at_any_step() {
    delete_with_crashes(Deletion::AllRecords);
}

#[test]
fn deleting_a_log_frees_space_with_a_crash_at_any_step() {
    delete_with_crashes(Deletion::Log);
}

#[test]
fn a_reset_frees_space_with_a_crash_at_any_step() {
    delete_with_crashes(Deletion::Reset);
}

#[test]
fn a_start_survives_a_crash_at_any_step() {
    let test = filled(Exhausted::Both);
    let written = written(&test);
    let mut rng = SeededRng::new(2);
    for step in 0.. {
        let disk = test.disk.fork().kill();
        disk.crash_at(disk.operations() + step);
        if Harness::on(disk.clone(), settings()).is_ok() {
            assert!(step > 5);
            break;
        }

        let again = Harness::on(disk.power_loss(&mut rng), settings()).unwrap();
        check(&again, &written, None);
        check_resumes(again, &written, None);
    }
}

#[test]
fn shutdowns_are_clean_and_take_less_than_two_seconds() {
    let mut test = filled(Exhausted::Both);
    let written = written(&test);
    for _ in 0..3 {
        test.dir.checkpoint();
        test.run_for(2 * SECOND);
        let began = test.process.now();
        test.close();
        assert!(test.process.now() - began < 2 * SECOND);

        test = restart(test);
        assert!(test.dir.properties().was_clean);
        check(&test, &written, None);
    }
}

#[test]
fn a_shutdown_gives_up_on_a_batch_that_no_journal_file_can_take() {
    let test = filled(Exhausted::Both);
    let written = written(&test);
    append(&test.log("kept"), &batch(0, 1, 200_000)).unwrap();
    drop(test.dir.close());
    test.run_for(7 * SECOND);

    assert!(test.dir.is_offline());
    check(&restart(test), &written, None);
}

#[test]
fn a_checkpoint_fits_however_much_the_state_has_grown_since_the_last() {
    let test = Harness::new(settings());
    let log = test.create("deleted");
    for producer in 0..1000 {
        append(&log, &sized_idempotent_batch(0, producer, 0, 8)).unwrap();
    }
    test.run();

    test.disk.exhaust(Exhausted::Both);
    begin(Deletion::AllRecords, &test, Offset(1000));
    test.run_for(2 * SECOND);
    test.dir.refresh_space();
    test.run_for(10 * SECOND);
    check_freed(&test, Deletion::AllRecords);
}

#[test]
fn deletions_that_free_nothing_do_not_use_up_the_journal() {
    let test = Harness::new(settings());
    let log = test.create("deleted");
    append(&log, &batch(0, 100, 8)).unwrap();
    test.run_for(2 * SECOND);

    // This batch cannot be written, so the journal is not recycled.
    test.disk.exhaust(Exhausted::Both);
    append(&test.create("new"), &batch(0, 1, 8)).unwrap();
    test.run_for(2 * SECOND);

    let refused = (1..100).filter(|start| test.wait(log.advance_log_start(Offset(*start))).is_err()).count();
    assert!(refused > 0 && test.dir.would_use_reserve(1));

    begin(Deletion::AllRecords, &test, Offset(100));
    test.run_for(10 * SECOND);
    check_freed(&test, Deletion::AllRecords);
}

#[test]
fn a_truncation_without_space_for_its_backup_changes_nothing_and_blocks_no_deletion() {
    let test = filled(Exhausted::Both);
    let written = written(&test);
    let end = written[0].0;
    assert_eq!(test.wait(test.log("deleted").truncate_and_set_aside(end - 1)), Err(TruncateError::Paused));
    check(&test, &written, None);

    begin(Deletion::SomeRecords, &test, end);
    test.run_for(4 * SECOND);
    check_freed(&test, Deletion::SomeRecords);
}

#[test]
fn a_segment_is_set_aside_although_its_new_name_finds_no_space() {
    let test = Harness::new(settings());
    let log = test.create_with("kept", config());
    append(&log, &batch_at(Offset(0))).unwrap();
    test.run_for(2 * SECOND);
    let expected = contents(&log);

    test.disk.inject(Fault::no_space(Call::Rename).on_path(".log"));
    assert_eq!(test.wait(log.reset_and_set_aside(Offset(5))), Ok(Offset(5)));
    let test = restart(test);
    assert!(test.disk.files().iter().any(|(path, _)| path.ends_with(".log.reserved")));
    assert_eq!((harness::set_aside(&test.disk), test.dir.set_aside_count()), (vec![expected], 1));
}

#[test]
fn a_preallocated_log_goes_on_for_many_cycles_of_its_journal() {
    let test =
        Harness::new(Settings { segment_preallocation_bytes: 1 << 20, checkpoint_bytes: 64 << 10, ..settings() });
    let log = test.create_with("metadata", config());
    for tag in 0..500 {
        if tag == 5 {
            test.disk.exhaust(Exhausted::Both);
        }
        let end = append(&log, &batch(tag, 1, 20)).unwrap().end;
        test.run_for(SECOND / 2);
        assert_eq!(log.acknowledged_end(), end);
    }

    let before = contents(&log);
    assert!(contents(&restart(test).log("metadata")) == before);
}

#[test]
fn lost_logs_are_remembered_and_their_files_are_kept() {
    let mut test = Harness::new(settings());
    append(&test.create("lost"), &batch(0, 1, 10)).unwrap();
    test.run_for(2 * SECOND);
    corruption_harness::remove(&test.disk, "lane/lane-00000");

    test.disk.exhaust(Exhausted::Both);
    for _ in 0..3 {
        test = restart(test);
        assert!(test.dir.may_lack_logs() && test.disk.real_path(Path::new("/data/may-lack-logs")).is_ok());
        test.run_for(2 * SECOND);
    }

    test.disk.set_free_bytes(1 << 30);
    assert_eq!(harness::set_aside(&restart(test).disk).len(), 1);
}

#[test]
fn a_list_of_kept_strays_that_cannot_be_written_keeps_all() {
    let kept = storage::KeptStray::default();
    for has_list in [false, true] {
        let test = Harness::new(settings());
        if has_list {
            test.dir.write_kept_strays(&[(1, kept)].into()).unwrap();
        }

        test.disk.exhaust(Exhausted::Both);
        test.dir.write_kept_strays(&[(1, kept), (2, kept)].into()).unwrap();
        assert!(Harness::on(test.disk.durable_image(), settings()).unwrap().dir.read_kept_strays().is_err());
    }
}

#[test]
fn the_broker_epoch_is_replaced() {
    let test = Harness::new(settings());
    for (epoch, has_relaxed_logs) in [(9, false), (1000, false), (1001, true)] {
        let wanted = BrokerEpoch { epoch, has_relaxed_logs };
        test.wait(test.dir.write_broker_epoch(wanted)).unwrap();
        assert_eq!(test.dir.read_broker_epoch(), Some(wanted));
        test.disk.exhaust(Exhausted::Both);
    }
}

#[test]
fn the_applied_metadata_is_recorded_on_a_full_disk() {
    let test = Harness::new(settings());
    test.dir.write_applied_metadata("topic 0\n").unwrap();
    test.disk.exhaust(Exhausted::Both);

    for lines in ["topic 1\n".repeat(1000), "topic 2\n".to_owned()] {
        assert!(test.dir.write_applied_metadata(&lines).unwrap());
        let restarted = Harness::on(test.disk.durable_image(), settings()).unwrap();
        assert_eq!(restarted.dir.read_applied_metadata().unwrap(), lines);
    }

    corruption_harness::flip(&test.disk, "applied-metadata", 20, 1);
    assert_eq!(test.dir.read_applied_metadata().unwrap(), "topic 0\n");
}

/// Memory cannot hold batches on both sides of a gap, and to go on without them would lose intact records.
#[test]
fn a_start_that_must_write_around_missing_records_names_its_remedy_and_loses_nothing() {
    let test = Harness::new(settings());
    let log = test.create_with("t", config());
    for _ in 0..5 {
        assert!(produce(&test, "t"));
        test.run();
    }
    assert_eq!(test.dir.counters().direct_writes, 1);

    test.process.end();
    let disk = test.disk.kill();
    env::disk::remove_dir_all(&disk, &log.directory()).unwrap();
    disk.exhaust(Exhausted::Both);
    let disk = disk.kill();
    let error = Harness::on(disk.clone(), settings()).err().unwrap().to_string();
    assert!(error.contains("Enlarge the volume or remove other programs' files"), "{error}");

    disk.set_free_bytes(1 << 30);
    let faulty = Harness::on(disk.kill(), settings()).unwrap().log("t").faulty_ranges();
    assert_eq!(faulty, [Offset(3)..Offset(4)]);
}
