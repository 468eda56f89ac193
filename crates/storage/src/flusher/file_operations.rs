//! The flusher thread's file operations: it removes deleted and replaced segments, gives up deleted logs, and creates
//! segment files for appends that bypass the journal. Nothing is removed before the journal record of its removal is
//! durable. Each disk call is one step.
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use record::{Offset, Timestamp};

use super::file_creation::FileCreation;
use super::holes::PlannedHole;
use super::retention::must_roll_to_free_space;
use super::truncation::Truncation;
use super::{FlushError, Flusher, FlusherJob, StepResult, Work, fatal};
use crate::coverage_counters::RareState;
use crate::log::Log;
use crate::log::state::AppendGate;
use crate::log_removal::{RemovalStage, is_in_use};
use crate::page_cache_release::PageCacheRelease;
use crate::segment::Segment;

/// A multi-step file operation in progress.
pub(super) enum FileOperation {
    Truncation(Truncation),
    CreateFiles(FileCreation),
    ReleasePageCache { log: Arc<Log>, removed: VecDeque<Arc<Segment>>, release: PageCacheRelease },
    Unlink { log: Arc<Log>, removed: VecDeque<Arc<Segment>> },
}

impl FileOperation {
    /// The first step of the removal of the first of these segments.
    fn remove_segments(log: Arc<Log>, removed: VecDeque<Arc<Segment>>) -> Self {
        match removed.front().and_then(|segment| PageCacheRelease::of(segment)) {
            Some(release) => Self::ReleasePageCache { log, removed, release },
            None => Self::Unlink { log, removed },
        }
    }
}

/// Segments dropped below the log start offset, and the checkpoint after which their files may be deleted.
pub(super) struct Unlink {
    log: Arc<Log>,
    /// The files of dropped segments that begin below this offset are deleted. Others wait for a later checkpoint.
    below: Offset,
    hole: Option<PlannedHole>,
    sequence: u64,
}

impl Unlink {
    /// Schedules the file deletion for all segments that have fallen below the log start offset so far.
    pub fn new(log: Arc<Log>, sequence: u64) -> Self {
        let below = log.state().files().segments[0].base_offset();
        Self { log, below, hole: None, sequence }
    }
}

const REPLACE_WAIT: Duration = Duration::from_micros(500);
/// How long the deletion of segment files waits for a checkpoint before the flusher starts one for that purpose.
const UNLINK_WAIT: Duration = Duration::from_millis(500);
/// A checkpoint visits all logs, so the wait is one `UNLINK_WAIT` longer for each multiple of this many.
const UNLINK_WAIT_LOGS: usize = 2_000;

impl Flusher {
    pub(super) fn step_changes(&mut self) -> StepResult {
        if matches!(self.change, Some(FileOperation::CreateFiles(_))) {
            // Appends that wait for a journal file do not wait for all of these files too.
            let is_awaited = self.shared.journal.lock().wanted_bytes.is_some() || self.shared.reserve.wants_file();
            if is_awaited && self.step_journal_file()? == Work::Done {
                return Ok(Work::Done);
            }
        }
        if self.change.is_some() {
            return self.advance_change();
        }
        let job = self.shared.work.lock().jobs.pop_front();
        let Some(job) = job else { return self.begin_unlink() };

        // A truncation or a segment replacement still needs the segments, so the job is retried shortly.
        if let FlusherJob::DropSegments { log } | FlusherJob::PlanTruncation { log, .. } = &job
            && self.must_wait(log)
        {
            self.shared.work.lock().jobs.push_back(job);
            return Ok(Work::Later(self.now() + REPLACE_WAIT));
        }
        match job {
            FlusherJob::CheckOwnFiles => self.check_own_files(),
            FlusherJob::BeginTiering { log, sender } => self.begin_tiering(&log, sender)?,
            FlusherJob::Truncation { log } => self.begin_truncation(log)?,
            FlusherJob::DropSegments { log } => self.begin_drop(log),
            FlusherJob::CreateFile { log } => {
                self.change = Some(FileOperation::CreateFiles(self.begin_file_creation(log)));
            }
            FlusherJob::PlanTruncation { log, goal, sets_aside, sender } => {
                self.begin_plan(log, goal, sets_aside, sender)?
            }
            FlusherJob::RestoreFiles { log } => log.restore_unlinked_files(),
            FlusherJob::RemoveLog { log } => self.begin_remove(log),
            FlusherJob::RemoveSegments { log, removed } => {
                for segment in &removed {
                    self.dirty.remove(&(log.log_id(), segment.base_offset()));
                }
                self.change = Some(FileOperation::remove_segments(log, removed));
            }
        }
        Ok(Work::Done)
    }

    /// Whether a truncation or a segment replacement in progress needs the log's segments unchanged.
    fn must_wait(&self, log: &Log) -> bool {
        log.state().compaction.is_replacing() || self.is_planning(log)
    }

    fn begin_drop(&mut self, log: Arc<Log>) {
        let (dropped, has_unsynced) = {
            let mut state = log.state();
            if must_roll_to_free_space(&log, &state) {
                let base = state.ends().log_end;
                log.roll(&mut state, base, Timestamp(self.shared.env.clock.wall_ms()));
            }
            state.drop_below_log_start(&self.shared.budget)
        };
        let hole = PlannedHole::of(&log, &log.state()).filter(|_| self.logs_awaiting_holes.insert(log.log_id()));
        if dropped.is_empty() && hole.is_none() {
            return;
        }
        if let Some(hole) = &hole {
            // Both checkpoints announce the hole before it is punched.
            let below = self.checkpoints.holes_below.entry(log.log_id()).or_insert(hole.below);
            *below = hole.below.max(*below);
        }
        if has_unsynced {
            self.shared.settings.reached(RareState::DropOfUnsynced);
        }
        for segment in &dropped {
            self.dirty.remove(&(log.log_id(), segment.base_offset()));
        }
        // A checkpoint in progress may still list the dropped segments, so it does not count.
        let under_way = u64::from(self.checkpointing.is_some());
        self.unlinks.push_back(Unlink { hole, ..Unlink::new(log, self.checkpoints.sequence + under_way + 2) });
        let at = self.now() + self.unlink_wait();
        self.unlink_checkpoint_at.get_or_insert(at);
    }

