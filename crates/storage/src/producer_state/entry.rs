//! One producer on one partition: its epoch and its five newest batches.

use std::time::Duration;

use env::Instant;
use record::{Offset, ProducerEpoch, Sequence, Timestamp};

/// As many batches as a client may have in flight, so that a repeated one is always still known
/// (`ProducerStateEntry.NUM_BATCHES_TO_RETAIN`).
pub const BATCHES_MAX: usize = 5;

/// Where a batch went; the answer to its repetition.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct BatchMetadata {
    pub last_sequence: Sequence,
    pub last_offset: Offset,
    pub offset_delta: i32,
    pub timestamp: Timestamp,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ProducerEntry {
    /// NONE as long as only the id is known.
    pub epoch: ProducerEpoch,
    /// The coordinator epoch of the last end marker; -1 before the first.
    pub coordinator_epoch: i32,
    /// The record timestamp of the last batch.
    pub last_timestamp: Timestamp,
    /// Where the producer's open transaction began on this partition.
    pub txn_first_offset: Option<Offset>,
    // The first `count` elements are known batches, the newest last.
    batches: [BatchMetadata; BATCHES_MAX],
    count: u8,
    idle_since: IdleSince,
}

/// Since when this process knows that nothing has come from a producer. It is no part of what a log says of the producer: all
/// silences are equal.
#[derive(Clone, Copy, Debug, Default)]
struct IdleSince(Option<Instant>);

impl PartialEq for IdleSince {
    fn eq(&self, _other: &IdleSince) -> bool {
        true
    }
}

impl Eq for IdleSince {}

impl Default for ProducerEntry {
    fn default() -> ProducerEntry {
        ProducerEntry {
            epoch: ProducerEpoch::NONE,
            coordinator_epoch: -1,
            last_timestamp: Timestamp::NONE,
            txn_first_offset: None,
            batches: [BatchMetadata::default(); BATCHES_MAX],
            count: 0,
            idle_since: IdleSince::default(),
        }
    }
}

impl BatchMetadata {
    pub fn first_offset(&self) -> Offset {
        self.last_offset - i64::from(self.offset_delta)
    }

    pub fn first_sequence(&self) -> Sequence {
        self.last_sequence.retreat(self.offset_delta)
    }
}

impl ProducerEntry {
    pub(super) fn in_epoch(epoch: ProducerEpoch) -> ProducerEntry {
        ProducerEntry { epoch, ..ProducerEntry::default() }
    }

    /// The batches that are still known, the oldest first.
    pub fn batches(&self) -> &[BatchMetadata] {
        &self.batches[..usize::from(self.count)]
    }

    /// NONE if no batch of the present epoch is known.
    pub fn last_sequence(&self) -> Sequence {
        self.batches().last().map_or(Sequence::NONE, |batch| batch.last_sequence)
    }

    /// The producer as it was at `end`; `None` if nothing from then is known any more. An epoch without batches was
    /// begun by a marker, and stays, since it keeps out a producer with the epoch before.
    pub(super) fn below(&self, end: Offset) -> Option<ProducerEntry> {
        let mut left = ProducerEntry {
            coordinator_epoch: self.coordinator_epoch,
            txn_first_offset: self.txn_first_offset.filter(|first| *first < end),
            ..ProducerEntry::in_epoch(self.epoch)
        };
        self.batches().iter().filter(|batch| batch.last_offset < end).for_each(|batch| left.add(self.epoch, *batch));
        (left.count > 0 || self.count == 0 || left.txn_first_offset.is_some()).then_some(left)
    }

    /// `known` is the producer at the same end, as it was known before the log was read again. Where the log has lost its newest
    /// batches to compaction, they are taken from there.
    pub(super) fn complete(&mut self, known: &ProducerEntry) {
        let newest = |entry: &ProducerEntry| entry.batches().last().map(|batch| batch.last_offset);
        if self.epoch == known.epoch && newest(self) < newest(known) {
            (self.batches, self.count) = (known.batches, known.count);
        }
    }

    /// Whether the producer was silent for `expiration`, as far as this process has seen: the time runs from the first
    /// call after its last batch. Records may have any timestamp, and a wall clock may leap.
    pub(super) fn is_expired(&mut self, now: Instant, expiration: Duration) -> bool {
        let since = *self.idle_since.0.get_or_insert(now);
        self.txn_first_offset.is_none() && now.since(since) >= expiration
    }

    /// Something has come from the producer.
    pub(super) fn mark_active(&mut self) {
        self.idle_since = IdleSince::default();
    }

    /// The kept batch of this epoch with exactly these sequences.
    pub(super) fn duplicate_of(&self, epoch: ProducerEpoch, first: Sequence, last: Sequence) -> Option<BatchMetadata> {
        if epoch != self.epoch {
            return None;
        }
        self.batches().iter().find(|batch| batch.first_sequence() == first && batch.last_sequence == last).copied()
    }

    pub(super) fn add(&mut self, epoch: ProducerEpoch, batch: BatchMetadata) {
        self.move_to_epoch(epoch);
        if usize::from(self.count) == BATCHES_MAX {
            self.batches.rotate_left(1);
            self.count -= 1;
        }
        self.batches[usize::from(self.count)] = batch;
        self.count += 1;
        self.last_timestamp = batch.timestamp;
        self.mark_active();
    }

    /// Sequences begin anew with an epoch, so the batches of the old one say nothing any more.
    pub(super) fn move_to_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.count = 0;
        }
    }
}
