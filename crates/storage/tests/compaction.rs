//! Tests of compaction through the whole engine on a simulated disk: what is retained, what survives a crash, and that
//! concurrent readers always see the latest record of every key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::sim::SeededRng;
use record::{Batches, LeaderEpoch, Offset, Records};
use storage::{Log, LogConfig, LogListener, Settings, TruncateError};

use crate::harness::{self, Harness, NOW, append, checked, contents, contents_from, keyed_batch, settings};

const SEGMENT_BYTES: u32 = 4000;

fn config() -> LogConfig {
    LogConfig { compacts: true, deletes: false, segment_bytes: SEGMENT_BYTES, ..LogConfig::default() }
}

fn quick() -> Settings {
    let mut settings = settings();
    settings.compaction.backoff = Duration::from_millis(50);
    settings
}

/// The offset and value of the latest record of each key.
type Newest = BTreeMap<String, (Offset, Option<Vec<u8>>)>;

fn newest(bytes: &[u8]) -> Newest {
    let mut newest = Newest::new();
    for batch in Batches::new(bytes) {
        let batch = batch.unwrap();
        for record in Records::new(&batch, batch.body()).unwrap() {
            let record = record.unwrap();
            let key = String::from_utf8(record.key.unwrap().to_vec()).unwrap();
            newest.insert(key, (record.offset, record.value.map(<[u8]>::to_vec)));
        }
    }
    newest
}

fn count(bytes: &[u8]) -> usize {
    Batches::new(bytes).count()
}

/// Appends one record per tag, cycling through ten keys, and moves the high watermark past them.
fn fill(test: &Harness, log: &Log, tags: std::ops::Range<u64>) {
    for tag in tags {
        append(log, &keyed_batch(tag, &format!("key-{}", tag % 10), Some(100))).unwrap();
        test.run();
    }
    log.learn_high_watermark(log.ends().durable_end);
}

fn names(test: &Harness, log: &Log) -> Vec<String> {
    let directory = format!("{}/{}-0.{:x}", harness::ROOT, log.name().topic, log.log_id());
    let entries = env::Disk::read_dir(&test.disk, std::path::Path::new(&directory)).unwrap();
    entries.into_iter().map(|entry| entry.name).filter(|name| name.ends_with(".log")).collect()
}

#[test]
fn the_newest_of_every_key_is_left_and_survives_every_end() {
    let test = Harness::new(quick());
    let log = test.create_with("a", config());
    fill(&test, &log, 0..500);
    let before = contents(&log);
    let segments = names(&test, &log).len();
    assert!(segments > 10, "{segments}");
    test.run_for(Duration::from_secs(2));
    let after = contents(&log);
    assert_eq!(newest(&after), newest(&before));
    assert!(count(&after) < 60, "{} of {} batches are left", count(&after), count(&before));
    assert_eq!(log.ends().log_end, Offset(500));
    let left = names(&test, &log);
    assert!(left.len() <= 5, "{left:?}");
    assert!(left.iter().all(|name| name != "00000000000000000000.log"), "{left:?}");
    // A read may begin at any offset, including one that compaction has removed.
    for from in [0, 1, 7, 123, 400, 499] {
        let expected: Newest = newest(&after).into_iter().filter(|(_, (offset, _))| offset.0 >= from).collect();
        assert_eq!(newest(&contents_from(&log, Offset(from))), expected, "from {from}");
    }
    // After more appends, the already compacted part is compacted again.
    fill(&test, &log, 500..900);
    test.run_for(Duration::from_secs(2));
    let after = contents(&log);
    assert_eq!(newest(&after).len(), 10);
    assert_ne!(names(&test, &log)[0], left[0], "the next generation");
    assert!(count(&after) < 60, "{} batches are left", count(&after));
    for kill in [true, false] {
        let disk = if kill { test.disk.fork().kill() } else { test.disk.fork().power_loss(&mut SeededRng::new(7)) };
        let again = Harness::on(disk, quick()).unwrap();
        assert!(contents(&again.log("a")) == after);
        again.process.end();
    }
    test.close();
    let again = Harness::on(test.disk.kill(), quick()).unwrap();
    assert!(contents(&again.log("a")) == after);
}

