//! Finds offsets by timestamp in a segment, for ListOffsets (`LogSegment.findOffsetByTimestamp` and MAX_TIMESTAMP). It
//! reads and decompresses single batches, and always blocks on the disk.

use env::File;
use record::{
    BatchView, BodyReader, Decompressor, LeaderEpoch, Offset, PartialRead, PartialRecord, PartialRecordReader,
    Timestamp,
};

use super::error::Fault;
use super::header_scan::{HeaderStep, REBUILD_STEP_BYTES};
use super::index::EntryLookup;
use super::index_entry::TimeEntry;
use super::read::Search;
use super::{Access, BatchPosition, FileKind, FilePosition, Segment, SegmentError};

/// The result of a timestamp lookup.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct TimestampOffset {
    pub timestamp: Timestamp,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

impl TimestampOffset {
    /// Finds the first record in the batch at or above `from` whose timestamp is at least `target`. The batch is
    /// decompressed in chunks, so memory use is bounded.
    pub fn find(
        batch: &BatchView<'_>,
        target: Timestamp,
        from: Offset,
        decompressor: &mut Decompressor,
    ) -> Result<Option<TimestampOffset>, Fault> {
        if batch.max_timestamp() < target || batch.last_offset() < from {
            return Ok(None);
        }
        let mut body = BodyReader::new(decompressor, batch, usize::MAX, false)?;
        let mut records = PartialRecordReader::new(batch, usize::MAX)?;
        loop {
            let window = body.window();
            let mut rest = window;
            let outlined = records.next(&mut rest, body.is_complete())?;
            let taken_bytes = window.len() - rest.len();
            body.take(taken_bytes);
            match outlined {
                PartialRead::Record(PartialRecord { offset, timestamp, .. })
                    if timestamp >= target && offset >= from =>
                {
                    return Ok(Some(TimestampOffset {
                        timestamp,
                        offset,
                        leader_epoch: batch.partition_leader_epoch(),
                    }));
                }
                PartialRead::Record(_) => {}
                PartialRead::NeedsMore => {
                    body.more()?;
                }
                PartialRead::End => return Ok(None),
            }
        }
    }
}

impl Segment {
    /// Finds the first record in the file at or above `from` whose timestamp is at least `target`.
    pub fn offset_for_timestamp(
        &self,
        target: Timestamp,
        from: Offset,
        written: FilePosition,
        decompressor: &mut Decompressor,
    ) -> Result<Option<TimestampOffset>, SegmentError> {
        if self.summary().max_timestamp < target || from >= written.offset {
            return Ok(None);
        }
        let file = self.file()?;
        self.check_identity(&*file, written, Access::Blocking)?;

        let start = match self.start_of_search(&*file, target, from, written)? {
            Some(start) => start,
            None => {
                self.invalidate_indexes(written)?;
                // If the rebuilt index is wrong too, the search scans from the start of the file.
                self.start_of_search(&*file, target, from, written)?.unwrap_or(0)
            }
        };
        let mut headers = self.scan_headers(&*file, Access::Blocking, start, written.position, REBUILD_STEP_BYTES);
        loop {
            let position = headers.position();
            match headers.next() {
                HeaderStep::Batch(place) if place.max_timestamp >= target && place.last_offset >= from => {
                    let found = self
                        .with_batch(&*file, &place, |batch| TimestampOffset::find(batch, target, from, decompressor))?;
                    if found.is_some() {
                        return Ok(found);
                    }
                }
                HeaderStep::Batch(_) => {}
                HeaderStep::End | HeaderStep::Cold => return Ok(None),
                HeaderStep::Fault(fault) => return Err(self.error_at(position, fault)),
            }
        }
    }

    /// Finds the first record with the max timestamp. Returns `None` if no record has a timestamp, or if that record
    /// has not been written to the file yet.
    pub fn offset_of_max_timestamp(
        &self,
        written: FilePosition,
        decompressor: &mut Decompressor,
    ) -> Result<Option<TimestampOffset>, SegmentError> {
        let summary = self.summary();
        if summary.max_timestamp.is_none() || summary.max_timestamp_offset >= written.offset {
            return Ok(None);
        }
        // The summary has only the batch's last offset, so the records of that batch are searched.
        let file = self.file()?;
        let place = match self.first_reaching(&*file, summary.max_timestamp_offset, written, Access::Blocking)? {
            Search::Done(place) => place,
            Search::Cold => None,
            Search::IndexMismatch => {
                self.invalidate_indexes(written)?;
                match self.first_reaching(&*file, summary.max_timestamp_offset, written, Access::Blocking)? {
                    Search::Done(place) => place,
                    Search::Cold | Search::IndexMismatch => None,
                }
            }
        };
        let Some(mut place) = place else { return Ok(None) };
        if place.max_timestamp < summary.max_timestamp {
            // That batch is damaged or in a hole, so the maximum of the others counts.
            self.each_batch(&*file, written, &self.damage(), &mut |other, _| {
                if other.max_timestamp > place.max_timestamp {
                    place = *other;
                }
            });
        }
        self.with_batch(&*file, &place, |batch| {
            TimestampOffset::find(batch, batch.max_timestamp(), batch.base_offset(), decompressor)
        })
    }

