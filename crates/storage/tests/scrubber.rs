//! Tests that damage which no client reads is found and reported: by the scrubber, the cleaner and `log verify`.
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use env::sim::disk::{Call, Fault};
use env::{Clock, Disk, OpenOptions};
use record::Offset;
use storage::segment::{FileKind, file_name};
use storage::{Log, LogConfig};

use crate::consumer::{self, CLIENT, MARKER, end, transactional};
use crate::corruption_harness::verify;
use crate::harness::{Harness, NOW, ROOT, append, batch, keyed_batch, settings};

const INTERVAL: Duration = Duration::from_secs(1000);

/// A log of batches of 10 kB, all in synced segments.
fn filled(test: &Harness, topic: &str, batches: u64, segment_bytes: u32) -> Arc<Log> {
    let log = test.create_with(topic, LogConfig { segment_bytes, ..LogConfig::default() });
    for tag in 0..batches {
        append(&log, &keyed_batch(tag, "key", Some(10_000))).unwrap();
        test.run();
    }
    test.dir.checkpoint();
    test.run_for(Duration::from_secs(2));
    log
}

fn segment(log: &Log, base: i64) -> PathBuf {
    log.directory().join(file_name(Offset(base), 0, FileKind::Log))
}

fn faulty(log: &Log) -> Vec<(i64, i64)> {
    log.faulty_ranges().iter().map(|range| (range.start.0, range.end.0)).collect()
}

/// Advances both clocks, and probes failed reads as a broker does.
fn pass_seconds(test: &Harness, seconds: u64) {
    for _ in 0..seconds {
        test.process.set_wall_ms(test.process.wall_ms() + 1000);
        test.dir.probe_failed_reads();
        test.run_for(Duration::from_secs(1));
    }
}

fn compact(log: &Log) {
    log.learn_high_watermark(log.ends().log_end);
    log.configure(LogConfig { compacts: true, ..LogConfig::default() });
}

#[test]
fn a_pass_is_spread_over_its_time_goes_on_after_a_restart_and_leaves_the_page_cache_alone() {
    let test = Harness::new(settings());
    let size_bytes = filled(&test, "a", 500, 1 << 30).size_bytes() + filled(&test, "b", 3, 1 << 30).size_bytes();
    let path = segment(&test.log("a"), 0);
    test.disk.evict(&path);
    test.dir.configure_scrubber(Some(INTERVAL));
    pass_seconds(&test, 300);
    let first_bytes = test.dir.counters().scrubbed_bytes;
    assert!((2 << 20..3 << 20).contains(&first_bytes), "{first_bytes}");

    let is_cached = |path: &Path, at| {
        test.disk.open(path, OpenOptions::READ).unwrap().read_cached_at(&mut [0], at).unwrap().is_some()
    };
    assert!(!(0..first_bytes).step_by(4096).any(|at| is_cached(&path, at)));

    test.close();
    let restarted = Harness::on(test.disk.kill(), settings()).unwrap();
    restarted.process.set_wall_ms(test.process.wall_ms());
    restarted.dir.configure_scrubber(Some(INTERVAL));
    pass_seconds(&restarted, 250);
    let counters = restarted.dir.counters();
    assert_eq!((counters.scrub_passes, first_bytes + counters.scrubbed_bytes), (1, size_bytes));
}

#[test]
fn a_flipped_bit_in_any_field_becomes_a_faulty_range() {
    // These are the base offset, the length, the leader epoch, the magic, the checksum and a record.
    for at in [7, 8, 15, 16, 18, 5000] {
        let test = Harness::new(settings());
        let log = filled(&test, "a", 11, 45_000);
        test.disk.rot(segment(&log, 4), at, 2);
        test.disk.rot(segment(&log, 8), 25_000, 1);
        test.dir.configure_scrubber(Some(INTERVAL));
        pass_seconds(&test, 1100);
        assert_eq!(faulty(&log), [(4, 5), (10, 11)], "byte {at}");
        assert_eq!(test.dir.counters().scrub_passes, 2);
    }
}

