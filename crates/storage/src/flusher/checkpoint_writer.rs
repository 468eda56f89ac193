//! Writes checkpoints. The flusher first syncs to segments everything that the journal held when the checkpoint began,
//! then captures the state of each log, and overwrites the older checkpoint file. Journal files that neither checkpoint
//! needs can then be reused.
use std::collections::{BTreeMap, VecDeque};
use std::io::IoSlice;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::File;
use planted_bugs::planted;
use record::Offset;

use super::syncs::{DirtySegment, SYNCS_MAX};
use super::{FlushError, Flusher, FlusherJob, StepResult, Work, fatal, io_error};
use crate::checkpoint::{CheckpointBuilder, CheckpointEntryView, CheckpointHeader};
use crate::coverage_counters::RareState;
use crate::journal::JournalCursor;
use crate::journal::writer::journal_file_path;
use crate::log::Log;
use crate::log::state::AppendGate;
use crate::log_dir_layout;
use crate::segment::SegmentSummary;

/// The two checkpoint files, which are written alternately, and where journal replay would begin for each.
pub(crate) struct Checkpoints {
    pub files: [Arc<dyn File>; 2],
    /// For each checkpoint file, the journal commit at which replay begins, or 0 if the file is invalid.
    pub starts: [u64; 2],
    /// The index of the older file, which is overwritten next.
    pub older: usize,
    pub sequence: u64,
    /// Where journal replay begins for the newer checkpoint.
    pub start: JournalCursor,
    /// By log id, the offset below which a hole may lie. Checkpoints say so while they list a segment from there.
    pub holes_below: BTreeMap<u64, Offset>,
}

pub(super) struct PendingCheckpoint {
    plan: CheckpointPlan,
    stage: CheckpointStage,
}

struct CheckpointPlan {
    /// Where journal replay begins for this checkpoint.
    start: JournalCursor,
    /// The newest durable journal commit.
    durable_commit: u64,
    is_clean: bool,
    /// Whether the lost logs were accounted for when the checkpoint began, so that it records their placeholders.
    removes_marker: bool,
    /// The logs that must be told when the checkpoint is durable. Idle logs are not among them.
    advanced: Vec<Weak<Log>>,
}

enum CheckpointStage {
    /// Writes to segments the data that was durable only in the journal when the checkpoint began.
    WriteOut { logs: VecDeque<Weak<Log>> },
    /// Syncs the segments that have unsynced data.
    Sync { segments: VecDeque<DirtySegment> },
    /// Syncs the directories in which files were created or removed.
    SyncNames { directories: Vec<Arc<Path>> },
    /// Records each log's state in the checkpoint. The recorded end offsets of the logs in `waits` are not durable yet.
    Capture { after: Option<u64>, builder: CheckpointBuilder, waits: VecDeque<(Weak<Log>, Offset)> },
    /// Waits until the log end offsets recorded in the checkpoint are durable in the journal.
    Wait { builder: CheckpointBuilder, waits: VecDeque<(Weak<Log>, Offset)> },
    /// Overwrites the older checkpoint file.
    Write { bytes: Vec<u8>, at: usize },
    /// Syncs the checkpoint file.
    SyncFile,
}

/// The most bytes of a checkpoint that one step writes. Their writeback starts at once, so that the sync of a large
/// checkpoint does not hold up commits.
const WRITE_BYTES_MAX: usize = 1 << 20;
/// The most logs whose state is added to a checkpoint in one step.
const CAPTURED_MAX: usize = 512;
const WAIT: Duration = Duration::from_micros(500);

impl Flusher {
    pub(super) fn step_checkpoint(&mut self) -> StepResult {
        if self.is_waiting_for_descriptors() {
            return Ok(Work::Idle);
        }
        self.checkpoint_retry_at = self.checkpoint_retry_at.filter(|at| self.now() < *at);
        if let Some(at) = self.checkpoint_retry_at {
            return Ok(Work::Later(at));
        }
        if self.is_waiting_for_space() && !self.skip_write_out() {
            return Ok(Work::Idle);
        }

        match self.checkpointing.take() {
            Some(checkpointing) => self.advance_checkpoint(checkpointing),
            None if self.is_checkpoint_due() => {
                self.begin_checkpoint(false);
                Ok(Work::Done)
            }
            None => Ok(Work::Idle),
        }
    }

