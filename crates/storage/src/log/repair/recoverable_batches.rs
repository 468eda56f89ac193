//! What other copies have of a log's later faulty ranges, as far as transactions in doubt depend on it. Such a range may
//! share its segment with lost offsets, and then cannot be repaired before they are given up.
use std::ops::Range;

use record::{BatchView, Offset, ProducerId};

use super::CheckedChunk;
use super::filler::marker_of;
use crate::range_set::unite;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct RecoverableBatches {
    pub(super) ranges: Vec<Range<Offset>>,
    batches: Vec<TransactionalBatch>,
    /// The offsets that a copy has given up, and that no other has.
    pub(super) given_up: Vec<Range<Offset>>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct TransactionalBatch {
    pub producer_id: ProducerId,
    pub offsets: Range<Offset>,
    /// Whether it commits, if it is a marker.
    pub commits: Option<bool>,
}

impl RecoverableBatches {
    /// Chunks must be added in the order of their offsets. The markers that a copy has given up do not count, since the
    /// original batches may come back instead.
    pub fn add(&mut self, checked: &CheckedChunk) {
        if checked.is_given_up() {
            return unite(&mut self.given_up, checked.chunk.offsets.clone());
        }

        unite(&mut self.ranges, checked.chunk.offsets.clone());
        self.batches.extend(checked.chunk.views().filter_map(|batch| TransactionalBatch::of(&batch)));
    }

    pub(super) fn within(&self, offsets: &Range<Offset>) -> &[TransactionalBatch] {
        let index_of = |offset| self.batches.partition_point(|batch| batch.offsets.start < offset);
        &self.batches[index_of(offsets.start)..index_of(offsets.end)]
    }
}

impl TransactionalBatch {
    pub fn of(batch: &BatchView<'_>) -> Option<Self> {
        let commits = marker_of(batch).map(|marker| marker.committed);
        let is_relevant = commits.is_some() || batch.is_transactional() && !batch.is_control();
        let offsets = batch.base_offset()..batch.next_offset();
        is_relevant.then(|| Self { producer_id: batch.producer_id(), offsets, commits })
    }
}
