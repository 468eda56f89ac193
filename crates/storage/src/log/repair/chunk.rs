//! A chunk of one copy of a partition: verified batches, with the facts that another copy needs to judge them.
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use record::{BatchView, Batches, LeaderEpoch, Offset, ProducerId};

use super::overlap;
use crate::Ticket;
use crate::log::{Log, LogState, ReadError, Slice};
use crate::producer_state::AbortedTransaction;

#[derive(Clone, Debug)]
pub struct LogChunk {
    /// The copy has no other batch and no faulty range at these offsets.
    pub offsets: Range<Offset>,
    pub batches: Bytes,
    /// The transactions that overlap the offsets.
    pub uncommitted: Vec<UncommittedTransaction>,
    /// The copy is compacted at least up to here.
    pub compacted_end: Offset,
    /// The copy's leader epoch just below `compacted_end`, if it is known.
    pub compacted_epoch: Option<LeaderEpoch>,
    /// The copy has lost no tombstone or transaction marker from here on.
    pub removal_horizon: Offset,
}

/// A transaction that is aborted or still open.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct UncommittedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// The offset of the abort marker, or `i64::MAX` while the transaction is open.
    pub marker: Offset,
}

pub(super) const NO_MARKER: Offset = Offset(i64::MAX);
/// Only a chunk of a single batch is larger.
pub(super) const EXCERPT_BYTES_MAX: usize = 1 << 20;
/// A read is repeated if it has found damage, or if the log has changed under it.
const ATTEMPTS_MAX: usize = 3;

impl LogChunk {
    pub(super) fn views(&self) -> impl Iterator<Item = BatchView<'_>> {
        Batches::new(&self.batches).map_while(Result::ok)
    }

    /// The offset from which the chunk has a record at each offset, and so has lost nothing to compaction.
    pub fn last_gap_end(&self) -> Offset {
        let mut gap_end = self.offsets.start;
        let mut next = self.offsets.start;
        for batch in self.views() {
            if i64::from(batch.record_count()) < batch.next_offset() - batch.base_offset() {
                gap_end = batch.next_offset();
            } else if batch.base_offset() > next {
                gap_end = batch.base_offset();
            }
            next = batch.next_offset();
        }
        if next < self.offsets.end { self.offsets.end } else { gap_end }
    }
}

impl Log {
    /// Reads the beginning of `offsets` on the disk reader thread. They must end where a batch does.
    pub fn read_chunk(self: &Arc<Self>, offsets: Range<Offset>) -> Ticket<Result<LogChunk, ReadError>> {
        let log = self.clone();
        self.shared.read_later(move || log.read_chunk_blocking(&offsets))
    }

    pub(super) fn read_chunk_blocking(&self, offsets: &Range<Offset>) -> Result<LogChunk, ReadError> {
        let mut attempts = (0..ATTEMPTS_MAX).map(|_| self.try_chunk(offsets));
        attempts.find(|read| !matches!(read, Err(ReadError::Cold))).unwrap_or(Err(ReadError::Cold))
    }

    fn try_chunk(&self, wanted: &Range<Offset>) -> Result<LogChunk, ReadError> {
        let from = wanted.start;
        let state = self.state();
        let rewrites = state.compaction.rewrites();
        let up_to = wanted.end.min(state.undamaged_end(from)).min(state.ends().log_end);
        drop(state);

        let slices = match self.read_blocking(from, EXCERPT_BYTES_MAX, up_to, true) {
            // The read has crossed a gap, and has met damage behind the wanted offsets.
            Err(ReadError::Faulty { range, .. }) if range.start >= up_to => Vec::new(),
            Err(ReadError::Faulty { range, .. }) if range.start > from => return Err(ReadError::Cold),
            read => read?.slices,
        };
        let mut batches = Vec::new();
        for slice in slices {
            match slice {
                Slice::Memory(bytes) => batches.extend_from_slice(&bytes),
                Slice::File(slice) => batches.extend_from_slice(&slice.read_checked()?),
            }
        }
        self.chunk_of(batches, from..up_to, rewrites)
    }

    /// Takes the first batches at the `wanted` offsets, or none if those are a gap. `rewrites` is from before their read.
    pub(super) fn chunk_of(
        &self,
        batches: Vec<u8>,
        wanted: Range<Offset>,
        rewrites: u64,
    ) -> Result<LogChunk, ReadError> {
        let last = Batches::new(&batches).map_while(Result::ok).last();
        let offsets = wanted.start..last.map_or(wanted.end, |batch| batch.next_offset());

        // A read skips damage that is found while it runs, which must not pass for a gap that compaction has left.
        let state = self.state();
        let is_in_log = state.ends().log_start <= offsets.start && !offsets.is_empty();
        if !is_in_log || !state.is_unchanged_since(rewrites) || state.has_damage_within(&offsets) {
            return Err(ReadError::Cold);
        }
        Ok(LogChunk {
            uncommitted: state.uncommitted_within(&offsets),
            offsets,
            batches: batches.into(),
            compacted_end: state.compaction.compacted_end(),
            compacted_epoch: state.epochs.epoch_for(state.compaction.compacted_end() - 1),
            removal_horizon: state.compaction.horizon.end,
        })
    }
}

impl LogState {
    pub(super) fn uncommitted_within(&self, offsets: &Range<Offset>) -> Vec<UncommittedTransaction> {
        let aborted = self.producers.aborted_within(offsets.clone());
        let mut found: Vec<_> = aborted.iter().map(UncommittedTransaction::from).collect();
        if self.producers.first_unstable_offset().is_some_and(|first| first < offsets.end) {
            found.extend(self.producers.producers().filter_map(|(producer_id, entry)| {
                let first_offset = entry.txn_first_offset.filter(|first| *first < offsets.end)?;
                Some(UncommittedTransaction { producer_id, first_offset, marker: NO_MARKER })
            }));
        }
        found
    }

    fn has_damage_within(&self, offsets: &Range<Offset>) -> bool {
        let files = self.files();
        let segments = files.segments.range(files.index_of(offsets.start)..=files.index_of(offsets.end - 1));
        let mut damage = segments.flat_map(|segment| segment.damage());
        damage.any(|damage| overlap(&damage.offsets, offsets).is_some()) || !self.faulty_within(offsets).is_empty()
    }
}

impl UncommittedTransaction {
    pub(super) fn contains(&self, id: ProducerId, offset: Offset) -> bool {
        self.producer_id == id && (self.first_offset..self.marker).contains(&offset)
    }
}

impl From<&AbortedTransaction> for UncommittedTransaction {
    fn from(aborted: &AbortedTransaction) -> Self {
        Self { producer_id: aborted.producer_id, first_offset: aborted.first_offset, marker: aborted.last_offset }
    }
}
