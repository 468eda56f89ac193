//! A log segment: a `.log` file in Kafka's format, with an offset index and a time index. The appender registers each
//! batch in memory, in order; the bytes are written to the file later, in any order. Indexes are loaded on demand,
//! verified on use, and rebuilt if wrong. The caller decides when to roll, sync or delete.

mod bad_blocks;
mod checksum_verified_ranges;
mod damage_scan;
mod error;
mod file_condition;
mod file_identity;
mod file_names;
mod files;
mod header_scan;
mod hole;
mod index;
mod index_completion;
mod index_entry;
mod index_loader;
mod open_files;
mod read;
mod restored_files;
mod scan;
mod segment_metadata;
#[cfg(test)]
mod tests;
mod timestamp_search;
mod truncation;
mod uncached_file;
mod unlinked_files;
mod verification;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

pub use checksum_verified_ranges::VerifiedRanges;
pub use damage_scan::Damage;
pub(crate) use damage_scan::fault_of;
use env::File;
use env::disk::FileStatus;
use env::sync::Mutex;
pub(crate) use error::is_unreadable;
pub use error::{Fault, SegmentError};
pub(crate) use file_condition::FileCondition;
pub use file_identity::FileIdentity;
pub(crate) use file_identity::IDENTITY_BYTES;
pub(crate) use file_names::{EXTENSION_GENERATIONS, is_of_extension, log_files};
pub use file_names::{FileKind, file_name, parse_file_name};
pub(crate) use header_scan::REBUILD_STEP_BYTES;
use index::SparseIndex;
use index_entry::{Indexer, OffsetEntry, TimeEntry};
pub(crate) use index_entry::{entries_of_offsets, entries_of_times};
pub use open_files::OpenFiles;
pub use read::{FileRange, ReadRequest, ReadResult};
use record::{Offset, Timestamp};
pub(crate) use restored_files::{IntactRun, UnlistedFile, UnlistedFiles, segments_with, set_restored_file_aside};
pub(crate) use scan::{STEP_BYTES, check_next, has_intact_batch};
pub use scan::{ScanResult, ScanStop};
pub use segment_metadata::{BatchPosition, FilePosition, SegmentSummary};
pub use timestamp_search::TimestampOffset;
pub(crate) use uncached_file::UncachedFile;
pub(crate) use unlinked_files::UnlinkedFile;

use crate::missing_writes::MissingWrite;
use crate::segment_roll::RollState;

/// A log segment, shared between threads. The lock of its state is held only briefly, and never during disk I/O.
pub struct Segment {
    me: Weak<Segment>,
    files: Arc<OpenFiles>,
    directory: Arc<Path>,
    base_offset: Offset,
    verified: VerifiedRanges,
    generation: u32,
    state: Mutex<SegmentState>,
    /// Held during a sync. Linux reports a writeback error to only one of several syncs, so they take turns, and all
    /// after a failed one fail too.
    has_sync_failed: Mutex<bool>,
    /// Held while bytes of an unlinked file are written back, so that none lands after a truncation or a removal.
    restoring: Mutex<()>,
}

struct SegmentState {
    summary: SegmentSummary,
    indexer: Indexer,
    offsets: SparseIndex<OffsetEntry>,
    times: SparseIndex<TimeEntry>,
    log: Option<Arc<dyn File>>,
    // Whether this segment is registered with `OpenFiles`, for its `.log` file and for its indexes.
    is_open: bool,
    has_open_indexes: bool,
    // Counts writes to the file, so that a sync is credited only with those that preceded it.
    writes: u64,
    // The value of `writes` when the last completed sync began. `synced <= writes`
    synced: u64,
    // Increases with each truncation or index invalidation, so that results of concurrent file reads can be discarded.
    truncations: u64,
    // Increases with each truncation only.
    log_truncations: u64,
    // Known damaged ranges, which scans skip.
    damage: Vec<Damage>,
    missing_writes: Vec<MissingWrite>,
    // The positions of the blocks that cannot be read, in order.
    bad_blocks: Vec<u64>,
    has_compacted_file: bool,
    // A further hole frees nothing unless records at or above this offset are deleted.
    punched_below: Offset,
    // The last offset whose position was looked up to measure the log. Only estimates rely on it.
    measured: FilePosition,
    // How far this process has written the file. A direct write may lie beyond the log's written position.
    file_bytes_min: u32,
    // Whether the file was ever found missing, short or replaced.
    is_disturbed: bool,
    // Whether the open file is new, or its first batch has been compared with the summary.
    is_file_identified: bool,
    unlinked: Vec<UnlinkedFile>,
    // The value of `writes` and the file's modification time when they were last compared.
    modified: Option<(u64, i64)>,
    // The version of the file whose restored batches were saved before its deletion.
    saved_version: Option<Box<Option<FileStatus>>>,
}

/// Whether a read may block on the disk. Async runtime threads may not, and get only data in the page cache.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Access {
    Blocking,
    Cached,
}

