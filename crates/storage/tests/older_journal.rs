//! Puts older copies of the journal and the checkpoints under newer segments. Recovery must report that, and keep every
//! record that the segments have.
use std::path::Path;
use std::time::Duration;

use env::sim::{Disk, SeededRng};
use env::{Disk as _, OpenOptions};
use record::Offset;
use storage::offline_inspection::Remedy;
use storage::{AppendError, LogConfig, Settings};

use crate::corruption_harness::{self, remove, verify};
use crate::harness::{Harness, append, batch, contents, contents_from, idempotent_batch};

const JOURNAL: &[&str] = &["lane/lane-00000"];
const WITH_CHECKPOINTS: &[&str] = &["lane/lane-00000", "checkpoint-0", "checkpoint-1"];
const DIRECT_VALUE_BYTES: usize = 10_000;

fn start(disk: Disk) -> Harness {
    Harness::on(disk, settings()).unwrap()
}

fn settings() -> Settings {
    Settings { journal_file_bytes: 256 << 10, ..corruption_harness::settings() }
}

fn killed(test: Harness) -> Disk {
    test.process.end();
    test.disk.kill()
}

/// Returns a restarted engine whose log has one record, and a copy of its disk.
fn with_backup() -> (Harness, Disk) {
    let test = start(Disk::new(1));
    append(&test.create("a"), &batch(0, 1, 100)).unwrap();
    test.close();
    let test = start(killed(test));
    let backup = test.disk.fork();
    (test, backup)
}

fn restore(disk: &Disk, backup: &Disk, files: &[&str]) {
    for path in files.iter().map(|file| Path::new("/data").join(file)) {
        env::disk::replace_file(disk, &path, &backup.visible(&path).unwrap()).unwrap();
    }
}

fn append_each(test: &Harness, value_sizes: &[usize]) {
    for value_bytes in value_sizes {
        append(&test.log("a"), &batch(1, 1, *value_bytes)).unwrap();
        test.run();
    }
}

fn accept_loss(disk: &Disk) {
    disk.open(Path::new("/data/accept-loss"), OpenOptions::CREATE_NEW).unwrap();
    disk.sync_dir(Path::new("/data")).unwrap();
}

fn assert_reported_and_kept(mut disk: Disk, expected: &[u8]) {
    assert!(verify(&disk).findings.iter().any(|finding| finding.remedy == Remedy::AcceptLoss));

    // The first start is killed before its checkpoint.
    for has_time in [false, true, true] {
        let test = start(disk);
        assert!(contents(&test.log("a")) == expected);
        assert!(matches!(append(&test.log("a"), &batch(2, 1, 10)), Err(AppendError::UnknownEnd { .. })));
        if has_time {
            test.run_for(Duration::from_secs(1));
        }
        disk = killed(test);
    }

    env::disk::replace_file(&disk, Path::new("/data/broker-epoch"), b"epoch=7\nrelaxed=false\n").unwrap();
    accept_loss(&disk);
    let test = start(disk);
    append_each(&test, &[10]);
    let test = start(killed(test));
    assert_eq!(test.dir.read_broker_epoch().map(|it| it.epoch), Some(-1), "its logs are not eligible");
    assert!(contents(&test.log("a")).starts_with(expected));
    assert_eq!(test.dir.faulty_ranges(), 0);
}

#[test]
fn the_number_of_the_last_commit_reveals_an_older_copy() {
    for files in [JOURNAL, WITH_CHECKPOINTS] {
        for value_bytes in [10, DIRECT_VALUE_BYTES] {
            let (test, backup) = with_backup();
            append_each(&test, &[value_bytes]);
            let expected = contents(&test.log("a"));
            if files == JOURNAL {
                test.run_for(Duration::from_secs(2));
            } else {
                test.close();
            }

            let disk = killed(test);
            restore(&disk, &backup, files);
            assert_reported_and_kept(disk, &expected);
        }
    }
}

#[test]
fn a_further_segment_or_an_index_reveals_an_older_copy() {
    for segment_bytes in [15_000, 1 << 20] {
        let (test, backup) = with_backup();
        test.log("a").configure(LogConfig { segment_bytes, ..LogConfig::default() });
        append_each(&test, &[DIRECT_VALUE_BYTES; 3]);
        let expected = contents(&test.log("a"));
        test.close();

        let disk = killed(test);
        restore(&disk, &backup, WITH_CHECKPOINTS);
        remove(&disk, "last-commit");
        assert_reported_and_kept(disk, &expected);
    }
}

