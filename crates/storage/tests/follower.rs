//! Tests of the log operations that followers use: appending fetched batches that may be corrupt or partial, truncating
//! below the high watermark, and emptying the log to restart it at a new offset.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::sim::SeededRng;
use record::{Batches, LeaderEpoch, Offset};
use storage::{AppendError, Log, LogConfig, TruncateError};

use crate::harness::{self, Harness, NOW, append, batch, contents, idempotent_batch, set_aside, settings};

/// Creates a log with small segments, so that a truncation removes whole segments.
fn filled(test: &Harness, topic: &str, batches: u64) -> Arc<Log> {
    let log = test.create_with(topic, LogConfig { segment_bytes: 3000, ..LogConfig::default() });
    for tag in 0..batches {
        append(&log, &batch(tag, 1, 1000)).unwrap();
    }
    test.run();
    log
}

fn each(bytes: &[u8]) -> Vec<Vec<u8>> {
    Batches::new(bytes).map(|batch| batch.unwrap().bytes().to_vec()).collect()
}

#[test]
fn valid_batches_of_a_leader_are_taken_and_nothing_else() {
    let test = Harness::new(settings());
    let sent = contents(&filled(&test, "leader", 6));
    let size_bytes = sent.len() / 6;
    let log = test.create("follower");
    let take = |bytes: &[u8]| log.append_as_follower(&Bytes::copy_from_slice(bytes), NOW).map(|taken| taken.end);

    let mut damaged = sent[..3 * size_bytes].to_vec();
    damaged[size_bytes + 500] ^= 1;
    assert_eq!(take(&damaged), Err(AppendError::CorruptBatch { position: size_bytes }));
    assert_eq!(log.ends().log_end, Offset(0), "all or none");
    let repeated = [&sent[..size_bytes], &sent[..size_bytes]].concat();
    assert_eq!(take(&repeated), Err(AppendError::NotContiguous { expected: Offset(1), found: Offset(0) }));
    assert_eq!(take(&sent[..11]), Ok(Offset(0)), "the only one is cut off");
    assert_eq!(take(&sent[..2 * size_bytes + 700]), Ok(Offset(2)), "the last is cut off");
    assert_eq!(take(&sent[size_bytes..]), Err(AppendError::NotContiguous { expected: Offset(2), found: Offset(1) }));
    assert_eq!(take(&sent[3 * size_bytes..4 * size_bytes]), Ok(Offset(4)), "compaction leaves gaps");
    log.assign_epoch(LeaderEpoch(2), Offset(4));
    let old = AppendError::OldEpoch { latest: LeaderEpoch(2), found: LeaderEpoch(1) };
    assert_eq!(take(&sent[4 * size_bytes..]), Err(old));
    assert_eq!(log.ends().log_end, Offset(4));
}

#[test]
fn truncated_committed_records_are_set_aside_and_the_high_watermark_falls() {
    for (is_written, to) in [(false, 4), (true, 4), (false, 6), (true, 7)] {
        let test = Harness::new(settings());
        let log = filled(&test, "a", 10);
        if is_written {
            test.run_for(Duration::from_secs(2));
        }
        log.learn_high_watermark(Offset(8));
        let before = each(&contents(&log));
        let refused = TruncateError::BelowHighWatermark { high_watermark: Offset(8) };
        assert_eq!(test.wait(log.truncate_to(Offset(to))), Err(refused));
        assert_eq!(test.wait(log.truncate_committed_to(Offset(to))), Ok(Offset(to)));
        let (left, cut) = before.split_at(to as usize);
        assert_eq!(each(&contents(&log)), left);
        assert!(set_aside(&test.disk) == cut, "truncated to {to}, written: {is_written}");
        assert_eq!(log.high_watermark_learned(), Offset(to));

        // New batches at the truncated offsets are uncommitted, so a restart must keep the lower high watermark.
        append(&log, &batch(77, 1, 1000)).unwrap();
        test.run();
        let after = contents(&log);
        let again = Harness::on(test.disk.power_loss(&mut SeededRng::new(1)), settings()).unwrap();
        let log = again.log("a");
        assert!(contents(&log) == after);
        assert_eq!(log.high_watermark_learned(), Offset(to));
        assert!(set_aside(&again.disk) == cut);
    }
}