    pub(super) fn do_unlinks_await_checkpoint(&self) -> bool {
        self.unlinks.back().is_some_and(|unlink| unlink.sequence > self.checkpoints.sequence)
    }

    fn unlink_wait(&self) -> Duration {
        UNLINK_WAIT * (1 + self.registry.len() / UNLINK_WAIT_LOGS) as u32
    }

    /// Starts deleting segment files below the log start offset, once both checkpoint files have their producer state.
    fn begin_unlink(&mut self) -> StepResult {
        let due = self.unlinks.pop_front_if(|unlink| unlink.sequence <= self.checkpoints.sequence);
        if let Some(Unlink { log, below, hole, .. }) = due {
            if let Some(hole) = hole {
                self.logs_awaiting_holes.remove(&log.log_id());
                hole.punch(&log)?;
            }

            let removed = log.state().take_dropped(below);
            self.change = Some(FileOperation::remove_segments(log, removed));
            return Ok(Work::Done);
        }
        if self.unlinks.is_empty() {
            self.unlink_checkpoint_at = None;
        }
        // Forces a checkpoint, since the files use disk space and the next regular checkpoint may be far off.
        match self.unlink_checkpoint_at {
            _ if self.closing.is_some() => Ok(Work::Idle),
            Some(at) if self.now() >= at && self.checkpointing.is_none() => {
                self.unlink_checkpoint_at = Some(self.now() + self.unlink_wait());
                self.begin_checkpoint(false);
                Ok(Work::Done)
            }
            Some(at) if self.checkpointing.is_none() => Ok(Work::Later(at)),
            _ => Ok(Work::Idle),
        }
    }

    fn begin_remove(&mut self, log: Arc<Log>) {
        self.registry.remove(log.log_id());
        self.checkpoints.holes_below.remove(&log.log_id());
        let of_log = (log.log_id(), Offset(i64::MIN))..=(log.log_id(), Offset(i64::MAX));
        self.dirty.extract_if(of_log, |_, _| true).for_each(drop);
        self.dirty_directories.remove(&log.directory());
        log.state().forget_tail(&self.shared.budget);
        // A removed file keeps its space while it is open.
        let segments = log.state().files().segments.clone();
        let dropped = log.state().files().dropped.clone();
        segments.iter().chain(&dropped).for_each(|segment| segment.close_for_good());

        // A file that can be neither moved nor removed keeps its directory until the next start.
        if !segments.iter().chain(&dropped).all(|segment| segment.set_aside_if_changed()) {
            return;
        }

        let releases = segments.iter().chain(&dropped).filter_map(|segment| PageCacheRelease::of(segment));
        let mut stage = RemovalStage::first(releases.collect());
        if log.state().has_searched_files {
            stage = RemovalStage::SetLaterFilesAside(stage.into());
        }
        self.shared.remove_later(log.directory(), stage);
        self.has_unsynced_deletions = true;
    }

    /// Removes the files of deleted logs if there are no sync threads to do that.
    pub(super) fn step_removals(&mut self) -> StepResult {
        Ok(if self.shared.settings.syncers == 0 && self.shared.remove_next() { Work::Done } else { Work::Idle })
    }

    fn advance_change(&mut self) -> StepResult {
        let change = self.change.take().expect("checked by the caller");
        self.change = match change {
            FileOperation::Truncation(truncation) => self.advance_truncation(truncation)?,
            FileOperation::CreateFiles(creation) => {
                self.advance_file_creation(creation)?.map(FileOperation::CreateFiles)
            }
            FileOperation::ReleasePageCache { log, removed, release } => {
                Some(match release.step(&*self.shared.env.disk, &log.directory()) {
                    Some(release) => FileOperation::ReleasePageCache { log, removed, release },
                    None => FileOperation::Unlink { log, removed },
                })
            }
            FileOperation::Unlink { log, mut removed } => {
                let is_there = log.state().gate() != AppendGate::Deleted;
                let Some(segment) = removed.pop_front().filter(|_| is_there) else {
                    log.state().end_unlinking();
                    return Ok(Work::Done);
                };
                assert!(!log.state().files().holds(&segment), "a removed segment is no longer in the log");
                self.remove_segment(&segment)?;
                // A log whose segments were dropped before their first write has no directory.
                if log.state().files().directory.is_made {
                    self.dirty_directories.insert(log.directory());
                }
                Some(FileOperation::remove_segments(log, removed))
            }
        };
        Ok(Work::Done)
    }

    fn remove_segment(&self, segment: &Segment) -> Result<(), FlushError> {
        if !segment.set_aside_if_changed() {
            segment.close_for_good();
            return Ok(());
        }

        match segment.remove_files() {
            Err(error) if error.io().is_some_and(is_in_use) => self.shared.leave_behind(&error),
            removed => removed.map_err(|error| fatal("a segment cannot be removed", &error))?,
        }
        Ok(())
    }
}