/// `index.interval.bytes`: the minimum number of log bytes between two index entries.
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
    /// Creates the in-memory state without touching a file. `summary` is empty, or comes from a checkpoint or a scan.
    pub fn new(
        files: &Arc<OpenFiles>,
        directory: Arc<Path>,
        summary: SegmentSummary,
        settings: IndexSettings,
    ) -> Arc<Segment> {
        let indexer = Indexer::new(settings.interval_bytes, summary.max_timestamp, summary.max_timestamp_offset);
        // An empty segment needs no index files. Stale ones are truncated when entries are first written.
        let is_new = summary.size_bytes == 0;
        let state = SegmentState {
            summary,
            indexer,
            offsets: if is_new { SparseIndex::without_file() } else { SparseIndex::unloaded() },
            times: if is_new { SparseIndex::without_file() } else { SparseIndex::unloaded() },
            log: None,
            is_open: false,
            has_open_indexes: false,
            writes: 0,
            synced: 0,
            truncations: 0,
            log_truncations: 0,
            damage: Vec::new(),
            missing_writes: Vec::new(),
            bad_blocks: Vec::new(),
            has_compacted_file: false,
            punched_below: summary.base_offset,
            measured: FilePosition { position: 0, offset: summary.base_offset },
            file_bytes_min: 0,
            is_disturbed: false,
            is_file_identified: false,
            unlinked: Vec::new(),
            modified: None,
            saved_version: None,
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
            has_sync_failed: Mutex::new(false),
            restoring: Mutex::new(()),
        })
    }

    pub fn base_offset(&self) -> Offset {
        self.base_offset
    }

    /// The byte ranges of the file that may be sent without checking their CRCs.
    pub fn verified(&self) -> &VerifiedRanges {
        &self.verified
    }

    pub fn generation(&self) -> u32 {
        self.generation
    }

    pub fn directory(&self) -> &Arc<Path> {
        &self.directory
    }

    pub fn path(&self, kind: FileKind) -> PathBuf {
        self.directory.join(file_name(self.base_offset, self.generation, kind))
    }

    pub fn summary(&self) -> SegmentSummary {
        self.state.lock().summary
    }

    /// Estimates the size of the records from `offset` on, without reading the file.
    pub(crate) fn estimate_size_from(&self, offset: Offset) -> u64 {
        let SegmentState { summary, measured, .. } = *self.state.lock();
        let start = FilePosition { position: 0, offset: self.base_offset };
        let known = if measured.offset <= offset { measured } else { start };

        let share = (summary.end_offset - offset) as f64 / (summary.end_offset - known.offset).max(1) as f64;
        (f64::from(summary.size_bytes.saturating_sub(known.position)) * share.clamp(0.0, 1.0)) as u64
    }

    pub(crate) fn note_measured(&self, measured: FilePosition) {
        self.state.lock().measured = measured;
    }

    pub fn set_index_settings(&self, settings: IndexSettings) {
        self.state.lock().indexer.interval_bytes = settings.interval_bytes;
    }

    /// Registers the next appended batch in the summary and the indexes. Its bytes may be written at any later time.
    pub fn note(&self, place: &BatchPosition) {
        let state = &mut *self.state.lock();
        state.summary.add(place);
        let (offset_entry, time_entry) = state.indexer.add(place);
        state.offsets.pending.extend(offset_entry);
        state.times.pending.extend(time_entry);
    }

    /// Registers a batch in a part that [`Self::skip_to`] has passed. The scan that clears its damage rebuilds the indexes.
    pub(crate) fn note_late(&self, place: &BatchPosition) {
        let state = &mut *self.state.lock();
        if place.position == 0 {
            state.summary.set_first_batch(place);
        }
        if place.max_timestamp > state.summary.max_timestamp {
            state.summary.max_timestamp = place.max_timestamp;
            state.summary.max_timestamp_offset = place.last_offset;
            state.indexer = Indexer::new(state.indexer.interval_bytes, place.max_timestamp, place.last_offset);
            state.times.pending.retain(|entry| entry.offset < place.base_offset);
        }
    }

    pub(crate) fn add_missing_write(&self, write: MissingWrite) {
        let mut state = self.state.lock();
        state.missing_writes.push(write);
        // The right file would replace new records too.
        state.is_disturbed = true;
    }

    pub(crate) fn missing_writes(&self) -> Vec<MissingWrite> {
        self.state.lock().missing_writes.clone()
    }

    /// Marks the file as damaged from the segment's current end up to `end`, and continues the segment there.
    pub fn skip_to(&self, end: FilePosition) {
        let state = &mut *self.state.lock();
        let start = state.summary.end();
        if end.position > start.position {
            let damage = Damage { positions: start.position..end.position, offsets: start.offset..end.offset };
            if !state.damage.iter().any(|known| known.positions.contains(&start.position)) {
                state.damage.push(damage);
            }
            (state.summary.size_bytes, state.summary.end_offset) = (end.position, end.offset);
            if state.summary.identity == FileIdentity::Pending {
                state.summary.identity = FileIdentity::Unknown;
            }
        }
    }

    /// Moves the segment's end over offsets without batches, as a truncation into a gap leaves it.
    pub fn end_in_gap(&self, end_offset: Offset) {
        let summary = &mut self.state.lock().summary;
        if summary.size_bytes > 0 {
            summary.end_offset = end_offset;
        }
    }

    /// The input for `roll::should_roll`. Entries of an index that has not been loaded are not counted.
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
    /// Returns `None` if the read would block and may not.
    fn read_at(self, file: &dyn File, bytes: &mut [u8], at: u64) -> io::Result<Option<usize>> {
        match self {
            Access::Blocking => file.read_at(bytes, at).inspect(|_| crate::disk_reader::note_progress()).map(Some),
            Access::Cached => file.read_cached_at(bytes, at),
        }
    }
}
