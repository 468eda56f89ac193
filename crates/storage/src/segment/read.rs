//! Locates the byte range of a fetch in a segment file. Finding each end of the range costs two small reads, and with
//! `Access::Cached` none of them blocks.

use std::sync::Arc;

use env::File;
use record::Offset;

use super::header_scan::{HeaderStep, LOOKUP_STEP_BYTES, REBUILD_STEP_BYTES};
use super::index::EntryLookup;
use super::index_entry::OffsetEntry;
use super::{Access, BatchPosition, FilePosition, Segment, SegmentError};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ReadRequest {
    /// The read begins with the batch that contains this offset or, if there is none, with the next batch.
    pub from: Offset,
    /// Only batches entirely below this offset are returned.
    pub up_to: Offset,
    /// The size limit of the result, which consists of whole batches.
    pub bytes_max: u32,
    /// Whether the first batch is returned even if it exceeds `bytes_max`.
    pub at_least_one: bool,
    pub written: FilePosition,
}

/// The result of locating a fetch in a segment file.
pub enum ReadResult {
    At(FileRange),
    /// The data is not in the page cache. Retry with `Access::Blocking` on a thread that may block.
    Cold,
    /// The file has no batch between `from` and `up_to`.
    End,
    /// The first batch alone exceeds `bytes_max`.
    TooLarge,
}

/// A range of whole batches in a segment file.
#[derive(Clone)]
pub struct FileRange {
    pub file: Arc<dyn File>,
    pub position: u32,
    pub size_bytes: u32,
    /// The base offset of the first batch.
    pub base_offset: Offset,
    /// No batch in the range extends beyond this offset.
    pub end: Offset,
}

/// The end of a range of whole batches.
struct Boundary {
    position: u32,
    /// The base offset of the batch after the boundary, if its header was read.
    next: Option<Offset>,
}

impl Boundary {
    fn at(position: u32) -> Search<Boundary> {
        Search::Done(Boundary { position, next: None })
    }
}

/// The outcome of an index lookup, which may find that it would block or that the index is wrong.
pub(super) enum Search<T> {
    Cold,
    IndexMismatch,
    Done(T),
}

impl Segment {
    pub fn read(&self, request: &ReadRequest, access: Access) -> Result<ReadResult, SegmentError> {
        if request.written.position == 0 || request.from >= request.written.offset || request.from >= request.up_to {
            return Ok(ReadResult::End);
        }
        match (self.try_read(request, access)?, access) {
            (Search::Done(located), _) => return Ok(located),
            (Search::Cold, _) | (Search::IndexMismatch, Access::Cached) => return Ok(ReadResult::Cold),
            (Search::IndexMismatch, Access::Blocking) => {}
        }
        self.invalidate_indexes(request.written)?;
        match self.try_read(request, access)? {
            Search::Done(located) => Ok(located),
            // The index was just rebuilt, so another thread has invalidated it meanwhile, or the file is changing.
            Search::Cold | Search::IndexMismatch => Ok(ReadResult::Cold),
        }
    }

    fn try_read(&self, request: &ReadRequest, access: Access) -> Result<Search<ReadResult>, SegmentError> {
        let written = request.written;
        let Some(file) = self.file_for(access)? else { return Ok(Search::Cold) };
        if !self.check_identity(&*file, written, access)? {
            return Ok(Search::Cold);
        }

        let first = match self.first_reaching(&*file, request.from, written, access)? {
            Search::Done(Some(first)) => first,
            Search::Done(None) => return Ok(Search::Done(ReadResult::End)),
            Search::Cold => return Ok(Search::Cold),
            Search::IndexMismatch => return Ok(Search::IndexMismatch),
        };
        let limit = if request.up_to >= written.offset {
            written.position
        } else {
            match self.first_reaching(&*file, request.up_to, written, access)? {
                Search::Done(batch) => batch.map_or(written.position, |batch| batch.position),
                Search::Cold => return Ok(Search::Cold),
                Search::IndexMismatch => return Ok(Search::IndexMismatch),
            }
        };
        // The returned bytes stop at the next damaged part of the file, which the following read skips.
        let damage = self.damage().into_iter().map(|damage| damage.positions.start);
        let limit = damage.filter(|start| *start > first.position).fold(limit, u32::min);
        if first.position >= limit {
            return Ok(Search::Done(ReadResult::End));
        }
        let end = match self.last_boundary(&*file, &first, request.bytes_max, limit, written, access)? {
            Search::Done(end) => end,
            Search::Cold => return Ok(Search::Cold),
            Search::IndexMismatch => return Ok(Search::IndexMismatch),
        };
        let boundary = match end.position.checked_sub(first.position) {
            Some(0) | None if !request.at_least_one => return Ok(Search::Done(ReadResult::TooLarge)),
            Some(0) | None => Boundary { position: first.end().position, next: Some(first.last_offset.next()) },
            Some(_) => end,
        };
        let (position, size_bytes) = (first.position, boundary.position - first.position);
        let end = boundary.next.unwrap_or(request.up_to.min(written.offset));
        Ok(Search::Done(ReadResult::At(FileRange { file, position, size_bytes, base_offset: first.base_offset, end })))
    }

    /// Returns the `.log` file, or `None` if it would have to be opened and the call may not block.
    pub(super) fn file_for(&self, access: Access) -> Result<Option<Arc<dyn File>>, SegmentError> {
        match access {
            Access::Blocking => self.file().map(Some),
            Access::Cached => {
                let state = self.state.lock();
                Ok(state.log.clone().filter(|_| state.bad_blocks.is_empty()))
            }
        }
    }

