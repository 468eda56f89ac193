//! Finds files and directories in a log directory that the broker does not use.
use std::path::Path;

use env::Disk;

use super::{Finding, Remedy};
use crate::OpenError;
use crate::journal::writer::parse_journal_file_name;
use crate::log_dir_layout;
use crate::recovery::io_error;
use crate::recovery::plan::RecoveryPlans;

/// File names that are expected in a log directory or in the metadata log's directory.
const KNOWN: [&str; 30] = [
    log_dir_layout::APPLIED_METADATA,
    log_dir_layout::APPLIED_METADATA_NEXT,
    log_dir_layout::BROKER_EPOCH,
    log_dir_layout::KAFKA_METADATA_MOVED,
    log_dir_layout::KAFKA_METADATA,
    log_dir_layout::LOCK,
    log_dir_layout::META,
    log_dir_layout::CHECKPOINTS[0],
    log_dir_layout::CHECKPOINTS[1],
    log_dir_layout::LAST_COMMIT,
    log_dir_layout::ACCEPT_LOSS,
    log_dir_layout::MAY_LACK_LOGS,
    log_dir_layout::DROP_STRAYS,
    log_dir_layout::KEPT_STRAYS,
    log_dir_layout::MISSING_WRITES,
    log_dir_layout::MISSING_WRITES_NEXT,
    log_dir_layout::REMOVAL_HORIZONS,
    log_dir_layout::REMOVAL_HORIZONS_NEXT,
    log_dir_layout::JOURNAL,
    log_dir_layout::SCRUB_POSITION,
    log_dir_layout::SET_ASIDE,
    "bucket", // The object store of `ottla dev`.
    METADATA,
    "metadata.format-1",
    "metadata.next",
    "metadata.recovering",
    "removed-topics",
    "snapshot.spare",
    "vote-0",
    "vote-1",
];
const METADATA: &str = "metadata";
const OLD_METADATA: &str = "metadata.old.";
const SNAPSHOT: &str = ".checkpoint";

/// Whether a file with this name shows that its directory is, or was, an Ottla log directory.
pub fn is_log_dir_entry(name: &str) -> bool {
    name == log_dir_layout::META || name == log_dir_layout::JOURNAL || log_dir_layout::CHECKPOINTS.contains(&name)
}

/// Whether the directory has a metadata log, and no trace of a journal, a checkpoint or a partition's log.
pub(super) fn has_only_metadata(disk: &dyn Disk, path: &Path) -> Result<bool, OpenError> {
    let entries = disk.read_dir(path).map_err(|error| io_error(path, &error))?;
    let mut names = entries.iter().map(|entry| entry.name.as_str()).filter(|name| *name != log_dir_layout::META);
    let is_of_topics = |name: &str| is_log_dir_entry(name) || log_dir_layout::parse_log_dir(name).is_some();
    Ok(names.clone().any(|name| name == METADATA) && !names.any(is_of_topics))
}

pub(super) fn verify(
    disk: &dyn Disk,
    path: &Path,
    plans: &RecoveryPlans,
    checkpointed_log_id: u64,
    findings: &mut Vec<Finding>,
) -> Result<(), OpenError> {
    let mut notice = |path, why: &str| findings.push(Finding::of(path, why, Remedy::Nothing));
    for entry in disk.read_dir(path).map_err(|error| io_error(path, &error))? {
        let path = path.join(&entry.name);
        match log_dir_layout::parse_log_dir(&entry.name).filter(|_| entry.is_dir) {
            Some(log_id) if plans.has_directory(log_id, &entry.name) => {}
            Some(log_id) if plans.is_of_deleted_log(disk, &path, log_id < checkpointed_log_id) => {
                notice(path, "the log is deleted: the next start removes the directory");
            }
            Some(_) => notice(path, "no checkpoint or journal record knows this log: the next start sets it aside"),
            None if KNOWN.contains(&entry.name.as_str()) || entry.name.ends_with(SNAPSHOT) => {}
            None if entry.name.starts_with(OLD_METADATA) => {}
            None => notice(path, "not made by the broker"),
        }
    }
    let journal = path.join(log_dir_layout::JOURNAL);
    for entry in disk.read_dir(&journal).map_err(|error| io_error(&journal, &error))? {
        let is_new = entry.name.strip_suffix(".new").is_some_and(|name| parse_journal_file_name(name).is_some());
        if parse_journal_file_name(&entry.name).is_none() && !is_new && entry.name != log_dir_layout::SPARE_MARKER {
            notice(journal.join(&entry.name), "not made by the broker");
        }
    }
    Ok(())
}
