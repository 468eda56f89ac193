//! Log truncation and reset (Kafka's `truncateFullyAndStartAt`), in three phases. First the flusher computes the
//! remaining last segment and producer state, and backs up committed records to `set-aside/`. Then the journal records
//! the change. Once that record is durable, the log is changed in memory and on disk, and accepts appends again.
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use planted_bugs::planted;
use record::{BatchView, Offset};

use super::truncation_backup::{self, TruncationBackup};
use super::{FileOperation, FlushError, Flusher, StepResult, Work, fatal, io_error};
use crate::TieredState;
use crate::in_memory_log_tail::TailBatch;
use crate::log::state::{AppendGate, LogOperation, LogState};
use crate::log::{Log, TruncateError, resolve};
use crate::log_dir_shared_state::TicketSender;
use crate::outdated_logs::OutdatedLog;
use crate::producer_snapshots;
use crate::producer_state::ProducerState;
use crate::segment::{BatchPosition, FilePosition, ScanResult, Segment, SegmentSummary};
use crate::set_aside_backups::remove_reservations;

pub(crate) type TruncationSender = TicketSender<Result<Offset, TruncateError>>;

#[derive(Debug)]
pub(crate) enum TruncationTarget {
    /// Removes the batch that contains this offset, and all later ones.
    Truncate { to: Offset },
    /// Empties the log and restarts it at this offset, as a tiered log with this state if there is one.
    /// `outdated` marks its backup.
    Reset { start: Offset, tiered: Option<Arc<TieredState>>, outdated: Option<OutdatedLog> },
}

/// The state of the log after a partial or full truncation.
enum TruncationOutcome {
    /// `left` is the remaining last segment, and `producers` is the producer state at its end.
    Truncation { left: SegmentSummary, producers: ProducerState },
    /// The log is empty and begins at `start`.
    Reset { start: Offset, tiered: Option<Arc<TieredState>> },
}

/// A partial or full truncation that is being prepared and has not been queued for the journal yet.
pub(super) struct TruncationPlan {
    log: Arc<Log>,
    sender: TruncationSender,
    outcome: TruncationOutcome,
    /// The segments to read to rebuild the producer state, each with its start and end position.
    files: VecDeque<(Arc<Segment>, FilePosition, u32)>,
    /// Batches that are only in memory. They are applied to the producer state after the segments.
    tail: Vec<TailBatch>,
    /// The backup of the committed records that the truncation removes, if there are any.
    backup: Option<TruncationBackup>,
}

/// A partial or full truncation whose journal record is not durable yet.
pub(super) struct PlannedTruncation {
    outcome: TruncationOutcome,
    backup_dir: Option<PathBuf>,
    sender: TruncationSender,
}

/// A partial or full truncation whose journal record is durable, and which is being applied to the files.
pub(super) struct Truncation {
    log: Arc<Log>,
    removed: VecDeque<Arc<Segment>>,
    backup_dir: Option<PathBuf>,
    stage: TruncationStage,
    sender: TruncationSender,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum TruncationStage {
    Remove,
    RemoveSnapshots,
    WriteSnapshot,
    TruncateFile,
    SyncFile,
    SyncDirectory,
}

/// How many bytes one step reads while it rebuilds the producer state.
const STEP_BYTES: u32 = 1 << 20;
/// A file system may take seconds to refuse a write. This leaves time to free space between two failing backups.
const BACKUP_BACKOFF: Duration = Duration::from_secs(10);

impl Flusher {
    /// Whether a truncation of this log is being prepared, so that its files must not change.
    pub(super) fn is_planning(&self, log: &Log) -> bool {
        self.plans.iter().any(|plan| std::ptr::eq(&*plan.log, log)) || self.planned.contains_key(&log.log_id())
    }

