//! The directory `set-aside` of a log directory: records that may have been acknowledged, and that no log has any more.
//! Ottla only adds to it. The operator reads what is there and removes it, and until then health and metrics count it.
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use env::Disk;
use env::disk::read_file;
use record::{Batches, TopicPartition};

use crate::layout;
use crate::log_dir::LogDir;
use crate::segment::{FileKind, parse_file_name};

/// The remedy that every message about records that were set aside names.
pub(crate) const REMEDY: &str =
    "read them with `ottla log dump`, produce again what is missing, then remove their directory";
/// A start names at most this many directories.
const NAMED_MAX: usize = 20;

/// How many directories are set aside. The number is kept in memory, so that no health check waits for a disk.
#[derive(Default)]
pub(crate) struct SetAsideCount(AtomicUsize);

impl SetAsideCount {
    pub fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub fn add_one(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts what earlier processes have set aside, and reminds the operator of it.
    pub fn load(&self, disk: &dyn Disk, log_dir: &Path) {
        let found = directories(disk, log_dir).unwrap_or_else(|error| {
            tracing::warn!(directory = %path(log_dir).display(), %error, "records that were set aside cannot be listed");
            Vec::new()
        });
        self.0.store(found.len(), Ordering::Relaxed);
        for directory in found.iter().take(NAMED_MAX) {
            tracing::error!(
                kept_in = %directory.display(), directories = found.len(),
                "records that may have been acknowledged are still set aside: {REMEDY}"
            );
        }
    }

    /// Notices what the operator has removed. After an error the number stays as it was.
    pub fn refresh(&self, disk: &dyn Disk, log_dir: &Path) {
        if let Ok(found) = directories(disk, log_dir) {
            self.0.store(found.len(), Ordering::Relaxed);
        }
    }
}

/// What health says about this log directory, if anything is set aside in it.
pub fn notice(log_dir: &LogDir) -> Option<String> {
    (log_dir.set_aside_count() > 0).then(|| {
        let path = path(log_dir.path());
        format!("records that may have been acknowledged are set aside in {}: {REMEDY}", path.display())
    })
}

fn path(log_dir: &Path) -> PathBuf {
    log_dir.join(layout::SET_ASIDE)
}

/// One directory for each time that records were set aside in this log directory. Waits for the disk.
pub fn directories(disk: &dyn Disk, log_dir: &Path) -> io::Result<Vec<PathBuf>> {
    let path = path(log_dir);
    let entries = match disk.read_dir(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        entries => entries?,
    };
    // File servers and backups make directories of their own.
    let is_of_log = |name: &str| name.rsplit_once('.').is_some_and(|(front, _)| front.contains('-'));
    let ours = entries.into_iter().filter(|entry| entry.is_dir && is_of_log(&entry.name));
    Ok(ours.map(|entry| path.join(entry.name)).collect())
}

/// Every whole batch of a partition that is set aside in this log directory, for checks of what was kept. Reads all of
/// them into memory, and waits for the disk.
pub fn batches(disk: &dyn Disk, log_dir: &Path, partition: &TopicPartition) -> io::Result<Vec<Vec<u8>>> {
    let prefix = layout::log_dir_prefix(partition);
    let is_of_partition = |directory: &PathBuf| {
        let rest = directory.file_name().and_then(|name| name.to_str()?.strip_prefix(&prefix));
        // The prefix may also be the beginning of another topic's name, whose partition then follows.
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
