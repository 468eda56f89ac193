//! Tests of logs that get older records back, and of tiered logs whose start is lowered.
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use env::sim::{Disk, SeededRng};
use record::{BatchMut, Batches, LeaderEpoch, Offset, ProducerId};
use storage::producer_state::AbortedTransaction;
use storage::{ExtensionError, ExtensionSource, Log, LogConfig, LogExtension, Settings};

use crate::consumer::{Delivered, end, fetch, plain, transactional};
use crate::harness::{self, Harness, NOW, contents, contents_from};

struct Replica {
    test: Harness,
    log: Arc<Log>,
}

fn settings() -> Settings {
    let mut settings = harness::settings();
    settings.compaction.backoff = Duration::from_millis(20);
    settings
}

/// A segment has about four batches.
fn config() -> LogConfig {
    LogConfig { segment_bytes: 320, ..LogConfig::default() }
}

fn compacting() -> LogConfig {
    LogConfig { compacts: true, deletes: false, dirty_ratio_min: 0.0, delete_retention_ms: 1, ..config() }
}

/// The offsets 0 to 29, with a new leader epoch at every sixth, and one batch for 13 to 15. The producers 1 to 5 each have a
/// transaction, of which 2 and 4 commit. The key at offset 0 has a tombstone at 19.
fn history() -> Vec<u8> {
    let mut all = Vec::new();
    for offset in (0..14_i64).chain(16..30) {
        let key = offset.to_string();
        let mut bytes = match offset {
            1..=5 => transactional(offset, 0, 0, Some(key.as_bytes()), Some(b"v")),
            6 => end(1, 1, false),
            9 => end(3, 1, false),
            10 => end(4, 1, true),
            13 => harness::batch(0, 3, 8).to_vec(),
            17 => end(2, 1, true),
            18 => end(5, 1, false),
            19 => plain(Some(b"0"), None),
            _ => plain(Some(key.as_bytes()), Some(b"v")),
        };
        let mut header = BatchMut::parse(&mut bytes).unwrap();
        header.set_base_offset(Offset(offset));
        header.set_partition_leader_epoch(LeaderEpoch(offset as i32 / 6));
        all.extend(bytes);
    }
    all
}

impl Replica {
    /// All but the last two records are committed.
    fn with(batches: &[u8]) -> Self {
        let test = Harness::new(settings());
        let log = test.create_with("t", config());
        for batch in Batches::new(batches) {
            log.append_as_follower(&batch.unwrap().bytes().to_vec().into(), NOW).unwrap();
        }
        test.run_for(Duration::from_secs(2));
        log.learn_high_watermark(Offset(28));
        Self { test, log }
    }

    fn trimmed(start: i64) -> Self {
        let replica = Self::with(&history());
        replica.log.learn_high_watermark(Offset(start));
        replica.test.wait(replica.log.advance_log_start(Offset(start))).unwrap();
        replica
    }

    fn with_tail() -> Self {
        let replica = Self::with(&history());
        replica.test.wait(replica.log.set_tiered(true)).unwrap();
        assert!(replica.test.wait(replica.log.delete_local_below(Offset(14))).unwrap() > Offset(8));
        replica
    }

    fn on(disk: Disk) -> Self {
        let test = Harness::on(disk, settings()).unwrap();
        let log = test.log("t");
        log.configure(config());
        log.learn_high_watermark(Offset(28));
        Self { test, log }
    }

    fn until(&self, mut holds: impl FnMut() -> Result<bool, ExtensionError>) -> Result<(), ExtensionError> {
        for _ in 0..50 {
            if holds()? {
                return Ok(());
            }
            self.test.run_for(Duration::from_millis(100));
        }
        Err(ExtensionError::Changed)
    }

    fn write(&self, source: &Log, offsets: Range<i64>) -> Result<LogExtension, ExtensionError> {
        self.until(|| Ok(LogExtension::prepare(&self.log)))?;
        let offsets = Offset(offsets.start)..Offset(offsets.end);
        let described = ExtensionSource { offsets, size_bytes: 0, removal_horizon: Offset::ZERO };
        let mut extension = LogExtension::begin(&self.log, described)?;

        let wanted = extension.wanted();
        let bytes = contents_from(source, wanted.start);
        let batches: Vec<_> = Batches::new(&bytes).flatten().take_while(|it| it.next_offset() <= wanted.end).collect();
        for chunk in batches.chunks(3) {
            let aborted = source.aborted_transactions(chunk[0].base_offset()..chunk[chunk.len() - 1].next_offset());
            let bytes: Vec<_> = chunk.iter().flat_map(|batch| batch.bytes()).copied().collect();
            extension.add(&bytes, &aborted.unwrap())?;
        }
        while extension.add_own()? {}
        Ok(extension)
    }

