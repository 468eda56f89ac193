//! A partition's state of idempotent and transactional producers: Kafka's `ProducerStateManager`, `ProducerAppendInfo`
//! and `ProducerStateEntry`. The `check_*` methods validate and change nothing. The `apply_*` methods update the state
//! and cannot fail; appends, replication and recovery all use them.

mod append_validation;
mod delta;
mod entry;
mod eviction;
mod eviction_bound;
mod kafka_snapshot;
mod snapshot;
#[cfg(test)]
mod tests;
mod transactions;
mod unseen_batches;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

pub use append_validation::{ProducerCheck, ProducerError, TransactionVersion, Verification};
pub use entry::{BATCHES_MAX, BatchMetadata, ProducerEntry};
use env::Instant;
pub(crate) use eviction::OldWrites;
pub use eviction::{ABORTED_BYTES, PRODUCER_BYTES};
use eviction_bound::FIRST_PRODUCER;
use record::control_records::EndTxnMarker;
use record::{BatchView, Offset, ProducerEpoch, ProducerId, Records, Sequence, Timestamp};
pub use snapshot::{Snapshot, SnapshotError, SnapshotInfo};
use transactions::Transactions;
pub use transactions::{AbortedTransaction, CompletedTxn};
pub(crate) use unseen_batches::{OutcomeCorrection, UnseenBatches};

/// The producer fields of a batch header.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ProducerBatch {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    pub first_sequence: Sequence,
    pub last_sequence: Sequence,
    pub transactional: bool,
}

/// The producer state of one partition as of offset `end`.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ProducerState {
    // An ordered map, so that snapshots and evictions are the same on every replica. The entries are boxed, since
    // the map allocates room for eleven at once, and most partitions have one or two producers.
    producers: BTreeMap<ProducerId, Box<ProducerEntry>>,
    transactions: Transactions,
    /// All batches below this offset have been applied (Kafka's `lastMapOffset`).
    end: Offset,
}

/// The limit on producers per partition. Beyond it, those that wrote longest ago are evicted.
/// Kafka has no such limit and can run out of memory.
pub const PRODUCERS_MAX: usize = 100_000;

/// How many producers are evicted at a time, to amortize the cost of finding them.
const EVICTED_AT_ONCE: usize = PRODUCERS_MAX / 10;

impl ProducerBatch {
    /// Returns `None` for a batch without a producer id.
    pub fn of(batch: &BatchView<'_>) -> Option<ProducerBatch> {
        batch.has_producer_id().then(|| ProducerBatch {
            id: batch.producer_id(),
            epoch: batch.producer_epoch(),
            first_sequence: batch.base_sequence(),
            last_sequence: batch.last_sequence(),
            transactional: batch.is_transactional(),
        })
    }
}

impl ProducerState {
    /// Creates an empty state for a log that begins at `start`.
    pub fn new(start: Offset) -> ProducerState {
        ProducerState { end: start, ..ProducerState::default() }
    }

    pub fn end(&self) -> Offset {
        self.end
    }

    pub fn len(&self) -> usize {
        self.producers.len() - self.producers.range(..FIRST_PRODUCER).count()
    }

    pub fn is_empty(&self) -> bool {
        self.producers.is_empty() && self.transactions.is_empty()
    }

    pub(crate) fn aborted_len(&self) -> usize {
        self.transactions.aborted.len()
    }

    /// All producers in the order of their ids, for DescribeProducers.
    pub fn producers(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.producers.range(FIRST_PRODUCER..).map(|(id, entry)| (*id, &**entry))
    }

    pub fn producer(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.producers.get(&id).map(Box::as_ref)
    }

    /// Applies a data batch at offsets `first..=last`. Epoch and sequence are not validated: the leader has done that.
    pub fn apply_batch(&mut self, batch: &ProducerBatch, first: Offset, last: Offset, max_timestamp: Timestamp) {
        self.evict_for(batch.id);
        let entry = self.producers.entry(batch.id).or_default();
        entry.add(
            batch.epoch,
            BatchMetadata {
                last_sequence: batch.last_sequence,
                last_offset: last,
                offset_delta: (last - first) as i32,
                timestamp: max_timestamp,
            },
        );
        if batch.transactional && entry.txn_first_offset.is_none() {
            entry.txn_first_offset = Some(first);
            self.transactions.begin(batch.id, first);
        }
        self.end = last.next();
    }

