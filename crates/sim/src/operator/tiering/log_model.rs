//! What each partition is known to have at each offset, from acknowledgements, fetches and the bucket. Whatever is seen
//! later must agree with it. The first violation ends the simulation.
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use record::control_records::{ControlKind, EndTxnMarker};
use record::{BatchView, Decompressor};
use rustc_hash::FxHasher;
use tokio::sync::Notify;

use super::{EXPIRING, SWITCHED};
use crate::operator::Failure;
use crate::operator::write_history::{DISCARDED, MISHANDLED, PartitionName};

/// `retention.ms` of the partition that expires.
pub const RETENTION_MS: i64 = 15_000;
/// The cluster's time may be ahead of the clients' by this much.
pub const CLOCK_ERROR_MS_MAX: i64 = 2_000;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Entry {
    Record(Written),
    Marker { producer_id: i64, commits: bool },
}

/// A record. Its two headers have its id and its transaction, which are unique in the simulation.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Written {
    pub id: u64,
    pub transaction: Option<u64>,
    pub producer_id: i64,
    pub timestamp_ms: i64,
    pub key: u64,
    /// A tombstone has none.
    pub value_digest: Option<u64>,
}

/// Clones share their state.
#[derive(Clone, Default)]
pub struct LogModel {
    state: Arc<Mutex<Known>>,
    violation: Arc<(Mutex<Option<Failure>>, Notify)>,
}

#[derive(Clone, Default)]
struct Known {
    logs: BTreeMap<PartitionName, KnownLog>,
    /// Whether each transaction has committed, and what has shown that first.
    outcomes: BTreeMap<u64, (bool, &'static str)>,
    /// The transactions that had committed before a disaster took some of their records.
    cut: BTreeSet<u64>,
    last_id: u64,
    /// The retention of the partition that expires, unless it is [`RETENTION_MS`].
    retention_ms: Option<i64>,
    producer_ids: BTreeSet<i64>,
}

#[derive(Clone, Default)]
struct KnownLog {
    entries: BTreeMap<i64, (Entry, &'static str)>,
    offsets_by_id: BTreeMap<u64, i64>,
    /// The records below this offset may have been deleted on request.
    deletable_end: i64,
}

impl LogModel {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with<T>(&self, place: PartitionName, act: impl FnOnce(&mut KnownLog) -> T) -> T {
        act(self.known().logs.entry(place).or_default())
    }

    /// A model for a second cluster, whose logs go their own way from here on.
    pub fn fork(&self) -> Self {
        Self { state: Arc::new(Mutex::new(self.known().clone())), violation: self.violation.clone() }
    }

    pub fn fail(&self, kind: &'static str, place: PartitionName, offset: i64, why: &str) {
        self.report(kind, format!("{place} at offset {offset}: {why}"));
    }

    /// Ends the simulation with this violation, unless an earlier one has.
    pub fn report(&self, kind: &'static str, details: String) {
        let failure = Failure::new(kind, details);
        self.violation.0.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(failure);
        self.violation.1.notify_one();
    }

    pub async fn violated(&self) -> Failure {
        self.violation.1.notified().await;
        self.violation.0.lock().unwrap_or_else(PoisonError::into_inner).clone().expect("it was set before the notice")
    }

    pub fn next_id(&self) -> u64 {
        let mut known = self.known();
        known.last_id += 1;
        known.last_id
    }

    /// No id may be given out twice, also after a disaster, since the bucket remembers the producers.
    pub fn note_new_producer(&self, place: PartitionName, id: i64) {
        if !self.known().producer_ids.insert(id) {
            self.fail("a producer id is used twice", place, self.end(place), &format!("it is {id}"));
        }
    }

    pub fn note(&self, place: PartitionName, offset: i64, entry: Entry, source: &'static str) {
        self.with(place, |log| {
            let (first, first_source) = *log.entries.entry(offset).or_insert((entry, source));
            if first != entry {
                let why = format!("{first_source} had {first:?}, and {source} has {entry:?}");
                self.fail("an offset is used twice", place, offset, &why);
            }
            let Entry::Record(Written { id, .. }) = entry else { return };
            let first_offset = *log.offsets_by_id.entry(id).or_insert(offset);
            if first_offset != offset && !forgets_producers(place) {
                let why = format!("{source} has record {id}, which is at offset {first_offset} too");
                self.fail("a record is written twice", place, offset, &why);
            }
        });
    }

    /// `offset` is that of one of the transaction's records.
    pub fn note_outcome(
        &self,
        place: PartitionName,
        offset: i64,
        transaction: u64,
        commits: bool,
        source: &'static str,
    ) {
        let (first, first_source) = *self.known().outcomes.entry(transaction).or_insert((commits, source));
        if first != commits {
            let (committed, aborted) = if first { (first_source, source) } else { (source, first_source) };
            let why = format!("transaction {transaction} has committed by {committed}, and aborted by {aborted}");
            self.fail("a transaction has two outcomes", place, offset, &why);
        }
    }

    /// A transaction that has lost a record must be aborted from now on. Returns whether it had committed.
    pub fn note_cut(&self, transaction: u64) -> bool {
        let mut known = self.known();
        let before = known.outcomes.insert(transaction, (false, "the loss of one of its records"));
        before.is_none_or(|(commits, _)| commits) && known.cut.insert(transaction)
    }

    /// Lets the next read decide the outcome of each committed transaction that has a record at these offsets.
    pub fn allow_aborts(&self, place: PartitionName, offsets: Range<i64>) {
        let records = self.records(place, i64::MAX).into_iter().filter(|(offset, _)| offsets.contains(offset));
        let transactions: Vec<u64> = records.filter_map(|(_, record)| record.transaction).collect();
        self.known().outcomes.retain(|transaction, (commits, _)| !*commits || !transactions.contains(transaction));
    }