    /// Lets a checkpoint go on without the tails for which there is no space, if that frees segments or journal files.
    /// It then keeps the replay position of its predecessor. Returns false if it has to wait instead.
    fn skip_write_out(&mut self) -> bool {
        let frees_space =
            self.do_unlinks_await_checkpoint() || self.checkpoints.starts[0] != self.checkpoints.starts[1];
        let Some(PendingCheckpoint { plan, stage: CheckpointStage::WriteOut { logs } }) = &mut self.checkpointing
        else {
            return true;
        };

        if frees_space && !logs.is_empty() {
            logs.clear();
            plan.start = self.checkpoints.start;
            plan.removes_marker = false;
            // Whoever has asked for this checkpoint still needs a complete one.
            self.shared.work.lock().wants_checkpoint = true;
        }
        logs.is_empty()
    }

    /// Handles a failed write to the checkpoint file.
    fn retry_checkpoint(&mut self, error: &std::io::Error) -> StepResult {
        match io_error("a checkpoint cannot be written", error) {
            FlushError::Full(shortage) => self.checkpoint_retry_at = Some(self.note_shortage(shortage)),
            error @ FlushError::Fatal { .. } => return Err(error),
        }
        Ok(Work::Done)
    }

    fn is_checkpoint_due(&self) -> bool {
        let is_wanted = std::mem::take(&mut self.shared.work.lock().wants_checkpoint);
        let prefers_recycling = self.prefers_recycling();
        let journal = self.shared.journal.lock();
        let would_help = journal.published.number > self.checkpoints.starts.iter().copied().min().unwrap_or(0);
        let is_full = journal.wanted_bytes.is_some() && journal.free.is_empty();
        if self.leaves_tails() {
            return is_full && would_help;
        }

        let settings = &self.shared.settings;
        let is_at_limit = journal.total_bytes + settings.journal_file_bytes > settings.journal_bytes_max;
        let lacks_file = self.journal_file_retry_at.is_some() || is_at_limit && self.shared.reserve.wants_file();
        let must_recycle = is_full || lacks_file && journal.used.len() > 1;
        // Only a checkpoint that begins in the current file frees the one before it.
        let recycles_early = prefers_recycling && journal.current().1 > 0;
        let has_grown = journal.written_bytes >= journal.checkpoint_at_bytes;
        (has_grown || must_recycle || recycles_early) && would_help || is_wanted
    }

    pub(super) fn begin_checkpoint(&mut self, is_clean: bool) {
        let removes_marker = self.shared.removes_lost_logs_marker.load(Ordering::Acquire);
        let start = {
            let mut journal = self.shared.journal.lock();
            journal.checkpoint_at_bytes = journal.written_bytes + self.shared.settings.checkpoint_bytes;
            planted!(RecycleBeforeCheckpoint in self.shared.settings => {
                let start = journal.published.number;
                journal.recycle(start);
            });
            journal.published
        };
        // Every log with durable data that is not yet in a segment is in one of these queues, or is being written.
        let mut logs: VecDeque<Weak<Log>> = self.writing.iter().map(Arc::downgrade).collect();
        {
            let work = self.shared.work.lock();
            logs.extend(work.ready.iter().cloned());
            logs.extend(work.aging.iter().map(|(_, log)| log.clone()));
        }
        let stage = CheckpointStage::WriteOut { logs };
        let durable_commit = start.number.saturating_sub(1);
        self.checkpointing = Some(PendingCheckpoint {
            plan: CheckpointPlan { start, durable_commit, is_clean, removes_marker, advanced: Vec::new() },
            stage,
        });
    }

    /// Begins the final checkpoint of a clean shutdown. If unflushed data stays in the journal, the checkpoint keeps
    /// the replay position of the previous one.
    pub(super) fn begin_last_checkpoint(&mut self) {
        if !self.leaves_tails() {
            self.begin_checkpoint(true);
            return;
        }
        let durable_commit = self.shared.journal.lock().published.number.saturating_sub(1);
        let removes_marker = self.shared.removes_lost_logs_marker.load(Ordering::Acquire);
        let plan = CheckpointPlan {
            start: self.checkpoints.start,
            durable_commit,
            is_clean: true,
            removes_marker,
            advanced: Vec::new(),
        };
        let stage = CheckpointStage::Capture { after: None, builder: CheckpointBuilder::new(), waits: VecDeque::new() };
        self.checkpointing = Some(PendingCheckpoint { plan, stage });
    }