    pub(super) fn begin_plan(
        &mut self,
        log: Arc<Log>,
        goal: TruncationTarget,
        sets_aside: bool,
        sender: TruncationSender,
    ) -> Result<(), FlushError> {
        // A shortage of space or descriptors passes, so it must not leave the log paused.
        let refuse = |sender: TruncationSender, error: FlushError| {
            if matches!(error, FlushError::Full(_)) {
                log.open_gate(&mut log.state());
                resolve(sender, Err(TruncateError::Paused));
            }
            Err(error)
        };
        if matches!(goal, TruncationTarget::Reset { tiered: Some(_), .. })
            && let Err(error) = self.raise_format()
        {
            return refuse(sender, error);
        }
        if sets_aside && self.shared.is_full() && self.now() < self.backup_retry_at {
            self.refuse_backup(&log, sender);
            return Ok(());
        }

        let outdated = if let TruncationTarget::Reset { outdated, .. } = goal { outdated } else { None };
        let backup = match sets_aside.then(|| self.begin_backup(&log, outdated)).transpose() {
            Ok(backup) => backup,
            Err(error) => return refuse(sender, error),
        };
        let (files, tail) = (VecDeque::new(), Vec::new());
        let to = match goal {
            TruncationTarget::Truncate { to } => to,
            TruncationTarget::Reset { start, tiered, .. } => {
                let outcome = TruncationOutcome::Reset { start, tiered };
                self.plans.push_back(TruncationPlan { log, sender, outcome, files, tail, backup });
                return Ok(());
            }
        };
        let (segment, written, unwritten, log_start) = {
            let state = log.state();
            let segment = state.files().segments[state.files().index_of(to)].clone();
            let written = state.written_of(&segment);
            let unwritten = places_behind(&state, &segment, written);
            (segment, written, unwritten, state.ends().log_start)
        };
        self.check_file(&log, &segment);
        let plan = || segment.plan_truncation(to.max(log_start), written, &mut unwritten.iter().copied());
        let left = log
            .read_skipping_damage(&segment, plan)
            .map_err(|error| fatal("a truncation cannot be planned", &error))?;
        // A compacted segment takes no appends, so it cannot become the active one. The cleaner may have swapped one in
        // while this truncation was queued.
        if left.end_offset < log_start || left.generation > 0 {
            log.open_gate(&mut log.state());
            resolve(sender, Err(TruncateError::ResetRequired));
            return Ok(());
        }
        if sets_aside && !self.has_space_for(segment.summary().size_bytes.saturating_sub(left.size_bytes)) {
            self.refuse_backup(&log, sender);
            return Ok(());
        }

        let (producers, files, tail) = match self.find_producers(&log, &left) {
            Ok(Some(replay)) => replay,
            Ok(None) => {
                log.open_gate(&mut log.state());
                resolve(sender, Err(TruncateError::ResetRequired));
                return Ok(());
            }
            Err(error) => return refuse(sender, error),
        };
        let outcome = TruncationOutcome::Truncation { left, producers };
        self.plans.push_back(TruncationPlan { log, sender, outcome, files, tail, backup });
        Ok(())
    }

    fn has_space_for(&self, bytes: u32) -> bool {
        !self.shared.env.disk.space(&self.shared.path).is_ok_and(|space| space.lacks(bytes.into()))
    }

    /// Ends a truncation whose backup does not fit. It must not wait, since a paused log frees no space.
    fn refuse_backup(&mut self, log: &Log, sender: TruncationSender) {
        self.note_lack_of_space();
        log.open_gate(&mut log.state());
        resolve(sender, Err(TruncateError::Paused));
    }

