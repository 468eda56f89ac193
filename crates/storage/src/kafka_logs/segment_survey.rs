//! Summarizes one of Kafka's segments from its first batch header and the last entry of its time index. Of the active
//! segment it also reads the headers after the last offset index entry. If these do not agree, it reads all headers.
use std::io::{self, ErrorKind};
use std::ops::ControlFlow;
use std::sync::Arc;

use env::{Disk, File, OpenOptions};
use record::{BatchError, HEADER_BYTES, LeaderEpoch, Offset, Timestamp};

use crate::segment::{
    BatchPosition, Fault, FileIdentity, FileKind, REBUILD_STEP_BYTES, Segment, SegmentError, SegmentSummary,
    entries_of_offsets, entries_of_times,
};

/// The open files of a segment. Opening starts their reads, so those of many open segments overlap.
pub(super) struct SegmentSurvey {
    segment: Arc<Segment>,
    log: Arc<dyn File>,
    size_bytes: u32,
    offsets: Option<LastEntry<8>>,
    times: Option<LastEntry<12>>,
}

pub(super) struct SurveyedSegment {
    pub summary: SegmentSummary,
    /// Whether zeros follow the last batch, as in a preallocated file.
    pub ends_in_zeros: bool,
}

/// Where the last entry of an index file is.
struct LastEntry<const BYTES: usize> {
    file: Arc<dyn File>,
    position: u64,
}

pub(super) type Visit<'a> = &'a mut dyn FnMut(&BatchPosition, LeaderEpoch);

/// With the default `index.interval.bytes`, all headers after the last index entry lie within this many bytes.
const TAIL_BYTES: usize = 4096 + HEADER_BYTES;

impl SegmentSurvey {
    /// Opens the `.log` file alone, which suffices for [`Self::first_batch`] and [`Self::read_all`].
    pub fn open(disk: &dyn Disk, segment: Arc<Segment>, options: OpenOptions) -> Result<SegmentSurvey, SegmentError> {
        let error = |error| io_error(&segment, FileKind::Log, error);
        let log = disk.open(&segment.path(FileKind::Log), options).map_err(error)?;
        let size_bytes = i32::try_from(log.len().map_err(error)?).map_err(|_| error(ErrorKind::FileTooLarge.into()))?;
        log.prefetch(0..HEADER_BYTES as u64);
        Ok(SegmentSurvey { segment, log, size_bytes: size_bytes as u32, offsets: None, times: None })
    }

    pub fn file_bytes(&self) -> u32 {
        self.size_bytes
    }

    pub fn open_indexes(&mut self, disk: &dyn Disk, options: OpenOptions, is_active: bool) -> Result<(), SegmentError> {
        if is_active {
            self.offsets = LastEntry::find(disk, &self.segment, FileKind::OffsetIndex, options)?;
        }
        self.times = LastEntry::find(disk, &self.segment, FileKind::TimeIndex, options)?;
        Ok(())
    }

    /// Summarizes the segment, and visits the headers that it reads for that. Only the active one has no `next_base`.
    pub fn summarize(
        &self,
        next_base: Option<Offset>,
        is_deep: bool,
        visit: Visit<'_>,
    ) -> Result<SurveyedSegment, SegmentError> {
        let found = if is_deep { None } else { self.read_ends(next_base, visit) };
        let mut found = found.map_or_else(|| self.read_all(visit), Ok)?;
        // Where timestamps are missing, Kafka's retention goes by the file's modification time.
        let summary = &mut found.summary;
        summary.created = match summary.first_timestamp.is_none() {
            true => Timestamp(self.log.modified_ms().map_err(|error| io_error(&self.segment, FileKind::Log, error))?),
            false => summary.max_timestamp,
        };
        Ok(found)
    }

    pub fn first_batch(&self) -> Result<Option<(BatchPosition, LeaderEpoch)>, SegmentError> {
        let mut first = None;
        self.segment.visit_headers(&*self.log, 0..self.size_bytes, HEADER_BYTES, &mut |place, epoch| {
            first = Some((*place, epoch));
            ControlFlow::Break(())
        })?;
        Ok(first)
    }

