//! Tests of the offset below which a log may have lost tombstones and transaction markers.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::Disk as _;
use env::sim::SeededRng;
use env::sim::disk::{Call, Fault};
use record::{Batches, Offset};
use storage::{Log, LogListener, Settings};

use crate::consumer::{CLIENT, MARKER, append, end, plain, transactional};
use crate::harness::{Harness, NOW, ROOT, contents, settings};
use crate::transaction_model::{DELETE_RETENTION_MS, config};

fn quick() -> Settings {
    let mut settings = settings();
    settings.compaction.backoff = Duration::from_millis(20);
    settings
}

/// Lets the time of tombstones pass, and has everything before this call compacted.
fn compact(test: &Harness, log: &Log, pass: i64) {
    test.process.set_wall_ms(NOW.0 + pass * DELETE_RETENTION_MS);
    for key in 0..60_u8 {
        append(log, plain(Some(&[key % 4]), Some(&[0; 200])), CLIENT).unwrap();
        test.run();
    }
    log.learn_high_watermark(log.ends().durable_end);
    test.run_for(Duration::from_millis(500));
}

/// Writes a tombstone at offset 1, and at offset 3 an abort marker that its producer's epoch does not need.
fn with_tombstone_and_marker(test: &Harness) -> Arc<Log> {
    let log = test.create_with("t", config());
    append(&log, plain(Some(b"k"), Some(b"deleted")), CLIENT).unwrap();
    append(&log, plain(Some(b"k"), None), CLIENT).unwrap();
    append(&log, transactional(1, 0, 0, Some(b"l"), Some(b"aborted")), CLIENT).unwrap();
    append(&log, end(1, 1, false), MARKER).unwrap();
    append(&log, end(1, 2, false), MARKER).unwrap();
    log
}

fn has(log: &Log, offset: i64) -> bool {
    Batches::new(&contents(log)).any(|batch| batch.unwrap().base_offset() == Offset(offset))
}

fn after_power_loss(test: &Harness) -> Harness {
    Harness::on(test.disk.power_loss(&mut SeededRng::new(1)), quick()).unwrap()
}

#[test]
fn the_horizon_follows_exactly_the_removed_tombstones_and_markers_and_survives_a_power_loss() {
    let test = Harness::new(quick());
    let (log, mut seen) = (with_tombstone_and_marker(&test), Vec::new());
    for pass in 0..8 {
        compact(&test, &log, pass);
        seen.push(([1, 3].map(|offset| has(&log, offset)), log.removal_horizon().end.0));
    }
    seen.dedup();
    assert_eq!(seen, [([true, true], 0), ([false, true], 2), ([false, false], 4)]);
    assert_eq!(log.removal_horizon().removals, 2);
    assert_eq!(after_power_loss(&test).log("t").removal_horizon().end, Offset(4));
}

#[test]
fn a_log_that_was_compacted_without_the_file_may_have_lost_anything_that_was_compacted() {
    let test = Harness::new(quick());
    let log = with_tombstone_and_marker(&test);
    compact(&test, &log, 0);
    let test = after_power_loss(&test);
    assert_eq!(test.log("t").removal_horizon().end, Offset::ZERO);
    test.disk.remove_file(&std::path::Path::new(ROOT).join("removal-horizons")).unwrap();
    test.disk.sync_dir(ROOT.as_ref()).unwrap();
    assert!(after_power_loss(&test).log("t").removal_horizon().end > Offset(40));
}

#[test]
fn tombstones_and_markers_stay_while_the_horizon_cannot_be_written() {
    let test = Harness::new(quick());
    let log = with_tombstone_and_marker(&test);
    compact(&test, &log, 0);
    test.disk.inject(Fault::no_space(Call::Write).on_path("removal-horizons").times(u64::MAX));
    (1..8).for_each(|pass| compact(&test, &log, pass));
    assert_eq!([1, 3].map(|offset| has(&log, offset)), [true; 2]);
}

#[test]
fn a_copy_in_another_directory_inherits_the_horizon_durably() {
    let test = Harness::new(quick());
    let (source, copy) = (test.create("source"), test.create("copy"));
    assert!(!source.inherit_removal_horizon(Offset(9)));
    test.run();
    assert!(source.inherit_removal_horizon(Offset(9)));
    copy.inherit_producers_of(&source);
    assert!(!copy.has_durable_producers());
    test.run();
    assert!(copy.has_durable_producers());
    assert_eq!(after_power_loss(&test).log("copy").removal_horizon().end, Offset(9));
}

#[test]
fn an_abandoned_copy_skips_an_offset_below_its_horizon_durably() {
    let test = Harness::new(quick());
    let log = with_tombstone_and_marker(&test);
    let (end, epoch) = (log.ends().log_end, record::LeaderEpoch(40));
    log.begin_copy_epoch(record::LeaderEpoch(0));
    log.abandon_copy(epoch).unwrap();
    test.run();

    let restarted = after_power_loss(&test);
    let log = restarted.log("t");
    assert_eq!([log.ends().log_end, log.removal_horizon().end, log.copied_end()], [end.next(); 3]);
    assert_eq!((log.copy_epoch(), log.lacks_values_since(), log.epoch_at(end)), (None, Some(epoch), Some(epoch)));
}

struct Copying(AtomicBool);

impl LogListener for Copying {
    fn acknowledged_end_advanced(&self, _acknowledged_end: Offset) {}
    fn went_offline(&self) {}
    fn is_copied_below(&self, _end: Offset, _now: env::Instant) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[test]
fn while_a_replica_copies_the_log_it_is_compacted_but_keeps_tombstones_and_markers() {
    let test = Harness::new(quick());
    let (log, copying) = (with_tombstone_and_marker(&test), Arc::new(Copying(true.into())));
    log.set_listener(copying.clone());
    (0..8).for_each(|pass| compact(&test, &log, pass));
    assert_eq!([0, 1, 2, 3].map(|offset| has(&log, offset)), [false, true, false, true]);
    assert_eq!(log.removal_horizon().removals, 0);
    copying.0.store(false, Ordering::Relaxed);
    compact(&test, &log, 8);
    assert_eq!([1, 3].map(|offset| has(&log, offset)), [false; 2]);
}