#[test]
fn records_above_the_high_watermark_are_set_aside_on_request_and_counted_until_they_are_removed() {
    for resets in [false, true] {
        let test = Harness::new(settings());
        let log = filled(&test, "a", 10);
        let before = each(&contents(&log));
        assert_eq!(test.wait(log.truncate_to(Offset(9))), Ok(Offset(9)));
        assert_eq!(test.dir.set_aside_count(), 0);
        let to = if resets { 0 } else { 4 };
        let ticket = if resets { log.reset_and_set_aside(Offset(to)) } else { log.truncate_and_set_aside(Offset(to)) };
        assert_eq!(test.wait(ticket), Ok(Offset(to)));
        assert_eq!(test.dir.set_aside_count(), 1);

        let again = Harness::on(test.disk.power_loss(&mut SeededRng::new(1)), settings()).unwrap();
        let kept = |topic| {
            let partition = record::TopicPartition::new(topic, 0);
            storage::set_aside_backups::batches(&again.disk, harness::ROOT.as_ref(), &partition).unwrap()
        };
        assert!(kept("a") == before[to as usize..9] && kept("b").is_empty());
        again.run_for(Duration::from_secs(5));
        assert_eq!(again.dir.set_aside_count(), 1);
        env::disk::remove_dir_all(&again.disk, "/data/set-aside".as_ref()).unwrap();
        again.run_for(Duration::from_secs(5));
        assert_eq!(again.dir.set_aside_count(), 0);
    }
}

#[test]
fn a_start_that_repeats_a_reset_does_not_need_the_directory_that_the_operator_has_removed() {
    let test = Harness::new(settings());
    let log = filled(&test, "a", 10);
    assert_eq!(test.wait(log.reset_and_set_aside(Offset(0))), Ok(Offset(0)));
    for tag in 0..10 {
        append(&log, &batch(tag, 1, 1000)).unwrap();
    }
    test.run_for(Duration::from_secs(2));
    let after = contents(&log);
    env::disk::remove_dir_all(&test.disk, "/data/set-aside".as_ref()).unwrap();
    let again = Harness::on(test.disk.kill(), settings()).unwrap();
    assert!(contents(&again.log("a")) == after);
}

#[test]
fn retention_leaves_a_log_alone_that_has_become_a_stray() {
    let test = Harness::new(storage::Settings { retention_check: Duration::from_secs(1), ..settings() });
    let [stray, served] = ["a", "b"].map(|topic| filled(&test, topic, 10));
    for log in [&stray, &served] {
        log.learn_high_watermark(Offset(10));
        log.configure(LogConfig { retention_ms: 1, ..LogConfig::default() });
    }
    test.dir.keep_stray(&stray);
    test.process.set_wall_ms(NOW.0 + 1000);
    test.run_for(Duration::from_secs(3));
    assert_eq!([&stray, &served].map(|log| log.ends().log_start), [Offset(0), Offset(10)]);
}