    fn extend(&self, source: &Log, offsets: Range<i64>) -> Result<(), ExtensionError> {
        if Offset(offsets.start) < self.log.ends().log_start {
            let mut extension = self.write(source, offsets)?;
            self.until(|| extension.finish())?;
        }
        self.until(|| Ok(self.log.has_durable_start()))
    }

    fn consume(&self) -> Vec<Delivered> {
        assert_eq!(self.log.first_unstable_offset(), None);
        let mut seen = Vec::new();
        let mut next = self.log.ends().log_start;
        while next < self.log.ends().log_end {
            next = fetch(&self.log, next, 1, &mut seen);
        }
        seen
    }

    fn table(&self) -> BTreeMap<Option<Vec<u8>>, Option<Vec<u8>>> {
        let mut table: BTreeMap<_, _> = self.consume().into_iter().map(|record| (record.key, record.value)).collect();
        table.retain(|_, value| value.is_some());
        table
    }

    /// Appends records that are no news, so that the cleaner has another run.
    fn make_dirty(&self, round: i64) {
        self.log.configure(compacting());
        self.test.process.set_wall_ms(NOW.0 + 1000 * round);
        for _ in 0..5 {
            let bytes = plain(Some(b"29"), Some(b"v")).into();
            self.log.append(&harness::checked(&bytes), &bytes, LeaderEpoch(5), NOW).unwrap();
        }
        self.log.learn_high_watermark(self.log.ends().log_end);
    }

    fn compact(&self, rounds: Range<i64>) {
        for round in rounds {
            self.make_dirty(round);
            self.test.run_for(Duration::from_secs(3));
        }
    }

    fn assert_equals(&self, whole: &Replica) {
        assert_eq!((self.log.ends(), self.log.epochs()), (whole.log.ends(), whole.log.epochs()));
        assert_eq!(contents(&self.log), contents(&whole.log));
        assert_eq!(self.consume(), whole.consume());
    }

    fn assert_no_leftovers(&self) {
        self.test.run_for(Duration::from_secs(3));
        let files = self.test.disk.files();
        let bytes: u64 = files.iter().filter(|(path, _)| path.ends_with(".log")).map(|(_, size)| size).sum();
        assert!(bytes <= self.log.size_bytes(), "{files:?}");
        assert!(files.iter().all(|(path, _)| !path.contains("set-aside")), "{files:?}");
    }
}

#[test]
fn a_log_gets_its_older_records_back_wherever_it_starts() {
    let whole = Replica::with(&history());
    for start in 1..=30 {
        let replica = Replica::trimmed(start);
        replica.log.learn_high_watermark(Offset(30));
        assert_eq!(replica.extend(&whole.log, start / 2..30), Ok(()), "{start}");
        assert_eq!(replica.log.ends().tiered_start, Offset(start / 2));
        assert_eq!(replica.extend(&whole.log, 0..30), Ok(()), "{start}");

        replica.assert_equals(&whole);
        Replica::on(replica.test.disk.durable_image()).assert_equals(&whole);
        replica.assert_no_leftovers();
        let found = replica.test.wait(replica.log.offset_for_timestamp(NOW, Offset(30)));
        assert_eq!(found.unwrap().unwrap().offset, Offset(0));
    }
}

#[test]
fn a_crash_at_any_step_leaves_the_old_log_or_the_extended_one() {
    let whole = Replica::with(&history());
    whole.test.wait(whole.log.truncate_to(Offset(29))).unwrap();

    for short in [Replica::trimmed(14), Replica::with_tail()] {
        let start = short.log.ends().log_start;
        short.test.close();
        for step in 0.. {
            let replica = Replica::on(short.test.disk.fork().kill());
            replica.test.disk.crash_at(replica.test.disk.operations() + step);
            let result = replica.extend(&whole.log, 0..29);
            drop(replica.log.truncate_to(Offset(29)));
            replica.test.run_for(Duration::from_millis(100));
            if !replica.test.disk.is_off() {
                assert!(result.is_ok() && step > 20, "{result:?} after {step} steps");
                break;
            }

            let after_power_loss = |seed| replica.test.disk.fork().power_loss(&mut SeededRng::new(seed));
            for disk in [replica.test.disk.fork().kill(), after_power_loss(step), after_power_loss(step + 1000)] {
                let restarted = Replica::on(disk);
                let found = restarted.log.ends().log_start;
                assert!(found == Offset(0) || found == start && result.is_err(), "step {step}");
                assert!(contents(&restarted.log).starts_with(&contents_from(&whole.log, found)), "step {step}");

                assert_eq!(restarted.extend(&whole.log, 0..29), Ok(()), "step {step}");
                restarted.test.wait(restarted.log.truncate_to(Offset(29))).unwrap();
                restarted.assert_equals(&whole);
                restarted.assert_no_leftovers();
            }
        }
    }
}