    /// Applies a transaction marker at `offset`. Returns the transaction that it ended, or `None` if that had no
    /// records.
    pub fn apply_marker(
        &mut self,
        id: ProducerId,
        epoch: ProducerEpoch,
        marker: &EndTxnMarker,
        offset: Offset,
        timestamp: Timestamp,
    ) -> Option<CompletedTxn> {
        self.evict_for(id);
        let entry = self.producers.entry(id).or_default();
        let first_offset = entry.txn_first_offset.take();
        entry.move_to_epoch(epoch);
        entry.coordinator_epoch = marker.coordinator_epoch;
        entry.last_timestamp = timestamp;
        entry.mark_active();
        self.end = offset.next();
        let completed = self.transactions.end(id, first_offset?, offset, !marker.committed);
        Some(completed)
    }

    /// Advances the state's end offset over a batch without a producer id.
    pub fn apply_nothing(&mut self, end: Offset) {
        self.end = self.end.max(end);
    }

    /// Completes a state that was rebuilt after a truncation to `end`. Aborted transactions, and producers whose
    /// batches were deleted or compacted, are taken from the state `before` the truncation. Producers that it had
    /// forgotten stay forgotten.
    pub fn keep_below(&mut self, end: Offset, before: &ProducerState) {
        self.remove_idle_unless(&|id| id >= FIRST_PRODUCER && before.producers.contains_key(&id));
        for (id, entry) in &before.producers {
            let Some(left) = entry.below(end) else { continue };
            if let Some(found) = self.producers.get_mut(id) {
                found.complete(&left);
                continue;
            }
            if let Some(first) = left.txn_first_offset {
                self.transactions.begin(*id, first);
            }
            self.producers.insert(*id, Box::new(left));
        }
        let aborted = before.transactions.aborted.iter().filter(|aborted| aborted.last_offset < end);
        self.transactions.aborted = aborted.copied().collect();
        if let Some(unseen) = before.unseen() {
            self.add_unseen(unseen.below(end));
        }
    }

    /// The state at the earlier offset `end`, without a replay of the log. It lacks the producers whose retained batches
    /// all lie beyond `end`, and takes a stable committed transaction for ended.
    pub(crate) fn rewound_to(&self, end: Offset) -> ProducerState {
        let mut state = ProducerState::new(end);
        state.keep_below(end, self);
        state.reopen_transactions(end, self);

        let unreplicated = self.transactions.unreplicated.iter().filter(|(_, (_, marker))| *marker < end);
        state.transactions.unreplicated.extend(unreplicated);
        state
    }

    /// Opens the transactions that span `end` according to the `later` state, with their true first offsets. A state
    /// that was rebuilt from a tiered log needs this, since a transaction may have begun below the local start.
    pub(crate) fn reopen_transactions(&mut self, end: Offset, later: &ProducerState) {
        for (id, first) in later.transactions.spanning(end) {
            let entry = self.producers.entry(id).or_default();
            let known = later.producers.get(&id).filter(|known| known.txn_first_offset != Some(first));
            if let Some(known) = known.filter(|_| entry.batches().is_empty()) {
                // The marker may have raised the epoch, and is accepted again only if it still does.
                entry.epoch = ProducerEpoch(known.epoch.0.max(1) - 1);
            }
            if let Some(local_first) = entry.txn_first_offset.replace(first) {
                self.transactions.open.remove(&local_first);
            }
            self.transactions.begin(id, first);
        }
    }

    /// Applies any batch of the log. `body` has its decompressed records, which are read only for markers. An unknown
    /// or empty control batch only advances the end offset.
    pub fn apply(&mut self, batch: &BatchView<'_>, body: &[u8]) -> Option<CompletedTxn> {
        let next = batch.next_offset();
        let Some(producer) = ProducerBatch::of(batch) else {
            if let Some(delta) = crate::placeholder::producers_of(batch) {
                self.apply_delta(delta);
            }
            self.apply_nothing(next);
            return None;
        };
        if !batch.is_control() {
            self.apply_batch(&producer, batch.base_offset(), batch.last_offset(), batch.max_timestamp());
            return None;
        }
        let record = Records::new(batch, body).ok().and_then(|mut records| records.next()).and_then(Result::ok);
        let marker = record.as_ref().and_then(|record| EndTxnMarker::parse(record).ok());
        let completed = match (record, marker) {
            (Some(record), Some(marker)) => {
                self.apply_marker(producer.id, producer.epoch, &marker, record.offset, record.timestamp)
            }
            _ => None,
        };
        self.apply_nothing(next);
        completed
    }

