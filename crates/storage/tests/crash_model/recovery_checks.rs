//! Crashes the engine, recovers it, and checks the recovered logs against the model.
use env::Disk as _;
use env::sim::disk::Exhausted;
use env::sim::{Disk, SeededRng};
use record::Offset;
use storage::OpenError;

use super::model::{LogModel, Model, Tiered, as_sent};
use super::{Bounds, Report, TEARING, contents, open};
use crate::harness::{self, Harness, append};

/// Recovers and checks the disk states that a kill or a power loss could leave at this moment.
pub fn crash(test: &Harness, model: &Model, label: &str, bounds: &Bounds, chance: &mut SeededRng, report: &mut Report) {
    report.crash_points += 1;
    let killed = test.disk.fork().kill();
    without_a_checkpoint(&killed, model, label, chance.index(2), report);
    recover(killed, model, true, label, bounds, chance, report);
    for fates in test.disk.crash_fates(TEARING, bounds.outcomes_max, chance) {
        let image = test.disk.restart_with(&fates);
        recover(image, model, false, label, bounds, chance, report);
    }
}

/// Corrupts one checkpoint and, after a restart, the other. Nothing may be lost, since recovery writes a new one.
fn without_a_checkpoint(killed: &Disk, model: &Model, label: &str, which: usize, report: &mut Report) {
    if model.is_full() {
        return; // A full disk has no space for a new checkpoint.
    }
    report.recoveries += 1;
    let case = || format!("{label}, kill, checkpoint {which} rotten");
    let image = killed.fork().kill();
    destroy_checkpoint(&image, which);
    let test = opened(image, &case);
    check_logs(&test, model, true, &case);
    test.run_for(std::time::Duration::from_millis(20));
    let image = test.disk.kill();
    test.process.end();
    destroy_checkpoint(&image, 1 - which);
    let test = opened(image, &case);
    check_logs(&test, model, true, &case);
    test.process.end();
}

fn destroy_checkpoint(disk: &Disk, which: usize) {
    let path = format!("{}/checkpoint-{which}", harness::ROOT);
    let file = disk.open(path.as_ref(), env::OpenOptions::WRITE).unwrap();
    file.write_all_at(&[std::io::IoSlice::new(&[0x55; 40])], 8).unwrap();
    file.sync_data().unwrap();
}

#[allow(clippy::too_many_arguments)]
fn recover(
    image: Disk,
    model: &Model,
    keeps_page_cache: bool,
    label: &str,
    bounds: &Bounds,
    chance: &mut SeededRng,
    report: &mut Report,
) {
    let case = || format!("{label}, {}", if keeps_page_cache { "kill" } else { "power loss" });
    let image =
        if model.is_full() { started_on_full_disk(image, model, keeps_page_cache, &case, report) } else { image };
    for _ in 0..bounds.second_crashes {
        report.crashes_inside_recovery += 1;
        let (second, lives) = crash_inside_recovery(&image, chance);
        if let Some(second) = second {
            let test = opened(second, &case);
            report.recoveries += 1;
            check_logs(&test, model, keeps_page_cache && lives, &case);
            test.process.end();
        }
    }
    report.recoveries += 1;
    let test = opened(image, &case);
    check_logs(&test, model, keeps_page_cache, &case);
    if chance.index(3) == 0 {
        // Data that recovery has made readable must survive the next power loss.
        let published = published(&test);
        let again = opened(test.disk.durable_image(), &case);
        assert!(self::published(&again) == published, "{}: published and lost", case());
        again.process.end();
    } else {
        check_appends_continue(&test, model, &case);
    }
    test.process.end();
}

