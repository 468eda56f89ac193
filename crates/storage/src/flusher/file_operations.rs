//! The flusher thread's file operations: it removes deleted and replaced segments and deleted logs, and creates segment
//! files for appends that bypass the journal. Nothing is removed before the journal record of its removal is durable.
//! Each disk call is one step.
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use record::Offset;

use super::truncation::Truncation;
use super::{FlushError, Flusher, FlusherJob, StepResult, Work, fatal, io_error, is_in_use};
use crate::coverage_counters::RareState;
use crate::log::Log;
use crate::log::state::AppendGate;
use crate::segment::Segment;
use crate::settings::Mutant;

/// A multi-step file operation in progress.
pub(super) enum FileOperation {
    Truncation(Truncation),
    CreateFile { log: Arc<Log>, stage: CreateFileStage },
    Unlink { log: Arc<Log>, removed: VecDeque<Arc<Segment>> },
    Remove { log: Arc<Log>, stage: RemoveStage },
}

/// Segments dropped below the log start offset, and the checkpoint after which their files may be deleted.
pub(super) struct Unlink {
    log: Arc<Log>,
    /// The files of dropped segments that begin below this offset are deleted. Others wait for a later checkpoint.
    below: Offset,
    sequence: u64,
}

impl Unlink {
    /// Schedules the file deletion for all segments that have fallen below the log start offset so far.
    pub fn new(log: Arc<Log>, sequence: u64) -> Self {
        let below = log.state().files().segments[0].base_offset();
        Self { log, below, sequence }
    }
}

pub(super) enum CreateFileStage {
    Make,
    SyncDirectory { durable_segment: Offset },
    SyncRoot { durable_segment: Offset },
}

pub(super) enum RemoveStage {
    /// The files still to be removed, or `None` before the directory has been listed.
    Files(Option<VecDeque<String>>),
    Directory,
}

const REPLACE_WAIT: Duration = Duration::from_micros(500);
/// How long the deletion of segment files waits for a checkpoint before the flusher starts one for that purpose.
const UNLINK_WAIT: Duration = Duration::from_millis(500);

impl Flusher {
    pub(super) fn step_changes(&mut self) -> StepResult {
        if self.change.is_some() {
            return self.advance_change();
        }
        let job = self.shared.work.lock().jobs.pop_front();
        let Some(job) = job else { return self.begin_unlink() };
        match job {
            // A truncation or a segment replacement still needs the segments, so the job is retried shortly.
            job @ (FlusherJob::DropSegments { .. } | FlusherJob::PlanTruncation { .. })
                if self.must_wait(job.log()) =>
            {
                self.shared.work.lock().jobs.push_back(job);
                return Ok(Work::Later(self.now() + REPLACE_WAIT));
            }
            FlusherJob::Truncation { log } => self.begin_truncation(log)?,
            FlusherJob::DropSegments { log } => self.begin_drop(log),
            FlusherJob::CreateFile { log } => {
                self.change = Some(FileOperation::CreateFile { log, stage: CreateFileStage::Make })
            }
            FlusherJob::PlanTruncation { log, goal, sets_aside, sender } => {
                self.begin_plan(log, goal, sets_aside, sender)?
            }
            FlusherJob::RemoveLog { log } => self.begin_remove(log),
            FlusherJob::RemoveSegments { log, removed } => {
                for segment in &removed {
                    self.dirty.remove(&(log.log_id(), segment.base_offset()));
                }
                self.change = Some(FileOperation::Unlink { log, removed });
            }
        }
        Ok(Work::Done)
    }

    /// Whether a truncation or a segment replacement in progress needs the log's segments unchanged.
    fn must_wait(&self, log: &Log) -> bool {
        log.state().compaction.is_replacing() || self.is_planning(log)
    }

    fn begin_drop(&mut self, log: Arc<Log>) {
        let (dropped, has_unsynced) = log.state().drop_below_log_start();
        if dropped.is_empty() {
            return;
        }
        if has_unsynced {
            self.shared.settings.reached(RareState::DropOfUnsynced);
        }
        for segment in &dropped {
            self.dirty.remove(&(log.log_id(), segment.base_offset()));
        }
        // A checkpoint in progress may still list the dropped segments, so it does not count.
        let under_way = u64::from(self.checkpointing.is_some());
        self.unlinks.push_back(Unlink::new(log, self.checkpoints.sequence + under_way + 2));
        self.unlink_checkpoint_at.get_or_insert(self.shared.env.clock.now() + UNLINK_WAIT);
    }

    /// Starts deleting segment files below the log start offset, once both checkpoint files have their producer state.
    fn begin_unlink(&mut self) -> StepResult {
        if self.unlinks.front().is_some_and(|unlink| unlink.sequence <= self.checkpoints.sequence) {
            let Unlink { log, below, .. } = self.unlinks.pop_front().expect("checked above");
            let removed = log.state().take_dropped(below);
            self.change = Some(FileOperation::Unlink { log, removed });
            return Ok(Work::Done);
        }
        if self.unlinks.is_empty() {
            self.unlink_checkpoint_at = None;
        }
        // Forces a checkpoint, since the files use disk space and the next regular checkpoint may be far off.
        match self.unlink_checkpoint_at {
            _ if self.closing.is_some() => Ok(Work::Idle),
            Some(at) if self.now() >= at && self.checkpointing.is_none() => {
                self.unlink_checkpoint_at = Some(self.now() + UNLINK_WAIT);
                self.begin_checkpoint(false);
                Ok(Work::Done)
            }
            Some(at) if self.checkpointing.is_none() => Ok(Work::Later(at)),
            _ => Ok(Work::Idle),
        }
    }

