//! Backs up possibly acknowledged records to `set-aside/` before a truncation removes them. The removed part of the
//! last segment is copied and synced before the journal records the truncation; whole segments are moved afterwards.
//! `ottla log dump` can read the backup.
use std::io::{ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use env::disk::ends_writeback_window;
use env::{File, OpenOptions};
use planted_bugs::planted;
use record::Offset;

use super::{FlushError, Flusher, StepResult, Work, fatal, io_error, segment_error};
use crate::log::Log;
use crate::log_dir_layout;
use crate::outdated_logs::OutdatedLog;
use crate::segment::{FileKind, Segment, SegmentSummary, file_name};
use crate::set_aside_backups::{REMEDY, reserve};

pub(super) struct TruncationBackup {
    /// The number in the backup directory's name, which the journal record also carries.
    pub number: u32,
    pub directory: PathBuf,
    /// The marker of the directory, if the log is only outdated.
    outdated: Option<OutdatedLog>,
    stage: BackupStage,
}

enum BackupStage {
    /// Waiting until all appended data is in the segment files.
    WriteOut,
    /// Creating the backup directory.
    MakeDirectory,
    /// Copying the part of the last segment that will be truncated, from position `from` on.
    Copy { file: Arc<dyn File>, source: Arc<Segment>, from: u32, copied: u32 },
    /// Syncing the segments that will be moved to the backup directory, and reserving their names there.
    SyncSegments { segments: Vec<Arc<Segment>> },
    /// Syncing the directories that the backup has changed.
    SyncNames { directories: Vec<PathBuf> },
}

const COPIED_BYTES: usize = 1 << 20;
const WAIT: Duration = Duration::from_micros(500);
const WHAT: &str = "records cannot be set aside";
const COUNT_EVERY: Duration = Duration::from_secs(2);

impl Flusher {
    /// While `set-aside/` holds backups, periodically checks whether the operator has removed them. Also carries
    /// out the verdicts on outdated logs.
    pub(super) fn step_set_aside(&mut self) -> StepResult {
        let backups = &self.shared.set_aside;
        // A truncation in progress may still be moving segments into the directory.
        if self.change.is_none()
            && self.closing.is_none()
            && let Some((directory, verdict)) = backups.outdated.next_due()
        {
            if backups.outdated.advance(&*self.shared.env.disk, &directory, verdict) {
                backups.add_one();
                tracing::error!(
                    kept_in = %directory.display(),
                    "the records of an outdated log are still set aside, since the partition may lack some of them: {REMEDY}"
                );
            }
            return Ok(Work::Done);
        }

        if self.shared.set_aside.get() == 0 || self.closing.is_some() {
            return Ok(Work::Idle);
        }
        if self.now() >= self.set_aside_at {
            self.shared.set_aside.refresh(&*self.shared.env.disk, &self.shared.path);
            self.set_aside_at = self.now() + COUNT_EVERY;
        }
        Ok(Work::Later(self.set_aside_at))
    }

    /// Picks an unused name for the backup directory, without creating it yet.
    pub(super) fn begin_backup(
        &self,
        log: &Log,
        outdated: Option<OutdatedLog>,
    ) -> Result<TruncationBackup, FlushError> {
        for number in 1.. {
            let directory = log_dir_layout::set_aside_dir(&log.directory(), number);
            match self.shared.env.disk.read_dir(&directory) {
                Ok(_) => {}
                // The verdict on an outdated log that the operator has removed must not hit another directory.
                Err(_) if self.shared.set_aside.outdated.contains(&directory) => {}
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    return Ok(TruncationBackup { number, directory, outdated, stage: BackupStage::WriteOut });
                }
                Err(error) => return Err(io_error(WHAT, &error)),
            }
        }
        unreachable!("there are fewer directories than numbers")
    }

    fn sync_copy(&self, file: &dyn File) -> Result<(), FlushError> {
        planted!(CutBeforeKept in self.shared.settings => return Ok(()));
        file.sync_data().map_err(|error| fatal(WHAT, &error))
    }

    /// Makes the next disk call of the backup. Returns `None` once the backup is durable. `left` is the last segment
    /// after the truncation, or `None` if the whole log is emptied.
    pub(super) fn advance_backup(
        &mut self,
        log: &Arc<Log>,
        left: Option<&SegmentSummary>,
        backup: &mut TruncationBackup,
    ) -> Result<Option<Work>, FlushError> {
        let disk = self.shared.env.disk.clone();
        let io = |error: std::io::Error| io_error(WHAT, &error);
        let lost = || -> Vec<Arc<Segment>> {
            let state = log.state();
            let all = state.files().dropped.iter().chain(&state.files().segments);
            all.filter(|segment| left.is_none_or(|left| segment.base_offset() > left.base_offset)).cloned().collect()
        };
        backup.stage = match &mut backup.stage {
            BackupStage::WriteOut => {
                let mut state = log.state();
                if state.tail().is_empty() && state.ends().durable_end == state.ends().log_end {
                    BackupStage::MakeDirectory
                } else {
                    if state.queues.join_ready() {
                        self.shared.work.lock().ready.push_back(Arc::downgrade(log));
                    }
                    return Ok(Some(Work::Later(self.now() + WAIT)));
                }
            }
            BackupStage::MakeDirectory => {
                for directory in [backup.directory.parent().expect("the path has a parent"), &backup.directory] {
                    match disk.create_dir(directory) {
                        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(io(error)),
                        _ => {}
                    }
                }
                if let Some(outdated) = &backup.outdated {
                    outdated.mark(&*disk, &backup.directory);
                }
                let truncation =
                    left.and_then(|left| log.state().files().segment(left.base_offset).cloned().zip(Some(left)));
                match truncation.filter(|(segment, left)| segment.summary().size_bytes > left.size_bytes) {
                    None => BackupStage::SyncSegments { segments: lost() },
                    Some((source, left)) => {
                        let path = backup.directory.join(file_name(left.end_offset, 0, FileKind::Log));
                        // An earlier attempt may have created the file and then run out of space.
                        let made = disk.open(&path, OpenOptions::CREATE_NEW);
                        let made = made.or_else(|_| disk.open(&path, OpenOptions::WRITE));
                        BackupStage::Copy { file: made.map_err(io)?, source, from: left.size_bytes, copied: 0 }
                    }
                }
            }
            BackupStage::Copy { file, source, from, copied } => {
                let size_bytes = source.summary().size_bytes - *from;
                if *copied < size_bytes {
                    let mut bytes = vec![0; COPIED_BYTES.min((size_bytes - *copied) as usize)];
                    let read = match source.file() {
                        Ok(segment) => segment.read_at(&mut bytes, (*from + *copied).into()).map_err(io)?,
                        Err(error) if error.is_missing() => 0,
                        Err(error) => return Err(segment_error(WHAT, &error)),
                    };
                    // A missing or short file has nothing more to keep.
                    if read > 0 {
                        file.write_all_at(&[IoSlice::new(&bytes[..read])], (*copied).into()).map_err(io)?;
                        if ends_writeback_window(u64::from(*copied)..u64::from(*copied) + read as u64) {
                            self.sync_copy(&**file)?;
                        }
                        *copied += read as u32;
                        return Ok(Some(Work::Done));
                    }
                }
                self.sync_copy(&**file)?;
                BackupStage::SyncSegments { segments: lost() }
            }
            BackupStage::SyncSegments { segments } => match segments.last() {
                Some(segment) => {
                    let name = file_name(segment.base_offset(), segment.generation(), FileKind::Log);
                    reserve(&*disk, &backup.directory.join(name)).map_err(io)?;
                    segment.sync_unless_missing().map_err(|error| fatal(WHAT, &error))?;
                    segments.pop();
                    return Ok(Some(Work::Done));
                }
                None => {
                    let aside = backup.directory.parent().expect("the path has a parent");
                    let root = self.shared.path.to_path_buf();
                    let mut directories = vec![root, aside.to_owned(), backup.directory.clone()];
                    if log.state().files().directory.is_made {
                        directories.push(log.directory().to_path_buf());
                    }
                    BackupStage::SyncNames { directories }
                }
            },
            BackupStage::SyncNames { directories } => match directories.pop() {
                None => return Ok(None),
                Some(directory) => {
                    self.shared.sync_log_directory(&directory).map_err(|error| fatal(WHAT, &error))?;
                    return Ok(Some(Work::Done));
                }
            },
        };
        Ok(Some(Work::Done))
    }
}

/// Logs an error that tells the operator which records were truncated and where their backup is.
pub(super) fn report_set_aside(log: &Log, directory: &Path, end: Offset, new_end: Offset) {
    if log.shared.set_aside.outdated.add_if_marked(&*log.shared.env.disk, directory) {
        tracing::info!(log = %log.name(), kept_in = %directory.display(), "the outdated log is kept until its copy is whole");
        return;
    }

    log.shared.set_aside.add_one();
    if log.state().link_rules().is_truncating {
        tracing::warn!(log = %log.name(), old_end = %end, %new_end, kept_in = %directory.display(), "a link has set records aside");
        return;
    }
    tracing::error!(
        log = %log.name(), from = %new_end, to = %end, kept_in = %directory.display(),
        "records that may have been acknowledged were truncated and set aside, since the leader lacks some or all of them: \
         {REMEDY}"
    );
}