#[test]
fn strays_are_verified_too() {
    let test = Harness::new(settings());
    let log = filled(&test, "a", 3, 1 << 30);
    test.dir.keep_stray(&log);
    test.disk.rot(segment(&log, 0), 5000, 1);
    test.dir.configure_scrubber(Some(INTERVAL));
    pass_seconds(&test, 600);
    assert_eq!(faulty(&log), [(0, 1)]);
}

#[test]
fn damage_that_the_page_cache_hides_is_found() {
    let test = Harness::new(settings());
    let log = filled(&test, "a", 3, 1 << 30);
    test.disk.misdirect("/b-0.", segment(&log, 0), 1);
    filled(&test, "b", 1, 1 << 30);
    assert_eq!(crate::harness::contents(&log).len() as u64, log.size_bytes());

    test.dir.configure_scrubber(Some(INTERVAL));
    pass_seconds(&test, 600);
    assert_eq!(faulty(&log), [(0, 1)]);
}

#[test]
fn missing_and_short_files_are_noticed_soon_also_without_an_interval() {
    let test = Harness::new(settings());
    let log = filled(&test, "a", 11, 45_000);
    test.dir.configure_scrubber(None);
    test.disk.remove_file(&segment(&log, 0)).unwrap();
    test.disk.open(&segment(&log, 8), OpenOptions::WRITE).unwrap().set_len(15_000).unwrap();
    pass_seconds(&test, 16);
    assert_eq!(faulty(&log), [(0, 4), (9, 11)]);
}

#[test]
fn a_bad_sector_is_reported_and_holds_up_no_other_segment() {
    let test = Harness::new(settings());
    let log = filled(&test, "a", 11, 45_000);
    test.disk.inject(Fault::input_output(Call::Read).on_path("04.log").times(u64::MAX));
    test.disk.rot(segment(&log, 8), 5000, 1);
    test.dir.configure_scrubber(Some(INTERVAL));
    pass_seconds(&test, 600);
    assert_eq!(log.lasting_read_failure().map(|(offset, _)| offset), Some(Offset(4)));
    assert_eq!(faulty(&log), [(8, 9)]);
}

#[test]
fn a_truncation_under_the_scrubber_is_no_damage() {
    let test = Harness::new(settings());
    let log = filled(&test, "a", 250, 1 << 30);
    test.dir.configure_scrubber(Some(INTERVAL));
    pass_seconds(&test, 300);
    assert!(test.dir.counters().scrubbed_bytes > 0);

    test.wait(log.truncate_to(Offset(50))).unwrap();
    for tag in 0..40 {
        append(&log, &batch(tag, 3, 7000)).unwrap();
        test.run();
    }
    pass_seconds(&test, 300);
    assert_eq!(faulty(&log), []);
    assert_eq!(test.dir.counters().scrub_passes, 1);
}

#[test]
fn a_late_scrubber_is_reported_and_still_yields_to_producers() {
    let scrubbed_bytes = |has_producer: bool| {
        let test = Harness::new(settings());
        let log = filled(&test, "a", 600, 1 << 30);
        test.dir.configure_scrubber(Some(INTERVAL));
        pass_seconds(&test, 20);
        test.process.set_wall_ms(NOW.0 + 7_200_000);
        test.process.set_now(test.process.now() + Duration::from_secs(7200));
        assert!(test.dir.scrubber_notice().is_some());

        for tag in 0..60 {
            if has_producer {
                append(&log, &batch(tag, 1, 10)).unwrap();
            }
            test.run_for(Duration::from_millis(1));
        }
        let early_bytes = test.dir.counters().scrubbed_bytes;
        pass_seconds(&test, 2);
        assert_eq!(test.dir.scrubber_notice(), None);
        early_bytes
    };
    assert!(scrubbed_bytes(true) < scrubbed_bytes(false) / 2);
}

#[test]
fn damage_that_the_cleaner_finds_is_a_faulty_range_and_compaction_resumes_without_it() {
    let test = Harness::new(settings());
    let log = filled(&test, "a", 11, 45_000);
    test.disk.rot(segment(&log, 0), 15_000, 1);
    compact(&log);
    pass_seconds(&test, 60);
    assert_eq!(faulty(&log), [(1, 2)]);
    assert_eq!((test.dir.uncleanable_count(), test.dir.counters().compactions), (1, 0));

    test.wait(log.advance_log_start(Offset(2))).unwrap();
    pass_seconds(&test, 60);
    assert_eq!((test.dir.uncleanable_count(), test.dir.counters().compactions), (0, 1));
}