    /// Finds the first batch whose last offset is at least `offset`.
    pub(super) fn first_reaching(
        &self,
        file: &dyn File,
        offset: Offset,
        written: FilePosition,
        access: Access,
    ) -> Result<Search<Option<BatchPosition>>, SegmentError> {
        let entry = match self.find_offset_entry(written, access, |entry| entry.offset <= offset)? {
            Search::Done(entry) => entry,
            Search::Cold => return Ok(Search::Cold),
            Search::IndexMismatch => return Ok(Search::IndexMismatch),
        };
        let start = entry.map_or(0, |entry| entry.position);
        let mut headers = self.scan_headers(file, access, start, written.position, LOOKUP_STEP_BYTES);
        let mut unverified = entry;
        loop {
            let position = headers.position();
            let step = headers.next();
            if let Some(entry) = unverified.take()
                && !is_true(&entry, &step)
            {
                return Ok(Search::IndexMismatch);
            }
            match step {
                HeaderStep::Batch(place) if place.last_offset >= offset => return Ok(Search::Done(Some(place))),
                HeaderStep::Batch(_) => {}
                HeaderStep::Cold => return Ok(Search::Cold),
                HeaderStep::End => return Ok(Search::Done(None)),
                HeaderStep::Fault(fault) => return Err(self.error_at(position, fault)),
            }
        }
    }

    /// Like `first_reaching`, but scans from the start of the file instead of using the index.
    pub(super) fn scan_to(
        &self,
        file: &dyn File,
        offset: Offset,
        written: FilePosition,
    ) -> Result<Option<BatchPosition>, SegmentError> {
        let mut headers = self.scan_headers(file, Access::Blocking, 0, written.position, REBUILD_STEP_BYTES);
        loop {
            let position = headers.position();
            match headers.next() {
                HeaderStep::Batch(place) if place.last_offset >= offset => return Ok(Some(place)),
                HeaderStep::Batch(_) => {}
                HeaderStep::Cold | HeaderStep::End => return Ok(None),
                HeaderStep::Fault(fault) => return Err(self.error_at(position, fault)),
            }
        }
    }

    /// Finds the last batch boundary that is within `bytes_max` of the start of `first`, and not beyond `limit`.
    fn last_boundary(
        &self,
        file: &dyn File,
        first: &BatchPosition,
        bytes_max: u32,
        limit: u32,
        written: FilePosition,
        access: Access,
    ) -> Result<Search<Boundary>, SegmentError> {
        let wanted = u64::from(first.position) + u64::from(bytes_max);
        if wanted >= u64::from(limit) {
            return Ok(Boundary::at(limit));
        }
        if wanted < u64::from(first.end().position) {
            return Ok(Boundary::at(first.position));
        }
        let wanted = wanted as u32;
        let entry = match self.find_offset_entry(written, access, |entry| entry.position <= wanted)? {
            Search::Done(entry) => entry.filter(|entry| entry.position > first.position),
            Search::Cold => return Ok(Search::Cold),
            Search::IndexMismatch => return Ok(Search::IndexMismatch),
        };
        let start = entry.map_or(first.end().position, |entry| entry.position);
        let mut headers = self.scan_headers(file, access, start, limit, LOOKUP_STEP_BYTES);
        let mut unverified = entry;
        loop {
            let position = headers.position();
            let step = headers.next();
            if let Some(entry) = unverified.take()
                && !is_true(&entry, &step)
            {
                return Ok(Search::IndexMismatch);
            }
            match step {
                HeaderStep::Batch(place) if headers.position() > wanted => {
                    return Ok(Search::Done(Boundary { position, next: Some(place.base_offset) }));
                }
                // The range is full, so the next header would only have told at which offset it ends.
                _ if position == wanted => return Ok(Boundary::at(position)),
                HeaderStep::Batch(_) => {}
                HeaderStep::Cold => return Ok(Search::Cold),
                HeaderStep::End => return Ok(Boundary::at(position)),
                HeaderStep::Fault(fault) => return Err(self.error_at(position, fault)),
            }
        }
    }

    /// Finds the last offset index entry for which `reached` is true. `reached` must exclude batches beyond `written`,
    /// which may be only in memory. Loads the index if the call may block.
    pub(super) fn find_offset_entry(
        &self,
        written: FilePosition,
        access: Access,
        reached: impl Fn(&OffsetEntry) -> bool,
    ) -> Result<Search<Option<OffsetEntry>>, SegmentError> {
        let mut place = self.state.lock().offsets.find(&reached);
        if matches!(place, EntryLookup::Unloaded) {
            if access == Access::Cached {
                return Ok(Search::Cold);
            }
            self.load(written)?;
            place = self.state.lock().offsets.find(&reached);
        }
        match place {
            EntryLookup::Here(entry) => Ok(Search::Done(Some(entry))),
            EntryLookup::Nowhere => Ok(Search::Done(None)),
            // A concurrent truncation has unloaded the index since it was loaded.
            EntryLookup::Unloaded => Ok(Search::Cold),
            EntryLookup::Page(page) => {
                let found = page
                    .search(self.base_offset, access, reached)
                    .map_err(|error| self.error(super::FileKind::OffsetIndex, error))?;
                match found {
                    None => Ok(Search::Cold),
                    Some(Some(entry)) => Ok(Search::Done(Some(entry))),
                    // The page's first entry matched when the index was loaded, so the file has changed since.
                    Some(None) => Ok(Search::IndexMismatch),
                }
            }
        }
    }
}

/// Whether the batch at the index entry's position matches the entry. An uncached page counts as a match.
fn is_true(entry: &OffsetEntry, step: &HeaderStep) -> bool {
    match step {
        HeaderStep::Batch(place) => place.last_offset == entry.offset,
        HeaderStep::Cold => true,
        HeaderStep::End | HeaderStep::Fault(_) => false,
    }
}