/// Recovers on a full disk, which must lose nothing. Returns the disk with its space restored.
fn started_on_full_disk(
    image: Disk,
    model: &Model,
    keeps_page_cache: bool,
    case: &dyn Fn() -> String,
    report: &mut Report,
) -> Disk {
    report.recoveries += 1;
    image.exhaust(Exhausted::Both);
    match open(image.clone(), image.operations().is_multiple_of(2)) {
        Ok(test) => {
            check_logs(&test, model, keeps_page_cache, case);
            test.process.end();
        }
        // The model appends without asking for admission, so it can use up the reserve of its tiny journal.
        Err(OpenError::Io { path, .. }) if path.contains("/lane/") => {}
        Err(error) => panic!("{}: {error}", case()),
    }
    let image = image.kill();
    image.set_free_bytes(1 << 30);
    image
}

fn opened(image: Disk, case: &dyn Fn() -> String) -> Harness {
    // About half of the recoveries run with no memory budget.
    let has_memory = image.operations().is_multiple_of(2);
    let test = open(image.clone(), has_memory).unwrap_or_else(|error| {
        super::show_journal(&image);
        panic!("{}: {error}", case())
    });
    if test.dir.faulty_ranges() > 0 || test.dir.may_lack_logs() {
        super::show_journal(&image);
        panic!("{}: damage was found on a healthy disk", case());
    }
    test
}

/// Simulates a power loss or kill at a random disk call of recovery. Returns `None` if recovery finished first.
fn crash_inside_recovery(image: &Disk, chance: &mut SeededRng) -> (Option<Disk>, bool) {
    let disk = image.fork();
    disk.crash_at(disk.operations() + chance.in_range(0..24));
    match open(disk.clone(), chance.happens(0.5)) {
        Ok(test) => {
            test.process.end();
            (None, true)
        }
        Err(OpenError::Io { .. } | OpenError::Segment(_) | OpenError::Journal { .. } | OpenError::Meta(_)) => {
            let lives = chance.happens(0.5);
            let next = if lives { disk.kill() } else { disk.power_loss(chance) };
            (Some(next), lives)
        }
        Err(error) => panic!("a crash inside recovery: {error}"),
    }
}

fn published(test: &Harness) -> Vec<(String, Offset, Vec<u8>)> {
    test.dir.logs().iter().map(|log| (log.name().topic.to_string(), log.ends().log_start, contents(log))).collect()
}

fn check_logs(test: &Harness, model: &Model, keeps_page_cache: bool, case: &dyn Fn() -> String) {
    for (topic, log_model) in &model.logs {
        let log = test.dir.log(harness::topic_id(topic), 0);
        let required = log_model.required(keeps_page_cache);
        let Some(log) = log else {
            let may_be_gone = log_model.deletion.is_some() || required == 0;
            assert!(may_be_gone, "{}: log {topic} is gone, with {required} batches acknowledged", case());
            continue;
        };
        assert!(!log_model.is_deleted, "{}: log {topic} was deleted and is back", case());
        let log_model = log_model.as_found(&log);
        let required = log_model.required(keeps_page_cache);
        check_log(&log, &log_model, required, topic, case);
        assert!(!log.is_tiered() || test.dir.properties().format == 3, "{}: older builds misread {log:?}", case());
        check_set_aside(test, &log, &log_model, required, case);
    }
    for log in test.dir.logs() {
        assert!(model.logs.contains_key(&*log.name().topic), "{}: nobody made {:?}", case(), log);
    }
}