    fn identity(&self) -> Result<FileIdentity, SegmentError> {
        let mut identity = None;
        self.segment.visit_headers(&*self.log, 0..self.size_bytes, HEADER_BYTES, &mut |place, _| {
            identity = FileIdentity::of(place);
            if identity.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(identity.unwrap_or(FileIdentity::Pending))
    }

    pub fn read_all(&self, visit: Visit<'_>) -> Result<SurveyedSegment, SegmentError> {
        self.read_from(0, REBUILD_STEP_BYTES, visit)
    }

    /// Returns `None` if the indexes are missing or implausible, or if a read fails.
    fn read_ends(&self, next_base: Option<Offset>, visit: Visit<'_>) -> Option<SurveyedSegment> {
        // Without a time index entry, only all headers show whether any batch has a timestamp.
        let times = self.times.as_ref()?;
        let (first, epoch) = self.first_batch().ok()??;
        visit(&first, epoch);
        let mut found = match next_base {
            // A closed segment stands for all offsets up to the next. Finding its last batch would double the reads.
            Some(end_offset) if first.last_offset < end_offset => {
                let summary = SegmentSummary { end_offset, size_bytes: self.size_bytes, ..self.segment.summary() };
                SurveyedSegment { summary, ends_in_zeros: false }
            }
            _ => self.read_tail(visit)?,
        };
        let summary = &mut found.summary;
        summary.set_first_batch(&first);
        if !first.has_data {
            summary.identity = self.identity().ok()?;
        }
        let seen = summary.max_timestamp.max(first.max_timestamp);
        let (timestamp, offset) = entries_of_times(summary.base_offset, &times.read()?).pop()?;
        (summary.max_timestamp, summary.max_timestamp_offset) = (timestamp, offset);
        // Zeros are the unused end of a preallocated index.
        let is_plausible =
            timestamp >= seen.max(Timestamp(1)) && (first.base_offset..summary.end_offset).contains(&offset);
        is_plausible.then_some(found)
    }

    /// Summarizes the batches from the last offset index entry on, if the log confirms that entry.
    fn read_tail(&self, visit: Visit<'_>) -> Option<SurveyedSegment> {
        let entry = entries_of_offsets(self.segment.base_offset(), &self.offsets.as_ref()?.read()?).pop();
        let (indexed_offset, position) = entry.filter(|(_, position)| (1..self.size_bytes).contains(position))?;
        // Before 3.9.1, the entry may name a later batch of the same append (KAFKA-806).
        let mut is_confirmed = false;
        let tail = self.read_from(position, TAIL_BYTES, &mut |place, epoch| {
            is_confirmed |= place.last_offset == indexed_offset;
            visit(place, epoch);
        });
        tail.ok().filter(|_| is_confirmed)
    }

    fn read_from(&self, position: u32, step_bytes: usize, visit: Visit<'_>) -> Result<SurveyedSegment, SegmentError> {
        let mut summary = SegmentSummary { size_bytes: position, ..self.segment.summary() };
        let read =
            self.segment.visit_headers(&*self.log, position..self.size_bytes, step_bytes, &mut |place, epoch| {
                summary.add(place);
                visit(place, epoch);
                ControlFlow::Continue(())
            });
        match read {
            Err(SegmentError { fault: Fault::Batch(BatchError::TooSmall { length: 0 }), .. }) => {
                Ok(SurveyedSegment { summary, ends_in_zeros: true })
            }
            read => read.map(|()| SurveyedSegment { summary, ends_in_zeros: false }),
        }
    }
}

impl<const BYTES: usize> LastEntry<BYTES> {
    /// Returns `None` if the index is missing or has no entry.
    fn find(
        disk: &dyn Disk,
        segment: &Segment,
        kind: FileKind,
        options: OpenOptions,
    ) -> Result<Option<Self>, SegmentError> {
        let file = match disk.open(&segment.path(kind), options) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file.map_err(|error| io_error(segment, kind, error))?,
        };
        let entries = file.len().map_err(|error| io_error(segment, kind, error))? / BYTES as u64;
        Ok(entries.checked_sub(1).map(|last| {
            let position = last * BYTES as u64;
            file.prefetch(position..position + BYTES as u64);
            LastEntry { file, position }
        }))
    }

    fn read(&self) -> Option<[u8; BYTES]> {
        let mut bytes = [0; BYTES];
        (self.file.read_at(&mut bytes, self.position).ok()? == BYTES).then_some(bytes)
    }
}

fn io_error(segment: &Segment, kind: FileKind, error: io::Error) -> SegmentError {
    SegmentError { path: segment.path(kind), position: None, fault: error.into() }
}
