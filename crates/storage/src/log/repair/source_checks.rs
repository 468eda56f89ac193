//! Decides whether a chunk of another copy may become a part of this log. Both must have the same leader epochs and
//! transactions there, and their mix must bring back no key that compaction has deleted.
use std::ops::Range;

use env::collections::Collect;
use record::{BatchView, Batches, LeaderEpoch, Offset};

use super::chunk::{LogChunk, NO_MARKER, UncommittedTransaction};
use super::filler::is_empty_batch;
use crate::given_up_batches::{empty_batch, is_given_up};
use crate::leader_epochs::LeaderEpochs;
use crate::log::{Log, LogState};
use crate::segment::{Segment, check_next};

/// A chunk that fits the log which has checked it.
#[derive(Debug)]
pub struct CheckedChunk {
    pub(super) chunk: LogChunk,
    /// How far this log is compacted, if the chunk may have records that its cleaner has removed.
    pub(super) compact_up_to: Option<Offset>,
    may_revive_keys: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mismatch {
    /// A batch is invalid, or overlaps one that the log has.
    Batches,
    Epochs,
    /// The other copy has no batch below `end`, and compaction does not explain that.
    Gap {
        end: Offset,
    },
    Transactions,
}

impl CheckedChunk {
    pub fn end(&self) -> Offset {
        self.chunk.offsets.end
    }

    pub fn size_bytes(&self) -> usize {
        self.chunk.batches.len()
    }

    /// Whether the other copy has given these offsets up. That holds for all batches of the chunk, or for none.
    pub fn is_given_up(&self) -> bool {
        self.chunk.views().next().is_some_and(|batch| is_given_up(&batch))
    }

    /// Whether the chunk must pass a [`super::KeyScan`], since it could bring deleted keys back.
    pub fn needs_compaction(&self) -> bool {
        self.compact_up_to.is_some()
    }

    /// Whether compaction may have removed records of the chunk, in favour of later ones.
    pub fn has_gaps(&self) -> bool {
        !self.is_given_up() && self.chunk.last_gap_end() > self.chunk.offsets.start
    }

    /// The other copy is compacted at least up to here.
    pub fn compacted_end(&self) -> Offset {
        self.chunk.compacted_end
    }

    pub fn has_all_tombstones(&self) -> bool {
        self.chunk.removal_horizon <= self.chunk.offsets.start
    }

    /// Whether the chunk may have lost the tombstone of a value that this log still has, or have a value whose tombstone
    /// this log has lost, and which no key scan may remove.
    pub fn may_revive_keys(&self) -> bool {
        self.may_revive_keys
    }
}

impl Log {
    /// Returns the part of `chunk` with which the `wanted` offsets begin.
    pub fn check_chunk(&self, chunk: LogChunk, wanted: &Range<Offset>) -> Result<CheckedChunk, Mismatch> {
        if !chunk.offsets.contains(&wanted.start) {
            return Err(Mismatch::Batches);
        }
        let source_applied_end = chunk.compacted_end.max(chunk.removal_horizon);
        let mut chunk = self.clip(chunk, wanted)?;
        chunk.removal_horizon = chunk.removal_horizon.min(chunk.last_gap_end());

        let state = self.state();
        if is_compacted_by_other_history(&state, &chunk) {
            return Err(Mismatch::Epochs);
        }

        // While this log's outcomes are in doubt, batches that no copy has compacted decide on their transactions alone.
        let from = chunk.offsets.start;
        let applied_end = state.applied_end();
        let is_given_up_there = source_applied_end <= from && chunk.views().next().is_some_and(|it| is_given_up(&it));
        let is_uncompacted = applied_end <= from && (chunk.last_gap_end() == from || is_given_up_there);
        let decides_outcomes = state.has_unseen_batches() && is_uncompacted;
        if !has_listed_markers(&state, &chunk) || !decides_outcomes && !has_same_transactions(&state, &chunk) {
            return Err(Mismatch::Transactions);
        }

        let has_values = chunk.views().any(|batch| !batch.is_control() && batch.record_count() > 0);
        let is_compacted_less = has_values && from.max(chunk.compacted_end) < applied_end;
        let has_deleted_values = has_values && from.max(source_applied_end) < state.former_horizon();
        let lacks_tombstones = chunk.removal_horizon > from.max(state.compaction.compacted_end());
        Ok(CheckedChunk {
            compact_up_to: is_compacted_less.then_some(applied_end),
            may_revive_keys: has_deleted_values || lacks_tombstones,
            chunk,
        })
    }

