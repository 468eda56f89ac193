//! Compacts the chunks of a source that is compacted less than this log. Such a source may have a value whose tombstone
//! this log's cleaner has applied, and will never apply again. But it then has that tombstone too, so the scan collects
//! the keys of the faulty range, and follows them through the source up to where this log is compacted.
use std::fmt::Display;
use std::ops::Range;

use record::{BatchView, Decompressor, Offset, Timestamp};

use super::chunk::{LogChunk, NO_MARKER, UncommittedTransaction};
use super::{CheckedChunk, RepairError};
use crate::cleaner::log_selection::{avoids_empty_batches, last_batches};
use crate::compaction::{OffsetMap, RetainRules, body, clear, rewrite};
use crate::log::Log;

pub struct KeyScan {
    keys: OffsetMap,
    /// The offsets whose keys are followed. They end early if the map is full, or the source is damaged.
    covered: Range<Offset>,
    remaining: Range<Offset>,
    /// The source has itself applied all records below this offset.
    source_compacted_end: Offset,
    first_skipped: Option<Offset>,
}

/// A scan takes at most this fraction of the memory of the cleaner's offset map.
const KEY_BYTES_DIVISOR: usize = 8;

impl KeyScan {
    /// Begins with a chunk that [needs it](CheckedChunk::needs_compaction), of a faulty range up to `wanted_end`.
    pub fn begin(log: &Log, first: &CheckedChunk, wanted_end: Offset) -> Result<Self, RepairError> {
        let start = first.chunk.offsets.start;
        let applied_end = first.compact_up_to.expect("the chunk needs compaction");
        let key_bytes_max = log.shared.compaction.lock().key_bytes_max / KEY_BYTES_DIVISOR;

        let mut scan = Self {
            keys: OffsetMap::new(start, key_bytes_max),
            covered: start..wanted_end.min(applied_end),
            remaining: start..applied_end,
            source_compacted_end: first.chunk.compacted_end,
            first_skipped: None,
        };
        scan.add(first)?;
        Ok(scan)
    }

    /// The offsets that are still to be read.
    pub fn remaining(&self) -> Option<Range<Offset>> {
        Some(self.remaining.clone()).filter(|offsets| !offsets.is_empty())
    }

    /// Continues with a chunk of the source.
    pub fn add(&mut self, checked: &CheckedChunk) -> Result<(), RepairError> {
        let chunk = &checked.chunk;
        assert_eq!(chunk.offsets.start, self.remaining.start, "a chunk continues the scan");

        let mut decompressor = Decompressor::new();
        for batch in chunk.views().take_while(|batch| batch.base_offset() < self.remaining.end) {
            if batch.is_control() || transaction_of(chunk, &batch).is_some() {
                continue;
            }
            let Some(records) = body(&mut decompressor, &batch).map_err(failed)? else { continue };
            if batch.base_offset() >= self.covered.end || !self.keys.add(&batch, records).map_err(failed)? {
                self.covered.end = self.covered.end.min(batch.base_offset());
                self.keys.update(&batch, records).map_err(failed)?;
            }
        }

        self.remaining.start = chunk.offsets.end;
        if self.remaining.start >= self.covered.end {
            self.stop_collecting();
        }
        Ok(())
    }

    /// Follows only the keys that it has so far, since the source lacks the next offsets. The scan may then go on with any
    /// copy that [has all tombstones](CheckedChunk::has_all_tombstones).
    pub fn stop_collecting(&mut self) {
        self.covered.end = self.covered.end.min(self.remaining.start);
        self.remaining.start = self.remaining.start.max(self.source_compacted_end);
    }

    /// Continues behind offsets whose tombstones no copy is known to have.
    pub fn skip_to(&mut self, end: Offset) {
        assert!(self.covered.end <= self.remaining.start && self.remaining.start < end, "the scan advances");
        self.first_skipped.get_or_insert(self.remaining.start);
        self.remaining.start = end;
    }

    /// If there is one, [`Self::compact`] may keep values of deleted keys.
    pub fn first_skipped(&self) -> Option<Offset> {
        self.first_skipped
    }

    pub fn covers(&self, checked: &CheckedChunk) -> bool {
        self.covered.contains(&checked.chunk.offsets.start) && checked.compact_up_to == Some(self.remaining.end)
    }

    /// Removes the superseded and the aborted records from the covered part of a chunk. That must have been read after
    /// the scan, during which the source's cleaner may have removed a value together with its tombstone.
    pub fn compact(&self, log: &Log, mut checked: CheckedChunk) -> Result<CheckedChunk, RepairError> {
        assert!(self.remaining.is_empty() && self.covers(&checked), "the scan has followed the chunk's keys");
        let state = log.state();
        let last_batches = last_batches(&state);
        let log_start = state.ends().log_start;
        let epoch_starts: Vec<_> = state.epochs.iter().map(|it| it.start).filter(|start| *start > log_start).collect();
        let retain = RetainRules {
            keys: &self.keys,
            last_batches: &last_batches,
            epoch_starts: &epoch_starts,
            end: state.compaction.compacted_end(),
            delete_retention_ms: state.config().delete_retention_ms,
            keeps_expired: true,
            avoids_empty_batches: avoids_empty_batches(log),
            now: Timestamp(log.shared.env.clock.wall_ms()),
        };
        drop(state);

        let chunk = &checked.chunk;
        let mut end = chunk.offsets.end.min(self.covered.end);
        let mut decompressor = Decompressor::new();
        let mut kept = Vec::new();
        for batch in chunk.views().take_while(|batch| batch.base_offset() < self.covered.end) {
            end = end.max(batch.next_offset());
            if transaction_of(chunk, &batch).is_some_and(|it| it.marker != NO_MARKER) {
                clear(&batch, &retain, &mut kept);
            } else if let Some(records) = body(&mut decompressor, &batch).map_err(failed)?
                && !batch.is_control()
            {
                rewrite(&batch, records, &retain, &mut kept).map_err(failed)?;
            } else {
                kept.extend_from_slice(batch.bytes());
            }
        }

        checked.chunk.offsets.end = end;
        checked.chunk.batches = kept.into();
        checked.compact_up_to = None;
        Ok(checked)
    }
}

/// The aborted or open transaction to which a batch of records belongs.
fn transaction_of<'a>(chunk: &'a LogChunk, batch: &BatchView<'_>) -> Option<&'a UncommittedTransaction> {
    if !batch.is_transactional() || batch.is_control() {
        return None;
    }
    chunk.uncommitted.iter().find(|it| it.contains(batch.producer_id(), batch.last_offset()))
}

fn failed(error: impl Display) -> RepairError {
    RepairError::Failed(error.to_string())
}
