//! Makes a log's files match its recovery plan: journaled data is written to the segments again, anything beyond the
//! end is truncated, and the files are synced. A repair is idempotent, so a crash during it is harmless.
mod damaged_log_repair;
mod file_reconciliation;
mod segment_scan;
mod unwritten_batches;

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::Env;
use record::{BatchView, Batches, Offset, Timestamp};

use super::OpenError;
use super::plan::{JournaledRange, RangeSource, RecoveryPlan};
use crate::dangling_links::create_log_directory;
use crate::in_memory_log_tail::Tail;
use crate::journal::record::SegmentPosition;
use crate::journal::scan::JournalScanner;
use crate::leader_epochs::LeaderEpochs;
use crate::log::damaged_offset_ranges::mark;
use crate::log::state::LogPosition;
use crate::log_dir_layout;
use crate::log_dir_shared_state::LogDirContext;
use crate::memory_budget::MemoryBudget;
use crate::missing_writes::MissingWrite;
use crate::planted_bugs::Switch;
use crate::producer_state::ProducerState;
use crate::segment::{BatchPosition, FilePosition, IDENTITY_BYTES, IndexSettings, OpenFiles, Segment, SegmentSummary};
use crate::settings::Durability;

pub(crate) struct RepairedLog {
    pub segments: VecDeque<Arc<Segment>>,
    /// Segments below the log start offset, to be deleted once both checkpoint files have the resulting producer state.
    pub dropped: Vec<Arc<Segment>>,
    pub epochs: LeaderEpochs,
    pub producers: ProducerState,
    /// The log end offset. Everything below is durable, in the journal or in segments.
    pub end: LogPosition,
    /// How far the segment files are written. Later batches are buffered in memory.
    pub written: LogPosition,
    pub synced: LogPosition,
    pub tail: Tail,
    pub directory_is_made: bool,
    /// Offset ranges whose records are lost.
    pub faulty: Vec<Range<Offset>>,
    /// How many bytes of a `durability=relaxed` log were found above the recovery point and kept.
    pub kept_bytes: u64,
    /// How many bytes after the log's end were discarded.
    pub dropped_bytes: u64,
}

/// How much disk I/O the repair of a log does. Writes can be deferred, since the journal still has the data.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum RepairMode {
    /// The files are written and synced now, since they hold unjournaled or truncated records.
    Synced,
    /// The files are written now, and synced by the next checkpoint.
    FilePosition,
    /// The journaled data is restored to the log's in-memory buffer, and no file is touched.
    Tail,
}

/// The state of one log's repair during the pass over the journal.
pub(crate) struct LogRepair {
    env: Env,
    files: Arc<OpenFiles>,
    directory: Arc<Path>,
    durable_commit: u64,
    mode: RepairMode,
    synced: LogPosition,
    log_id: u64,
    partition_start: Offset,
    log_start: Offset,
    first: Offset,
    log: LogInRepair,
    tail: Tail,
    /// Where the files end, if the disk had no space for the batches from there on.
    unwritten: Option<LogPosition>,
    /// Whether a write could leave a hole, and the disk had no space for the marker that must precede it.
    lacks_hole_marker: bool,
    directory_is_made: bool,
    is_relaxed: bool,
    unsynced_truncation: Option<Offset>,
    /// The backup directory for committed records that the last partial or full truncation removed.
    backup_dir: Option<PathBuf>,
    faulty: Vec<Range<Offset>>,
    /// Base offsets and generations of the segments that the checkpoint and the journal know.
    known: Vec<(Offset, u32)>,
    /// The offsets of a tiered log whose files were gone before the checkpoint. Any file there has been put back.
    remote_only: Range<Offset>,
    /// Whether the journal may have lost the log's last records, so that batches beyond its recorded end are kept.
    pub salvages: bool,
    /// The direct writes that this recovery or an earlier one has not found.
    pub missing_writes: Vec<MissingWrite>,
    has_direct_writes: bool,
    /// The end offset of the log's last journal record.
    journaled_end: Option<Offset>,
    /// Where the batches begin that follow a lost journal record.
    resumptions: Vec<LogPosition>,
    /// The base offset of the last segment whose file began with another batch than the journal's.
    other_file: Option<Offset>,
    pub switch: Switch,
}

/// The part of the log that has been recovered so far.
struct LogInRepair {
    segments: VecDeque<Arc<Segment>>,
    epochs: LeaderEpochs,
    producers: ProducerState,
    /// The offset recovered so far: all batches below it have been applied to the segments, epochs and producers.
    noted: Offset,
}

