//! Producer states and aborted transactions stay within their budget on leaders, on followers and in recovery.
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use record::{BatchBuilder, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use storage::producer_state::{ABORTED_BYTES, PRODUCER_BYTES};
use storage::{AppendError, Log, LogConfig, Settings, StateRefusal};

use crate::consumer::{self, CLIENT, MARKER, end, transactional};
use crate::harness::{self, Harness, NOW, append, batch, idempotent_batch};

const BYTES_MAX: usize = 400 * PRODUCER_BYTES;
const MINUTE: Duration = Duration::from_secs(60);
const DAY_MS: i64 = 24 * 3600 * 1000;

fn settings() -> Settings {
    Settings { producer_bytes_max: BYTES_MAX, ..harness::settings() }
}

fn produce(test: &Harness, log: &Log, ids: Range<i64>) {
    for id in ids {
        append(log, &idempotent_batch(0, id, 0)).unwrap();
    }
    test.run();
}

fn follow(test: &Harness, log: &Log, ids: Range<i64>) {
    for id in ids {
        follow_batch(log, id, 0);
        assert!(test.dir.producer_memory().used_bytes <= BYTES_MAX);
    }
}

fn follow_batch(log: &Log, id: i64, sequence: i32) {
    let mut bytes = idempotent_batch(0, id, sequence).to_vec();
    record::BatchMut::parse(&mut bytes).unwrap().set_base_offset(log.ends().log_end);
    log.append_as_follower(&bytes.into(), NOW).unwrap();
}

/// Retries the first batch of each producer, which must be recognized or refused, and returns how many were refused.
fn retry(log: &Log, ids: Range<i64>) -> usize {
    let is_refused = |id: &i64| match append(log, &idempotent_batch(0, *id, 0)) {
        Ok(appended) if appended.is_duplicate => false,
        Err(AppendError::StateRefused(StateRefusal::EvictedProducer)) => true,
        other => panic!("the retry of producer {id} gets {other:?}"),
    };
    ids.filter(is_refused).count()
}

fn ids(log: &Log) -> Vec<i64> {
    log.active_producers().iter().map(|(id, _)| id.0).collect()
}

fn restart(test: &Harness, settings: Settings) -> Harness {
    let disk = test.disk.kill();
    test.process.end();
    Harness::on(disk, settings).unwrap()
}

#[test]
fn the_longest_idle_go_first_and_only_then_are_newcomers_refused() {
    let test = Harness::new(settings());
    let log = test.create("jobs");
    produce(&test, &log, 0..80);
    test.run_for(120 * MINUTE);
    produce(&test, &log, 80..160);
    test.run_for(30 * MINUTE);

    produce(&test, &log, 160..180);
    test.run_for(MINUTE);
    assert_eq!(ids(&log), Vec::from_iter(80..180));
    produce(&test, &log, 180..260);
    test.run_for(MINUTE);
    assert_eq!(ids(&log), Vec::from_iter(160..260));

    produce(&test, &log, 260..360);
    test.run_for(MINUTE);
    assert_eq!(append(&log, &idempotent_batch(0, 360, 0)), Err(AppendError::StateRefused(StateRefusal::Producers)));
    assert!(append(&log, &idempotent_batch(0, 160, 0)).unwrap().is_duplicate);
    append(&log, &idempotent_batch(0, 160, 1)).expect("a known producer goes on");
    append(&log, &idempotent_batch(0, 0, 1)).expect("a forgotten producer is no newcomer");
    append(&test.create("other"), &idempotent_batch(0, 360, 0)).expect("this partition has few producers");
}

#[test]
fn a_follower_keeps_the_budget_at_the_cost_of_its_largest_log() {
    for is_history in [false, true] {
        let test = Harness::new(settings());
        let [led, quiet, flooded] = ["led", "quiet", "flooded"].map(|topic| test.create(topic));
        led.assign_epoch(LeaderEpoch(1), Offset::ZERO);
        produce(&test, &led, 0..190);
        follow(&test, &quiet, 0..10);

        test.process.set_wall_ms(NOW.0 + DAY_MS);
        if is_history {
            flooded.note_catch_up_to(Offset(2000));
        }
        follow(&test, &flooded, 0..2000);

        assert_eq!((ids(&led).len(), ids(&quiet).len()), (190, 10));
        assert!(ids(&flooded).ends_with(&Vec::from_iter(1940..2000)));
        assert!(retry(&flooded, 0..2000) > 1000);
    }
}

#[test]
fn no_retry_with_old_timestamps_is_appended_after_a_catch_up() {
    let test = Harness::new(settings());
    let log = test.create("mirror");
    test.process.set_wall_ms(NOW.0 + DAY_MS);
    log.note_catch_up_to(Offset(190));
    follow(&test, &log, 0..190);
    test.run_for(MINUTE);
    follow_batch(&log, 0, 1);

    test.run_for(5 * MINUTE);
    assert_eq!(retry(&log, 0..190), 190 - 64);
    assert!(test.dir.producer_memory().refuses_evicted);

    append(&log, &idempotent_batch(0, 190, 0)).expect("no producer with so high an id was evicted");
    let mut newer = BatchBuilder::default().with_producer(ProducerId(1), ProducerEpoch(0), Sequence(1), false);
    newer.append(Timestamp(NOW.0 + 1000), None, Some(b"x"));
    append(&log, &newer.build().into()).expect("no batch with so high a timestamp was evicted");

    test.run_for(10 * MINUTE);
    append(&log, &idempotent_batch(0, 2, 1)).expect("every retry has been given up");
    assert!(!test.dir.producer_memory().refuses_evicted);
}

#[test]
fn a_directory_opens_with_more_producers_than_its_budget_holds() {
    for is_checkpointed in [false, true] {
        let test = Harness::new(harness::settings());
        consumer::append(&test.create("jobs"), transactional(0, 0, 0, None, None), CLIENT).unwrap();
        produce(&test, &test.create("quiet"), 0..10);
        produce(&test, &test.log("jobs"), 1..1000);
        if is_checkpointed {
            test.close();
        }

        let test = restart(&test, settings());
        assert!(test.dir.producer_memory().used_bytes <= BYTES_MAX);
        assert_eq!(ids(&test.log("quiet")).len(), 10);
        assert_eq!(ids(&test.log("jobs"))[0], 0, "its transaction is open");
        assert!(append(&test.log("jobs"), &idempotent_batch(0, 999, 0)).unwrap().is_duplicate);
        assert!(retry(&test.log("jobs"), 1..1000) > 500);

        // More memory does not bring back what a checkpoint lacks.
        append(&test.log("jobs"), &batch(0, 1, 8)).unwrap();
        test.close();
        let test = restart(&test, harness::settings());
        assert!(retry(&test.log("jobs"), 1..1000) > 500);
    }
}

#[test]
fn a_budget_that_shrinks_refuses_newcomers_and_keeps_running_producers() {
    let test = Harness::new(settings());
    let log = test.create("jobs");
    log.assign_epoch(LeaderEpoch(1), Offset::ZERO);
    produce(&test, &log, 0..150);

    test.dir.limit_producer_memory(BYTES_MAX / 4);
    follow(&test, &test.create("followed"), 0..1);
    test.run_for(5 * MINUTE);
    assert_eq!(retry(&log, 0..150), 0);
    assert_eq!(append(&log, &idempotent_batch(0, 150, 0)), Err(AppendError::StateRefused(StateRefusal::Producers)));

    test.dir.limit_producer_memory(BYTES_MAX);
    produce(&test, &log, 150..151);
}

#[test]
fn a_start_does_not_begin_the_expiration_again() {
    let test = Harness::new(settings());
    produce(&test, &test.create("jobs"), 0..3);
    test.close();

    let test = restart(&test, settings());
    let log = test.log("jobs");
    log.configure(LogConfig::default());
    test.process.set_wall_ms(NOW.0 + 2 * DAY_MS);
    test.run_for(30 * MINUTE);
    assert_eq!(ids(&log), [0, 1, 2]);

    append(&log, &idempotent_batch(0, 1, 1)).unwrap();
    test.run_for(120 * MINUTE);
    assert_eq!(ids(&log), [1], "it runs, however old its timestamps are");
}

#[test]
fn a_producer_that_aborts_too_much_is_refused_and_no_aborted_transaction_is_dropped() {
    let test = Harness::new(settings());
    let log = test.create("jobs");
    let transact = |log: &Log, id, epoch, commits| {
        consumer::append(log, transactional(id, epoch, 0, None, None), CLIENT)?;
        consumer::append(log, end(id, epoch + 1, commits), MARKER).map(drop)
    };
    let count = (BYTES_MAX / 2 / ABORTED_BYTES) as i16;
    transact(&log, 1, 0, true).unwrap();
    (0..count).for_each(|epoch| transact(&log, 2, epoch, false).unwrap());
    test.run_for(MINUTE);

    assert_eq!(transact(&log, 2, count, false), Err(AppendError::StateRefused(StateRefusal::AbortedTransactions)));
    transact(&log, 1, 1, true).expect("a producer that commits goes on");
    let log_end = log.ends().log_end;
    test.run();

    let test = restart(&test, Settings { producer_bytes_max: BYTES_MAX / 4, ..settings() });
    let log = test.log("jobs");
    assert_eq!(log.aborted_transactions(Offset::ZERO..log_end).unwrap().len(), count as usize);

    log.learn_high_watermark(log_end);
    test.wait(log.advance_log_start(log_end)).unwrap();
    transact(&log, 2, count, false).expect("the memory is free again");
}

fn abort(log: &Log, epochs: Range<i16>) {
    for epoch in epochs {
        consumer::append(log, transactional(1, epoch, 0, Some(b"key"), Some(b"aborted")), CLIENT).unwrap();
        consumer::append(log, end(1, epoch + 1, false), MARKER).unwrap();
    }
}

/// Returns a compacted log with 400 aborted transactions and one committed record, which is idle and checkpointed.
fn compacted_with_aborts(test: &Harness, segment_bytes: u32) -> Arc<Log> {
    let log =
        test.create_with("t", LogConfig { compacts: true, deletes: false, segment_bytes, ..LogConfig::default() });
    abort(&log, 0..400);
    consumer::append(&log, consumer::plain(Some(b"other"), Some(b"committed")), CLIENT).unwrap();
    test.run_for(MINUTE);

    test.dir.checkpoint();
    test.run_for(MINUTE);
    log.learn_high_watermark(log.ends().log_end);
    test.run_for(MINUTE);
    log
}

fn listed(log: &Log) -> usize {
    log.aborted_transactions(Offset::ZERO..log.ends().log_end).unwrap().len()
}

#[test]
fn the_aborted_transactions_of_an_idle_compacted_log_go_once_their_memory_is_short() {
    let test = Harness::new(settings());
    let log = compacted_with_aborts(&test, 1 << 30);
    assert_eq!((listed(&log), test.dir.counters().compactions), (400, 0));
    let rewrites = log.rewrites();

    abort(&test.create("not-compacted"), 0..350);
    test.run_for(5 * MINUTE);
    assert_eq!((listed(&log), test.dir.counters().compactions), (0, 2));

    // A fetch that has read the old segment must not rely on the new list.
    assert!(log.aborted_unless_rewritten(Offset::ZERO..Offset(1), rewrites).unwrap().is_none());
    let mut seen = Vec::new();
    let mut next = Offset::ZERO;
    while next < log.ends().log_end {
        next = consumer::fetch(&log, next, 1 << 20, &mut seen);
    }
    assert!(matches!(&seen[..], [only] if only.value.as_deref() == Some(b"committed")));
}

#[test]
fn a_small_dirty_segment_does_not_keep_the_aborted_transactions_of_the_compacted_part() {
    let test = Harness::new(settings());
    let log = compacted_with_aborts(&test, 60_000);
    for key in 0..2 {
        consumer::append(&log, consumer::plain(Some(&[key]), Some(&[0; 31_000])), CLIENT).unwrap();
    }
    log.configure(LogConfig { compacts: true, deletes: false, dirty_ratio_min: 0.99, ..LogConfig::default() });
    test.run_for(MINUTE);
    log.learn_high_watermark(log.ends().log_end);
    test.run_for(MINUTE);
    assert_eq!((listed(&log), test.dir.counters().compactions), (400, 1));

    abort(&test.create("not-compacted"), 0..350);
    test.run_for(5 * MINUTE);
    assert!(listed(&log) < 64, "{} are left", listed(&log));
}

#[test]
fn many_small_journal_records_make_a_checkpoint_due() {
    let checkpoints = [u64::MAX, 30].map(|checkpoint_records| {
        let test = Harness::new(Settings { checkpoint_bytes: 100 << 10, checkpoint_records, ..settings() });
        for topic in 0..40 {
            append(&test.create(&topic.to_string()), &batch(0, 1, 8)).unwrap();
        }
        test.run_for(MINUTE);
        test.dir.counters().checkpoints
    });
    assert_eq!(checkpoints, [0, 1]);
}
