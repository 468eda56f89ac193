//! Finds where in the file the batches of a fetch lie. A lookup costs two small reads, and so does finding the boundary
//! of a batch to end at; with `Access::Cached` none of them waits.

use std::sync::Arc;

use env::File;
use record::Offset;

use super::header_scan::{LOOKUP_STEP_BYTES, REBUILD_STEP_BYTES, Step};
use super::index::EntryPlace;
use super::index_entry::OffsetEntry;
use super::{Access, BatchPlace, Segment, SegmentError, Written};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ReadRequest {
    /// The read begins with the batch that holds this offset or, if none does, with the next.
    pub from: Offset,
    /// The read has no batch that reaches this offset or lies beyond it.
    pub up_to: Offset,
    /// The read has no more than this, in whole batches.
    pub bytes_max: u32,
    /// The read has the first batch in any case, however large it is.
    pub at_least_one: bool,
    pub written: Written,
}

/// What a read has found in the file.
pub enum Located {
    At(FileRange),
    /// The disk must be asked: try again with `Access::Blocking` on a thread that may wait.
    Cold,
    /// No batch of the file is at or above `from` and below `up_to`.
    End,
    /// The first batch alone is more than `bytes_max`.
    NoRoom,
}

/// Whole batches in a file.
#[derive(Clone)]
pub struct FileRange {
    pub file: Arc<dyn File>,
    pub position: u32,
    pub size_bytes: u32,
    /// The base offset of the first batch.
    pub base_offset: Offset,
    /// No batch reaches beyond this offset.
    pub end: Offset,
}

/// Where a range of whole batches ends.
struct Boundary {
    position: u32,
    /// The base offset of the batch behind the boundary, if that was looked at.
    next: Option<Offset>,
}

impl Boundary {
    fn at(position: u32) -> Search<Boundary> {
        Search::Done(Boundary { position, next: None })
    }
}

/// The outcome of a walk that may have to wait, or find that the index was wrong.
pub(super) enum Search<T> {
    Cold,
    Doubt,
    Done(T),
}

impl Segment {
    pub fn read(&self, request: &ReadRequest, access: Access) -> Result<Located, SegmentError> {
        if request.written.position == 0 || request.from >= request.written.offset || request.from >= request.up_to {
            return Ok(Located::End);
        }
        match (self.try_read(request, access)?, access) {
            (Search::Done(located), _) => return Ok(located),
            (Search::Cold, _) | (Search::Doubt, Access::Cached) => return Ok(Located::Cold),
            (Search::Doubt, Access::Blocking) => {}
        }
        self.doubt(request.written)?;
        match self.try_read(request, access)? {
            Search::Done(located) => Ok(located),
            // Another thread has doubted the index again in between, or the file is changing.
            Search::Cold | Search::Doubt => Ok(Located::Cold),
        }
    }

    fn try_read(&self, request: &ReadRequest, access: Access) -> Result<Search<Located>, SegmentError> {
        let written = request.written;
        let Some(file) = self.file_for(access)? else { return Ok(Search::Cold) };
        let first = match self.first_reaching(&*file, request.from, written, access)? {
            Search::Done(Some(first)) => first,
            Search::Done(None) => return Ok(Search::Done(Located::End)),
            Search::Cold => return Ok(Search::Cold),
            Search::Doubt => return Ok(Search::Doubt),
        };
        let limit = if request.up_to >= written.offset {
            written.position
        } else {
            match self.first_reaching(&*file, request.up_to, written, access)? {
                Search::Done(batch) => batch.map_or(written.position, |batch| batch.position),
                Search::Cold => return Ok(Search::Cold),
                Search::Doubt => return Ok(Search::Doubt),
            }
        };
        // The range ends at damage. Whoever reads on behind it steps over the damage.
        let damage = self.damage().into_iter().map(|damage| damage.positions.start);
        let limit = damage.filter(|start| *start > first.position).fold(limit, u32::min);
        if first.position >= limit {
            return Ok(Search::Done(Located::End));
        }
        let end = match self.last_boundary(&*file, &first, request.bytes_max, limit, written, access)? {
            Search::Done(end) => end,
            Search::Cold => return Ok(Search::Cold),
            Search::Doubt => return Ok(Search::Doubt),
        };
        let boundary = match end.position.checked_sub(first.position) {
            Some(0) | None if !request.at_least_one => return Ok(Search::Done(Located::NoRoom)),
            Some(0) | None => Boundary { position: first.end().position, next: Some(first.last_offset.next()) },
            Some(_) => end,
        };
        let (position, size_bytes) = (first.position, boundary.position - first.position);
        let end = boundary.next.unwrap_or(request.up_to.min(written.offset));
        Ok(Search::Done(Located::At(FileRange { file, position, size_bytes, base_offset: first.base_offset, end })))
    }

    /// The log file; `None` if it would have to be opened, and the call may not wait.
    pub(super) fn file_for(&self, access: Access) -> Result<Option<Arc<dyn File>>, SegmentError> {
        match access {
            Access::Blocking => self.file().map(Some),
            Access::Cached => Ok(self.state.lock().log.clone()),
        }
    }

