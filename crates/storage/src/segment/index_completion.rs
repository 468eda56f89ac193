//! Completes a segment's indexes for Kafka, which trusts them and takes the last time index entry for the segment's max
//! timestamp. Ottla writes entries late and does not sync them, so after a crash its files may be short or torn.

use std::ops::ControlFlow;

use env::File;
use record::{Offset, Timestamp};

use super::header_scan::{LOOKUP_STEP_BYTES, REBUILD_STEP_BYTES};
use super::index_entry::{IndexEntry, Indexer, OffsetEntry, TimeEntry};
use super::{IndexSettings, Segment, SegmentError, index};

/// The content that both index files of a segment must have.
pub(crate) struct CompleteIndexes {
    pub offsets: Vec<u8>,
    pub times: Vec<u8>,
    /// The offset after the last batch in the file, or the base offset if there is none.
    pub end: Offset,
}

impl Segment {
    /// Extends the entries in the files `offsets` and `times` to the end of the segment, which must be written
    /// completely. If they are malformed, or if the last ones do not match the log, all entries are rebuilt.
    pub(crate) fn complete_indexes(
        &self,
        log: &dyn File,
        offsets: &[u8],
        times: &[u8],
    ) -> Result<CompleteIndexes, SegmentError> {
        let limit = self.summary().end();
        let offsets = index::check::<OffsetEntry>(offsets, self.base_offset, &limit);
        let times = index::check::<TimeEntry>(times, self.base_offset, &limit);
        if !offsets.is_invalid
            && !times.is_invalid
            && let Ok((indexes, true)) = self.continue_indexes(log, offsets.entries, times.entries)
        {
            return Ok(indexes);
        }
        Ok(self.continue_indexes(log, Vec::new(), Vec::new())?.0)
    }

    /// Indexes the batches after these entries. Also returns whether the log confirms the last of the entries.
    fn continue_indexes(
        &self,
        log: &dyn File,
        mut offsets: Vec<OffsetEntry>,
        mut times: Vec<TimeEntry>,
    ) -> Result<(CompleteIndexes, bool), SegmentError> {
        let summary = self.summary();
        let newest = times.last().copied().unwrap_or(TimeEntry { timestamp: Timestamp::NONE, offset: Offset::NONE });
        let lacks_times = newest.timestamp != summary.max_timestamp;
        if lacks_times {
            // The max timestamp so far is known only up to the batch of the last time index entry.
            offsets.truncate(offsets.partition_point(|entry| entry.offset <= newest.offset));
        }
        let start = offsets.last().map_or(0, |entry| entry.position);
        let mut unconfirmed_offset = offsets.last().map(|entry| entry.offset);
        let mut unconfirmed_time = times.last().copied().filter(|_| lacks_times);
        let mut indexer = Indexer::new(IndexSettings::default().interval_bytes, newest.timestamp, newest.offset);
        let mut end = self.base_offset;
        let step_bytes = if start == 0 { REBUILD_STEP_BYTES } else { LOOKUP_STEP_BYTES };
        self.visit_headers(log, start..summary.size_bytes, step_bytes, &mut |place, _| {
            // Before 3.9.1, Kafka's entry may name a later batch of the same append (KAFKA-806).
            unconfirmed_offset.take_if(|offset| *offset == place.last_offset);
            unconfirmed_time.take_if(|time| (time.timestamp, time.offset) == (place.max_timestamp, place.last_offset));
            let (offset_entry, time_entry) = indexer.add(place);
            push(&mut offsets, offset_entry);
            push(&mut times, time_entry);
            end = place.end().offset;
            ControlFlow::Continue(())
        })?;
        push(&mut times, indexer.time_entry());
        let max = TimeEntry { timestamp: summary.max_timestamp, offset: summary.max_timestamp_offset };
        let has_max = times.last().map_or(max.timestamp.is_none(), |last| *last == max);
        let indexes = CompleteIndexes { offsets: self.encode(&offsets), times: self.encode(&times), end };
        Ok((indexes, has_max && unconfirmed_offset.is_none() && unconfirmed_time.is_none()))
    }

    fn encode<E: IndexEntry>(&self, entries: &[E]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(entries.len() * E::BYTES);
        entries.iter().for_each(|entry| entry.put(self.base_offset, &mut bytes));
        bytes
    }
}

/// Appends an entry unless the index has it already.
fn push<E: IndexEntry>(entries: &mut Vec<E>, entry: Option<E>) {
    let entry = entry.filter(|entry| entries.last().is_none_or(|last| entry.follows(last)));
    entries.extend(entry);
}
