//! The state of one producer on one partition: its epoch and its last five batches.

use std::time::Duration;

use env::Instant;
use record::{Offset, ProducerEpoch, Sequence, Timestamp};

use super::ProducerBatch;

/// The most batches that a client may have in flight, so that any retry is recognized
/// (`ProducerStateEntry.NUM_BATCHES_TO_RETAIN`).
pub const BATCHES_MAX: usize = 5;

/// The offsets of an appended batch, which are returned again if the producer retries it.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct BatchMetadata {
    pub last_sequence: Sequence,
    pub last_offset: Offset,
    pub offset_delta: i32,
    pub timestamp: Timestamp,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ProducerEntry {
    /// The producer epoch, or `NONE` while only the producer id is known.
    pub epoch: ProducerEpoch,
    /// The coordinator epoch of the last transaction marker, or -1 before the first.
    pub coordinator_epoch: i32,
    /// The max timestamp of the producer's last batch.
    pub last_timestamp: Timestamp,
    /// The first offset of the producer's open transaction on this partition.
    pub txn_first_offset: Option<Offset>,
    // The first `count` elements are the retained batches, oldest first.
    batches: [BatchMetadata; BATCHES_MAX],
    count: u8,
    idle_since: IdleSince,
}

/// Since when this process has seen the producer idle. It is not derived from the log, so comparisons ignore it.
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

    /// The retained batches, oldest first.
    pub fn batches(&self) -> &[BatchMetadata] {
        &self.batches[..usize::from(self.count)]
    }

    /// The last sequence number, or `NONE` if no batch of the current epoch is known.
    pub fn last_sequence(&self) -> Sequence {
        self.batches().last().map_or(Sequence::NONE, |batch| batch.last_sequence)
    }

    /// The offset of the last record, or `NONE` if no batch of the current epoch is known.
    pub(crate) fn last_offset(&self) -> Offset {
        self.batches().last().map_or(Offset::NONE, |batch| batch.last_offset)
    }

    /// Returns the entry as it was at offset `end`, or `None` if nothing from then is known. An epoch without batches
    /// came from a marker, and is kept because it fences the previous epoch.
    pub(super) fn below(&self, end: Offset) -> Option<ProducerEntry> {
        let mut left = ProducerEntry {
            coordinator_epoch: self.coordinator_epoch,
            last_timestamp: self.last_timestamp,
            txn_first_offset: self.txn_first_offset.filter(|first| *first < end),
            ..ProducerEntry::in_epoch(self.epoch)
        };
        self.batches().iter().filter(|batch| batch.last_offset < end).for_each(|batch| left.add(self.epoch, *batch));
        left.idle_since = self.idle_since;
        (left.count > 0 || self.count == 0 || left.txn_first_offset.is_some()).then_some(left)
    }

    /// Restores the latest batches from `known`, the same producer's entry before the state was rebuilt, if compaction
    /// has removed them from the log.
    pub(super) fn complete(&mut self, known: &ProducerEntry) {
        self.idle_since = known.idle_since;
        let newest = |entry: &ProducerEntry| entry.batches().last().map(|batch| batch.last_offset);
        if self.epoch == known.epoch && newest(self) < newest(known) {
            (self.batches, self.count) = (known.batches, known.count);
        }
    }

    /// Whether the producer has been idle for `expiration`, measured from the first call after its last batch. Record
    /// timestamps and the wall clock are not used, since neither is reliable.
    pub(super) fn is_expired(&mut self, now: Instant, expiration: Duration) -> bool {
        let since = *self.idle_since.0.get_or_insert(now);
        self.txn_first_offset.is_none() && now.since(since) >= expiration
    }

    /// Restarts the producer's expiration timer.
    pub(super) fn mark_active(&mut self) {
        self.idle_since = IdleSince::default();
    }

    /// Whether the entry has batches, and all lie below this offset.
    pub(crate) fn ends_below(&self, offset: Offset) -> bool {
        self.batches().last().is_some_and(|last| last.last_offset < offset)
    }

    /// Finds the retained batch from offset `start` on with exactly this epoch and these sequence numbers.
    pub(super) fn duplicate_of(&self, batch: &ProducerBatch, start: Offset) -> Option<BatchMetadata> {
        if batch.epoch != self.epoch {
            return None;
        }
        let mut retained = self.batches().iter().filter(|it| it.last_offset >= start);
        retained
            .find(|it| it.first_sequence() == batch.first_sequence && it.last_sequence == batch.last_sequence)
            .copied()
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

    /// Sequence numbers restart with each epoch, so the batches of the old epoch are discarded.
    pub(super) fn move_to_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.count = 0;
        }
    }
}
