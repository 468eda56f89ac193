//! A model of a keyed, transactional log under compaction, truncation, DeleteRecords, replication and crashes. A
//! `read_committed` consumer must get the latest committed record of each key, and never an aborted one.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use env::sim::{Disk, SeededRng};
use record::{Batches, Offset};
use storage::batch_validation::Origin;
use storage::producer_state::TransactionVersion;
use storage::{Log, LogConfig, Settings};

use super::consumer::{CLIENT, Delivered, append, end, fetch, plain, transactional};
use super::harness::{Harness, NOW, contents, contents_from, topic_id};

pub const DELETE_RETENTION_MS: i64 = 1000;
const KEYS: u64 = 12;

/// A written record, and the time at which it was written.
#[derive(Clone, Copy, Debug)]
struct Written {
    key: u8,
    value: Option<u64>,
    at_ms: i64,
}

/// A producer: its epoch, its next sequence, and the records of its open transaction.
#[derive(Clone, Default)]
struct Producer {
    epoch: i16,
    sequence: i32,
    open: Vec<(Offset, Written)>,
}

/// The expected producers and committed records as of some log end offset.
#[derive(Clone, Default)]
struct ExpectedState {
    producers: BTreeMap<i64, Producer>,
    committed: BTreeMap<Offset, Written>,
}

pub struct Model {
    pub test: Harness,
    /// What happens to the disk between a crash and the restart.
    pub while_down: fn(Disk) -> Disk,
    settings: Settings,
    config: LogConfig,
    version: TransactionVersion,
    /// The log end offset and the expected state after each batch.
    history: Vec<(Offset, ExpectedState)>,
    /// The latest epoch that the transaction coordinator has given to each producer.
    epochs: BTreeMap<i64, i16>,
    /// The high watermark, below which the log is never truncated.
    pub high_watermark: Offset,
    wall_ms: i64,
    /// A follower's log, and the time at which it stopped fetching.
    copy: Option<(Arc<Log>, i64)>,
    /// The offset of each marker, and whether it aborted any records.
    markers: BTreeMap<Offset, bool>,
    found: Coverage,
}

/// Counts the events that the test is meant to cover.
#[derive(Debug, Default)]
pub struct Coverage {
    /// The number of aborted transactions with records above the log start offset.
    pub aborted: usize,
    pub aborted_gone: usize,
    pub markers: usize,
    pub markers_gone: usize,
    pub compactions: u64,
    pub crashes: usize,
    pub truncations: usize,
    pub copies: usize,
}

impl std::ops::AddAssign for Coverage {
    fn add_assign(&mut self, other: Coverage) {
        self.aborted += other.aborted;
        self.aborted_gone += other.aborted_gone;
        self.markers += other.markers;
        self.markers_gone += other.markers_gone;
        self.compactions += other.compactions;
        self.crashes += other.crashes;
        self.truncations += other.truncations;
        self.copies += other.copies;
    }
}

pub fn config() -> LogConfig {
    LogConfig {
        compacts: true,
        deletes: false,
        segment_bytes: 3 << 10,
        dirty_ratio_min: 0.1,
        delete_retention_ms: DELETE_RETENTION_MS,
        producer_expiration_ms: 3000,
        ..LogConfig::default()
    }
}

impl Model {
    pub fn new(settings: Settings, version: TransactionVersion) -> Model {
        let test = Harness::new(settings.clone());
        // Without epoch bumps, a returning producer continues its sequence, so its state must not expire.
        let expires = version == TransactionVersion::V2;
        let producer_expiration_ms = if expires { config().producer_expiration_ms } else { i64::MAX };
        let config = LogConfig { producer_expiration_ms, ..config() };
        test.create_with("t", config.clone());
        Model {
            test,
            while_down: |disk| disk,
            settings,
            config,
            version,
            history: vec![(Offset::ZERO, ExpectedState::default())],
            epochs: BTreeMap::new(),
            high_watermark: Offset::ZERO,
            wall_ms: NOW.0,
            copy: None,
            markers: BTreeMap::new(),
            found: Coverage::default(),
        }
    }

    pub fn log(&self) -> Arc<Log> {
        self.test.log("t")
    }

    /// Appends a batch, and records the expected state after it.
    fn append(&mut self, bytes: Vec<u8>, origin: Origin, decide: impl FnOnce(&mut ExpectedState, Offset)) {
        let log = self.log();
        let appended = append(&log, bytes, origin).unwrap();
        let mut decided = self.decided().clone();
        decide(&mut decided, appended.base_offset);
        self.history.push((appended.end, decided));
    }

    fn decided(&self) -> &ExpectedState {
        &self.history.last().expect("it begins with the empty log").1
    }