    /// Verifies the batches within `wanted`, and drops the others. It ends where given-up offsets begin or end.
    fn clip(&self, chunk: LogChunk, wanted: &Range<Offset>) -> Result<LogChunk, Mismatch> {
        let (log_start, config) = self.start_and_config();
        let epochs = self.epochs();
        let gaps_end = self.compacted_end().max(chunk.compacted_end).max(chunk.removal_horizon);
        let may_be_gap = |offset: Offset| config.compacts || offset < gaps_end;

        let mut batches = Vec::new();
        let mut next = wanted.start;
        let mut end = wanted.end.min(chunk.offsets.end);
        let mut expected_min = Offset::ZERO;
        let mut are_given_up = None;
        for batch in Batches::new(&chunk.batches) {
            let batch = batch.map_err(|_| Mismatch::Batches)?;
            check_next(&batch, expected_min).map_err(|_| Mismatch::Batches)?;
            expected_min = batch.next_offset();
            if batch.next_offset() <= next {
                continue;
            }
            let is_other_kind = *are_given_up.get_or_insert(is_given_up(&batch)) != is_given_up(&batch);
            if is_other_kind || batch.base_offset() >= end || batch.base_offset() > next && !may_be_gap(next) {
                end = end.min(batch.base_offset());
                break;
            }

            let inside = batch.base_offset().max(next)..batch.next_offset().min(end);
            if !has_epoch_of(&epochs, &batch, &inside)
                && !is_before_history(&epochs, inside.end - 1, batch.partition_leader_epoch())
            {
                return Err(Mismatch::Epochs);
            }
            let is_cut = inside != (batch.base_offset()..batch.next_offset());
            if is_cut && is_empty_batch(&batch) && is_given_up(&batch) {
                // The replica that has given these offsets up has other segment boundaries.
                batches.extend(empty_batch(&inside, batch.partition_leader_epoch()));
            } else if !is_cut || inside == (log_start..batch.next_offset()) {
                batches.extend_from_slice(batch.bytes());
            } else {
                return Err(Mismatch::Batches);
            }
            next = inside.end;
        }

        let offsets = wanted.start..if may_be_gap(next) { end } else { next };
        if offsets.is_empty() {
            return Err(Mismatch::Gap { end });
        }
        Ok(LogChunk { offsets, batches: batches.into(), ..chunk })
    }
}

/// Whether the log's history has the batch's leader epoch at these offsets of it.
pub(super) fn has_epoch_of(epochs: &LeaderEpochs, batch: &BatchView<'_>, offsets: &Range<Offset>) -> bool {
    let epoch = batch.partition_leader_epoch();
    epoch.is_none() || [offsets.start, offsets.end - 1].iter().all(|offset| epochs.epoch_for(*offset) == Some(epoch))
}

/// A gap has no leader epoch. In a copy that has diverged, records that this log never had may have caused it.
fn is_compacted_by_other_history(state: &LogState, chunk: &LogChunk) -> bool {
    let is_compacted = chunk.offsets.start < chunk.compacted_end.min(chunk.last_gap_end());
    let last = chunk.compacted_end - 1;
    let is_known = |epoch| state.epochs.epoch_for(last) == Some(epoch) || is_before_history(&state.epochs, last, epoch);
    is_compacted && !chunk.compacted_epoch.is_none_or(is_known)
}

/// The history of a copy of a compacted log begins with its first batch, before which another copy may have more.
fn is_before_history(epochs: &LeaderEpochs, offset: Offset, epoch: LeaderEpoch) -> bool {
    epochs.iter().next().is_some_and(|first| offset < first.start && epoch <= first.epoch)
}

/// A consumer that is told of an aborted transaction skips its producer's records until it sees the marker.
fn has_listed_markers(state: &LogState, chunk: &LogChunk) -> bool {
    let markers = chunk.views().filter(BatchView::is_control).map(|batch| batch.base_offset()).collect_set();
    let ours = state.uncommitted_within(&chunk.offsets);
    ours.iter().all(|it| !chunk.offsets.contains(&it.marker) || markers.contains(&it.marker))
}

/// A log whose journal was damaged has never seen the batches, and would serve aborted ones as committed. The chunk's markers
/// may also decide on earlier batches, which [`super::unseen_markers`] checks.
fn has_same_transactions(state: &LogState, chunk: &LogChunk) -> bool {
    let ours = state.uncommitted_within(&chunk.offsets);
    let deleted_end = state.ends().log_start.max(state.applied_end()).max(chunk.compacted_end);
    let comparison = TransactionComparison { chunk, deleted_end };
    comparison.are_known(&ours, &chunk.uncommitted, chunk.compacted_end)
        && comparison.are_known(&chunk.uncommitted, &ours, state.compaction.compacted_end())
}

/// Compares what two copies list as aborted or open within a chunk.
struct TransactionComparison<'a> {
    chunk: &'a LogChunk,
    /// A replica that was copied after a transaction's first records were deleted or compacted knows it from a later offset,
    /// or not at all. For one that begins below this offset, both copies need only agree on the chunk's own batches.
    deleted_end: Offset,
}

