//! Tests of transactions in a compacted log, read as a `read_committed` consumer would.

use std::time::Duration;

use env::sim::SeededRng;
use record::{Batches, Offset};
use storage::producer_state::{ABORTED_BYTES, TransactionVersion};
use storage::{Log, LogConfig, Settings};

use crate::consumer::{CLIENT, MARKER, append, end, fetch, plain, transactional};
use crate::harness::{self, Harness, NOW, contents, idempotent_batch, settings};
use crate::transaction_model::{Coverage, DELETE_RETENTION_MS, Model, config};

fn quick() -> Settings {
    let check = Duration::from_millis(300);
    let mut settings = Settings { retention_check: check, producer_expiration_check: check, ..settings() };
    settings.compaction.backoff = Duration::from_millis(20);
    settings
}

const PRODUCER_BYTES_MAX: usize = 800 << 10;

/// Another log takes so much memory that the cleaner forgets aborted transactions early, and no producer is evicted.
fn pile_up_aborts(test: &Harness) {
    let log = test.create("aborts");
    for epoch in 0..(PRODUCER_BYTES_MAX / 16 * 6 / ABORTED_BYTES + 1) as i16 {
        append(&log, transactional(1, epoch, 0, None, None), CLIENT).unwrap();
        append(&log, end(1, epoch + 1, false), MARKER).unwrap();
        if epoch % 50 == 0 {
            test.run();
        }
    }
    test.run();
}

fn compact_at_random(seed: u64) -> Coverage {
    let mut chance = SeededRng::new(seed);
    // With frequent snapshots a truncation starts from a recent one. With few, it rereads compacted segments.
    let snapshot_bytes = *chance.pick(&[3 << 10, 60 << 10]);
    let version = if seed.is_multiple_of(3) { TransactionVersion::Legacy } else { TransactionVersion::V2 };
    let mut settings = Settings { snapshot_bytes, ..quick() };
    // With a small offset map, a cleaner run stops in the middle of a segment.
    settings.compaction.key_bytes_max = *chance.pick(&[300, 1 << 20]);
    let is_memory_short = seed % 6 == 1;
    if is_memory_short {
        settings.producer_bytes_max = PRODUCER_BYTES_MAX;
    }
    let mut model = Model::new(settings, version);
    if is_memory_short {
        pile_up_aborts(&model.test);
    }
    for value in 0..1200 {
        // Over time new producers appear and old ones stop writing.
        let oldest = value as i64 / 150;
        let id = oldest + chance.index(4) as i64;
        if value % 150 == 0 && oldest > 0 {
            model.end_transaction(oldest - 1, chance.happens(0.5));
        }
        match chance.index(240) {
            0 => model.crash(None, &mut chance),
            1..=4 => model.truncate(&mut chance),
            5 => model.advance_log_start(&mut chance),
            6..=10 => model.follow(&mut chance),
            11..=28 => model.pass(&mut chance),
            29..=88 => model.write(None, value, &mut chance),
            89..=136 => model.end_transaction(id, chance.happens(0.5)),
            _ => model.write(Some(id), value, &mut chance),
        }
        model.test.run();
        if chance.happens(0.4) {
            model.check(&mut chance);
        }
    }
    model.finish()
}

#[test]
fn readers_get_the_newest_committed_record_of_each_key_and_nothing_aborted() {
    let factor = std::env::var("OTTLA_ENUMERATION").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    let mut all = Coverage::default();
    for seed in 0..60 * factor {
        println!("seed {seed}"); // If the test fails, the last seed printed is the failing one.
        all += compact_at_random(seed);
    }
    println!("{all:?}");
    // Guards the test's coverage: markers must get removed, and crashes, truncations and copies must occur.
    assert!(all.aborted_gone > all.aborted / 2 && all.markers_gone > all.markers / 2, "{all:?}");
    assert!([all.crashes, all.truncations, all.copies].iter().all(|count| *count > 100), "{all:?}");
}

/// Appends records with a few repeating keys, until all earlier data is in closed, compacted segments.
fn fill(test: &Harness, log: &Log) {
    for key in 0..60_u8 {
        append(log, plain(Some(&[key % 4]), Some(&[0; 200])), CLIENT).unwrap();
        test.run();
    }
    log.learn_high_watermark(log.ends().durable_end);
    test.run_for(Duration::from_millis(500));
}

