//! Background work leaves little unsynced data. The simulated disk charges the time of a write at once, where a real
//! one charges it at the sync, so these tests count pages. `bench/limits.py --rows 6` measures the latencies.

use std::sync::Arc;
use std::time::Duration;

use env::Clock;
use env::disk::WRITEBACK_WINDOW_BYTES;
use env::sim::disk::{EffectKind, PAGE};
use record::Offset;
use storage::{Log, LogConfig, Settings};

use crate::harness::{Harness, append, keyed_batch, set_aside, settings};

const SEGMENT_BYTES: u32 = 8 << 20;

/// A log with one full segment of distinct keys, all of it synced.
fn full_log(compacts: bool) -> (Harness, Arc<Log>) {
    let test = Harness::new(Settings { direct_bytes: 16 << 10, ..settings() });
    let log = test.create_with("a", LogConfig { compacts, segment_bytes: SEGMENT_BYTES, ..LogConfig::default() });
    for tag in 0..90 {
        append(&log, &keyed_batch(tag, &format!("key-{tag}"), Some(100_000))).unwrap();
        test.run();
    }
    (test, log)
}

fn assert_paced_for_a_minute(test: &Harness) {
    let end = test.process.now() + Duration::from_secs(60);
    while test.process.now() < end {
        while test.process.step_any() {
            let effects = test.disk.unsynced_effects();
            let pages = effects.iter().filter(|effect| matches!(effect.kind, EffectKind::Page { .. })).count();
            assert!(((pages * PAGE) as u64) < 2 * WRITEBACK_WINDOW_BYTES, "{pages} pages are unsynced");
        }
        test.process.set_now(test.process.next_timer().unwrap_or(end));
    }
}

#[test]
fn a_compaction_syncs_its_segment_as_it_goes() {
    let (test, log) = full_log(true);
    log.learn_high_watermark(log.ends().durable_end);
    assert_paced_for_a_minute(&test);
    assert!(test.dir.counters().compacted_bytes_after > 3 * WRITEBACK_WINDOW_BYTES);
}

#[test]
fn records_that_are_set_aside_are_synced_as_they_are_copied() {
    let (test, log) = full_log(false);
    let truncated = log.truncate_and_set_aside(Offset(1));
    assert_paced_for_a_minute(&test);
    assert_eq!(test.wait(truncated).unwrap(), Offset(1));
    assert!(set_aside(&test.disk).concat().len() as u64 > 3 * WRITEBACK_WINDOW_BYTES);
}