#[test]
fn transactions_keep_their_outcomes_if_their_markers_are_lost() {
    let whole = Replica::with(&history());
    for lost in [8..12, 10..11, 9..11, 6..20] {
        let replica = Replica::trimmed(lost.end);
        assert_eq!(replica.extend(&whole.log, 0..lost.start), Ok(()));

        let mut expected = whole.consume();
        expected.retain(|record| !lost.contains(&record.offset.0));
        assert_eq!(replica.consume(), expected, "{lost:?}");
        assert_eq!(Replica::with(&contents(&replica.log)).consume(), expected, "a copy, without {lost:?}");
    }
}

#[test]
fn an_abort_marker_that_was_written_again_at_another_offset_ends_its_transaction_there() {
    // The source expects the marker of offset 9 elsewhere. Offsets 6 and 18 have those of other producers.
    let whole = Replica::with(&history());
    let later = [18, 25, 40].into_iter().flat_map(|it| [9..9, 12..12, 9..12].map(|lost| (it, lost)));
    for (expected_marker, lost) in later.chain([(6, 6..6), (6, 12..12)]) {
        let replica = Replica::trimmed(lost.end);
        replica.log.learn_high_watermark(Offset(30));
        replica.until(|| Ok(LogExtension::prepare(&replica.log))).unwrap();

        let offsets = Offset(0)..Offset(lost.start);
        let mut aborted = whole.log.aborted_transactions(offsets.clone()).unwrap();
        aborted.iter_mut().find(|it| it.last_offset == Offset(9)).unwrap().last_offset = Offset(expected_marker);
        let all = history();
        let size: usize = Batches::new(&all).flatten().take(lost.start as usize).map(|it| it.size_bytes()).sum();

        let source = ExtensionSource { offsets, size_bytes: 0, removal_horizon: Offset::ZERO };
        let mut extension = LogExtension::begin(&replica.log, source).unwrap();
        extension.add(&all[..size], &aborted).unwrap();
        while extension.add_own().unwrap() {}
        assert_eq!(replica.until(|| extension.finish()), Ok(()), "{expected_marker} {lost:?}");

        let aborted = replica.log.aborted_transactions(Offset(0)..Offset(30)).unwrap();
        assert_eq!(Vec::from_iter(aborted.iter().map(|it| it.last_offset.0)), [6, 9, 18], "{expected_marker} {lost:?}");
        let mut expected = whole.consume();
        expected.retain(|record| !lost.contains(&record.offset.0));
        assert_eq!(Replica::with(&contents(&replica.log)).consume(), expected);
    }
}

#[test]
fn older_records_bring_no_deleted_key_back() {
    let whole = Replica::with(&history());
    let replica = Replica::trimmed(8);
    replica.compact(1..6);
    assert!(replica.log.removal_horizon().end > Offset(19));

    let refusal = replica.extend(&whole.log, 0..8).unwrap_err();
    assert!(matches!(&refusal, ExtensionError::Failed(cause) if cause.contains("deleted keys")), "{refusal:?}");
    assert_eq!(replica.extend(&whole.log, 0..30), Ok(()));
    assert_eq!(replica.table(), whole.table());

    replica.compact(6..12);
    assert_eq!(replica.table(), whole.table());
    assert!(replica.consume().iter().all(|record| record.key.as_deref() != Some(b"0")));

    // A compacted source has gaps.
    let other = Replica::trimmed(20);
    assert_eq!(other.extend(&replica.log, 0..30), Ok(()));
    assert_eq!(other.table(), whole.table());
}

#[test]
fn a_compaction_that_began_before_the_extension_replaces_nothing() {
    let whole = Replica::with(&history());
    let mut overlaps = 0;
    for steps in 0..40 {
        let replica = Replica::trimmed(8);
        let process = &replica.test.process;
        let run_without_cleaner =
            || while ["committer", "flusher", "reader"].iter().any(|it| process.step_named(it)) {};
        replica.compact(1..2);
        let pause = replica.log.pause_cleaner();
        replica.compact(2..3);
        drop(pause);

        process.set_now(env::Clock::now(&**process) + Duration::from_millis(50));
        for _ in 0..steps {
            process.step_named("compactor");
            run_without_cleaner();
        }
        let mut extension = replica.write(&whole.log, 0..30).unwrap();
        overlaps += usize::from(replica.log.removal_horizon().end <= Offset(19));
        assert_eq!(extension.finish(), Ok(true));
        drop(extension);
        run_without_cleaner();

        replica.compact(3..4);
        assert_eq!(replica.table(), whole.table(), "after {steps} steps");
    }
    assert!((1..40).contains(&overlaps), "{overlaps}");
}

