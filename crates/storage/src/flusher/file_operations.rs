//! Changes of names and files: removes segments below the log start, replaced segments and deleted logs, and names
//! segments for direct pieces. Nothing goes before its record is durable (invariant 3); each call of the disk is a step
//! of its own.
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use record::Offset;

use super::truncation::Cut;
use super::{Did, Flusher, FlusherJob, Step, Trouble, fatal, io_trouble, is_held};
use crate::log::Log;
use crate::log::state::Gate;
use crate::rare_states::Rare;
use crate::segment::Segment;
use crate::settings::Mutant;

/// A change of files that is under way.
pub(super) enum Change {
    Cut(Cut),
    Name { log: Arc<Log>, stage: NameStage },
    Unlink { log: Arc<Log>, removed: VecDeque<Arc<Segment>> },
    Remove { log: Arc<Log>, stage: RemoveStage },
}

/// Segments that were dropped at one time, and the checkpoint after which their files may go.
pub(super) struct Unlink {
    log: Arc<Log>,
    /// The dropped segments begin below this offset. What is dropped later waits for a later checkpoint.
    below: Offset,
    sequence: u64,
}

impl Unlink {
    /// Covers everything that is dropped now.
    pub fn new(log: Arc<Log>, sequence: u64) -> Self {
        let below = log.state().files().segments[0].base_offset();
        Self { log, below, sequence }
    }
}

pub(super) enum NameStage {
    Make,
    SyncDirectory { named: Offset },
    SyncRoot { named: Offset },
}

pub(super) enum RemoveStage {
    /// The files that are still to be removed. `None` before the directory was read.
    Files(Option<VecDeque<String>>),
    Directory,
}

const REPLACE_WAIT: Duration = Duration::from_micros(500);
/// How long dropped segments wait for a checkpoint before they ask for one.
const UNLINK_WAIT: Duration = Duration::from_millis(500);

impl Flusher {
    pub(super) fn step_changes(&mut self) -> Step {
        if self.change.is_some() {
            return self.advance_change();
        }
        let job = self.shared.work.lock().jobs.pop_front();
        let Some(job) = job else { return self.begin_unlink() };
        match job {
            // Something that counts on the segments is under way: the job is tried again soon.
            job @ (FlusherJob::DropSegments { .. } | FlusherJob::Plan { .. }) if self.must_wait(job.log()) => {
                self.shared.work.lock().jobs.push_back(job);
                return Ok(Did::Later(self.now() + REPLACE_WAIT));
            }
            FlusherJob::Cut { log } => self.begin_cut(log)?,
            FlusherJob::DropSegments { log } => self.begin_drop(log),
            FlusherJob::Name { log } => self.change = Some(Change::Name { log, stage: NameStage::Make }),
            FlusherJob::Plan { log, goal, keeps, answer } => self.begin_plan(log, goal, keeps, answer)?,
            FlusherJob::RemoveLog { log } => self.begin_remove(log),
            FlusherJob::RemoveSegments { log, removed } => {
                for segment in &removed {
                    self.dirty.remove(&(log.log_id(), segment.base_offset()));
                }
                self.change = Some(Change::Unlink { log, removed });
            }
        }
        Ok(Did::Something)
    }

    /// Whether the log's segments are to stay as they are.
    fn must_wait(&self, log: &Log) -> bool {
        log.state().compaction.is_replacing() || self.is_planning(log)
    }

    fn begin_drop(&mut self, log: Arc<Log>) {
        let (dropped, has_unsynced) = log.state().drop_below_log_start();
        if dropped.is_empty() {
            return;
        }
        if has_unsynced {
            self.shared.settings.reached(Rare::DropOfUnsynced);
        }
        for segment in &dropped {
            self.dirty.remove(&(log.log_id(), segment.base_offset()));
        }
        // A checkpoint that is under way may have captured the log before.
        let under_way = u64::from(self.checkpointing.is_some());
        self.unlinks.push_back(Unlink::new(log, self.checkpoints.sequence + under_way + 2));
        self.unlink_checkpoint_at.get_or_insert(self.shared.env.clock.now() + UNLINK_WAIT);
    }

    /// Begins to remove the files of dropped segments whose producers both checkpoints know.
    fn begin_unlink(&mut self) -> Step {
        if self.unlinks.front().is_some_and(|unlink| unlink.sequence <= self.checkpoints.sequence) {
            let Unlink { log, below, .. } = self.unlinks.pop_front().expect("just seen");
            let removed = log.state().take_dropped(below);
            self.change = Some(Change::Unlink { log, removed });
            return Ok(Did::Something);
        }
        if self.unlinks.is_empty() {
            self.unlink_checkpoint_at = None;
        }
        // The files take space, and no other reason for a checkpoint may come for long.
        match self.unlink_checkpoint_at {
            _ if self.closing.is_some() => Ok(Did::Nothing),
            Some(at) if self.now() >= at && self.checkpointing.is_none() => {
                self.unlink_checkpoint_at = Some(self.now() + UNLINK_WAIT);
                self.begin_checkpoint(false);
                Ok(Did::Something)
            }
            Some(at) if self.checkpointing.is_none() => Ok(Did::Later(at)),
            _ => Ok(Did::Nothing),
        }
    }