#[test]
fn an_aborted_transaction_loses_its_records_then_its_list_entry_then_its_marker() {
    let test = Harness::new(quick());
    let log = test.create_with("t", LogConfig { producer_expiration_ms: i64::MAX, ..config() });
    append(&log, transactional(1, 0, 0, Some(b"k"), Some(b"aborted")), CLIENT).unwrap();
    append(&log, end(1, 1, false), MARKER).unwrap();
    // A later marker carries the producer's current epoch, so the first marker is not needed to preserve the epoch.
    append(&log, end(1, 2, false), MARKER).unwrap();
    let mut seen = Vec::new();
    for pass in 0..12 {
        let bytes = contents(&log);
        let has = |offset| Batches::new(&bytes).any(|batch| batch.unwrap().base_offset() == Offset(offset));
        let is_listed = !log.aborted_transactions(Offset(0)..Offset(2)).unwrap().is_empty();
        let now = [has(0), is_listed, has(1)];
        if seen.last() != Some(&now) {
            seen.push(now);
        }
        assert!(has(2), "the newest epoch of a producer that is known");
        test.process.set_wall_ms(NOW.0 + pass * DELETE_RETENTION_MS);
        fill(&test, &log);
    }
    assert_eq!(seen, [[true; 3], [false, true, true], [false, false, true], [false; 3]]);
}

#[test]
fn what_a_transaction_wrote_does_not_come_back_when_its_tombstone_goes() {
    let test = Harness::new(quick());
    let log = test.create_with("t", config());
    append(&log, transactional(1, 0, 0, Some(b"k"), Some(b"committed")), CLIENT).unwrap();
    append(&log, end(1, 1, true), MARKER).unwrap();
    append(&log, plain(Some(b"k"), None), CLIENT).unwrap();
    for pass in 0..6 {
        test.process.set_wall_ms(NOW.0 + pass * DELETE_RETENTION_MS);
        fill(&test, &log);
        let (mut seen, mut at) = (Vec::new(), Offset(0));
        while at < log.ends().log_end {
            at = fetch(&log, at, 4000, &mut seen);
        }
        let newest = seen.iter().rfind(|record| record.key.as_deref() == Some(b"k"));
        assert_eq!(newest.and_then(|record| record.value.clone()), None);
        assert!(pass < 5 || newest.is_none(), "the tombstone stays for ever");
    }
}

/// A producer snapshot taken inside the transaction would leave it open for ever once its marker is compacted away.
#[test]
fn a_truncation_finds_no_transaction_open_whose_marker_was_compacted() {
    let test = Harness::new(Settings { snapshot_bytes: 1 << 30, ..quick() });
    let log = test.create_with("t", LogConfig { producer_expiration_ms: 1000, ..config() });
    append(&log, transactional(1, 0, 0, Some(&[0]), Some(b"v")), CLIENT).unwrap();
    append(&log, transactional(1, 0, 1, Some(&[0]), Some(b"v")), CLIENT).unwrap();
    test.run_for(Duration::from_secs(2));
    assert_eq!(test.wait(log.truncate_to(Offset(1))), Ok(Offset(1)));
    let snapshot = log.directory().join("00000000000000000001.snapshot");
    assert!(test.disk.visible(&snapshot).is_some(), "the test needs this snapshot");
    append(&log, end(1, 1, true), MARKER).unwrap();
    for pass in 0..8 {
        test.process.set_wall_ms(NOW.0 + pass * DELETE_RETENTION_MS);
        // Keeps one producer active, since a truncation skips rebuilding an empty producer state.
        harness::append(&log, &idempotent_batch(0, 9, pass as i32)).unwrap();
        fill(&test, &log);
    }
    assert!(Batches::new(&contents(&log)).all(|batch| !batch.unwrap().is_control()), "the marker stays for ever");
    let end = log.ends().log_end;
    append(&log, transactional(2, 0, 0, Some(&[0]), Some(b"v")), CLIENT).unwrap();
    assert_eq!(test.wait(log.truncate_to(end)), Ok(end));
    assert_eq!(log.first_unstable_offset(), None);
}