impl LogRepair {
    pub fn new(
        shared: &LogDirContext,
        directory: Arc<Path>,
        durable_commit: u64,
        plan: &RecoveryPlan,
        mode: RepairMode,
    ) -> LogRepair {
        // If the recovery point has ever advanced, the log's directory exists durably.
        let is_known = plan.synced.place.position > 0 || plan.synced.place.segment > plan.log_start;
        let backup_dir = (plan.set_aside > 0).then(|| log_dir_layout::set_aside_dir(&directory, plan.set_aside));
        LogRepair {
            env: shared.env.clone(),
            files: shared.files.clone(),
            directory,
            backup_dir,
            durable_commit,
            mode,
            synced: plan.synced,
            log_id: plan.log_id,
            partition_start: plan.tiered_start.unwrap_or(plan.log_start),
            log_start: plan.log_start,
            first: Offset(i64::MIN),
            log: LogInRepair {
                segments: VecDeque::new(),
                epochs: LeaderEpochs::default(),
                producers: ProducerState::new(plan.synced.offset),
                noted: plan.synced.offset,
            },
            tail: Tail::default(),
            unwritten: None,
            lacks_hole_marker: false,
            directory_is_made: is_known,
            is_relaxed: plan.durability == Durability::Relaxed,
            unsynced_truncation: plan.unsynced_truncation,
            faulty: Vec::new(),
            known: plan
                .entry
                .iter()
                .flat_map(|entry| &entry.segments)
                .map(|it| (it.base_offset, it.generation))
                .collect(),
            remote_only: plan.remote_only_offsets().unwrap_or(Offset::ZERO..Offset::ZERO),
            salvages: false,
            missing_writes: Vec::new(),
            has_direct_writes: plan.ranges.iter().any(|range| matches!(range.source, RangeSource::Direct { .. })),
            journaled_end: plan.ranges.last().map(|range| range.to),
            resumptions: plan.resumptions(),
            other_file: None,
            switch: Switch::default(),
        }
    }

    /// Prepares the repair. Must be called before any data from the journal is applied.
    pub fn begin(&mut self, plan: &mut RecoveryPlan) -> Result<(), OpenError> {
        if self.mode != RepairMode::Tail {
            self.make_directory(!plan.ranges.is_empty())?;
        }
        if plan.is_reset && plan.ranges.is_empty() && self.directory_is_made && !self.salvages {
            // A fully truncated log accepts appends only after its old files are gone. This log has had no appends
            // since, so old files may remain.
            self.clear_directory()?;
        }
        let mut log = self.begin_log(plan)?;
        self.synced = plan.synced;
        if log.noted < plan.synced.offset {
            // Segments with unjournaled data were synced after the checkpoint, so their batches must be read from the
            // files.
            self.note_from_files(&mut log, plan.synced)?;
        }
        self.first = log.drop_below(plan.log_start, &plan.ranges);
        self.check_files(&log, plan)?;
        self.log = log;
        Ok(())
    }

    fn make_directory(&mut self, is_needed: bool) -> Result<(), OpenError> {
        self.directory_is_made = match self.env.disk.read_dir(&self.directory) {
            Ok(_) => true,
            Err(error) if error.kind() == ErrorKind::NotFound && is_needed => {
                match create_log_directory(&*self.env.disk, &self.directory) {
                    Err(error) if !env::disk::is_exhausted(&error) => return Err(self.io(error)),
                    created => created.is_ok(),
                }
            }
            Err(error) if error.kind() == ErrorKind::NotFound => false,
            Err(error) => return Err(self.io(error)),
        };
        Ok(())
    }

    /// Takes the log out of `self`, leaving an empty placeholder.
    fn take_log(&mut self) -> LogInRepair {
        let empty = LogInRepair {
            segments: VecDeque::new(),
            epochs: LeaderEpochs::default(),
            producers: ProducerState::new(Offset::ZERO),
            noted: Offset::ZERO,
        };
        std::mem::replace(&mut self.log, empty)
    }

    /// Applies the batches of the log's next journal record.
    pub fn take(
        &mut self,
        range: &JournaledRange,
        scanner: &mut JournalScanner<'_>,
        budget: &MemoryBudget,
    ) -> Result<(), OpenError> {
        let mut log = self.take_log();
        let taken = self.restore(&mut log, range, scanner, budget);
        self.log = log;
        taken
    }

    pub fn producers(&mut self) -> &mut ProducerState {
        &mut self.log.producers
    }

    /// The segments that the repair has written to and not synced.
    pub fn dirty_segments(&self) -> impl Iterator<Item = &Arc<Segment>> {
        let touched = self.log.segments.iter().rev().take_while(|it| it.base_offset() >= self.synced.place.segment);
        touched.filter(|segment| segment.is_dirty())
    }

