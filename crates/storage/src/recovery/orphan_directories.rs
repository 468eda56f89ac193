//! Handles log subdirectories that neither the checkpoint nor the journal knows.
use std::io::ErrorKind;
use std::path::Path;

use env::Disk;
use env::disk::is_exhausted;

use super::plan::RecoveryPlans;
use super::{OpenError, io_error, sync_dir};
use crate::coverage_counters::RareState;
use crate::log_dir_layout;
use crate::log_dir_shared_state::LogDirContext;
use crate::log_removal::RemovalStage;
use crate::segment::{FileKind, parse_file_name};

/// The highest plausible log id. A foreign directory with a larger number must not exhaust the ids.
const LOG_ID_MAX: u64 = 1 << 48;
/// The end of the name of a directory that a later start moves to `set-aside/`, since the disk was full.
const WAITING_SUFFIX: &str = ".set-aside";

/// Log ids are unique only within a log directory, and an operator may have moved a log here from another one. So a
/// directory is known by its whole name.
impl RecoveryPlans {
    pub fn has_directory(&self, log_id: u64, name: &str) -> bool {
        self.logs.get(&log_id).is_some_and(|plan| log_dir_layout::log_dir_name(&plan.name, log_id) == name)
    }

    /// Whether a directory that no log has may be removed. An id that was used here suffices only if it has no segment.
    pub fn is_of_deleted_log(&self, disk: &dyn Disk, path: &Path, has_used_id: bool) -> bool {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_segment = |name: &str| matches!(parse_file_name(name), Some((.., FileKind::Log)));
        let has_no_segment = || disk.read_dir(path).is_ok_and(|all| !all.iter().any(|entry| is_segment(&entry.name)));

        name.starts_with(log_dir_layout::DELETED_PREFIX)
            || self.deleted_directories.contains(&*name)
            || has_used_id && has_no_segment()
    }
}

/// Queues the directories of deleted logs for removal. Unknown directories are moved to `set-aside/` for the operator,
/// and their log ids are never reused.
pub(super) fn set_orphans_aside(
    shared: &LogDirContext,
    plans: &mut RecoveryPlans,
    checkpointed_log_id: u64,
) -> Result<(), OpenError> {
    let disk = &*shared.env.disk;
    let root = &shared.path;
    for entry in disk.read_dir(root).map_err(|error| io_error(root, &error))? {
        let name = entry.name.strip_suffix(WAITING_SUFFIX).unwrap_or(&entry.name);
        let Some(log_id) = log_dir_layout::parse_log_dir(name).filter(|_| entry.is_dir) else { continue };
        if log_id < LOG_ID_MAX {
            plans.next_log_id = plans.next_log_id.max(log_id + 1);
        }
        if name != entry.name {
            set_aside(shared, &root.join(&entry.name), name)?;
            continue;
        }
        if plans.has_directory(log_id, name) {
            continue;
        }
        let path = root.join(&entry.name);
        if plans.is_of_deleted_log(disk, &path, log_id < checkpointed_log_id) {
            shared.settings.reached(RareState::OrphanOfDeleted);
            shared.remove_later(path.into(), RemovalStage::SetLaterFilesAside(RemovalStage::Directory.into()));
            continue;
        }
        shared.settings.reached(RareState::OrphanSetAside);
        tracing::warn!(directory = %path.display(), "no checkpoint or journal record knows this log: its directory is set aside. If it was moved here by hand, move it back");
        if !set_aside(shared, &path, &entry.name)? {
            // Under its own name, it would pass for a deleted log after the next checkpoint.
            let waiting = root.join(format!("{}{WAITING_SUFFIX}", entry.name));
            disk.rename(&path, &waiting).map_err(|error| io_error(&path, &error))?;
        }
    }
    Ok(())
}

/// Moves a directory to `set-aside/`. Returns false if the disk is too full for that.
fn set_aside(shared: &LogDirContext, path: &Path, name: &str) -> Result<bool, OpenError> {
    let disk = &*shared.env.disk;
    let aside = shared.path.join(log_dir_layout::SET_ASIDE);
    match disk.create_dir(&aside) {
        Err(error) if is_exhausted(&error) => return Ok(false),
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(io_error(&aside, &error)),
        _ => {}
    }

    let mut to = aside.join(name);
    for attempt in 1.. {
        match disk.read_dir(&to) {
            Err(error) if error.kind() == ErrorKind::NotFound => break,
            _ => to = aside.join(format!("{name}.{attempt}")),
        }
    }

    match disk.rename(path, &to) {
        Err(error) if is_exhausted(&error) => Ok(false),
        Err(error) => Err(io_error(path, &error)),
        Ok(()) => sync_dir(disk, &aside).map(|()| true),
    }
}