    /// Returns the latest known producer state before the truncation offset, and the data to replay on top of it. It
    /// returns `None` if the local records cannot show which transactions are open there.
    fn find_producers(&self, log: &Arc<Log>, left: &SegmentSummary) -> Result<Option<ProducerReplay>, FlushError> {
        let end = left.end_offset;
        let (known, first, epochs) = {
            let state = log.state();
            if state.producers.is_empty() {
                return Ok(Some((ProducerState::new(end), VecDeque::new(), Vec::new())));
            }
            let first = state.files().segments[0].base_offset();
            (state.known_producers_at(end).filter(|known| known.end() >= first), first, state.epochs.clone())
        };
        let from = known.as_ref().map_or(first, |known| known.end().next());
        let disk = &*self.shared.env.disk;
        let newer = producer_snapshots::newest(disk, &log.directory(), log.log_id(), &epochs, (from, end));
        let newer = newer.map_err(|error| io_error("a log's directory cannot be read", &error))?;
        if newer.is_none() && known.is_none() && log.may_reopen_remote_transaction(end) {
            return Ok(None);
        }
        let producers = newer.or(known).unwrap_or_else(|| ProducerState::new(first));
        let producers = producers_after_hole(log, producers.end()).unwrap_or(producers);
        let from = producers.end();
        let (segments, tail) = {
            let state = log.state();
            let behind = state.files().segments.iter().skip(state.files().index_of(from));
            let files: Vec<_> = behind.map(|segment| (segment.clone(), state.written_of(segment))).collect();
            let written = state.ends().written.offset;
            let in_memory = |batch: &&TailBatch| batch.base >= written && batch.next > from && batch.next <= end;
            (files, state.tail().batches().filter(in_memory).cloned().collect())
        };
        let mut files = VecDeque::new();
        let mut has_damage = false;
        for (segment, written) in segments.into_iter().filter(|(segment, _)| segment.base_offset() < end) {
            let is_last = segment.base_offset() == left.base_offset;
            let up_to = if is_last { written.position.min(left.size_bytes) } else { written.position };
            let start = FilePosition { position: 0, offset: segment.base_offset() };
            let start = if from > start.offset && written.position > 0 {
                let next = log.read_skipping_damage(&segment, || match segment.place_reaching(from, written) {
                    Err(error) if error.is_missing() => {
                        has_damage = true;
                        Ok(None)
                    }
                    found => found,
                });
                let next = next.map_err(|error| fatal("a truncation cannot be planned", &error))?;
                next.map_or(written, |place| FilePosition { position: place.position, offset: place.base_offset })
            } else {
                start
            };
            has_damage |= segment.damage().iter().any(|damage| damage.offsets.start < end && from < damage.offsets.end);
            files.push_back((segment, start, up_to));
        }

        // The search for the first batch steps over damage, which the replay would then not meet.
        if has_damage {
            return Ok(Some((log.state().producers.rewound_to(end), VecDeque::new(), Vec::new())));
        }
        Ok(Some((producers, files, tail)))
    }

    /// Advances one of the truncations that are being prepared by one step.
    pub(super) fn step_plans(&mut self) -> StepResult {
        let Some(mut plan) = self.plans.pop_front() else { return Ok(Work::Idle) };
        if plan.log.state().gate() == AppendGate::Deleted {
            // The files of a deleted log may be removed at any moment.
            resolve(plan.sender, Err(TruncateError::Deleted));
            return Ok(Work::Done);
        }
        if plan.read_some()? {
            self.plans.push_back(plan);
            return Ok(Work::Done);
        }
        if let Some(mut backup) = plan.backup.take() {
            let left = plan.left().copied();
            let kept = if self.is_waiting_for_descriptors() {
                Ok(Some(Work::Idle))
            } else {
                self.advance_backup(&plan.log, left.as_ref(), &mut backup)
            };
            let lacks_space = match &kept {
                Err(FlushError::Full(shortage)) => *shortage != crate::Shortage::Descriptors,
                // The backup waits for the log's tail to be written.
                Ok(Some(Work::Later(_))) => self.is_waiting_for_space(),
                _ => false,
            };
            if lacks_space {
                // The backup has only copies so far.
                drop(env::disk::remove_dir_all(&*self.shared.env.disk, &backup.directory));
                self.backup_retry_at = self.now() + BACKUP_BACKOFF;
                self.refuse_backup(&plan.log, plan.sender);
                return Ok(Work::Done);
            }
            plan.backup = Some(backup);
            if !matches!(kept, Ok(None)) {
                self.plans.push_back(plan);
                return kept.map(|did| did.unwrap_or(Work::Done));
            }
        }
        let (log, planned) = plan.record();
        self.planned.insert(log.log_id(), planned);
        Ok(Work::Done)
    }

