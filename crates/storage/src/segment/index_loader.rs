//! Reads the index files, and makes them anew from the log where they are missing or cannot be believed.
//!
//! An entry of the offset index is true if a batch that ends with its offset begins at its position; that is looked up
//! each time it is used. A missing entry of the time index makes a search longer, never wrong; a false one is found out
//! like one of the offset index. So a file that was not synced before a power loss does no harm.

use std::io::ErrorKind;
use std::sync::Arc;

use env::{File, OpenOptions};

use super::header_scan::{HeaderStep, REBUILD_STEP_BYTES};
use super::index::{self, CheckedEntries, SparseIndex, StoredEntries};
use super::index_entry::{IndexEntry, Indexer, OffsetEntry, TimeEntry};
use super::{Access, FileKind, FilePosition, Segment, SegmentError};

/// An index file as it was found.
struct IndexFile<E> {
    file: Option<Arc<dyn File>>,
    checked: CheckedEntries<E>,
}

/// Entries for a part of the log that the index files do not cover.
#[derive(Default)]
struct RebuiltEntries {
    offsets: Vec<OffsetEntry>,
    times: Vec<TimeEntry>,
}

impl Segment {
    /// Sees to it that both indexes are known for everything below `written`.
    pub(super) fn load(&self, written: FilePosition) -> Result<(), SegmentError> {
        loop {
            let (limit, truncations, interval_bytes) = {
                let state = self.state.lock();
                if state.offsets.stored.is_some() && state.times.stored.is_some() {
                    return Ok(());
                }
                // The pending entries continue those in the files.
                let first = state.offsets.pending.first();
                let first =
                    first.map_or(written, |entry| FilePosition { position: entry.position, offset: entry.offset });
                let limit = if first.position < written.position { first } else { written };
                (limit, state.truncations, state.indexer.interval_bytes)
            };
            let log = if limit.position == 0 { None } else { Some(self.file()?) };
            let mut offsets = self.find::<OffsetEntry>(FileKind::OffsetIndex, &limit)?;
            let mut times = self.find::<TimeEntry>(FileKind::TimeIndex, &limit)?;
            let rebuilt = match log {
                None => RebuiltEntries::default(),
                Some(log) if self.is_plausible(&*log, &offsets, &times, limit) => {
                    let from = offsets.checked.entries.last().copied();
                    let gap = self.rebuild(&*log, from, limit, interval_bytes);
                    // The greatest timestamp before the gap is not known, so no time entry is made.
                    RebuiltEntries { offsets: gap.offsets, times: Vec::new() }
                }
                Some(log) => {
                    (offsets.checked.entries, times.checked.entries) = (Vec::new(), Vec::new());
                    self.rebuild(&*log, None, limit, interval_bytes)
                }
            };

            let is_rebuilt = !rebuilt.offsets.is_empty() || !rebuilt.times.is_empty();
            {
                let state = &mut *self.state.lock();
                if state.truncations != truncations {
                    continue;
                }
                install(&mut state.offsets, offsets, rebuilt.offsets);
                install(&mut state.times, times, rebuilt.times);
            }
            self.note_open();
            if is_rebuilt {
                // Written entries need not be rebuilt again, and free memory. If the disk is full they stay in memory.
                let _ = self.write_index(FileKind::OffsetIndex, limit, |state| &mut state.offsets);
                let _ = self.write_index(FileKind::TimeIndex, limit, |state| &mut state.times);
            }
            return Ok(());
        }
    }

    /// An index has turned out false: removes both files, and the next `load` makes them anew.
    pub(super) fn invalidate_indexes(&self, written: FilePosition) -> Result<(), SegmentError> {
        self.remove_file(FileKind::OffsetIndex)?;
        self.remove_file(FileKind::TimeIndex)?;
        let state = &mut *self.state.lock();
        state.truncations += 1;
        state.offsets.pending.retain(|entry| entry.position >= written.position);
        state.times.pending.retain(|entry| entry.offset >= written.offset);
        (state.offsets.stored, state.times.stored) = (None, None);
        Ok(())
    }

    fn find<E: IndexEntry>(&self, kind: FileKind, limit: &FilePosition) -> Result<IndexFile<E>, SegmentError> {
        let file = match self.open_file(kind, OpenOptions::WRITE) {
            Ok(file) => file,
            Err(error) if error.io_kind() == Some(ErrorKind::NotFound) => {
                let checked = CheckedEntries { entries: Vec::new(), is_invalid: limit.position > 0 };
                return Ok(IndexFile { file: None, checked });
            }
            Err(error) => return Err(error),
        };
        let read = || {
            // There is at most one entry for each batch, whatever length the file claims.
            let entries_max = u64::from(limit.position) / record::HEADER_BYTES as u64 + 1;
            let mut bytes = vec![0; file.len()?.min(entries_max * E::BYTES as u64) as usize];
            let read = file.read_at(&mut bytes, 0)?;
            Ok(index::check(&bytes[..read], self.base_offset, limit))
        };
        let checked = read().map_err(|error: std::io::Error| self.error(kind, error))?;
        Ok(IndexFile { file: Some(file), checked })
    }

    /// Whether both files look like indexes, and the last entry is true.
    fn is_plausible(
        &self,
        log: &dyn File,
        offsets: &IndexFile<OffsetEntry>,
        times: &IndexFile<TimeEntry>,
        limit: FilePosition,
    ) -> bool {
        if offsets.checked.is_invalid || times.checked.is_invalid {
            return false;
        }
        let Some(last) = offsets.checked.entries.last() else { return true };
        let mut headers = self.scan_headers(log, Access::Blocking, last.position, limit.position, record::HEADER_BYTES);
        matches!(headers.next(), HeaderStep::Batch(place) if place.last_offset == last.offset)
    }

    /// Entries for the batches between `from` and `limit`. Ends early where the log cannot be read: whoever reads
    /// there will say so.
    fn rebuild(
        &self,
        log: &dyn File,
        from: Option<OffsetEntry>,
        limit: FilePosition,
        interval_bytes: u32,
    ) -> RebuiltEntries {
        let start = from.map_or(0, |entry| entry.position);
        let mut headers = self.scan_headers(log, Access::Blocking, start, limit.position, REBUILD_STEP_BYTES);
        let mut indexer = Indexer::new(interval_bytes, record::Timestamp::NONE, record::Offset::NONE);
        let mut rebuilt = RebuiltEntries::default();
        while let HeaderStep::Batch(place) = headers.next() {
            let (offset_entry, time_entry) = indexer.add(&place);
            rebuilt.offsets.extend(offset_entry);
            rebuilt.times.extend(time_entry);
        }
        if from.is_none() {
            rebuilt.times.extend(indexer.time_entry());
        }
        rebuilt
    }
}

fn install<E: IndexEntry>(index: &mut SparseIndex<E>, found: IndexFile<E>, rebuilt: Vec<E>) {
    if index.stored.is_some() {
        return; // Another thread was faster.
    }
    let stored = match found.file {
        Some(file) => StoredEntries::new(file, &found.checked.entries),
        None => StoredEntries::default(),
    };
    index.precede(stored, rebuilt);
}