fn check_log(log: &storage::Log, model: &LogModel, required: usize, topic: &str, case: &dyn Fn() -> String) {
    let ends = log.ends();
    let tiered = Tiered { start: log.is_tiered().then_some(ends.tiered_start), unstable: log.first_unstable_offset() };
    let (start, expected) = ((ends.log_start, tiered), (model.log_start, model.tiered));
    let asked_start = model.log_start_move.as_ref().map(|asked| (asked.what, model.tiered_after));
    assert!(
        start == expected || Some(start) == asked_start,
        "{}: log {topic} starts at {start:?}, not {expected:?}",
        case()
    );
    let has_epochs = ends.tiered_start == ends.log_start || log.epoch_at(ends.tiered_start).is_some();
    assert!(has_epochs, "{}: log {topic} has lost the leader epochs of its tiered records", case());
    assert_eq!(ends.durable_end, ends.log_end, "{}: log {topic} is not durable after recovery", case());
    let found = model.count_at(ends.log_end);
    let boundary = found.checked_sub(1).map_or(Offset(0), |last| model.ends[last]);
    let expected_end = boundary.max(ends.log_start);
    assert_eq!(ends.log_end, expected_end, "{}: log {topic} ends at no batch of {:?}", case(), model.ends);
    let cut = model.truncation.as_ref().map(|asked| model.count_at(asked.what));
    let is_enough = found >= required || cut.is_some_and(|cut| found == cut);
    assert!(is_enough, "{}: log {topic} has {found} batches, {required} were acknowledged", case());
    let first = model.ends.partition_point(|end| *end <= ends.log_start);
    let held = contents(log);
    let kept = record::Batches::new(&held).count();
    let from = found.checked_sub(kept).unwrap_or_else(|| panic!("{}: log {topic} holds too many batches", case()));
    let first = first.min(found);
    // All records share one key, so compaction keeps only the last cleaned batch and those after it.
    let is_compacted = first < from && from < model.compactable;
    assert!(from == first || is_compacted, "{}: log {topic} begins with batch {from} of {found}", case());
    assert!(held == model.batches[from..found].concat(), "{}: log {topic} holds other bytes than appended", case());
}

/// Checks that committed batches removed by a partial or full truncation are backed up in `set-aside/`.
fn check_set_aside(test: &Harness, log: &storage::Log, model: &LogModel, required: usize, case: &dyn Fn() -> String) {
    let end = log.ends().log_end;
    assert!(log.high_watermark_learned() <= end, "{}: more is committed than {log:?} holds", case());
    let found = model.count_at(end);
    let is_cut = model.sets_aside && required > found;
    let taken = if is_cut { &model.batches[found..] } else { &[] };
    let all: Vec<_> = model.set_aside.iter().chain(taken).collect();
    if !all.is_empty() {
        let aside = harness::set_aside(&test.disk);
        let missing = all.iter().filter(|batch| !aside.contains(&batch.to_vec())).count();
        assert!(missing == 0, "{}: {missing} committed batches of {log:?} are not set aside", case());
    }
}

/// Checks that the recovered logs detect duplicates and accept each producer's next batch.
fn check_appends_continue(test: &Harness, model: &Model, case: &dyn Fn() -> String) {
    test.run(); // A log whose truncation was interrupted needs a moment before it accepts appends.
    for log in test.dir.logs() {
        let log_model = &model.logs[&*log.name().topic].as_found(&log);
        let found = log_model.count_at(log.ends().log_end);
        if found > 0 {
            let again = append(&log, &as_sent(&log_model.batches[found - 1]));
            let again = again.unwrap_or_else(|error| panic!("{}: the newest batch again: {error}", case()));
            assert!(again.is_duplicate, "{}: a duplicate was appended to {:?}", case(), log);
            assert_eq!(again.end, log_model.ends[found - 1], "{}: another original", case());
        }
        let sequence = found.checked_sub(1).map_or(0, |last| log_model.sequences[last] + 1);
        let next = harness::sized_idempotent_batch(999, 7, sequence, 30);
        let appended = append(&log, &next);
        let appended = appended.unwrap_or_else(|error| panic!("{}: the next batch: {error}", case()));
        assert_eq!(appended.base_offset, log.ends().log_end - 1, "{}: at a wrong place", case());
    }
    test.run_for(std::time::Duration::from_secs(2));
    assert_eq!(test.dir.memory_in_use(), 0, "{}: a tail is not written", case());
    let before = published(test);
    assert!(test.dir.logs().iter().all(|log| log.acknowledged_end() == log.ends().log_end), "{}: stuck", case());
    let again = opened(test.disk.durable_image(), case);
    assert!(published(&again) == before, "{}: acknowledged after a recovery and lost", case());
    again.process.end();
}
