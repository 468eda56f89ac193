//! Flips bits in the files and truncates them. The engine must start, and either serve the original data or report the
//! lost range. It must never return wrong bytes or silently shorten a log.
//!
//! By default a sample is tested, seeded by `OTTLA_DAMAGE_SEED`. `OTTLA_DAMAGE=all` flips every bit and tries every
//! length of every file; `OTTLA_DAMAGE=3/8` runs the third of eight parts of that.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use env::sim::{Disk, SeededRng};
use env::{Disk as _, OpenOptions};
use record::{Batches, Offset, Timestamp};
use storage::{AppendError, ReadError, Settings};

use crate::corruption_harness::{self, Image, Outcome, OutcomeCounts};
use crate::harness::{self, Harness, append, batch};

/// One in this many bits is flipped, unless `OTTLA_DAMAGE` is set.
const BITS_SAMPLED: u64 = 190;
/// One in this many file lengths is tried, unless `OTTLA_DAMAGE` is set.
const LENGTHS_SAMPLED: u64 = 80;

/// Parses `OTTLA_DAMAGE` into a zero-based part and the number of parts.
fn asked_part() -> Option<(u64, u64)> {
    let asked = std::env::var("OTTLA_DAMAGE").ok()?;
    let (part, parts) = if asked == "all" { ("1", "1") } else { asked.split_once('/').expect("all, or a part as 3/8") };
    let (part, parts): (u64, u64) = (part.parse().expect("a number"), parts.parse().expect("a number"));
    assert!((1..=parts).contains(&part), "{asked}");
    Some((part - 1, parts))
}

/// Whether to test this case: with a probability of 1 in `one_of`, or as `OTTLA_DAMAGE` selects.
fn is_drawn(number: u64, chance: &mut SeededRng, one_of: u64) -> bool {
    match asked_part() {
        Some((part, parts)) => number % parts == part,
        None => chance.index(one_of as usize) == 0,
    }
}