#[test]
fn a_read_error_of_the_cleaner_is_reported_and_retried_and_the_directory_stays_online() {
    let test = Harness::new(settings());
    let log = filled(&test, "a", 11, 45_000);
    test.disk.inject(Fault::input_output(Call::Read).on_path("04.log").times(10_000));
    compact(&log);
    pass_seconds(&test, 100);
    assert!(log.lasting_read_failure().is_some() && test.dir.uncleanable_notice().is_some());

    test.disk.clear_faults();
    pass_seconds(&test, 400);
    assert_eq!((test.dir.uncleanable_count(), test.dir.counters().compactions), (0, 1));
}

#[test]
fn a_cleaned_segment_whose_file_was_removed_replaces_nothing() {
    let test = Harness::new(settings());
    let log = filled(&test, "a", 11, 45_000);
    for _ in 0..3 {
        test.dir.checkpoint();
        pass_seconds(&test, 1);
    }
    let before = crate::harness::contents(&log);

    compact(&log);
    test.dir.compact();
    let cleaned = log.directory().join(file_name(Offset(0), 1, FileKind::Log));
    while test.disk.visible(&cleaned).is_none_or(|content| content.is_empty()) {
        assert!(test.process.step_any(), "the cleaner writes its file");
    }
    test.disk.remove_file(&cleaned).unwrap();
    pass_seconds(&test, 5);
    assert!(crate::harness::contents(&log) == before);
}

#[test]
fn a_very_large_batch_is_verified_in_parts() {
    let test = Harness::new(storage::Settings::default());
    let log = test.create("a");
    log.append_as_follower(&batch(1, 1, 17 << 20), NOW).unwrap();
    pass_seconds(&test, 2);
    let verify = || test.wait(log.verify_later(storage::VerifyCursor::at(Offset(0)))).unwrap().batches.len();
    assert_eq!(verify(), 1);

    test.disk.rot(segment(&log, 0), 17 << 20, 1);
    assert_eq!((verify(), faulty(&log)), (0, vec![(0, 1)]));
}

#[test]
fn log_verify_takes_unsynced_files_for_no_damage_but_the_marker_of_lost_logs() {
    let test = Harness::new(settings());
    let log = filled(&test, "a", 11, 45_000);
    test.close();
    let path = |kind| log.directory().join(file_name(Offset(4), 0, kind));
    test.disk.open(&path(FileKind::ProducerSnapshot), OpenOptions::CREATE_NEW).unwrap();
    test.disk.rot(path(FileKind::OffsetIndex), 7, 1);
    let verdicts = || verify(&test.disk).findings.iter().map(|finding| finding.is_damage()).collect::<Vec<_>>();
    assert_eq!(verdicts(), [false, false]);

    test.disk.open(&Path::new(ROOT).join("may-lack-logs"), OpenOptions::CREATE_NEW).unwrap();
    assert_eq!(verdicts(), [false, false, true]);
}

#[test]
fn a_verification_tells_the_outcome_of_each_batch_whose_transaction_has_ended() {
    let test = Harness::new(settings());
    let log = test.create("a");
    let write = |id, epoch| consumer::append(&log, transactional(id, epoch, 0, None, Some(b"value")), CLIENT).unwrap();
    let finish = |id, epoch, commits| consumer::append(&log, end(id, epoch, commits), MARKER).unwrap();
    write(1, 0);
    write(2, 0);
    finish(1, 1, true);
    write(1, 1);
    finish(2, 1, false);
    finish(1, 2, false);
    write(2, 1);
    finish(2, 2, true);
    write(1, 2);
    pass_seconds(&test, 2);
    log.learn_high_watermark(Offset(9));

    let step = test.wait(log.verify_later(storage::VerifyCursor::at(Offset(0)))).unwrap();
    let outcomes = step.batches.iter().filter_map(|batch| Some((batch.offsets.start.0, batch.is_aborted?)));
    assert_eq!(outcomes.collect::<Vec<_>>(), [(0, false), (1, true), (3, true), (6, false)]);
    assert_eq!(step.batches.len(), 9);
}