    fn begin_remove(&mut self, log: Arc<Log>) {
        self.registry.remove(log.log_id());
        self.dirty.retain(|(log_id, _), _| *log_id != log.log_id());
        self.dirty_directories.remove(&log.directory());
        log.state().forget_tail(&self.shared.budget);
        log.state().files().segments.iter().for_each(|segment| segment.close_for_good());
        self.change = Some(FileOperation::Remove { log, stage: RemoveStage::Files(None) });
    }

    fn advance_change(&mut self) -> StepResult {
        let change = self.change.take().expect("checked by the caller");
        self.change = match change {
            FileOperation::Truncation(truncation) => self.advance_truncation(truncation)?,
            FileOperation::CreateFile { log, stage } => self.advance_file_creation(log, stage)?,
            FileOperation::Unlink { log, mut removed } => {
                let is_there = log.state().gate() != AppendGate::Deleted;
                let Some(segment) = removed.pop_front().filter(|_| is_there) else { return Ok(Work::Done) };
                assert!(!log.state().files().holds(&segment), "a removed segment is no longer in the log");
                match segment.remove_files() {
                    Err(error) if error.io().is_some_and(is_in_use) => self.leave_behind(&error),
                    removed => removed.map_err(|error| fatal("a segment cannot be removed", &error))?,
                }
                self.dirty_directories.insert(log.directory());
                Some(FileOperation::Unlink { log, removed })
            }
            FileOperation::Remove { log, stage: RemoveStage::Files(names) } => {
                let stage = match self.remove_one_file(&log, names)? {
                    Some(names) => RemoveStage::Files(Some(names)),
                    None => RemoveStage::Directory,
                };
                Some(FileOperation::Remove { log, stage })
            }
            FileOperation::Remove { log, stage: RemoveStage::Directory } => {
                // Foreign files in the log's directory are removed too, as in Kafka.
                match env::disk::remove_dir_all(&*self.shared.env.disk, &log.directory()) {
                    Err(error) if is_in_use(&error) => self.leave_behind(&error),
                    Err(error) if error.kind() != ErrorKind::NotFound => {
                        return Err(fatal("a deleted log's directory cannot be removed", &error));
                    }
                    _ => {}
                }
                self.dirty_directories.insert(self.shared.path.clone());
                None
            }
        };
        Ok(Work::Done)
    }

    fn advance_file_creation(
        &mut self,
        log: Arc<Log>,
        stage: CreateFileStage,
    ) -> Result<Option<FileOperation>, FlushError> {
        let what = "a sync of a directory failed";
        let stage = match stage {
            CreateFileStage::Make => {
                let (segment, is_gone) = {
                    let state = log.state();
                    (state.files().active().clone(), state.gate() == AppendGate::Deleted)
                };
                if is_gone {
                    return Ok(None);
                }
                match self.make_file(&log, &segment) {
                    Ok(Work::Idle) => CreateFileStage::SyncDirectory { durable_segment: segment.base_offset() },
                    Ok(_) => CreateFileStage::Make,
                    Err(FlushError::Full) => {
                        log.state().end_file_creation(None);
                        return Ok(None);
                    }
                    Err(fatal) => return Err(fatal),
                }
            }
            CreateFileStage::SyncDirectory { durable_segment }
                if self.shared.settings.has(Mutant::NoDirectorySyncOnDirectPath) =>
            {
                log.state().end_file_creation(Some(durable_segment));
                return Ok(None);
            }
            CreateFileStage::SyncDirectory { durable_segment } => {
                let synced = self.shared.env.disk.sync_dir(&log.directory());
                synced.map_err(|error| fatal(what, &error))?;
                CreateFileStage::SyncRoot { durable_segment }
            }
            CreateFileStage::SyncRoot { durable_segment } => {
                let is_synced = log.state().files().directory.is_synced;
                if !is_synced {
                    let synced = self.shared.env.disk.sync_dir(&self.shared.path);
                    synced.map_err(|error| fatal(what, &error))?;
                }
                let mut state = log.state();
                state.directory_is_synced();
                state.end_file_creation(Some(durable_segment));
                return Ok(None);
            }
        };
        Ok(Some(FileOperation::CreateFile { log, stage }))
    }

    /// Removes one file. Returns the remaining file names, or `None` when there are no more.
    fn remove_one_file(
        &mut self,
        log: &Log,
        names: Option<VecDeque<String>>,
    ) -> Result<Option<VecDeque<String>>, FlushError> {
        let disk = &self.shared.env.disk;
        let directory = log.directory();
        let Some(mut names) = names else {
            let entries = match disk.read_dir(&directory) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
                other => other.map_err(|error| io_error("a deleted log's directory cannot be read", &error))?,
            };
            return Ok(Some(entries.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name).collect()));
        };
        let Some(name) = names.pop_front() else { return Ok(None) };
        match disk.remove_file(&directory.join(&name)) {
            Err(error) if is_in_use(&error) => self.leave_behind(&error),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(fatal("a deleted log's file cannot be removed", &error));
            }
            _ => {}
        }
        Ok(Some(names))
    }

    /// Warns once that a file could not be removed. The file only wastes space.
    fn leave_behind(&mut self, error: &dyn std::fmt::Display) {
        if !std::mem::replace(&mut self.has_left_behind, true) {
            let directory = self.shared.path.display();
            tracing::warn!(%directory, %error, "deleted files are still in use; a later restart removes them");
        }
    }
}
