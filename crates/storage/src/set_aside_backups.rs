//! The `set-aside/` subdirectory, which holds backups of possibly acknowledged records that were removed from their
//! logs. Health checks and metrics report the backups until the operator removes them.
//! The `*-stray` folders that an adoption has moved here are no backups, and are not counted. Nor are
//! [outdated logs](crate::outdated_logs).
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use env::disk::{is_exhausted, read_file};
use env::{Disk, OpenOptions};
use record::{Batches, TopicPartition};

use crate::kafka_logs::is_stray_folder;
use crate::log_dir::LogDir;
use crate::log_dir_layout;
use crate::outdated_logs::OutdatedLogs;
use crate::segment::{FileKind, parse_file_name};

/// The advice in every message about records that were backed up to `set-aside/`.
pub(crate) const REMEDY: &str = "read them with `ottla log dump`, produce again what was lost, then remove their directory. Of a compacted \
     topic produce only values that you know to be current, since their keys may have been deleted or changed since";
/// Startup logs at most this many backup directories.
const NAMED_MAX: usize = 20;
/// The extension of the empty file that reserves a directory entry for a segment.
const RESERVED: &str = "reserved";

/// The number of backup directories in `set-aside/`. It is cached, so that health checks need no disk I/O.
#[derive(Default)]
pub(crate) struct SetAsideCount {
    count: AtomicUsize,
    pub outdated: OutdatedLogs,
}

impl SetAsideCount {
    pub fn get(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    pub fn add_one(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts the backups that exist at startup, and logs a reminder for the operator.
    pub fn load(&self, disk: &dyn Disk, log_dir: &Path) {
        let mut found = directories(disk, log_dir).unwrap_or_else(|error| {
            tracing::warn!(directory = %path(log_dir).display(), %error, "records that were set aside cannot be listed");
            Vec::new()
        });
        found.iter().for_each(|directory| remove_reservations(disk, directory));
        // A crash can leave an empty directory, and `remove_dir` removes no other.
        let is_of_truncation =
            |directory: &Path| directory.extension().is_some_and(|it| it.as_encoded_bytes().starts_with(b"cut-"));
        found.retain(|directory| !(is_of_truncation(directory) && disk.remove_dir(directory).is_ok()));
        found.retain(|directory| !self.outdated.add_if_marked(disk, directory));

        self.count.store(found.len(), Ordering::Relaxed);
        for directory in found.iter().take(NAMED_MAX) {
            tracing::error!(
                kept_in = %directory.display(), directories = found.len(),
                "records that may have been acknowledged are still set aside: {REMEDY}"
            );
        }
        let entries = disk.read_dir(&path(log_dir)).unwrap_or_default();
        let folders = entries.iter().filter(|entry| entry.is_dir && is_stray_folder(&entry.name)).count();
        if folders > 0 {
            tracing::info!(
                kept_in = %path(log_dir).display(), folders,
                "the *-stray folders are logs that Kafka no longer served, such as those of deleted topics; they may be \
                 deleted"
            );
        }
    }

    /// Counts the backups again, since the operator may have removed some. After an error the count is unchanged.
    pub fn refresh(&self, disk: &dyn Disk, log_dir: &Path) {
        if let Ok(found) = directories(disk, log_dir) {
            let backups = found.iter().filter(|directory| !self.outdated.contains(directory));
            self.count.store(backups.count(), Ordering::Relaxed);
        }
    }
}

/// Returns the health check's warning for this log directory, if `set-aside/` holds any backups.
pub fn notice(log_dir: &LogDir) -> Option<String> {
    (log_dir.set_aside_count() > 0).then(|| {
        let path = path(log_dir.path());
        let exception =
            if log_dir.has_outdated_logs() { ". Leave the directories with a file named outdated" } else { "" };
        format!("records that may have been acknowledged are set aside in {}: {REMEDY}{exception}", path.display())
    })
}

fn path(log_dir: &Path) -> PathBuf {
    log_dir.join(log_dir_layout::SET_ASIDE)
}

/// Lists the backup directories in `set-aside/`, one for each time that records were backed up (blocking).
pub fn directories(disk: &dyn Disk, log_dir: &Path) -> io::Result<Vec<PathBuf>> {
    let path = path(log_dir);
    let entries = match disk.read_dir(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        entries => entries?,
    };
    // Ignores directories that file servers and backup tools create.
    let is_of_log = |name: &str| name.rsplit_once('.').is_some_and(|(front, _)| front.contains('-'));
    let ours =
        entries.into_iter().filter(|entry| entry.is_dir && is_of_log(&entry.name) && !is_stray_folder(&entry.name));
    Ok(ours.map(|entry| path.join(entry.name)).collect())
}

/// Reads all complete batches of a partition from `set-aside/` into memory (blocking), so that tests can check them.
pub fn batches(disk: &dyn Disk, log_dir: &Path, partition: &TopicPartition) -> io::Result<Vec<Vec<u8>>> {
    let prefix = log_dir_layout::log_dir_prefix(partition);
    let is_of_partition = |directory: &PathBuf| {
        let rest = directory.file_name().and_then(|name| name.to_str()?.strip_prefix(&prefix));
        // The prefix may also match a longer topic name, in which case another `-<partition>` follows it.
        rest.is_some_and(|rest| !rest.rsplit_once(".cut-").map_or(rest, |(log_id, _)| log_id).contains('-'))
    };
    let mut found = Vec::new();
    for directory in directories(disk, log_dir)?.into_iter().filter(is_of_partition) {
        for file in disk.read_dir(&directory)? {
            if let Some((_, _, FileKind::Log)) = parse_file_name(&file.name) {
                let bytes = read_file(disk, &directory.join(&file.name), u32::MAX.into())?;
                found.extend(Batches::new(&bytes).map_while(Result::ok).map(|batch| batch.bytes().to_vec()));
            }
        }
    }
    Ok(found)
}

/// Makes sure that [`move_file`] to this path needs no space. A truncation cannot be refused once it is in the journal.
pub(crate) fn reserve(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.open(&path.with_added_extension(RESERVED), OpenOptions::CREATE_NEW) {
        // The operator may remove `set-aside/` at any time.
        Err(error) if !matches!(error.kind(), ErrorKind::AlreadyExists | ErrorKind::NotFound) => Err(error),
        _ => Ok(()),
    }
}

/// Moves a segment's file into a backup directory. If that has no space for another name, the file gets the reserved one.
pub(crate) fn move_file(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    match disk.rename(from, to) {
        Err(error) if is_exhausted(&error) => {}
        moved => return moved,
    }

    let kept = to.with_added_extension(RESERVED);
    disk.rename(from, &kept)?;
    tracing::warn!(kept = %kept.display(), "the disk is full, so a segment is set aside with a suffix; rename it to read it");
    Ok(())
}

/// Removes the reserved files that are still empty. One that stays does no harm.
pub(crate) fn remove_reservations(disk: &dyn Disk, directory: &Path) {
    for entry in disk.read_dir(directory).unwrap_or_default() {
        let path = directory.join(&entry.name);
        if entry.name.ends_with(RESERVED) && disk.status(&path).is_ok_and(|status| status.size_bytes == 0) {
            drop(disk.remove_file(&path));
        }
    }
}