    /// The first batch that ends at `offset` or beyond.
    pub(super) fn first_reaching(
        &self,
        file: &dyn File,
        offset: Offset,
        written: Written,
        access: Access,
    ) -> Result<Search<Option<BatchPlace>>, SegmentError> {
        let entry = match self.find_offset_entry(written, access, |entry| entry.offset <= offset)? {
            Search::Done(entry) => entry,
            Search::Cold => return Ok(Search::Cold),
            Search::Doubt => return Ok(Search::Doubt),
        };
        let start = entry.map_or(0, |entry| entry.position);
        let mut walk = self.walk(file, access, start, written.position, LOOKUP_STEP_BYTES);
        let mut unverified = entry;
        loop {
            let position = walk.position();
            let step = walk.next();
            if let Some(entry) = unverified.take()
                && !is_true(&entry, &step)
            {
                return Ok(Search::Doubt);
            }
            match step {
                Step::Batch(place) if place.last_offset >= offset => return Ok(Search::Done(Some(place))),
                Step::Batch(_) => {}
                Step::Cold => return Ok(Search::Cold),
                Step::End => return Ok(Search::Done(None)),
                Step::Fault(fault) => return Err(self.error_at(position, fault)),
            }
        }
    }

    /// As `first_reaching`, but asks no index.
    pub(super) fn walk_to(
        &self,
        file: &dyn File,
        offset: Offset,
        written: Written,
    ) -> Result<Option<BatchPlace>, SegmentError> {
        let mut walk = self.walk(file, Access::Blocking, 0, written.position, REBUILD_STEP_BYTES);
        loop {
            let position = walk.position();
            match walk.next() {
                Step::Batch(place) if place.last_offset >= offset => return Ok(Some(place)),
                Step::Batch(_) => {}
                Step::Cold | Step::End => return Ok(None),
                Step::Fault(fault) => return Err(self.error_at(position, fault)),
            }
        }
    }

    /// The greatest boundary between batches that is at most `bytes_max` behind the beginning of `first`, and at most
    /// `limit`.
    fn last_boundary(
        &self,
        file: &dyn File,
        first: &BatchPlace,
        bytes_max: u32,
        limit: u32,
        written: Written,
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
            Search::Doubt => return Ok(Search::Doubt),
        };
        let start = entry.map_or(first.end().position, |entry| entry.position);
        let mut walk = self.walk(file, access, start, limit, LOOKUP_STEP_BYTES);
        let mut unverified = entry;
        loop {
            let position = walk.position();
            if position == wanted {
                return Ok(Boundary::at(position));
            }
            let step = walk.next();
            if let Some(entry) = unverified.take()
                && !is_true(&entry, &step)
            {
                return Ok(Search::Doubt);
            }
            match step {
                Step::Batch(place) if walk.position() > wanted => {
                    return Ok(Search::Done(Boundary { position, next: Some(place.base_offset) }));
                }
                Step::Batch(_) => {}
                Step::Cold => return Ok(Search::Cold),
                Step::End => return Ok(Boundary::at(position)),
                Step::Fault(fault) => return Err(self.error_at(position, fault)),
            }
        }
    }

    /// The last entry for which `reached` is true. It must be of a batch below `written`: other batches may be in the
    /// tail only. Loads the index if the call may wait.
    pub(super) fn find_offset_entry(
        &self,
        written: Written,
        access: Access,
        reached: impl Fn(&OffsetEntry) -> bool,
    ) -> Result<Search<Option<OffsetEntry>>, SegmentError> {
        let mut place = self.state.lock().offsets.find(&reached);
        if matches!(place, EntryPlace::Unloaded) {
            if access == Access::Cached {
                return Ok(Search::Cold);
            }
            self.load(written)?;
            place = self.state.lock().offsets.find(&reached);
        }
        match place {
            EntryPlace::Here(entry) => Ok(Search::Done(Some(entry))),
            EntryPlace::Nowhere => Ok(Search::Done(None)),
            // A cut has unloaded the index again.
            EntryPlace::Unloaded => Ok(Search::Cold),
            EntryPlace::Page(page) => {
                let found = page
                    .search(self.base_offset, access, reached)
                    .map_err(|error| self.error(super::FileKind::OffsetIndex, error))?;
                match found {
                    None => Ok(Search::Cold),
                    Some(Some(entry)) => Ok(Search::Done(Some(entry))),
                    // The page's first entry was reached when the index was loaded.
                    Some(None) => Ok(Search::Doubt),
                }
            }
        }
    }
}

/// Whether the batch at the entry's position confirms the entry. A cold page says nothing against it.
fn is_true(entry: &OffsetEntry, step: &Step) -> bool {
    match step {
        Step::Batch(place) => place.last_offset == entry.offset,
        Step::Cold => true,
        Step::End | Step::Fault(_) => false,
    }
}