    /// Completes the repair. Must be called after the log's last journal record has been applied.
    pub fn finish(mut self) -> Result<RepairedLog, OpenError> {
        let mut log = self.take_log();
        let (mut kept_bytes, mut dropped_bytes) = (0, 0);
        let has_files = self.mode == RepairMode::Synced && self.directory_is_made;
        if self.is_relaxed || log.noted < self.log_start {
            self.require_written()?;
        }
        if has_files && self.is_relaxed {
            (kept_bytes, dropped_bytes) = self.take_unsynced(&mut log)?;
        }
        if self.salvages && self.directory_is_made && self.mode != RepairMode::Tail {
            self.salvage_end(&mut log)?;
        }
        if log.noted < self.log_start {
            self.reset(&mut log);
        }
        if has_files {
            dropped_bytes += self.remove_beyond(&log)?;
            self.settle_files(&log)?;
        }
        let has_older = (self.first > Offset(i64::MIN) || log.noted == self.log_start)
            && self.mode != RepairMode::Tail
            && self.directory_is_made;
        let dropped = if has_older { self.dropped(&log)? } else { Vec::new() };
        let last = log.segments.back().expect("a log has a segment").summary();
        let place = SegmentPosition { segment: last.base_offset, position: last.size_bytes };
        let end = LogPosition { offset: log.noted, place };
        // Segments below the log start offset no longer need a sync.
        let synced = if self.synced.place.segment < self.first {
            LogPosition { offset: self.first, place: SegmentPosition { segment: self.first, position: 0 } }
        } else {
            self.synced
        };
        let written = self.unwritten.unwrap_or(end);
        let (written, synced) = match self.mode {
            RepairMode::Synced => (written, written),
            RepairMode::FilePosition => (written, synced),
            RepairMode::Tail => (synced, synced),
        };
        let LogInRepair { segments, epochs, producers, .. } = log;
        Ok(RepairedLog {
            segments,
            dropped,
            epochs,
            producers,
            end,
            written,
            synced,
            tail: self.tail,
            directory_is_made: self.directory_is_made,
            faulty: self.faulty,
            kept_bytes,
            dropped_bytes,
        })
    }

    /// Empties a log whose durable start offset is above its recovered end offset, as only `durability=relaxed` allows.
    fn reset(&self, log: &mut LogInRepair) {
        log.segments = VecDeque::from([self.empty_segment(self.log_start)]);
        log.noted = self.log_start;
        log.producers.apply_nothing(self.log_start);
        log.epochs.truncate_from_start(self.partition_start);
    }

    /// Restores a journal record's batches above the recovery point, to their segment or to the in-memory buffer.
    fn restore(
        &mut self,
        log: &mut LogInRepair,
        range: &JournaledRange,
        scanner: &mut JournalScanner<'_>,
        budget: &MemoryBudget,
    ) -> Result<(), OpenError> {
        if matches!(range.source, RangeSource::Lost) {
            self.require_written()?;
            return self.restore_lost(log, range);
        }
        let (synced, first) = (self.synced, self.first);
        // Batches below the log start offset are needed only for the producer state.
        let is_dropped = range.place.segment < first;
        if is_dropped && range.to <= log.noted {
            return Ok(());
        }
        let segment = if is_dropped {
            self.segment(SegmentSummary::empty(range.place.segment, Timestamp::NONE))
        } else {
            self.segment_at(log, range.place.segment)
        };
        if !is_dropped && range.place.position > segment.summary().size_bytes {
            // The records before these batches are lost, and their space in the file stays empty or damaged.
            self.require_written()?;
            segment.skip_to(FilePosition { position: range.place.position, offset: range.from });
        }
        let bytes = match range.source {
            RangeSource::Lost => unreachable!("handled above"),
            RangeSource::Journal(journal) => scanner.data(journal, range.size_bytes)?,
            RangeSource::Direct { crc } => {
                let Some(bytes) = self.read_direct_write(&segment, range, crc)? else {
                    if !is_dropped {
                        self.require_written()?;
                        self.note_damaged_direct_write(log, &segment, range, crc)?;
                    }
                    return Ok(());
                };
                bytes
            }
        };
        let mut position = range.place.position;
        let mut write_from = None;
        for batch in Batches::new(&bytes) {
            let batch = batch.map_err(|error| OpenError::Segment(format!("batches in the journal: {error}")))?;
            if batch.base_offset() >= range.to {
                break; // The log was truncated into the gap before this batch.
            }
            let place = BatchPosition::of(&batch, position);
            if batch.base_offset() >= synced.offset && self.mode == RepairMode::Tail && !is_dropped {
                let place = SegmentPosition { position, ..range.place };
                self.tail.push(batch.base_offset(), batch.next_offset(), place, [batch.bytes(), &[]], budget);
            } else if batch.base_offset() >= synced.offset {
                write_from.get_or_insert(position);
            }
            if batch.base_offset() >= log.noted {
                if !is_dropped {
                    segment.note(&place);
                }
                log.note(&batch);
                if crate::is_placeholder(&batch) {
                    mark(&mut self.faulty, batch.base_offset()..batch.next_offset());
                }
            }
            position += batch.size_bytes() as u32;
            if batch.next_offset() >= range.to {
                break; // The journal record's remaining batches were truncated, and may already be gone from the file.
            }
        }
        if range.is_truncated && log.noted < range.to {
            segment.end_in_gap(range.to);
            log.producers.apply_nothing(range.to);
            log.noted = range.to;
        }
        if let Some(from) = write_from.filter(|_| !is_dropped) {
            if from < IDENTITY_BYTES && self.has_direct_writes && segment.has_other_first_batch() {
                self.other_file = Some(segment.base_offset());
            }
            let [skip, end] = [from, position].map(|at| (at - range.place.position) as usize);
            self.write_or_buffer(&segment, range, from, &bytes[skip..end], budget)?;
        }
        Ok(())
    }