    /// Abandons the current checkpoint to speed up a shutdown. Returns false if there is none, if it has begun to
    /// record the state of logs, or if the journal needs it to free space.
    pub(super) fn abandon_checkpoint(&mut self) -> bool {
        let is_early = |checkpointing: &PendingCheckpoint| {
            matches!(
                checkpointing.stage,
                CheckpointStage::WriteOut { .. } | CheckpointStage::Sync { .. } | CheckpointStage::SyncNames { .. }
            )
        };
        if self.shared.journal.lock().wanted_bytes.is_some() || !self.checkpointing.as_ref().is_none_or(is_early) {
            return false;
        }
        self.checkpointing.take().is_some()
    }

    pub(super) fn is_checkpointing(&self) -> bool {
        self.checkpointing.is_some()
    }

    fn advance_checkpoint(&mut self, checkpointing: PendingCheckpoint) -> StepResult {
        let mut did = Work::Done;
        let PendingCheckpoint { mut plan, stage } = checkpointing;
        let stage = match stage {
            CheckpointStage::WriteOut { mut logs } => {
                let written = match logs.front().map(Weak::upgrade) {
                    None => Ok(None),
                    Some(None) => Ok(Some(Work::Idle)),
                    Some(Some(log)) => self.flush_tail(&log).map(Some),
                };
                match written {
                    Ok(None) => {
                        if self.shared.removals.take_unsynced() {
                            self.dirty_directories.insert(self.shared.path.clone());
                        }
                        self.sync_file_system_if_many();
                        CheckpointStage::Sync { segments: self.segments_to_sync(usize::MAX) }
                    }
                    Ok(Some(Work::Idle)) => {
                        logs.pop_front();
                        CheckpointStage::WriteOut { logs }
                    }
                    Ok(Some(_)) => CheckpointStage::WriteOut { logs },
                    Err(segment_error) => {
                        self.checkpointing =
                            Some(PendingCheckpoint { plan, stage: CheckpointStage::WriteOut { logs } });
                        return Err(segment_error);
                    }
                }
            }
            CheckpointStage::Sync { mut segments } => {
                self.sync_segments(&mut segments);
                if segments.is_empty() && self.covered.is_empty() {
                    CheckpointStage::SyncNames { directories: self.dirty_directories.iter().cloned().collect() }
                } else {
                    CheckpointStage::Sync { segments }
                }
            }
            CheckpointStage::SyncNames { mut directories } => match directories.is_empty() {
                false => {
                    let some = directories.split_off(directories.len().saturating_sub(SYNCS_MAX));
                    some.into_iter().for_each(|directory| self.sync_directory(directory));
                    CheckpointStage::SyncNames { directories }
                }
                true => {
                    CheckpointStage::Capture { after: None, builder: CheckpointBuilder::new(), waits: VecDeque::new() }
                }
            },
            CheckpointStage::Capture { after, mut builder, mut waits } => {
                match self.capture(after, &mut builder, &mut waits, &mut plan.advanced) {
                    CaptureProgress::All => CheckpointStage::Wait { builder, waits },
                    CaptureProgress::UpTo(after) => CheckpointStage::Capture { after: Some(after), builder, waits },
                    CaptureProgress::Not { after } => {
                        did = Work::Later(self.now() + WAIT);
                        CheckpointStage::Capture { after, builder, waits }
                    }
                }
            }
            CheckpointStage::Wait { builder, mut waits } => {
                while waits.front().is_some_and(|(log, end)| is_durable(log, *end)) {
                    waits.pop_front();
                }
                if waits.is_empty() && self.sync_deletions() {
                    let bytes = self.finish(builder, &plan);
                    if let Err(error) = self.extend_checkpoint_file(bytes.len() as u64) {
                        // The checkpoint begins again, since deleted logs may make it smaller.
                        self.shared.work.lock().wants_checkpoint = true;
                        return self.retry_checkpoint(&error);
                    }
                    CheckpointStage::Write { bytes, at: 0 }
                } else {
                    did = Work::Later(self.now() + WAIT);
                    CheckpointStage::Wait { builder, waits }
                }
            }
            CheckpointStage::Write { bytes, at } => {
                let file = &self.checkpoints.files[self.checkpoints.older];
                let end = bytes.len().min(at + WRITE_BYTES_MAX);
                let written = file.write_all_at(&[IoSlice::new(&bytes[at..end])], at as u64);
                if let Err(error) = written.and_then(|()| file.start_writeback(at as u64..end as u64)) {
                    self.checkpointing = Some(PendingCheckpoint { plan, stage: CheckpointStage::Write { bytes, at } });
                    return self.retry_checkpoint(&error);
                }
                if env::disk::ends_writeback_window(at as u64..end as u64) {
                    file.sync_data().map_err(|error| fatal("a sync of a checkpoint failed", &error))?;
                }
                if end < bytes.len() { CheckpointStage::Write { bytes, at: end } } else { CheckpointStage::SyncFile }
            }
            CheckpointStage::SyncFile => {
                let file = &self.checkpoints.files[self.checkpoints.older];
                file.sync_data().map_err(|error| fatal("a sync of a checkpoint failed", &error))?;
                self.complete_checkpoint(&plan);
                if plan.removes_marker {
                    self.shared.removes_lost_logs_marker.store(false, Ordering::Release);
                    self.shared.remove_marker_file(log_dir_layout::MAY_LACK_LOGS);
                    let synced = self.shared.env.disk.sync_dir(&self.shared.path);
                    synced.map_err(|error| fatal("a sync of the log directory failed", &error))?;
                }
                return Ok(Work::Done);
            }
        };
        self.checkpointing = Some(PendingCheckpoint { plan, stage });
        Ok(did)
    }