    /// Applies a durable truncation (partial or full) in memory, under one lock. The files are changed afterwards,
    /// before the log accepts appends again.
    pub(super) fn begin_truncation(&mut self, log: Arc<Log>) -> Result<(), FlushError> {
        let Some(planned) = self.planned.remove(&log.log_id()) else {
            return Err(fatal("a truncation", &"recorded but never planned"));
        };
        let PlannedTruncation { outcome, backup_dir, sender } = planned;
        // An earlier process may have written files that this one has not come to yet.
        let is_made = log.state().files().directory.is_made;
        if !is_made && self.shared.env.disk.real_path(&log.directory()).is_ok() {
            self.note_directory(&log);
        }
        let end = log.ends().log_end;
        let removed = match outcome {
            TruncationOutcome::Truncation { left, producers } => log.apply_truncation(left, producers),
            TruncationOutcome::Reset { start, tiered } => log.restart(start, tiered.as_deref()),
        };
        if let Some(directory) = &backup_dir {
            truncation_backup::report_set_aside(&log, directory, end, log.ends().log_end);
        }
        for segment in &removed {
            self.dirty.remove(&(log.log_id(), segment.base_offset()));
        }
        self.change = Some(FileOperation::Truncation(Truncation {
            log,
            removed,
            backup_dir,
            stage: TruncationStage::Remove,
            sender,
        }));
        Ok(())
    }

    pub(super) fn advance_truncation(
        &mut self,
        mut truncation: Truncation,
    ) -> Result<Option<FileOperation>, FlushError> {
        let what = "a truncation failed";
        let log = &truncation.log;
        let active = log.state().files().active().clone();
        let disk = &*self.shared.env.disk;
        if !log.state().files().directory.is_made {
            finish_truncation(truncation); // The log has no files yet.
            return Ok(None);
        }
        truncation.stage = match truncation.stage {
            // Segments are removed newest first, so that a crash always leaves a prefix of the log.
            TruncationStage::Remove => match truncation.removed.pop_back() {
                Some(segment) => {
                    assert!(!log.state().files().holds(&segment), "a removed segment is no longer in the log");
                    let removed = match &truncation.backup_dir {
                        Some(directory) => segment.set_aside(directory),
                        None => segment.remove_files(),
                    };
                    removed.map_err(|error| fatal(what, &error))?;
                    TruncationStage::Remove
                }
                None => {
                    truncation.backup_dir.iter().for_each(|directory| remove_reservations(disk, directory));
                    TruncationStage::RemoveSnapshots
                }
            },
            TruncationStage::RemoveSnapshots => {
                let end = log.state().ends().log_end;
                let ends = producer_snapshots::list(disk, &log.directory()).map_err(|error| fatal(what, &error))?;
                for beyond in ends.into_iter().filter(|beyond| *beyond > end) {
                    planted!(KeepSnapshotsBeyondCut in self.shared.settings => continue);
                    producer_snapshots::remove(disk, &log.directory(), beyond).map_err(|error| fatal(what, &error))?;
                }
                TruncationStage::WriteSnapshot
            }
            TruncationStage::WriteSnapshot => {
                let state = log.state();
                let (producers, info) = (state.producers.clone(), state.snapshot_info(log.log_id()));
                drop(state);
                // A failure is harmless: without the snapshot, recovery reads more of the log and gets the same state.
                if !producers.is_empty()
                    && let Err(error) = producer_snapshots::write(disk, &log.directory(), &producers, &info)
                {
                    tracing::debug!(log = %log.name(), "a producer snapshot cannot be written: {error}");
                }
                TruncationStage::TruncateFile
            }
            TruncationStage::TruncateFile => match active.truncate_files() {
                Ok(()) => TruncationStage::SyncFile,
                Err(error) if error.io_kind() == Some(ErrorKind::NotFound) => TruncationStage::SyncDirectory,
                Err(error) => return Err(fatal(what, &error)),
            },
            TruncationStage::SyncFile => {
                active.sync_unless_missing().map_err(|error| fatal(what, &error))?;
                TruncationStage::SyncDirectory
            }
            TruncationStage::SyncDirectory => {
                // A moved file must be durable in its new directory before its removal from the old one is.
                for directory in truncation.backup_dir.iter().map(PathBuf::as_path).chain([&*log.directory()]) {
                    self.shared.sync_log_directory(directory).map_err(|error| fatal(what, &error))?;
                }
                finish_truncation(truncation);
                return Ok(None);
            }
        };
        Ok(Some(FileOperation::Truncation(truncation)))
    }
}

/// A producer state, and the segment ranges and in-memory batches to replay on top of it.
type ProducerReplay = (ProducerState, VecDeque<(Arc<Segment>, FilePosition, u32)>, Vec<TailBatch>);

impl TruncationPlan {
    /// The last segment after the truncation, or `None` if the whole log is emptied.
    fn left(&self) -> Option<&SegmentSummary> {
        match &self.outcome {
            TruncationOutcome::Truncation { left, .. } => Some(left),
            TruncationOutcome::Reset { .. } => None,
        }
    }