#[test]
fn an_extension_that_fails_or_is_dropped_leaves_nothing() {
    let whole = Replica::with(&history());
    let replica = Replica::with_tail();

    let mut extension = replica.write(&whole.log, 0..30).unwrap();
    assert_eq!(replica.extend(&whole.log, 0..30), Err(ExtensionError::Changed));
    let local_start = replica.test.wait(replica.log.delete_local_below(Offset(22))).unwrap();
    assert_eq!(extension.finish(), Err(ExtensionError::Changed));
    drop(extension);
    replica.assert_no_leftovers();

    let other = whole.test.create("other history");
    (0..30).for_each(|tag| _ = harness::append(&other, &harness::batch(tag, 1, 8)).unwrap());
    assert!(matches!(replica.extend(&other, 1..30), Err(ExtensionError::Failed(_))));
    replica.assert_no_leftovers();

    replica.test.disk.set_free_bytes(0);
    assert_eq!(replica.extend(&whole.log, 1..30), Err(ExtensionError::NoSpace));
    replica.assert_no_leftovers();
    assert_eq!((replica.log.ends().log_start, replica.test.dir.is_offline()), (local_start, false));
}

#[test]
fn records_that_expire_during_an_extension_do_not_return() {
    let replica = Replica::with_tail();
    let mut extension = replica.write(&Replica::with(&history()).log, 0..30).unwrap();
    replica.test.wait(replica.log.advance_log_start(Offset(7))).unwrap();

    assert_eq!(replica.until(|| extension.finish()), Ok(()));
    replica.assert_equals(&Replica::trimmed(7));
    replica.assert_no_leftovers();
}

#[test]
fn a_lowered_tiered_start_outlasts_a_crash_with_its_epochs() {
    let epochs = Replica::with(&history()).log.epochs();
    assert!(!Replica::trimmed(8).log.lower_tiered_start(Offset(2), &epochs));

    for step in 0.. {
        let replica = Replica::with_tail();
        replica.test.wait(replica.log.advance_log_start(Offset(20))).unwrap();
        replica.test.disk.crash_at(replica.test.disk.operations() + step);
        assert!(replica.log.lower_tiered_start(Offset(2), &epochs));
        replica.test.run();

        let log = Replica::on(replica.test.disk.fork().power_loss(&mut SeededRng::new(step))).log;
        assert_eq!(log.ends().log_start, Offset(20));
        if log.ends().tiered_start != Offset(20) || replica.log.has_durable_start() {
            assert_eq!((log.ends().tiered_start, log.epochs()), (Offset(2), epochs.within(&(Offset(2)..Offset(30)))));
        }
        if !replica.test.disk.is_off() {
            assert!(replica.log.has_durable_start());
            break;
        }
    }
}

#[test]
fn an_aborted_transaction_without_records_needs_no_marker() {
    let whole = Replica::with(&history());
    for lost_marker in [25, 40] {
        let replica = Replica::trimmed(12);
        replica.until(|| Ok(LogExtension::prepare(&replica.log))).unwrap();

        let offsets = Offset(0)..Offset(12);
        let mut aborted = whole.log.aborted_transactions(offsets.clone()).unwrap();
        aborted.push(AbortedTransaction { producer_id: ProducerId(9), last_offset: Offset(lost_marker), ..aborted[0] });
        let all = history();
        let size: usize = Batches::new(&all).flatten().take(12).map(|it| it.size_bytes()).sum();

        let source = ExtensionSource { offsets, size_bytes: 0, removal_horizon: Offset::ZERO };
        let mut extension = LogExtension::begin(&replica.log, source).unwrap();
        extension.add(&all[..size], &aborted).unwrap();
        while extension.add_own().unwrap() {}
        assert_eq!(replica.until(|| extension.finish()), Ok(()));

        let aborted = replica.log.aborted_transactions(Offset(0)..Offset(30)).unwrap();
        assert_eq!(Vec::from_iter(aborted.iter().map(|it| it.last_offset.0)), [6, 9, 18]);
    }
}