    /// Reads data that bypassed the journal from its segment. Returns `None` if it is missing or fails its checksum.
    fn read_direct_write(
        &self,
        segment: &Segment,
        range: &JournaledRange,
        crc: u32,
    ) -> Result<Option<Vec<u8>>, OpenError> {
        let mut bytes = vec![0; range.size_bytes as usize];
        let file = match segment.file() {
            Err(error) if error.io_kind() == Some(ErrorKind::NotFound) => return Ok(None),
            file => file?,
        };
        let read = file.read_at(&mut bytes, range.place.position.into()).map_err(|error| self.io(error))?;
        let is_whole = read == bytes.len() && record::crc32c(&bytes) == crc;
        Ok((range.is_truncated || is_whole).then_some(bytes))
    }

    /// Returns the segment with base offset `base`, and appends a new one if there is none.
    fn segment_at(&self, log: &mut LogInRepair, base: Offset) -> Arc<Segment> {
        if let Some(segment) = log.segments.iter().find(|segment| segment.base_offset() == base) {
            return segment.clone();
        }
        let segment = self.empty_segment(base);
        if log.segments.len() == 1 && log.segments[0].summary().size_bytes == 0 && base != log.segments[0].base_offset()
        {
            log.segments.clear(); // The log's only segment is an empty placeholder, which the new segment replaces.
        }
        log.segments.push_back(segment.clone());
        segment
    }

    fn segment(&self, summary: SegmentSummary) -> Arc<Segment> {
        Segment::new(&self.files, self.directory.clone(), summary, IndexSettings::default())
    }

    fn empty_segment(&self, base: Offset) -> Arc<Segment> {
        self.segment(SegmentSummary::empty(base, Timestamp(self.env.clock.wall_ms())))
    }

    fn io(&self, error: std::io::Error) -> OpenError {
        OpenError::Io { path: self.directory.display().to_string(), error: error.to_string() }
    }
}

impl LogInRepair {
    /// Applies the next batch to the producer state and leader epochs. The caller adds it to its segment.
    fn note(&mut self, batch: &BatchView<'_>) {
        // The producer state may come from a snapshot that already includes this batch.
        if batch.next_offset() > self.producers.end() {
            self.producers.apply(batch, batch.body());
        }
        self.epochs.assign(batch.partition_leader_epoch(), batch.base_offset());
        self.noted = batch.next_offset();
    }

    /// Drops the segments entirely below the log start offset, whose files may already be gone. Returns the base offset
    /// of the first remaining segment.
    fn drop_below(&mut self, log_start: Offset, ranges: &[JournaledRange]) -> Offset {
        let bases = self.segments.iter().map(|segment| segment.base_offset());
        let ranges = ranges.iter().filter(|range| !matches!(range.source, RangeSource::Lost));
        let bases = bases.chain(ranges.map(|range| range.place.segment));
        let first = bases.filter(|base| *base <= log_start).max().unwrap_or(Offset(i64::MIN));
        while self.segments.front().is_some_and(|segment| segment.base_offset() < first) {
            self.segments.pop_front();
        }
        first
    }
}