    /// Returns the byte position at which to start searching for `target`, or `None` if an index is wrong.
    fn start_of_search(
        &self,
        file: &dyn File,
        target: Timestamp,
        from: Offset,
        written: FilePosition,
    ) -> Result<Option<u32>, SegmentError> {
        let reached = |entry: &TimeEntry| entry.offset < written.offset && entry.timestamp <= target;
        let Some(entry) = self.find_time_entry(written, reached)? else { return Ok(None) };
        let Some(entry) = entry else {
            return Ok(match self.first_reaching(file, from, written, Access::Blocking)? {
                Search::Done(place) => Some(place.map_or(written.position, |place| place.position)),
                Search::Cold | Search::IndexMismatch => None,
            });
        };
        let Search::Done(Some(newest)) = self.first_reaching(file, entry.offset, written, Access::Blocking)? else {
            return Ok(None);
        };
        if newest.last_offset != entry.offset || newest.max_timestamp != entry.timestamp {
            return Ok(None);
        }
        if from <= newest.base_offset {
            return Ok(Some(newest.position));
        }
        Ok(match self.first_reaching(file, from, written, Access::Blocking)? {
            Search::Done(place) => Some(place.map_or(written.position, |place| place.position)),
            Search::Cold | Search::IndexMismatch => None,
        })
    }

    /// Finds the first batch with the max timestamp below `kept`, if the time index has a valid entry for it.
    pub(super) fn greatest_below(
        &self,
        file: &dyn File,
        written: FilePosition,
        kept: FilePosition,
    ) -> Result<Option<BatchPosition>, SegmentError> {
        let Some(Some(entry)) = self.find_time_entry(written, |entry| entry.offset < kept.offset)? else {
            return Ok(None);
        };
        match self.first_reaching(file, entry.offset, written, Access::Blocking)? {
            Search::Done(Some(place))
                if place.last_offset == entry.offset && place.max_timestamp == entry.timestamp =>
            {
                Ok(Some(place))
            }
            _ => Ok(None),
        }
    }

    /// Finds the last time index entry for which `reached` is true. The outer `None` means an unusable index.
    fn find_time_entry(
        &self,
        written: FilePosition,
        reached: impl Fn(&TimeEntry) -> bool + Copy,
    ) -> Result<Option<Option<TimeEntry>>, SegmentError> {
        self.load(written)?;
        let place = self.state.lock().times.find(reached);
        match place {
            EntryLookup::Here(entry) => Ok(Some(Some(entry))),
            EntryLookup::Nowhere => Ok(Some(None)),
            EntryLookup::Unloaded => Ok(None),
            EntryLookup::Page(page) => Ok(page
                .search(self.base_offset, Access::Blocking, reached)
                .map_err(|error| self.error(FileKind::TimeIndex, error))?
                .flatten()
                .map(Some)),
        }
    }

    /// Reads one whole batch, checks its CRC, and passes it to `look`.
    fn with_batch<T>(
        &self,
        file: &dyn File,
        place: &BatchPosition,
        look: impl FnOnce(&BatchView<'_>) -> Result<T, Fault>,
    ) -> Result<T, SegmentError> {
        let error = |fault: Fault| self.error_at(place.position, fault);
        let mut bytes = vec![0; place.size_bytes as usize];
        let read = file.read_at(&mut bytes, place.position.into()).map_err(|io| error(io.into()))?;
        crate::disk_reader::note_progress();
        let batch = BatchView::parse(&bytes[..read]).map_err(|cause| error(cause.into()))?;
        let (stored, computed) = (batch.crc(), batch.computed_crc());
        if stored != computed {
            return Err(error(Fault::Crc { stored, computed }));
        }
        look(&batch).map_err(error)
    }
}