    pub fn is_cut(&self, transaction: u64) -> bool {
        self.known().cut.contains(&transaction)
    }

    pub fn has_committed(&self, transaction: u64) -> Option<bool> {
        self.known().outcomes.get(&transaction).map(|(commits, _)| *commits)
    }

    /// The offset after the last known entry.
    pub fn end(&self, place: PartitionName) -> i64 {
        self.with(place, |log| log.entries.last_key_value().map_or(0, |(offset, _)| offset + 1))
    }

    /// The known records below `end`.
    pub fn records(&self, place: PartitionName, end: i64) -> Vec<(i64, Written)> {
        let record = |(offset, (entry, _)): (&i64, &(Entry, _))| Some((*offset, entry.record()?));
        self.with(place, |log| log.entries.range(..end).filter_map(record).collect())
    }

    /// The known records and markers.
    pub fn entries(&self, place: PartitionName) -> Vec<(i64, Entry)> {
        self.with(place, |log| log.entries.iter().map(|(offset, (entry, _))| (*offset, *entry)).collect())
    }

    /// Forgets the entries that a fault has destroyed on all replicas, and returns the records among them.
    pub fn forget_offsets(&self, place: PartitionName, offsets: &[i64]) -> Vec<Written> {
        self.with(place, |log| offsets.iter().filter_map(|offset| log.entries.remove(offset)?.0.record()).collect())
    }

    /// Forgets the entries that a disaster was allowed to destroy.
    pub fn truncate(&self, place: PartitionName, end: i64) {
        self.with(place, |log| {
            log.entries.retain(|offset, _| *offset < end);
            log.offsets_by_id.retain(|_, offset| *offset < end);
        });
    }

    pub fn copy(&self, from: PartitionName, to: PartitionName) {
        let log = self.with(from, |log| log.clone());
        self.known().logs.insert(to, log);
    }

    pub fn forget(&self, place: PartitionName) {
        self.known().logs.remove(&place);
    }

    pub fn allow_deletion(&self, place: PartitionName, end: i64) {
        self.with(place, |log| log.deletable_end = log.deletable_end.max(end));
    }

    pub fn set_retention_ms(&self, retention_ms: i64) {
        self.known().retention_ms = Some(retention_ms);
    }

    pub fn may_be_deleted(&self, place: PartitionName, offset: i64, now_ms: i64) -> bool {
        let retention_ms = self.known().retention_ms.unwrap_or(RETENTION_MS);
        self.with(place, |log| {
            let record = log.entries.get(&offset).and_then(|(entry, _)| entry.record());
            let has_expired = record.is_none_or(|it| it.timestamp_ms + retention_ms <= now_ms + CLOCK_ERROR_MS_MAX);
            offset < log.deletable_end || place == EXPIRING && has_expired
        })
    }

    /// Checks that a reader of these entries of a compacted log gets the keys that the log had at `end`.
    pub fn check_keys(&self, place: PartitionName, entries: &[(i64, Entry)], end: i64) -> Result<(), String> {
        let found = live_keys(entries.iter().filter_map(|(offset, entry)| Some((*offset, entry.record()?))));
        let expected = live_keys(self.records(place, end).into_iter());
        match expected.keys().chain(found.keys()).find(|key| expected.get(key) != found.get(key)) {
            None => Ok(()),
            Some(key) => Err(format!(
                "below offset {end}, the value of key {key} is at offset {:?}, and should be at {:?}",
                found.get(key),
                expected.get(key)
            )),
        }
    }
}

impl Entry {
    pub fn record(&self) -> Option<Written> {
        if let Entry::Record(record) = self { Some(*record) } else { None }
    }
}

/// A partition forgets a producer whose records are all deleted, and then accepts a retry as a new batch.
pub fn forgets_producers(place: PartitionName) -> bool {
    [EXPIRING, SWITCHED].contains(&place) || MISHANDLED.contains(&place.0) || place.0 == DISCARDED
}

/// The offset of the value of each key that is not deleted.
pub fn live_keys(records: impl Iterator<Item = (i64, Written)>) -> BTreeMap<u64, i64> {
    let mut keys = BTreeMap::new();
    for (offset, record) in records {
        match record.value_digest {
            Some(_) => keys.insert(record.key, offset),
            None => keys.remove(&record.key),
        };
    }
    keys
}

pub fn digest(value: &[u8]) -> u64 {
    let mut hasher = FxHasher::default();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Decodes a batch of the simulated producers, or a marker. Its checksum must be valid.
pub fn entries_of(batch: &BatchView<'_>) -> Vec<(i64, Entry)> {
    let number = |bytes: Option<&[u8]>| Some(u64::from_be_bytes(bytes?.try_into().ok()?));
    let (mut decompressor, producer_id, mut entries) =
        (Decompressor::default(), batch.producer_id().value(), Vec::new());
    let body = decompressor.body(batch, 1 << 20).expect("a valid batch");
    for record in record::Records::new(batch, body).expect("a valid batch") {
        let record = record.expect("a valid record");
        let entry = if batch.is_control() {
            let commits = EndTxnMarker::parse(&record).expect("a marker").kind() == ControlKind::Commit;
            Entry::Marker { producer_id, commits }
        } else {
            let mut headers = record.headers.iter().map(|(_, value)| number(value));
            Entry::Record(Written {
                id: headers.next().flatten().expect("each record has an id"),
                transaction: headers.next().flatten(),
                producer_id,
                timestamp_ms: record.timestamp.0,
                key: number(record.key).expect("each record has a key"),
                value_digest: record.value.map(digest),
            })
        };
        entries.push((record.offset.value(), entry));
    }
    entries
}