    /// Makes the new names of deleted logs' directories durable. Returns false if the caller must ask again.
    fn sync_deletions(&mut self) -> bool {
        if self.shared.work.lock().jobs.iter().any(|job| matches!(job, FlusherJob::RemoveLog { .. })) {
            return false;
        }
        if std::mem::take(&mut self.has_unsynced_deletions)
            && let Err(error) = self.shared.env.disk.sync_dir(&self.shared.path)
        {
            self.has_unsynced_deletions = true;
            if !env::disk::is_out_of_descriptors(&error) {
                self.shared.go_offline("a sync of the log directory failed", &error);
            }
        }
        !self.has_unsynced_deletions
    }

    fn capture(
        &mut self,
        after: Option<u64>,
        builder: &mut CheckpointBuilder,
        waits: &mut VecDeque<(Weak<Log>, Offset)>,
        advanced: &mut Vec<Weak<Log>>,
    ) -> CaptureProgress {
        let logs = self.registry.after(after, CAPTURED_MAX);
        let Some(last) = logs.last().map(|log| log.log_id()) else { return CaptureProgress::All };
        let mut done = after;
        for log in logs {
            let mut state = log.state();
            // A truncation is durable but not yet applied in memory, so the log is added to the checkpoint later.
            if state.is_truncating() {
                return CaptureProgress::Not { after: done };
            }
            done = Some(log.log_id());
            // A deleted log must be left out, since replay may begin after the journal record of its deletion.
            if state.is_gone() {
                continue;
            }
            let synced = state.ends().synced;
            if state.compaction.checkpointed.capture(&synced) {
                advanced.push(Arc::downgrade(&log));
            }
            let summaries: Vec<SegmentSummary> =
                state.files().dropped.iter().chain(&state.files().segments).map(|segment| segment.summary()).collect();
            let holes_below = self.checkpoints.holes_below.get(&log.log_id());
            let may_have_hole = holes_below.is_some_and(|below| summaries[0].base_offset < *below);

            builder.push(&CheckpointEntryView {
                log_id: log.log_id(),
                topic_id: log.topic_id(),
                name: log.name(),
                durability: state.recorded_as(),
                end: state.ends().log_end,
                synced: state.ends().synced,
                tiered_start: state.ends().tiered_start,
                log_start: state.ends().log_start,
                may_have_hole,
                high_watermark: log.high_watermark_learned(),
                lsn: state.lsn(),
                compacted_end: state.compaction.compacted_end(),
                segments: &summaries,
                epochs: &state.epochs,
                faulty: &state.faulty,
                producers: &state.producers,
            });
            if state.ends().durable_end < state.ends().log_end {
                waits.push_back((Arc::downgrade(&log), state.ends().log_end));
            }
        }
        CaptureProgress::UpTo(last)
    }