    pub fn write(&mut self, producer: Option<i64>, value: u64, chance: &mut SeededRng) {
        let written = Written {
            key: chance.in_range(0..KEYS) as u8,
            value: chance.happens(0.75).then_some(value),
            at_ms: self.wall_ms,
        };
        let mut bytes = value.to_be_bytes().to_vec();
        bytes.resize(8 + chance.index(300), 0);
        let (key, bytes) = ([written.key], written.value.map(|_| &bytes[..]));
        let Some(id) = producer else {
            self.append(plain(Some(&key), bytes), CLIENT, |decided, offset| {
                decided.committed.insert(offset, written);
            });
            return;
        };
        let Producer { epoch, sequence, .. } = self.decided().producers.get(&id).cloned().unwrap_or_default();
        self.append(transactional(id, epoch, sequence, Some(&key), bytes), CLIENT, |decided, offset| {
            let producer = decided.producers.entry(id).or_default();
            producer.sequence += 1;
            producer.open.push((offset, written));
        });
    }

    pub fn end_transaction(&mut self, id: i64, committed: bool) {
        let mut epoch = self.decided().producers.get(&id).map_or(0, |producer| producer.epoch);
        if self.version == TransactionVersion::V2 {
            epoch = epoch.max(self.epochs.get(&id).copied().unwrap_or(0) - 1) + 1;
            self.epochs.insert(id, epoch);
        }
        let (mut has_aborted, mut marker) = (false, Offset::ZERO);
        self.append(end(id, epoch, committed), Origin::Marker(self.version), |decided, offset| {
            marker = offset;
            let producer = decided.producers.entry(id).or_default();
            if producer.epoch != epoch {
                (producer.epoch, producer.sequence) = (epoch, 0);
            }
            let records = std::mem::take(&mut producer.open);
            has_aborted = !records.is_empty() && !committed;
            if committed {
                decided.committed.extend(records);
            }
        });
        self.markers.insert(marker, has_aborted);
    }

    /// Rolls the model back to log end offset `end`, and writes lost markers again as the coordinator would.
    fn go_back(&mut self, end: Offset) {
        let index = self.history.iter().rposition(|(it, _)| *it == end).expect("a log ends where a batch does");
        self.history.truncate(index + 1);
        self.markers.split_off(&end);
        for (id, epoch) in self.epochs.clone() {
            if self.decided().producers.get(&id).is_none_or(|producer| producer.epoch < epoch) {
                self.end_transaction(id, false);
            }
        }
    }

    pub fn crash(&mut self, truncate: Option<Offset>, chance: &mut SeededRng) {
        if truncate.is_none() && chance.happens(0.5) {
            self.test.run_for(Duration::from_secs(2));
        }
        // Starts a compaction and steps the background threads randomly, so that the crash interrupts some work.
        self.test.dir.compact();
        for _ in 0..chance.index(120) {
            let runnable = self.test.process.runnable();
            if !runnable.is_empty() {
                self.test.process.step_at(*chance.pick(&runnable));
            }
        }
        // A pending truncation may or may not survive the crash.
        let least_end = self.log().ends().durable_end.min(truncate.unwrap_or(Offset(i64::MAX)));
        self.found.compactions += self.test.dir.counters().compactions;
        let disk = if chance.happens(0.5) { self.test.disk.kill() } else { self.test.disk.power_loss(chance) };
        self.test.process.end();
        let had_copy = self.copy.take().is_some();
        self.test = Harness::on((self.while_down)(disk), self.settings.clone()).unwrap();
        self.test.process.set_wall_ms(self.wall_ms);
        let log = self.log();
        log.configure(self.config.clone());
        assert!(log.ends().log_end >= least_end);
        self.go_back(log.ends().log_end);
        if had_copy && let Some(copy) = self.test.dir.log(topic_id("copy"), 0) {
            self.test.wait(self.test.dir.delete_log(&copy)).unwrap();
        }
        self.found.crashes += 1;
    }

    pub fn truncate(&mut self, chance: &mut SeededRng) {
        let back = chance.index(self.history.len().min(40));
        let (to, _) = self.history[self.history.len() - 1 - back];
        if to >= self.high_watermark && to >= self.log().ends().log_start {
            self.found.truncations += 1;
            let ticket = self.log().truncate_to(to);
            if chance.happens(0.3) {
                self.crash(Some(to), chance);
            } else {
                assert_eq!(self.test.wait(ticket), Ok(to));
                self.go_back(to);
            }
        }
    }

    /// Advances the high watermark and the clock, which may trigger a compaction.
    pub fn pass(&mut self, chance: &mut SeededRng) {
        self.test.run();
        let Range { start, end } = self.high_watermark.0..self.log().ends().durable_end.0;
        let to = if chance.happens(0.6) { end } else { start + chance.in_range(0..(end - start + 1) as u64) as i64 };
        self.learn_high_watermark(Offset(to));
        self.wall_ms += chance.in_range(0..DELETE_RETENTION_MS as u64) as i64;
        self.test.process.set_wall_ms(self.wall_ms);
        self.test.run_for(Duration::from_millis(chance.in_range(0..400)));
    }

    fn learn_high_watermark(&mut self, to: Offset) {
        self.high_watermark = self.high_watermark.max(to);
        self.log().learn_high_watermark(self.high_watermark);
    }

    pub fn check(&mut self, chance: &mut SeededRng) {
        let log = self.log();
        // After a restart the log knows only the high watermark of the last checkpoint.
        log.learn_high_watermark(self.high_watermark);
        self.check_log(&log, chance);
    }