    /// Removes producers that have no open transaction and were idle for `expiration`, and returns their count. Kafka
    /// uses the last record timestamp instead, so it can expire a producer of old records between two retries.
    pub fn remove_expired(&mut self, now: Instant, expiration: Duration) -> usize {
        let before = self.producers.len();
        self.producers.retain(|_, entry| !entry.is_expired(now, expiration));
        before - self.producers.len()
    }

    /// Treats the open transactions as ended, for a state that has skipped damaged batches, which may have had markers.
    pub fn forget_open_transactions(&mut self) {
        for id in std::mem::take(&mut self.transactions.open).into_values() {
            if let Some(entry) = self.producers.get_mut(&id) {
                entry.txn_first_offset = None;
            }
        }
    }

    /// Removes the producers that have no open transaction, except those that `is_kept` accepts.
    pub fn remove_idle_unless(&mut self, is_kept: &dyn Fn(ProducerId) -> bool) {
        self.producers.retain(|id, entry| entry.txn_first_offset.is_some() || is_kept(*id));
    }

    /// Forgets a producer that has no open transaction, and no retained batch from `end` on.
    pub(crate) fn forget_below(&mut self, id: ProducerId, end: Offset) {
        if self.producer(id).is_some_and(|entry| entry.txn_first_offset.is_none() && entry.last_offset() < end) {
            self.producers.remove(&id);
        }
    }

    /// The first offset of the oldest transaction that is undecided, or whose marker is not yet below the high watermark.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        self.transactions.first_unstable_offset()
    }

    /// The first offset of the oldest transaction that is open, or whose outcome is in doubt.
    pub fn first_undecided_offset(&self) -> Option<Offset> {
        self.transactions.first_undecided_offset()
    }

    /// Returns the aborted transactions with records in `range`, in the order of their markers.
    pub fn aborted_within(&self, range: Range<Offset>) -> Vec<AbortedTransaction> {
        self.transactions.aborted_within(range)
    }

    /// All aborted transactions of the log, in the order of their markers.
    pub fn aborted(&self) -> &[AbortedTransaction] {
        &self.transactions.aborted
    }

    /// The number of aborted transactions whose markers lie below `end`.
    pub(crate) fn aborted_count_below(&self, end: Offset) -> usize {
        self.aborted().partition_point(|aborted| aborted.last_offset < end)
    }

    /// Replaces the aborted transactions, which Kafka keeps apart from its snapshots. They must be in marker order.
    pub(crate) fn set_aborted(&mut self, aborted: Vec<AbortedTransaction>) {
        self.transactions.aborted = aborted;
    }

    /// Takes the aborted transactions of the records below `end` from another copy. `older` has them by their markers.
    pub(crate) fn prepend_aborted(&mut self, mut older: BTreeMap<Offset, AbortedTransaction>, end: Offset) {
        for own in &self.aborted()[self.aborted_count_below(end)..] {
            let merged = older.entry(own.last_offset).or_insert(*own);
            merged.first_offset = merged.first_offset.min(own.first_offset);
        }

        // A search of the list relies on the last stable offsets, and neither copy has known all first offsets.
        let mut stable_end = self.first_undecided_offset().unwrap_or(Offset(i64::MAX));
        for aborted in older.values_mut().rev() {
            aborted.last_stable_offset = aborted.last_stable_offset.min(stable_end);
            stable_end = stable_end.min(aborted.first_offset);
        }
        self.set_aborted(older.into_values().collect());
    }

    /// Removes aborted transactions whose records compaction has deleted. `gone` must be in marker order.
    pub fn forget_aborted(&mut self, gone: &[AbortedTransaction]) {
        self.transactions.forget_aborted(gone);
    }

    /// Transactions whose markers are now below `high_watermark` become stable.
    pub fn high_watermark_moved(&mut self, high_watermark: Offset) {
        self.transactions.replicated_to(high_watermark);
    }

    /// Forgets the transactions that ended below the new log start offset. Producer entries are kept.
    pub fn log_start_moved(&mut self, log_start: Offset) {
        self.transactions.log_start_moved(log_start);
        self.end = self.end.max(log_start);
    }

    fn evict_for(&mut self, id: ProducerId) {
        if self.producers.len() < PRODUCERS_MAX || self.producers.contains_key(&id) {
            return;
        }
        let kept = (PRODUCERS_MAX - EVICTED_AT_ONCE).saturating_sub(self.transactions.open.len());
        self.keep_newest(kept, &|_| true);
    }
}