fn chance() -> SeededRng {
    let seed = std::env::var("OTTLA_DAMAGE_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(7);
    println!("seed {seed}");
    SeededRng::new(seed)
}

fn flip_bits(image: &Image) {
    let (mut counts, mut chance) = (OutcomeCounts::default(), chance());
    for (path, content) in image.files() {
        let bits = content.len() as u64 * 8;
        for bit in (0..bits).filter(|bit| image.means_something(&path, &content, bit / 8)) {
            if is_drawn(bit, &mut chance, BITS_SAMPLED) {
                flip_bit(image, &mut counts, &path, bit);
            }
        }
    }
    println!("{}: {counts}", image.name);
    counts.assert_started(&["meta.properties"]);
    counts.assert_marked();
}

/// Flips one bit, counted from the start of the file, and checks recovery.
fn flip_bit(image: &Image, counts: &mut OutcomeCounts, path: &str, bit: u64) {
    let (at, bit) = (bit / 8, bit % 8);
    let what = format!("{}: bit {bit} of byte {at} of {path}", image.name);
    counts.count(
        path,
        with_label(&what, || image.check_recovery(|disk| corruption_harness::flip(disk, path, at, 1 << bit))),
    );
}

fn cut_files(image: &Image) {
    let (mut counts, mut chance) = (OutcomeCounts::default(), chance());
    for (path, content) in image.files() {
        let len = content.len() as u64;
        let always = [0, 1, len / 2, len.saturating_sub(1), len.saturating_sub(4096)];
        for length in 0..len {
            if always.contains(&length) || is_drawn(length, &mut chance, LENGTHS_SAMPLED) {
                let what = format!("{}: {path} cut to {length} of {len}", image.name);
                counts.count(
                    &path,
                    with_label(&what, || image.check_recovery(|disk| corruption_harness::cut(disk, &path, length))),
                );
            }
        }
    }
    println!("{}: {counts}", image.name);
    counts.assert_started(&["meta.properties"]);
    counts.assert_marked();
}

#[test]
fn any_flipped_bit_after_a_shutdown_is_survived_or_reported() {
    flip_bits(&Image::stopped());
}

#[test]
fn any_flipped_bit_after_a_kill_is_survived_or_reported() {
    flip_bits(&Image::killed());
}

#[test]
fn any_truncated_file_after_a_shutdown_is_survived_or_reported() {
    cut_files(&Image::stopped());
}

#[test]
fn any_truncated_file_after_a_kill_is_survived_or_reported() {
    cut_files(&Image::killed());
}

/// If a journal record fails its checksum, even its kind may be corrupt, so recovery must not rely on it.
#[test]
fn any_flipped_bit_in_the_kind_of_a_record_is_survived_or_reported() {
    const KIND_AT: u64 = 512 + 8;
    let image = Image::killed();
    let mut counts = OutcomeCounts::default();
    for (path, content) in image.files().into_iter().filter(|(path, _)| path.starts_with("lane/lane-")) {
        let kinds = (KIND_AT..content.len() as u64).step_by(4096).filter(|at| content[*at as usize] != 0);
        kinds.flat_map(|at| at * 8..at * 8 + 8).for_each(|bit| flip_bit(&image, &mut counts, &path, bit));
    }
    println!("{}: {counts}", image.name);
    counts.assert_marked();
}

/// A flipped bit may turn a journal record's log id into that of another log with the same end offset.
#[test]
fn any_flipped_bit_in_a_commit_of_several_logs_is_survived_or_reported() {
    let image = Image::killed();
    let mut counts = OutcomeCounts::default();
    let (path, content) = image.files().into_iter().find(|(path, _)| path == "lane/lane-00000").unwrap();
    let of_commit = |at: &usize| content[*at..].starts_with(b"OTTLAGRP");
    let commits: Vec<usize> = (0..content.len()).step_by(4096).filter(of_commit).collect();
    for commit in commits {
        let size = u64::from_be_bytes(content[commit + 32..commit + 40].try_into().unwrap()) as usize;
        // Flips enough bits of the journal commit to include its first few records.
        for bit in (commit + 512) * 8..(commit + size.min(1100)) * 8 {
            flip_bit(&image, &mut counts, &path, bit as u64);
        }
    }
    println!("{}: {counts}", image.name);
    counts.assert_marked();
}

/// A bad sector can cover the end of one log's journal record and the beginning of another's.
#[test]
fn damage_across_two_records_of_a_commit_is_survived_or_reported() {
    let image = Image::killed();
    let mut counts = OutcomeCounts::default();
    for (path, content) in image.files().into_iter().filter(|(path, _)| path.starts_with("lane/lane-")) {
        let u32_at = |at: usize| u32::from_be_bytes(content[at..at + 4].try_into().unwrap()) as usize;
        for commit in (0..content.len()).step_by(4096).filter(|at| content[*at..].starts_with(b"OTTLAGRP")) {
            let mut record = commit + 512;
            for _ in 1..u32_at(commit + 12) {
                let end = record + u32_at(record + 4);
                record = end.next_multiple_of(8);
                let damage = |disk: &_| {
                    (end - 2..record + 24).for_each(|at| corruption_harness::flip(disk, &path, at as u64, 0x5a));
                };
                counts.count(&path, with_label(&format!("byte {end} of {path}"), || image.check_recovery(damage)));
            }
        }
    }
    counts.assert_marked();
}

/// The CRC does not cover the leader epoch, and for an unsynced `durability=relaxed` log only the files have it.
#[test]
fn any_flipped_bit_in_the_first_leader_epoch_of_a_log_is_survived_or_reported() {
    let image = Image::killed();
    let mut counts = OutcomeCounts::default();
    for (path, _) in image.files().into_iter().filter(|(path, content)| path.ends_with(".log") && content.len() > 16) {
        (12 * 8..16 * 8).for_each(|bit| flip_bit(&image, &mut counts, &path, bit));
    }
    println!("{}: {counts}", image.name);
    counts.assert_marked();
}

#[test]
fn any_missing_file_is_survived_or_reported() {
    for image in [Image::stopped(), Image::killed()] {
        let mut counts = OutcomeCounts::default();
        for (path, _) in image.files() {
            let what = format!("{}: without {path}", image.name);
            counts.count(
                &path,
                with_label(&what, || image.check_recovery(|disk| corruption_harness::remove(disk, &path))),
            );
        }
        println!("{}: {counts}", image.name);
        counts.assert_started(&["meta.properties"]);
        counts.assert_marked();
    }
}

/// Losing the last journal file leaves no gap in the file numbers, but must be detected. One case creates that file
/// ahead of time, the other only when a commit needs it.
#[test]
fn the_last_file_of_the_journal_is_missed() {
    for (journal_bytes_max, value_bytes) in [(64 << 10, 5000), (32 << 10, 40_000)] {
        let settings = Settings { journal_bytes_max, direct_bytes: usize::MAX, ..corruption_harness::settings() };
        let test = Harness::on(Disk::new(1), settings.clone()).unwrap();
        test.create("a");
        let mut batches = 0;
        let is_in_second = |disk: &Disk| {
            let content = disk.visible(format!("{}/lane/lane-00001", harness::ROOT));
            content.is_some_and(|content| content.starts_with(b"OTTLAGRP"))
        };
        while !is_in_second(&test.disk) {
            append(&test.log("a"), &batch(batches, 1, if batches == 0 { 100 } else { value_bytes })).unwrap();
            test.run();
            batches += 1;
            assert!(batches < 10, "{journal_bytes_max}: the second file is never used");
        }
        let disk = test.disk.kill().durable_image();
        let test = Harness::on(disk.fork().kill(), settings.clone()).unwrap();
        assert_eq!(Batches::new(&harness::contents(&test.log("a"))).count() as u64, batches);
        test.process.end();

        corruption_harness::remove(&disk, "lane/lane-00001");
        let report = corruption_harness::verify(&disk);
        assert!(report.findings.iter().any(|finding| finding.is_damage()), "{journal_bytes_max}: {report:?}");
        let test = Harness::on(disk, settings.clone()).unwrap();
        let appended = append(&test.log("a"), &batch(99, 1, 10));
        assert!(matches!(appended, Err(AppendError::UnknownEnd { .. })), "{journal_bytes_max}: {appended:?}");
        test.run_for(Duration::from_secs(2));
        test.dir.checkpoint();
        test.run_for(Duration::from_millis(20));
        test.process.end();
        let test = Harness::on(test.disk.kill(), settings).unwrap();
        assert!(append(&test.log("a"), &batch(99, 1, 10)).is_err(), "not by starting again");
        test.process.end();
    }
}

/// After a shutdown that leaves data in the journal, recovery replays the truncation. That must not remove the mark of
/// damaged offsets that were found later and are in the checkpoint.
#[test]
fn a_faulty_range_found_after_a_truncation_survives_the_next_recovery() {
    let settings =
        Settings { journal_file_bytes: 1 << 20, journal_bytes_max: 16 << 20, ..corruption_harness::settings() };
    let test = Harness::new(settings.clone());
    let log = test.create("a");
    for tag in 0..8 {
        append(&log, &batch(tag, 1, 1000)).unwrap();
    }
    assert_eq!(test.wait(log.truncate_to(Offset(2))), Ok(Offset(2)));
    for tag in 0..8 {
        append(&log, &batch(tag, 1, 1000)).unwrap();
    }
    test.run_for(Duration::from_secs(2));
    test.disk.rot(log.directory().join("00000000000000000000.log"), 5 * 1100, 1);
    let read = test.wait(test.dir.read_cold(&log, Offset(0), 1 << 20, Offset(10), true));
    assert!(read.is_ok(), "up to the damage");
    let marks = log.faulty_ranges();
    assert_eq!(marks.len(), 1, "{marks:?}");
    for number in 0..200 {
        append(&test.create(&format!("t{number}")), &batch(number, 1, 10)).unwrap();
    }
    test.close();
    let test = Harness::on(test.disk.kill(), settings).unwrap();
    assert!(test.dir.properties().was_clean);
    assert_eq!(test.log("a").faulty_ranges(), marks);
}

/// A future log inherits producer state when it replaces the current log. Its own batches cannot restore that state.
#[test]
fn what_a_log_was_told_of_producers_is_durable_when_either_checkpoint_has_it() {
    let source = Harness::new(corruption_harness::settings());
    let whole = source.create("a");
    append(&whole, &harness::idempotent_batch(1, 7, 0)).unwrap();
    append(&whole, &batch(2, 1, 10)).unwrap();
    let test = Harness::new(corruption_harness::settings());
    let log = test.create("a");
    let left = Bytes::from(harness::contents_from(&whole, Offset(1)));
    log.append_as_follower(&left, Timestamp(0)).unwrap();
    test.run();
    assert!(log.active_producers().is_empty(), "compaction has taken the first batch");

    log.inherit_producers_of(&whole);
    assert!(!log.has_durable_producers());
    let before = test.dir.counters().checkpoints;
    test.run();
    assert!(log.has_durable_producers());
    assert_eq!(test.dir.counters().checkpoints - before, 2);
    log.inherit_producers_of(&whole);
    assert!(log.has_durable_producers(), "it knew");
    for damaged in [None, Some("checkpoint-0"), Some("checkpoint-1")] {
        let disk = test.disk.fork().power_loss(&mut SeededRng::new(1));
        if let Some(checkpoint) = damaged {
            corruption_harness::flip(&disk, checkpoint, 100, 1);
        }
        let test = Harness::on(disk, corruption_harness::settings()).unwrap();
        assert_eq!(test.log("a").active_producers(), whole.active_producers(), "{damaged:?} damaged");
    }
}

#[test]
fn what_others_put_into_a_directory_does_no_harm() {
    for image in [Image::stopped(), Image::killed()] {
        for plant in corruption_harness::FOREIGN_FILES {
            let what = format!("{}: with {}", image.name, plant.path);
            let outcome = with_label(&what, || image.check_recovery(|disk| corruption_harness::plant(disk, plant)));
            // A foreign file named like a journal file looks like a truncated one that may have held the next commit.
            let may_be_journal = plant.path.starts_with("lane/lane-") && !plant.path.ends_with(".new");
            assert!(outcome == Outcome::Intact || may_be_journal && outcome == Outcome::Marked, "{what}: {outcome:?}");
        }
    }
}

#[test]
fn verify_finds_nothing_where_nothing_is_wrong_and_changes_nothing() {
    for image in [Image::stopped(), Image::killed()] {
        let disk = image.copy();
        let report = corruption_harness::verify(&disk);
        assert_eq!(report.findings, [], "{}", image.name);
        assert!(
            report.logs.len() >= 4 && report.logs.iter().all(|log| log.batches > 0 || log.journal_bytes > 0),
            "{report:?}"
        );
        assert!(image.is_as_it_was(&disk), "{}", image.name);
        let test = corruption_harness::open(disk.clone()).unwrap();
        let found = storage::offline_inspection::lock(&disk, Path::new(harness::ROOT));
        assert!(matches!(found, Err(storage::OpenError::Locked { .. })), "a broker runs");
        test.process.end();
    }
}

#[test]
fn verify_reports_a_flipped_bit_of_a_batch_with_file_and_range() {
    let image = Image::stopped();
    let files = image.files();
    let (path, _) = files.iter().find(|(path, content)| path.ends_with(".log") && content.len() > 500).unwrap();
    let disk = image.copy();
    corruption_harness::flip(&disk, path, 200, 1);
    let report = corruption_harness::verify(&disk);
    let [finding] = &report.findings[..] else { panic!("{:?}", report.findings) };
    assert!(finding.path.ends_with(path) && finding.reason.starts_with("checksum "), "{finding:?}");
    assert!(finding.positions.as_ref().unwrap().contains(&200), "{finding:?}");
    assert!(finding.is_damage() && finding.log.is_some() && finding.offsets.is_some(), "{finding:?}");
}

/// Runs `check_recovery`, and prints `what` if it panics.
fn with_label(what: &str, check_recovery: impl FnOnce() -> Outcome) -> Outcome {
    match catch_unwind(AssertUnwindSafe(check_recovery)) {
        Ok(outcome) => outcome,
        Err(panic) => {
            eprintln!("{what}");
            std::panic::resume_unwind(panic)
        }
    }
}

#[test]
fn a_log_that_may_have_lost_its_end_takes_nothing_until_somebody_accepts_that() {
    let image = Image::killed();
    let disk = image.copy();
    // All journal files are emptied, so the latest commits are unknown.
    for (path, _) in image.files().iter().filter(|(path, _)| path.starts_with("lane/")) {
        corruption_harness::cut(&disk, path, 0);
    }
    let test = corruption_harness::open(disk).unwrap();
    let log = test.log("b");
    let end = log.ends().log_end;
    assert!(matches!(append(&log, &batch(1, 1, 10)), Err(AppendError::UnknownEnd { end: at }) if at == end));
    assert!(matches!(log.read(end, 100, end, true), Err(ReadError::Faulty { .. })));
    let before = harness::contents(&log);
    assert!(!before.is_empty());
    test.dir.checkpoint();
    test.run_for(Duration::from_secs(2));
    test.process.end();

    let test = corruption_harness::open(test.disk.kill()).unwrap();
    assert!(append(&test.log("b"), &batch(1, 1, 10)).is_err(), "not by starting again");
    test.process.end();
    let disk = test.disk.kill();
    let accept = Path::new(harness::ROOT).join("accept-loss");
    disk.open(&accept, OpenOptions::CREATE_NEW).unwrap();
    let test = corruption_harness::open(disk).unwrap();
    assert_eq!(append(&test.log("b"), &batch(1, 1, 10)).unwrap().base_offset, end);
    assert_eq!(test.dir.faulty_ranges(), 0);
    test.run_for(Duration::from_secs(2));
    assert!(test.disk.open(&accept, OpenOptions::READ).is_err(), "it is gone");
    test.process.end();
    let test = corruption_harness::open(test.disk.kill()).unwrap();
    assert_eq!(append(&test.log("b"), &batch(2, 1, 10)).unwrap().base_offset, end + 1);
    test.process.end();
}

#[test]
fn the_recovery_check_notices_a_missing_batch() {
    let image = Image::killed();
    let outcome = image.check_recovery(|_| {});
    assert_eq!(outcome, Outcome::Intact);
    let lost = catch_unwind(AssertUnwindSafe(|| image.without_a_batch().check_recovery(|_| {})));
    assert!(lost.is_err(), "a log that is shorter than it must be goes unnoticed");
}