    /// Replays more batches into the producer state. Returns false when nothing is left to read.
    fn read_some(&mut self) -> Result<bool, FlushError> {
        let TruncationOutcome::Truncation { left, producers } = &mut self.outcome else { return Ok(false) };
        let Some((segment, from, up_to)) = self.files.pop_front() else { return Ok(false) };
        let enough = from.position.saturating_add(STEP_BYTES);
        let scanned = segment.scan(from, up_to, &mut |batch, place| {
            producers.apply(batch, batch.body());
            if place.end().position < enough { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        let fault = match scanned {
            Ok(ScanResult { end, stop: None }) => {
                if end.position < up_to {
                    self.files.push_front((segment, end, up_to));
                }
                return Ok(true);
            }
            Ok(ScanResult { stop: Some(stop), .. }) => Some(stop.fault),
            Err(error) if error.is_missing() => None,
            Err(error) => return Err(fatal("producers cannot be rebuilt", &error)),
        };

        // A replay that skips batches may miss the beginning of a transaction, whose abort would then hide nothing.
        *producers = self.log.state().producers.rewound_to(left.end_offset);
        self.files.clear();
        self.tail.clear();
        if let Some(fault) = fault {
            tracing::warn!(log = %self.log.name(), "producers cannot be read: {fault}");
            self.log.scan_for_damage(&segment).map_err(|error| fatal("producers cannot be rebuilt", &error))?;
        }
        Ok(true)
    }

    /// Completes the rebuilt producer state, and asks the committer thread to journal the truncation.
    fn record(self) -> (Arc<Log>, PlannedTruncation) {
        let TruncationPlan { log, sender, mut outcome, tail, backup, .. } = self;
        let set_aside = backup.as_ref().map_or(0, |backup| backup.number);
        let operation = match &mut outcome {
            TruncationOutcome::Truncation { left, producers } => {
                for batch in &tail {
                    let view = BatchView::parse(&batch.bytes).expect("a tail holds whole batches");
                    producers.apply(&view, view.body());
                }
                producers.apply_nothing(left.end_offset);
                let state = log.state();
                producers.keep_below(left.end_offset, &state.producers);
                if state.ends().tiered_start.is_some() {
                    producers.reopen_transactions(left.end_offset, &state.producers);
                }
                LogOperation::Truncation { left: *left, set_aside }
            }
            TruncationOutcome::Reset { start, tiered } => {
                LogOperation::Reset { start: *start, set_aside, tiered: tiered.clone() }
            }
        };
        log.record(operation);
        (log, PlannedTruncation { outcome, backup_dir: backup.map(|backup| backup.directory), sender })
    }
}

/// The producer state at the end of the log's hole, if a replay from `from` on would meet one (blocking).
fn producers_after_hole(log: &Log, from: Offset) -> Option<ProducerState> {
    let state = log.state();
    let first = state.files().segments[0].clone();
    let written = state.written_of(&first);
    let log_start = state.ends().log_start;
    drop(state);

    if from < log_start && first.damage().is_empty() && first.may_have_hole(written) {
        log.scan_for_damage(&first).ok()?;
    }
    let end = first.hole_end(log_start).filter(|end| from < end.offset)?;
    Some(log.state().producers.rewound_to(end.offset))
}

/// Returns the positions of a segment's batches that are only in memory.
fn places_behind(state: &LogState, segment: &Segment, written: FilePosition) -> Vec<BatchPosition> {
    let place = |batch: &TailBatch| {
        let view = BatchView::parse(&batch.bytes).expect("a tail holds whole batches");
        BatchPosition::of(&view, batch.place.position)
    };
    let is_behind =
        |batch: &&TailBatch| batch.place.segment == segment.base_offset() && batch.place.position >= written.position;
    state.tail().batches().filter(is_behind).map(place).collect()
}

fn finish_truncation(truncation: Truncation) {
    let Truncation { log, sender, .. } = truncation;
    let mut state = log.state();
    let end = state.ends().log_end;
    state.end_unlinking();
    log.open_gate(&mut state);
    drop(state);
    resolve(sender, Ok(end));
}