/// A replica that misses the start of a leader epoch could mistake an old leader's divergent records for committed.
#[test]
fn a_copy_of_a_compacted_log_knows_where_each_leader_began() {
    let test = Harness::new(quick());
    let log = test.create_with("a", config());
    for tag in 0..400 {
        let bytes = keyed_batch(tag, &format!("key-{}", tag % 10), Some(100));
        log.append(&checked(&bytes), &bytes, LeaderEpoch(1 + tag as i32 / 100), NOW).unwrap();
        test.run();
    }
    log.learn_high_watermark(log.ends().durable_end);
    test.run_for(Duration::from_secs(2));
    let left = contents(&log);
    assert!(count(&left) < 60, "{} batches are left", count(&left));
    let copy = test.create("copy");
    copy.append_as_follower(&left.into(), NOW).unwrap();
    for epoch in 1..=4 {
        let end = Some((LeaderEpoch(epoch), Offset(i64::from(epoch) * 100)));
        assert_eq!([&log, &copy].map(|log| log.end_offset_for_epoch(LeaderEpoch(epoch))), [end; 2]);
    }
}

#[test]
fn the_transaction_log_has_no_empty_batch_while_a_takeover_is_open() {
    let test = Harness::new(quick());
    let logs = ["__transaction_state", "a"].map(|topic| test.create_with(topic, config()));
    // The second round also removes the empty batches that the first has left.
    for (round, is_open, expected) in [(0, false, [true, true]), (1, true, [false, true]), (2, false, [true, true])] {
        test.dir.set_takeover_open(is_open);
        for log in &logs {
            for tag in round * 200..(round + 1) * 200 {
                let bytes = keyed_batch(tag, &format!("key-{}", tag % 10), Some(100));
                log.append(&checked(&bytes), &bytes, LeaderEpoch(1 + tag as i32 / 50), NOW).unwrap();
                test.run();
            }
            log.learn_high_watermark(log.ends().durable_end);
        }
        test.run_for(Duration::from_secs(2));
        let left = logs.each_ref().map(|log| contents(log));
        assert!(count(&left[0]) < 60 && newest(&left[0]) == newest(&left[1]));
        let has_empty = left.map(|left| Batches::new(&left).any(|batch| batch.unwrap().record_count() == 0));
        assert_eq!(has_empty, expected, "round {round}");
    }
}

/// Pauses a cleaner run after its first segment swap, and truncates at various offsets, with and without a crash.
/// Unless the log demands a full truncation, it must still have each key's latest value as of the truncation offset.
#[test]
fn a_truncation_during_a_compaction_leaves_every_key_or_asks_for_a_reset() {
    for (crashes, to) in [false, true].into_iter().flat_map(|crashes| [1, 5, 30, 100, 119].map(|to| (crashes, to))) {
        let mut test = Harness::new(quick());
        let mut log = test.create_with("a", config());
        // The first ten keys repeat only near the end of the log.
        for tag in 0..120 {
            let key = if tag < 10 || (100..110).contains(&tag) { tag % 10 } else { tag };
            append(&log, &keyed_batch(tag, &format!("key-{key}"), Some(200))).unwrap();
            test.run();
        }
        append(&log, &keyed_batch(120, "last", Some(SEGMENT_BYTES as usize - 200))).unwrap();
        append(&log, &keyed_batch(121, "tail", Some(8))).unwrap();
        for _ in 0..3 {
            test.dir.checkpoint();
            test.run_for(Duration::from_millis(10));
        }
        let expected: Newest = {
            let all = contents(&log);
            let below: Vec<_> = Batches::new(&all).take(to).flat_map(|batch| batch.unwrap().bytes().to_vec()).collect();
            newest(&below)
        };
        // No checkpoint has this high watermark, so a crash loses it.
        log.learn_high_watermark(Offset(121));
        test.dir.compact();
        while log.rewrites() == 0 {
            assert!(test.process.step_any(), "the compaction does not begin");
        }
        assert!(!newest(&contents(&log)).values().any(|(offset, _)| offset.0 < 10));
        assert!(names(&test, &log).iter().filter(|name| !name.ends_with(".1.log")).count() > 5, "the run is over");
        if crashes {
            test = Harness::on(test.disk.kill(), quick()).unwrap();
            log = test.log("a");
            assert_eq!(log.high_watermark_learned(), Offset(0));
        }
        // Disables compaction, which must not make the truncation unsafe. This also ends the cleaner run.
        log.configure(LogConfig { compacts: false, ..config() });
        assert_eq!(test.wait(log.truncate_to(Offset(121))), Ok(Offset(121)), "an uncommitted tail needs no reset");
        match test.wait(log.truncate_and_set_aside(Offset(to as i64))) {
            Ok(_) => assert!(newest(&contents(&log)) == expected, "to {to}, crashes: {crashes}"),
            Err(error) => assert_eq!(error, TruncateError::ResetRequired),
        }
        assert_eq!(test.wait(log.reset_and_set_aside(Offset(0))), Ok(Offset(0)));
    }
}

