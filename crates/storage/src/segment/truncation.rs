//! Truncates a segment (`LogSegment.truncateTo`) in three phases: planning only reads; the in-memory state changes once
//! the truncation is durable in the journal; and the files are truncated last.

use record::Offset;

use super::index::SparseIndex;
use super::index_entry::Indexer;
use super::read::Search;
use super::{Access, BatchPosition, FileKind, FilePosition, Segment, SegmentError, SegmentSummary};

impl Segment {
    /// Returns the summary that the segment would have after a truncation to `to` (blocking). `tail` yields the batches
    /// after `written`, in order.
    pub fn plan_truncation(
        &self,
        to: Offset,
        written: FilePosition,
        tail: &mut dyn Iterator<Item = BatchPosition>,
    ) -> Result<SegmentSummary, SegmentError> {
        let before = self.summary();
        if to >= before.end_offset {
            return Ok(before);
        }
        let kept = if to >= written.offset {
            written
        } else if let Some(damage) = self.damage().iter().find(|damage| damage.offsets.contains(&to)) {
            // The batch boundaries in there are unknown. The offsets below `to` keep all the bytes, and stay faulty.
            let position = if to == damage.offsets.start { damage.positions.start } else { damage.positions.end };
            FilePosition { position, offset: to }
        } else {
            let first_gone = self.place_reaching(to, written)?;
            // The CRC does not cover a batch's base offset, so a damaged one may be above `to`. No batch
            // is found if `to` lies in a gap at the end of the segment.
            first_gone.map_or(FilePosition { offset: to, ..written }, |place| FilePosition {
                position: place.position,
                offset: place.base_offset.min(to),
            })
        };
        let mut left = self.keep(&before, written, kept)?;
        if kept.position > 0 {
            left.identity = self.identity_within(kept.position);
        }
        if to >= written.offset {
            tail.take_while(|place| place.last_offset < to).for_each(|place| left.add(&place));
        }
        Ok(left)
    }

    /// Computes the summary of the batches below `kept`.
    fn keep(
        &self,
        before: &SegmentSummary,
        written: FilePosition,
        kept: FilePosition,
    ) -> Result<SegmentSummary, SegmentError> {
        if kept.position == 0 {
            return Ok(self.empty_summary(before.created));
        }
        if before.max_timestamp_offset < kept.offset {
            return Ok(SegmentSummary { end_offset: kept.offset, size_bytes: kept.position, ..*before });
        }
        if self.damage().iter().any(|damage| damage.positions.start < kept.position) {
            // The timestamps of damaged batches are unknown. The old maximum makes retention delete nothing early.
            let max_timestamp_offset = kept.offset - 1;
            return Ok(SegmentSummary {
                end_offset: kept.offset,
                size_bytes: kept.position,
                max_timestamp_offset,
                ..*before
            });
        }
        // The batch with the max timestamp is removed. The time index gives the previous maximum, so only the batch
        // headers after that entry are read.
        let file = self.file()?;
        let Some(greatest) = self.greatest_below(&*file, written, kept)? else {
            // The headers are read without their checksums, and the first batch identifies the file.
            let scanned = self.summary_of(&*file, kept.position, before.created)?;
            return Ok(SegmentSummary { first_timestamp: before.first_timestamp, ..scanned });
        };
        let mut left = SegmentSummary {
            end_offset: greatest.end().offset,
            size_bytes: greatest.end().position,
            max_timestamp: greatest.max_timestamp,
            max_timestamp_offset: greatest.last_offset,
            ..*before
        };
        self.add_to(&mut left, &*file, kept.position)?;
        Ok(left)
    }

    /// Truncates the in-memory state to `left`. The files keep their length until `truncate_files` is called.
    pub fn truncate(&self, left: SegmentSummary) {
        let state = &mut *self.state.lock();
        assert!(left.size_bytes <= state.summary.size_bytes, "a truncation does not grow the segment");
        state.summary = left;
        state.file_bytes_min = state.file_bytes_min.min(left.size_bytes);
        state.unlinked.retain_mut(|file| {
            file.size_bytes = file.size_bytes.min(left.size_bytes);
            file.size_bytes > 0
        });
        // The checksum of a write says nothing about a part of it.
        state.missing_writes.retain(|write| {
            write.offsets.end <= left.end_offset || write.is_in_other_file && write.offsets.start < left.end_offset
        });
        state.truncations += 1;
        state.log_truncations += 1;
        self.verified.forget(left.size_bytes..u32::MAX);
        state.damage.retain_mut(|damage| {
            damage.positions.end = damage.positions.end.min(left.size_bytes);
            damage.offsets.end = damage.offsets.end.min(left.end_offset);
            !damage.positions.is_empty()
        });
        let interval_bytes = state.indexer.interval_bytes;
        state.indexer = Indexer::new(interval_bytes, left.max_timestamp, left.max_timestamp_offset);
        state.offsets.truncate(self.base_offset, &left.end());
        state.times.truncate(self.base_offset, &left.end());
    }

    /// Truncates the files to the segment's current size (blocking). The next `sync` makes this durable.
    pub fn truncate_files(&self) -> Result<(), SegmentError> {
        let _restoring = self.restoring.lock();
        let size_bytes = self.summary().size_bytes;
        let file = self.own_file()?;
        let error = |error| self.error_at(size_bytes, error);
        if file.len().map_err(error)? > u64::from(size_bytes) {
            self.change(&file, || file.set_len(size_bytes.into())).map_err(error)?;
        }
        if size_bytes == 0 {
            self.remove_file(FileKind::OffsetIndex)?;
            self.remove_file(FileKind::TimeIndex)?;
            let state = &mut *self.state.lock();
            if state.summary.size_bytes == 0 {
                (state.offsets, state.times) = (SparseIndex::without_file(), SparseIndex::without_file());
            }
            return Ok(());
        }
        self.truncate_index_files()
    }

    /// Truncates the index files. Stale entries would otherwise be mistaken for those of later batches. The change is
    /// synced because Kafka, to which the log may be given back, does not verify an entry when it uses it.
    fn truncate_index_files(&self) -> Result<(), SegmentError> {
        self.load(self.summary().end())?;
        let (offsets, times) = {
            let state = self.state.lock();
            (state.offsets.file_size(), state.times.file_size())
        };
        for (kind, file) in [(FileKind::OffsetIndex, offsets), (FileKind::TimeIndex, times)] {
            let Some((file, size_bytes)) = file else { continue };
            if file.len().map_err(|error| self.error(kind, error))? > size_bytes {
                file.set_len(size_bytes).and_then(|()| file.sync_data()).map_err(|error| self.error(kind, error))?;
            }
        }
        Ok(())
    }

    /// Finds the first batch in the file whose last offset is at least `offset` (blocking).
    pub fn place_reaching(&self, offset: Offset, written: FilePosition) -> Result<Option<BatchPosition>, SegmentError> {
        let file = self.file()?;
        for _ in 0..2 {
            match self.first_reaching(&*file, offset, written, Access::Blocking)? {
                Search::Done(place) => return Ok(place),
                Search::Cold | Search::IndexMismatch => self.invalidate_indexes(written)?,
            }
        }
        // The index was wrong twice, so the file is scanned without it.
        self.scan_to(&*file, offset, written)
    }
}