impl TransactionComparison<'_> {
    /// Whether the copy that lists `those` agrees on all of `these`. It has forgotten the aborted transactions below
    /// `forgotten_end`, since compaction has removed their records.
    fn are_known(
        &self,
        these: &[UncommittedTransaction],
        those: &[UncommittedTransaction],
        forgotten_end: Offset,
    ) -> bool {
        let offsets = &self.chunk.offsets;
        let known = those.iter().map(|it| self.clipped(it)).collect_set();

        let mut relevant =
            these.iter().filter(|it| it.first_offset < offsets.end && it.marker >= offsets.start.max(forgotten_end));
        relevant.all(|it| {
            known.contains(&self.clipped(it))
                || it.first_offset < self.deleted_end && self.first_batch(it).is_none()
                || those.iter().any(|other| self.differ_only_in_start(it, other))
        })
    }

    fn differ_only_in_start(&self, one: &UncommittedTransaction, other: &UncommittedTransaction) -> bool {
        one.producer_id == other.producer_id
            && self.clipped(one).marker == self.clipped(other).marker
            && one.first_offset.min(other.first_offset) < self.deleted_end
            && self.first_batch(one) == self.first_batch(other)
    }

    /// The part of a transaction that lies within the chunk.
    fn clipped(&self, transaction: &UncommittedTransaction) -> UncommittedTransaction {
        let offsets = &self.chunk.offsets;
        let marker = if transaction.marker < offsets.end { transaction.marker } else { NO_MARKER };
        UncommittedTransaction { first_offset: transaction.first_offset.max(offsets.start), marker, ..*transaction }
    }

    /// The offset of a transaction's first data batch in the chunk.
    fn first_batch(&self, transaction: &UncommittedTransaction) -> Option<Offset> {
        let first = self.chunk.views().find(|batch| transaction.contains(batch.producer_id(), batch.base_offset()));
        first.map(|batch| batch.base_offset())
    }
}

impl LogState {
    /// The records below this offset may have removed older ones, here or in the log from which this one was copied.
    pub(super) fn applied_end(&self) -> Offset {
        // After the loss of its file, the horizon also covers the repaired segments of a log that was never compacted.
        let horizon = if self.config().compacts { self.compaction.horizon.end } else { Offset::ZERO };
        self.compaction.compacted_end().max(horizon)
    }

    /// Whether compaction may have removed records of this segment, here or in the log from which it was copied.
    pub(in crate::log) fn is_compacted_at(&self, segment: &Segment) -> bool {
        self.applied_end() > segment.base_offset()
    }

    /// The removal horizon that a log has inherited from the time when its topic was compacted. One that ends in a
    /// rewritten segment does not count, since it may be a guess.
    fn former_horizon(&self) -> Offset {
        let end = self.compaction.horizon.end;
        if end <= self.applied_end().max(self.ends().log_start) {
            return Offset::ZERO;
        }
        let files = self.files();
        if files.segments[files.index_of(end - 1)].generation() == 0 { end } else { Offset::ZERO }
    }
}