/// Compaction happened on the leader, so the follower's own segments do not show that older values are gone.
#[test]
fn a_copy_of_a_compacted_log_is_reset_and_not_truncated_below_its_high_watermark() {
    let test = Harness::new(quick());
    let log = test.create_with("a", config());
    fill(&test, &log, 0..200);
    test.run_for(Duration::from_secs(2));
    let copy = test.create_with("copy", LogConfig { segment_bytes: 1 << 20, ..config() });
    copy.append_as_follower(&contents(&log).into(), NOW).unwrap();
    copy.learn_high_watermark(Offset(200));
    assert_eq!(test.wait(copy.truncate_committed_to(Offset(100))), Err(TruncateError::ResetRequired));
}

#[test]
fn readers_go_on_while_segments_are_replaced_under_them() {
    let test = Harness::new(quick());
    let log = test.create_with("a", config());
    fill(&test, &log, 0..300);
    let newest_before = newest(&contents(&log));
    let end = log.ends().log_end;
    let held = log.read_blocking(Offset(3), 1000, end, true).unwrap();
    let mut slices = held.slices.into_iter();
    let Some(storage::Slice::File(old)) = slices.next() else { panic!("it lies in a file") };
    let old_bytes = old.read_checked().unwrap();
    test.process.set_now(env::Clock::now(&*test.process) + Duration::from_millis(60));
    let mut steps = 0;
    while test.process.step_any() {
        steps += 1;
        assert_eq!(newest(&contents(&log)), newest_before, "after {steps} steps");
    }
    test.run_for(Duration::from_secs(1));
    assert!(test.dir.counters().compactions > 0);
    assert!(old.read_checked().unwrap() == old_bytes, "an open file stays as it was");
    assert_eq!(newest(&contents(&log)), newest_before);
}

#[test]
fn tombstones_go_when_their_time_is_over() {
    let test = Harness::new(quick());
    let config = LogConfig { delete_retention_ms: 1000, dirty_ratio_min: 0.0, ..config() };
    let log = test.create_with("a", config);
    fill(&test, &log, 0..40);
    append(&log, &keyed_batch(40, "key-3", None)).unwrap();
    fill(&test, &log, 41..80);
    // `key-3` was written again after its tombstone, but `gone` will not be.
    append(&log, &keyed_batch(80, "gone", Some(8))).unwrap();
    append(&log, &keyed_batch(81, "gone", None)).unwrap();
    fill(&test, &log, 82..160);
    test.run_for(Duration::from_secs(1));
    assert_eq!(newest(&contents(&log))["gone"], (Offset(81), None));
    test.process.set_wall_ms(NOW.0 + 1001);
    // The cleaner runs only if the log has dirty records.
    fill(&test, &log, 160..240);
    test.run_for(Duration::from_secs(1));
    let left = newest(&contents(&log));
    assert!(!left.contains_key("gone"), "{left:?}");
    assert_eq!(left.len(), 10);
}

#[test]
fn what_a_crash_has_left_of_a_compaction_is_removed() {
    let test = Harness::new(quick());
    let log = test.create_with("a", config());
    fill(&test, &log, 0..300);
    test.dir.checkpoint();
    test.run_for(Duration::from_millis(20));
    test.dir.checkpoint();
    test.run_for(Duration::from_millis(20));
    let before = contents(&log);
    test.dir.compact();
    // Steps the engine's background threads until the cleaned segment's file exists.
    let mut steps = 0;
    while !names(&test, &log).iter().any(|name| name.ends_with(".1.log")) {
        assert!(test.process.step_any() && steps < 1000);
        steps += 1;
    }
    let test = Harness::on(test.disk.kill(), quick()).unwrap();
    let log: Arc<Log> = test.log("a");
    assert!(names(&test, &log).iter().any(|name| name.ends_with(".1.log")), "left behind");
    assert!(contents(&log) == before);
    let foreign = log.directory().join("00000000000000009999.log");
    env::disk::replace_file(&test.disk, &foreign, b"not of a compaction").unwrap();
    // The dirty ratio prevents compaction, so the cleaner only removes the leftover files.
    log.configure(LogConfig { dirty_ratio_min: 1.0, ..config() });
    test.run_for(Duration::from_secs(1));
    assert!(names(&test, &log).iter().all(|name| !name.ends_with(".1.log")), "{:?}", names(&test, &log));
    assert!(test.disk.visible(&foreign).is_some());
    assert!(contents(&log) == before);
    log.configure(config());
    test.run_for(Duration::from_secs(1));
    assert_eq!(newest(&contents(&log)), newest(&before));
    assert!(count(&contents(&log)) < count(&before) / 4);
}