    fn begin_remove(&mut self, log: Arc<Log>) {
        self.registry.remove(log.log_id());
        self.dirty.retain(|(log_id, _), _| *log_id != log.log_id());
        self.dirty_directories.remove(&log.directory());
        log.state().forget_tail(&self.shared.budget);
        log.state().files().segments.iter().for_each(|segment| segment.close_for_good());
        self.change = Some(Change::Remove { log, stage: RemoveStage::Files(None) });
    }

    fn advance_change(&mut self) -> Step {
        let change = self.change.take().expect("looked at by the caller");
        self.change = match change {
            Change::Cut(cut) => self.advance_cut(cut)?,
            Change::Name { log, stage } => self.advance_name(log, stage)?,
            Change::Unlink { log, mut removed } => {
                let is_there = log.state().gate() != Gate::Deleted;
                let Some(segment) = removed.pop_front().filter(|_| is_there) else { return Ok(Did::Something) };
                assert!(!log.state().files().holds(&segment), "no file goes that reads may still need");
                match segment.remove_files() {
                    Err(error) if error.io().is_some_and(is_held) => self.leave_behind(&error),
                    removed => removed.map_err(|error| fatal("a segment cannot be removed", &error))?,
                }
                self.dirty_directories.insert(log.directory());
                Some(Change::Unlink { log, removed })
            }
            Change::Remove { log, stage: RemoveStage::Files(names) } => {
                let stage = match self.remove_one_file(&log, names)? {
                    Some(names) => RemoveStage::Files(Some(names)),
                    None => RemoveStage::Directory,
                };
                Some(Change::Remove { log, stage })
            }
            Change::Remove { log, stage: RemoveStage::Directory } => {
                // Files that others have put there go too, as in Kafka.
                match env::disk::remove_dir_all(&*self.shared.env.disk, &log.directory()) {
                    Err(error) if is_held(&error) => self.leave_behind(&error),
                    Err(error) if error.kind() != ErrorKind::NotFound => {
                        return Err(fatal("a deleted log's directory cannot be removed", &error));
                    }
                    _ => {}
                }
                self.dirty_directories.insert(self.shared.path.clone());
                None
            }
        };
        Ok(Did::Something)
    }

    fn advance_name(&mut self, log: Arc<Log>, stage: NameStage) -> Result<Option<Change>, Trouble> {
        let what = "a sync of a directory failed";
        let stage = match stage {
            NameStage::Make => {
                let (segment, is_gone) = {
                    let state = log.state();
                    (state.files().active().clone(), state.gate() == Gate::Deleted)
                };
                if is_gone {
                    return Ok(None);
                }
                match self.make_file(&log, &segment) {
                    Ok(Did::Nothing) => NameStage::SyncDirectory { named: segment.base_offset() },
                    Ok(_) => NameStage::Make,
                    Err(Trouble::Full) => {
                        log.state().end_naming(None);
                        return Ok(None);
                    }
                    Err(fatal) => return Err(fatal),
                }
            }
            NameStage::SyncDirectory { named } if self.shared.settings.has(Mutant::NoDirectorySyncOnDirectPath) => {
                log.state().end_naming(Some(named));
                return Ok(None);
            }
            NameStage::SyncDirectory { named } => {
                let synced = self.shared.env.disk.sync_dir(&log.directory());
                synced.map_err(|error| fatal(what, &error))?;
                NameStage::SyncRoot { named }
            }
            NameStage::SyncRoot { named } => {
                let is_synced = log.state().files().directory.is_synced;
                if !is_synced {
                    let synced = self.shared.env.disk.sync_dir(&self.shared.path);
                    synced.map_err(|error| fatal(what, &error))?;
                }
                let mut state = log.state();
                state.directory_is_synced();
                state.end_naming(Some(named));
                return Ok(None);
            }
        };
        Ok(Some(Change::Name { log, stage }))
    }

    /// Removes one file. Returns the names that are left, or `None` after the last.
    fn remove_one_file(
        &mut self,
        log: &Log,
        names: Option<VecDeque<String>>,
    ) -> Result<Option<VecDeque<String>>, Trouble> {
        let disk = &self.shared.env.disk;
        let directory = log.directory();
        let Some(mut names) = names else {
            let entries = match disk.read_dir(&directory) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
                other => other.map_err(|error| io_trouble("a deleted log's directory cannot be read", &error))?,
            };
            return Ok(Some(entries.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name).collect()));
        };
        let Some(name) = names.pop_front() else { return Ok(None) };
        match disk.remove_file(&directory.join(&name)) {
            Err(error) if is_held(&error) => self.leave_behind(&error),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(fatal("a deleted log's file cannot be removed", &error));
            }
            _ => {}
        }
        Ok(Some(names))
    }

    /// Warns once that a file could not be removed. The file costs space and nothing else.
    fn leave_behind(&mut self, error: &dyn std::fmt::Display) {
        if !std::mem::replace(&mut self.has_left_behind, true) {
            let directory = self.shared.path.display();
            tracing::warn!(%directory, %error, "deleted files are in use and stay; a later start removes them");
        }
    }
}