    fn finish(&self, builder: CheckpointBuilder, plan: &CheckpointPlan) -> Vec<u8> {
        builder.finish(&CheckpointHeader {
            sequence: self.checkpoints.sequence + 1,
            next_log_id: self.registry.next_log_id(),
            journal_start: plan.start,
            durable_commit: plan.durable_commit,
            journal_file_bytes: self.shared.settings.journal_file_bytes,
            is_clean: plan.is_clean,
            entries: 0,
        })
    }

    fn complete_checkpoint(&mut self, plan: &CheckpointPlan) {
        let checkpoints = &mut self.checkpoints;
        assert!(checkpoints.start.number <= plan.start.number, "a replay never begins earlier than before");
        let has_advanced = checkpoints.start.number < plan.start.number;
        checkpoints.sequence += 1;
        checkpoints.starts[checkpoints.older] = plan.start.number;
        checkpoints.start = plan.start;
        checkpoints.older = 1 - checkpoints.older;
        let mut is_another_wanted = false;
        for log in plan.advanced.iter().filter_map(Weak::upgrade) {
            let mut state = log.state();
            state.compaction.checkpointed.complete();
            is_another_wanted |= state.compaction.checkpointed.lacks_producers() && !state.is_gone();
            if let Some(removed) = state.take_superseded() {
                self.shared.give(FlusherJob::RemoveSegments { log: log.clone(), removed });
            }
        }
        self.shared.work.lock().wants_checkpoint |= is_another_wanted;
        if self.shared.compaction_waits.swap(false, Ordering::AcqRel) {
            self.shared.want_compaction();
        }
        self.shared.counters.checkpoints.add(1);

        let unsaved = self.shared.unsaved_missing_writes.lock().take();
        if let Some(missing_writes) = unsaved {
            missing_writes.write(&self.shared);
        }

        // A replay from the earlier position would find the damage again.
        if has_advanced && self.shared.has_accepted_loss.swap(false, Ordering::Relaxed) {
            self.shared.remove_marker_file(log_dir_layout::ACCEPT_LOSS);
        }
        // The journal keeps what the older checkpoint needs, in case the newer checkpoint file gets corrupted.
        let [one, other] = checkpoints.starts;
        let oldest = one.min(other);
        planted!(RecycleAfterOneCheckpoint in self.shared.settings => let oldest = one.max(other));
        let (recycled, is_waited_for, short) = {
            let mut journal = self.shared.journal.lock();
            let recycled = journal.recycle(oldest);
            self.shared.note_journal_space(&journal, 0);
            (recycled, journal.wanted_bytes.is_some(), journal.take_short())
        };
        for slot in short {
            let path = journal_file_path(&self.shared.path.join(log_dir_layout::JOURNAL), slot.number);
            if let Err(error) = self.shared.env.disk.remove_file(&path) {
                tracing::warn!(path = %path.display(), "a truncated journal file cannot be removed: {error}");
            }
        }
        self.shared.counters.recycled_files.add(recycled as u64);
        if is_waited_for {
            self.shared.wake_committer();
        }
    }

    /// Whether the checkpoint is waiting for journal commits. The journal may then have to exceed its size limit.
    pub(super) fn checkpoint_waits_for_commits(&self) -> bool {
        matches!(&self.checkpointing, Some(PendingCheckpoint { stage: CheckpointStage::Wait { .. }, .. }))
    }
}

enum CaptureProgress {
    All,
    UpTo(u64),
    Not { after: Option<u64> },
}

fn is_durable(log: &Weak<Log>, end: Offset) -> bool {
    let Some(log) = log.upgrade() else { return true };
    let state = log.state();
    if state.gate() == AppendGate::Deleted && !state.is_gone() && state.ends().durable_end < end {
        log.shared.settings.reached(RareState::DeletionDuringCheckpoint);
    }
    // If the log was truncated or deleted after its state was recorded, replay finds that in the journal. A deletion
    // that is not yet durable does not count: it may be lost, and the journal must then reach the recorded end offset.
    state.ends().durable_end >= end || state.ends().log_end < end || state.is_gone()
}