#[test]
fn a_reset_log_is_empty_and_begins_at_the_given_offset() {
    for start in [0, 5, 10, 1000] {
        let test = Harness::new(settings());
        let log = filled(&test, "a", 9);
        append(&log, &idempotent_batch(9, 7, 0)).unwrap();
        test.run();
        log.learn_high_watermark(Offset(7));
        let before = each(&contents(&log));
        let start = Offset(start);
        let reset = log.reset_to(start);
        assert_eq!(append(&log, &batch(1, 1, 1)), Err(AppendError::Paused));
        assert_eq!(test.wait(reset), Ok(start));
        let is_empty_at = |log: &Log, offset: Offset| {
            let ends = log.ends();
            assert_eq!([ends.log_start, ends.log_end, ends.durable_end, log.high_watermark_learned()], [offset; 4]);
            assert_eq!((log.latest_epoch(), log.active_producers().len(), contents(log).len()), (None, 0, 0));
        };
        is_empty_at(&log, start);
        // If the full truncation removed any committed records, the whole log is backed up for the operator.
        assert!(set_aside(&test.disk) == if start < Offset(7) { before } else { Vec::new() }, "{start}");
        let crashed = Harness::on(test.disk.fork().power_loss(&mut SeededRng::new(2)), settings()).unwrap();
        is_empty_at(&crashed.log("a"), start);
        crashed.process.end();

        assert_eq!(append(&log, &batch(20, 2, 1000)).unwrap().base_offset, start);
        test.run_for(Duration::from_secs(2));
        let after = contents(&log);
        let again = Harness::on(test.disk.kill(), settings()).unwrap();
        assert!(contents(&again.log("a")) == after);
        assert_eq!(again.log("a").ends().log_start, start);
    }
}

/// The remaining log could lack values that compaction removed in favour of the records being truncated.
#[test]
fn a_log_is_not_truncated_below_its_start() {
    let test = Harness::new(settings());
    let log = filled(&test, "a", 10);
    assert_eq!(test.wait(log.advance_log_start(Offset(5))), Ok(Offset(5)));
    assert_eq!(test.wait(log.truncate_committed_to(Offset(3))), Err(TruncateError::ResetRequired));
    assert_eq!(log.ends().log_end, Offset(10));
    assert_eq!(test.wait(log.reset_to(Offset(3))), Ok(Offset(3)));
}

/// A truncation may be requested while a higher log start offset is waiting to be journaled.
#[test]
fn a_log_does_not_end_before_its_start() {
    let test = Harness::new(settings());
    let log = filled(&test, "a", 10);
    log.learn_high_watermark(Offset(4));
    let moved = log.advance_log_start(Offset(8));
    let cut = log.truncate_to(Offset(6));
    while test.process.step_named("flusher") {}
    assert_eq!((test.wait(moved), test.wait(cut)), (Ok(Offset(8)), Err(TruncateError::Paused)));
    assert_eq!(test.wait(log.truncate_to(Offset(6))), Err(TruncateError::ResetRequired));
    assert_eq!((log.ends().log_start, log.ends().log_end), (Offset(8), Offset(10)));
}

#[test]
fn a_truncation_into_a_gap_survives_a_kill() {
    for case in 0..16 {
        let [is_written, is_one_append, has_checkpoint, goes_on] = [1, 2, 4, 8].map(|bit| case & bit != 0);
        let test = Harness::new(settings());
        let sent = each(&contents(&filled(&test, "leader", 9)));
        let log = test.create("follower");
        let take = |offsets: &[usize]| {
            let bytes: Vec<u8> = offsets.iter().flat_map(|offset| sent[*offset].clone()).collect();
            log.append_as_follower(&bytes.into(), NOW).unwrap();
            test.run();
        };
        take(&[0]);
        if has_checkpoint {
            test.dir.checkpoint();
            test.run_for(Duration::from_secs(2));
        }
        match is_one_append {
            true => take(&[1, 7]),
            false => [1, 7].iter().for_each(|offset| take(&[*offset])),
        }
        if is_written {
            test.run_for(Duration::from_secs(2));
        }
        test.wait(log.truncate_to(Offset(5))).unwrap();
        if goes_on {
            take(&[5, 6]);
        }
        let end = log.ends().log_end;
        let again = Harness::on(test.disk.kill(), settings()).unwrap();
        let log = again.log("follower");
        assert_eq!(log.ends().log_end, end, "case {case}");
        log.append_as_follower(&sent[8].clone().into(), NOW).unwrap();
        again.run_for(Duration::from_secs(2));
        let kept: &[usize] = if goes_on { &[0, 1, 5, 6, 8] } else { &[0, 1, 8] };
        assert!(each(&contents(&log)).iter().eq(kept.iter().map(|offset| &sent[*offset])), "case {case}");
    }
}