#[test]
fn a_direct_write_without_its_commit_raises_no_alarm() {
    let (test, backup) = with_backup();
    for tag in 0..3 {
        append(&test.log("a"), &batch(tag, 1, DIRECT_VALUE_BYTES)).unwrap();
    }
    test.run();
    assert_eq!(test.dir.counters().direct_writes, 1);
    let disk = killed(test);
    restore(&disk, &backup, JOURNAL);

    let test = start(disk);
    test.close();
    let test = start(killed(test));
    assert_eq!((test.log("a").ends().log_end, test.dir.faulty_ranges()), (Offset(1), 0));
}

/// The small batches were only in the journal, so the segment has holes between the large ones.
#[test]
fn accept_loss_keeps_the_batches_between_holes() {
    let (test, _) = with_backup();
    for value_bytes in [10, DIRECT_VALUE_BYTES, 10, DIRECT_VALUE_BYTES] {
        append(&test.log("a"), &batch(1, 1, value_bytes)).unwrap();
        while test.process.step_named("committer") {}
    }
    let expected = contents_from(&test.log("a"), Offset(4));
    let disk = killed(test);
    remove(&disk, JOURNAL[0]);
    accept_loss(&disk);

    let test = start(disk);
    test.close();
    let test = start(killed(test));
    assert!(contents_from(&test.log("a"), Offset(4)) == expected);
    assert_eq!(test.log("a").faulty_ranges(), [Offset(1)..Offset(2), Offset(3)..Offset(4)]);
}

/// An earlier build records the unknown end without looking at the segment. Here the segment is hidden from that start.
#[test]
fn no_crash_after_accept_loss_gives_up_what_the_segment_has() {
    const SEGMENT: &[&str] = &["a-0.1/00000000000000000000.log"];

    for is_recorded in [false, true] {
        let (test, backup) = with_backup();
        append(&test.log("a"), &idempotent_batch(1, 7, 0)).unwrap();
        test.run_for(Duration::from_secs(2));
        let expected = contents_from(&test.log("a"), Offset(1));
        let mut image = killed(test);
        restore(&image, &backup, JOURNAL);
        if is_recorded {
            let newer = image.fork();
            restore(&image, &backup, SEGMENT);
            let test = start(image);
            test.close();
            image = killed(test);
            restore(&image, &newer, SEGMENT);
        }
        // The operator's copy is on the disk before the start.
        image.file_system(Path::new("/data")).unwrap().sync().unwrap();
        accept_loss(&image);

        for step in 0.. {
            let disk = image.fork().kill();
            disk.crash_at(disk.operations() + step);
            if let Ok(test) = Harness::on(disk.clone(), settings()) {
                drop(test.log("a").advance_log_start(Offset(1)));
                while test.process.step_named("committer") {}
                drop(append(&test.log("a"), &batch(2, 1, 10)));
                test.run_for(Duration::from_secs(2));
                test.process.end();
            }

            let test = start(disk.fork().power_loss(&mut SeededRng::new(step)));
            assert!(contents_from(&test.log("a"), Offset(1)).starts_with(&expected), "{is_recorded}, step {step}");
            assert!(append(&test.log("a"), &idempotent_batch(1, 7, 0)).unwrap().is_duplicate);
            test.process.end();
            if !disk.is_off() {
                break;
            }
        }
    }
}

/// Returns an engine whose log has two records and an unknown end, which no checkpoint has recorded yet.
fn with_unknown_end() -> Harness {
    let (test, backup) = with_backup();
    append_each(&test, &[100]);
    test.run_for(Duration::from_secs(2));
    let disk = killed(test);
    restore(&disk, &backup, JOURNAL);
    start(disk)
}

fn damage_last_record(test: &Harness) {
    let path = test.log("a").directory().join("00000000000000000000.log");
    test.disk.rot(&path, test.log("a").size_bytes() - 5, 1);
    let mut read = test.dir.read_cold(&test.log("a"), Offset(1), 1, Offset(2), true);
    while test.process.step_named("reader") {}
    assert!(read.try_recv().unwrap().is_err());
}

#[test]
fn a_new_log_start_or_faulty_range_does_not_make_an_unknown_end_known() {
    let changes: [fn(&Harness); 2] = [damage_last_record, |test| drop(test.log("a").advance_log_start(Offset(1)))];
    for change in changes {
        let test = with_unknown_end();
        change(&test);
        while test.process.step_named("committer") {}
        assert_eq!((test.dir.counters().commits, test.dir.counters().checkpoints), (1, 0));

        let test = start(killed(test));
        assert!(matches!(append(&test.log("a"), &batch(2, 1, 10)), Err(AppendError::UnknownEnd { .. })));
    }
}

#[test]
fn accept_loss_does_not_forget_the_damage_just_below_the_unknown_end() {
    let test = with_unknown_end();
    damage_last_record(&test);
    test.close();
    let disk = killed(test);
    accept_loss(&disk);

    let log = start(disk).log("a");
    assert!(log.is_faulty_at(Offset(1)) && !log.is_faulty_at(Offset(2)));
}
