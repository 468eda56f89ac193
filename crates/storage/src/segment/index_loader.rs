//! Loads a segment's index files, and rebuilds them from the log if they are missing, unreadable or invalid.
//!
//! An offset index entry is verified on each use: the batch at its position must have its last offset. A missing time
//! index entry only makes a search slower, and a wrong one is detected in the same way. So an index file that was not
//! synced before a power loss does no harm.

use std::io::ErrorKind;
use std::sync::Arc;

use env::{File, OpenOptions};

use super::header_scan::{HeaderStep, REBUILD_STEP_BYTES};
use super::index::{self, CheckedEntries, SparseIndex, StoredEntries};
use super::index_entry::{IndexEntry, Indexer, OffsetEntry, TimeEntry};
use super::{Access, FileKind, FilePosition, Segment, SegmentError, is_unreadable};

/// An index file as it was read from disk.
struct IndexFile<E> {
    file: Option<Arc<dyn File>>,
    checked: CheckedEntries<E>,
}

/// Index entries rebuilt for a part of the log that the index files do not cover.
#[derive(Default)]
struct RebuiltEntries {
    offsets: Vec<OffsetEntry>,
    times: Vec<TimeEntry>,
}

impl Segment {
    /// Ensures that both indexes are loaded for all batches below `written`.
    pub(super) fn load(&self, written: FilePosition) -> Result<(), SegmentError> {
        loop {
            let (limit, truncations, interval_bytes) = {
                let state = self.state.lock();
                if state.offsets.stored.is_some() && state.times.stored.is_some() {
                    return Ok(());
                }
                // The index files need entries only for the batches before the first entry that is still in memory.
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
                    // No time index entries are added, since the max timestamp before the unindexed batches is unknown.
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
                // Writing the entries frees memory and saves another rebuild. If it fails, they stay in memory.
                let _ = self.write_index(FileKind::OffsetIndex, limit, |state| &mut state.offsets);
                let _ = self.write_index(FileKind::TimeIndex, limit, |state| &mut state.times);
            }
            return Ok(());
        }
    }

    /// Deletes both index files after one proved wrong. The next `load` rebuilds them.
    pub(crate) fn invalidate_indexes(&self, written: FilePosition) -> Result<(), SegmentError> {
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
        let missing =
            IndexFile { file: None, checked: CheckedEntries { entries: Vec::new(), is_invalid: limit.position > 0 } };
        let file = match self.open_file(kind, OpenOptions::WRITE) {
            Ok(file) => file,
            Err(error) if error.io_kind() == Some(ErrorKind::NotFound) => return Ok(missing),
            Err(error) => return Err(error),
        };
        let read = || {
            // The read is limited to one entry per possible batch, however long the file is.
            let entries_max = u64::from(limit.position) / record::HEADER_BYTES as u64 + 1;
            let mut bytes = vec![0; file.len()?.min(entries_max * E::BYTES as u64) as usize];
            let read = file.read_at(&mut bytes, 0)?;
            Ok(index::check(&bytes[..read], self.base_offset, limit))
        };
        match read() {
            Ok(checked) => Ok(IndexFile { file: Some(file), checked }),
            Err(error) if is_unreadable(&error) => self.remove_file(kind).map(|()| missing),
            Err(error) => Err(self.error(kind, error)),
        }
    }

    /// Whether both index files are well-formed, and the last offset index entry matches the log.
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

    /// Rebuilds the entries for the batches from `from` to `limit`. Stops at damage, which a later read will report.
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
        // No checksum covers a base offset, and a damaged one may not even fit into an entry.
        while let HeaderStep::Batch(place) = headers.next()
            && place.last_offset < limit.offset
        {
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
        return; // Another thread has loaded the index meanwhile.
    }
    let stored = match found.file {
        Some(file) => StoredEntries::new(file, &found.checked.entries),
        None => StoredEntries::default(),
    };
    index.precede(stored, rebuilt);
}