#[test]
fn nothing_above_the_high_watermark_and_nothing_that_is_too_young() {
    let test = Harness::new(quick());
    let log = test.create_with("a", config());
    for tag in 0..200 {
        append(&log, &keyed_batch(tag, "key", Some(100))).unwrap();
        test.run();
    }
    let before = contents(&log);
    test.run_for(Duration::from_secs(1));
    assert!(contents(&log) == before, "nothing is known to be committed");
    log.configure(LogConfig { compaction_lag_ms_min: 10_000, ..config() });
    log.learn_high_watermark(log.ends().durable_end);
    test.run_for(Duration::from_secs(1));
    assert!(contents(&log) == before, "too young");
    test.process.set_wall_ms(NOW.0 + 10_001);
    test.run_for(Duration::from_secs(1));
    assert!(count(&contents(&log)) < 60);
}

#[test]
fn a_relaxed_log_is_compacted_too() {
    let test = Harness::new(quick());
    let log = test.create_with("a", LogConfig { durability: storage::Durability::Relaxed, ..config() });
    test.run();
    for tag in 0..300 {
        append(&log, &keyed_batch(tag, &format!("key-{}", tag % 10), Some(100))).unwrap();
    }
    test.run_for(Duration::from_secs(2));
    log.learn_high_watermark(log.ends().durable_end);
    let before = newest(&contents(&log));
    test.run_for(Duration::from_secs(2));
    let after = contents(&log);
    assert_eq!(newest(&after), before);
    assert!(count(&after) < 60, "{}", count(&after));
    let again = Harness::on(test.disk.power_loss(&mut SeededRng::new(3)), quick()).unwrap();
    assert!(contents(&again.log("a")) == after);
}

struct NoListener;

impl LogListener for NoListener {
    fn acknowledged_end_advanced(&self, _acknowledged_end: Offset) {}

    fn went_offline(&self) {}
}

#[test]
fn a_future_log_is_not_resumed_if_its_source_was_compacted_even_after_a_policy_change() {
    for compacts in [false, true] {
        let test = Harness::new(quick());
        let source = test.create_with("source", LogConfig { compacts, ..config() });
        let copy = test.create_with("copy", LogConfig { compacts: false, ..config() });
        fill(&test, &source, 0..200);
        fill(&test, &copy, 0..120); // The future log gets a prefix of the source's records.
        test.run_for(Duration::from_secs(2));
        assert_eq!(count(&contents(&source)) < 200, compacts);
        source.configure(LogConfig { compacts: false, ..config() });
        assert_eq!(test.dir.adopt_copy(&copy, &source, Arc::new(NoListener)), !compacts);
        // The future log gets the same verdict after a restart, when only the on-disk state is known.
        test.close();
        let again = Harness::on(test.disk.kill(), quick()).unwrap();
        let (source, copy) = (again.log("source"), again.log("copy"));
        source.configure(LogConfig { compacts: false, ..config() });
        assert_eq!(again.dir.adopt_copy(&copy, &source, Arc::new(NoListener)), !compacts);
    }
}

#[test]
fn a_future_log_is_not_resumed_if_its_source_was_lost_and_written_again() {
    for epoch in [1, 3] {
        let test = Harness::new(quick());
        let source = test.create_with("source", LogConfig { compacts: false, ..config() });
        let copy = test.create_with("copy", LogConfig { compacts: false, ..config() });
        for (log, epochs) in [(&source, [1, epoch]), (&copy, [1, 1])] {
            for (tag, epoch) in (0..).zip(epochs) {
                let batch = keyed_batch(tag, "key", Some(100));
                log.append(&checked(&batch), &batch, LeaderEpoch(epoch), NOW).unwrap();
            }
        }
        test.run();
        assert_eq!(test.dir.adopt_copy(&copy, &source, Arc::new(NoListener)), epoch == 1);
        // The result is the same after a restart.
        test.close();
        let again = Harness::on(test.disk.kill(), quick()).unwrap();
        assert_eq!(again.dir.adopt_copy(&again.log("copy"), &again.log("source"), Arc::new(NoListener)), epoch == 1);
    }
}