    /// Reads the log from a random offset on, and checks what a consumer would get.
    fn check_log(&self, log: &Log, chance: &mut SeededRng) {
        let (start, log_end) = (self.log().ends().log_start, log.ends().log_end);
        if log.high_watermark_learned() == log_end {
            let is_open = self.decided().producers.values().any(|producer| !producer.open.is_empty());
            assert_eq!(log.first_unstable_offset().is_some(), is_open, "a transaction is open");
        }
        let stable = log.first_unstable_offset().unwrap_or(log_end).max(start);
        let from = start + chance.in_range(0..(stable.0 - start.0 + 1) as u64) as i64;
        let (mut seen, mut at) = (Vec::new(), from);
        while at < stable {
            let next = fetch(log, at, 200 + chance.index(8000), &mut seen);
            if next == at {
                break; // Compaction has removed everything between here and the last stable offset.
            }
            at = next;
        }
        seen.retain(|record| record.offset >= from);
        check_delivered(&seen, &self.decided().committed, from..stable, self.wall_ms);
    }

    /// Replicates the log to a follower in two calls, with compaction in between. The follower learns about
    /// transactions only from the batches.
    pub fn follow(&mut self, chance: &mut SeededRng) {
        if let Some((copy, since_ms)) = self.copy.take() {
            if self.wall_ms - since_ms < DELETE_RETENTION_MS {
                self.copy_up_to(&copy, self.log().ends().log_end);
                copy.learn_high_watermark(copy.ends().log_end);
                self.check_log(&copy, chance);
                self.found.copies += 1;
            }
            self.test.wait(self.test.dir.delete_log(&copy)).unwrap();
        } else {
            let copy = self.test.create("copy");
            self.copy_up_to(&copy, self.high_watermark);
            self.copy = Some((copy, self.wall_ms));
        }
    }

    pub fn advance_log_start(&mut self, chance: &mut SeededRng) {
        let to = self.log().ends().log_start + chance.in_range(0..20) as i64;
        if to <= self.high_watermark {
            self.test.wait(self.log().advance_log_start(to)).unwrap();
        }
    }

    /// Ends the test run, and counts how many markers compaction has removed.
    pub fn finish(mut self) -> Coverage {
        let log = self.log();
        let bytes = contents(&log);
        let left = Batches::new(&bytes).map(Result::unwrap).filter(|batch| batch.is_control());
        let left: BTreeSet<Offset> = left.map(|marker| marker.base_offset()).collect();
        for (marker, has_aborted) in self.markers.split_off(&log.ends().log_start) {
            let is_gone = usize::from(!left.contains(&marker));
            self.found.markers += 1;
            self.found.markers_gone += is_gone;
            self.found.aborted += usize::from(has_aborted);
            self.found.aborted_gone += usize::from(has_aborted) * is_gone;
        }
        self.found.compactions += self.test.dir.counters().compactions;
        self.test.process.end();
        self.found
    }

    fn copy_up_to(&self, copy: &Log, end: Offset) {
        let from = copy.ends().log_end.max(self.log().ends().log_start);
        let mut bytes = Vec::new();
        for batch in Batches::new(&contents_from(&self.log(), from)).map(Result::unwrap) {
            if batch.base_offset() >= copy.ends().log_end && batch.next_offset() <= end {
                bytes.extend_from_slice(batch.bytes());
            }
        }
        if !bytes.is_empty() {
            copy.append_as_follower(&bytes.into(), NOW).unwrap();
        }
    }
}

/// Checks that only committed records were delivered, in order, including the latest of each key. A key may be missing
/// altogether if its latest record is an expired tombstone.
fn check_delivered(seen: &[Delivered], committed: &BTreeMap<Offset, Written>, range: Range<Offset>, now_ms: i64) {
    assert!(seen.is_sorted_by(|one, next| one.offset < next.offset), "out of order: {seen:?}");
    let mut last_seen = BTreeMap::new();
    for record in seen {
        let key = record.key.as_ref().unwrap()[0];
        let value = record.value.as_ref().map(|value| u64::from_be_bytes(value[..8].try_into().unwrap()));
        let written = committed.get(&record.offset);
        let is_committed = written.is_some_and(|written| (written.key, written.value) == (key, value));
        assert!(is_committed, "delivered at {}: {value:?} of key {key}, written {written:?}", record.offset);
        last_seen.insert(key, record.offset);
    }
    let mut newest = BTreeMap::new();
    for (offset, written) in committed.range(..range.end) {
        newest.insert(written.key, (*offset, written));
    }
    for (key, (offset, written)) in newest.into_iter().filter(|(_, (offset, _))| *offset >= range.start) {
        let seen = last_seen.get(&key).copied();
        let may_be_gone = written.value.is_none() && now_ms - written.at_ms >= DELETE_RETENTION_MS;
        assert!(
            seen == Some(offset) || seen.is_none() && may_be_gone,
            "the newest of key {key} is at {offset}, {written:?}, and {seen:?} was read, from {range:?}"
        );
    }
}
