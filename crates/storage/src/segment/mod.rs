//! One segment of a log: a `.log` file of batches as Kafka lays them out, and two sparse indexes over it. Whoever
//! appends tells what is in it (`Summary`), in order and without the disk; the bytes come to the file later, in pieces,
//! in any order. The indexes are derived: read when needed, checked before they are believed, rebuilt on any doubt.
//! Knows no tail, no journal, no partition; does not decide when to roll, sync or delete.

mod damage_scan;
mod error;
mod file_names;
mod files;
mod header_scan;
mod index;
mod index_entry;
mod index_loader;
mod open_files;
mod read;
mod scan;
mod summary;
#[cfg(test)]
mod tests;
mod timestamp_search;
mod truncation;
mod verified_ranges;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

pub use damage_scan::Damage;
pub(crate) use damage_scan::fault_of;
use env::File;
pub use error::{Fault, SegmentError};
pub use file_names::{FileKind, file_name, parse_file_name};
use index::SparseIndex;
use index_entry::{Indexer, OffsetEntry, TimeEntry};
pub(crate) use index_entry::{entries_of_offsets, entries_of_times};
pub use open_files::OpenFiles;
use parking_lot::Mutex;
pub use read::{FileRange, ReadRequest, ReadResult};
use record::{Offset, Timestamp};
pub(crate) use scan::check_next;
pub use scan::{ScanResult, ScanStop};
pub use summary::{BatchPosition, FilePosition, SegmentSummary};
pub use timestamp_search::TimestampOffset;
pub use verified_ranges::VerifiedRanges;

use crate::roll::RollState;

/// Shared by appender, flusher, committer and readers; each call locks it for a moment and never around the disk.
pub struct Segment {
    me: Weak<Segment>,
    files: Arc<OpenFiles>,
    directory: Arc<Path>,
    base_offset: Offset,
    verified: VerifiedRanges,
    generation: u32,
    state: Mutex<SegmentState>,
}

struct SegmentState {
    summary: SegmentSummary,
    indexer: Indexer,
    offsets: SparseIndex<OffsetEntry>,
    times: SparseIndex<TimeEntry>,
    log: Option<Arc<dyn File>>,
    // Whether `OpenFiles` counts this segment.
    is_open: bool,
    // Counts writes, so that a sync takes note only of those before it.
    writes: u64,
    // synced <= writes
    synced: u64,
    // Rises with every cut, so that what was read from a file before is not taken for true after.
    truncations: u64,
    // Known damage, which walks step over.
    damage: Vec<Damage>,
}

/// Whether a call may wait for the disk. On a runtime thread it may not, and answers that the pages are cold.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Access {
    Blocking,
    Cached,
}

/// `index.interval.bytes`: how many bytes lie between two entries of an index, at least.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct IndexSettings {
    pub interval_bytes: u32,
}

impl Default for IndexSettings {
    fn default() -> IndexSettings {
        IndexSettings { interval_bytes: 4096 }
    }
}

impl Segment {
    /// Touches no file. `summary` is that of an empty segment, or what a checkpoint or `summary_of` says.
    pub fn new(
        files: &Arc<OpenFiles>,
        directory: Arc<Path>,
        summary: SegmentSummary,
        settings: IndexSettings,
    ) -> Arc<Segment> {
        let indexer = Indexer::new(settings.interval_bytes, summary.max_timestamp, summary.max_timestamp_offset);
        // An empty segment is known without its index files; whatever is left of earlier ones is cut when they are
        // written.
        let is_new = summary.size_bytes == 0;
        let state = SegmentState {
            summary,
            indexer,
            offsets: if is_new { SparseIndex::without_file() } else { SparseIndex::unloaded() },
            times: if is_new { SparseIndex::without_file() } else { SparseIndex::unloaded() },
            log: None,
            is_open: false,
            writes: 0,
            synced: 0,
            truncations: 0,
            damage: Vec::new(),
        };
        let SegmentSummary { base_offset, generation, .. } = summary;
        let verified = VerifiedRanges::default();
        Arc::new_cyclic(|me| Segment {
            me: me.clone(),
            files: files.clone(),
            directory,
            base_offset,
            generation,
            verified,
            state: Mutex::new(state),
        })
    }

    pub fn base_offset(&self) -> Offset {
        self.base_offset
    }

    /// Which parts of the file may be sent without a check.
    pub fn verified(&self) -> &VerifiedRanges {
        &self.verified
    }

    pub fn generation(&self) -> u32 {
        self.generation
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub fn path(&self, kind: FileKind) -> PathBuf {
        self.directory.join(file_name(self.base_offset, self.generation, kind))
    }

    pub fn summary(&self) -> SegmentSummary {
        self.state.lock().summary
    }

    pub fn set_index_settings(&self, settings: IndexSettings) {
        self.state.lock().indexer.interval_bytes = settings.interval_bytes;
    }

    /// Takes note of the batch that is appended next. Its bytes may come to the file whenever they like.
    pub fn note(&self, place: &BatchPosition) {
        let state = &mut *self.state.lock();
        state.summary.add(place);
        let (offset_entry, time_entry) = state.indexer.add(place);
        state.offsets.pending.extend(offset_entry);
        state.times.pending.extend(time_entry);
    }

    /// The file is damaged up to `end`, and goes on there.
    pub fn skip_to(&self, end: FilePosition) {
        let state = &mut *self.state.lock();
        let start = state.summary.end();
        if end.position > start.position {
            let damage = Damage { positions: start.position..end.position, offsets: start.offset..end.offset };
            if !state.damage.iter().any(|known| known.positions.contains(&start.position)) {
                state.damage.push(damage);
            }
            (state.summary.size_bytes, state.summary.end_offset) = (end.position, end.offset);
        }
    }

    /// For `roll::should_roll`. Entries of an index that was not read yet are not counted.
    pub fn roll_state(&self) -> RollState {
        let state = self.state.lock();
        RollState {
            base_offset: self.base_offset,
            size_bytes: state.summary.size_bytes,
            created: state.summary.created,
            first_timestamp: state.summary.first_timestamp,
            offset_entries: state.offsets.count(),
            time_entries: state.times.count(),
        }
    }

    fn empty_summary(&self, created: Timestamp) -> SegmentSummary {
        SegmentSummary { generation: self.generation, ..SegmentSummary::empty(self.base_offset, created) }
    }

    fn error(&self, kind: FileKind, fault: impl Into<Fault>) -> SegmentError {
        SegmentError { path: self.path(kind), position: None, fault: fault.into() }
    }

    fn error_at(&self, position: u32, fault: impl Into<Fault>) -> SegmentError {
        SegmentError { path: self.path(FileKind::Log), position: Some(position.into()), fault: fault.into() }
    }
}

impl Access {
    /// `None` if the read would have to wait.
    fn read_at(self, file: &dyn File, bytes: &mut [u8], at: u64) -> io::Result<Option<usize>> {
        match self {
            Access::Blocking => file.read_at(bytes, at).map(Some),
            Access::Cached => file.read_cached_at(bytes, at),
        }
    }
}
