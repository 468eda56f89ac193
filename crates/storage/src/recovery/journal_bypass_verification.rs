//! Verifies during recovery that data written straight to segments matches the checksums in the journal.
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use env::disk::DirEntry;
use env::{Disk, OpenOptions};

use super::{OpenError, io_error};
use crate::journal::record::SegmentPosition;
use crate::journal::scan::{JournalScan, ScannedBody, ScannedRecord};
use crate::log_dir_layout;
use crate::segment::{FileKind, file_name};

/// Ends the journal before the first commit whose data was written straight to a segment and is torn there, unless that
/// commit is known to be durable. Returns the ids of the logs whose segment writes were discarded.
pub(crate) fn end_at_torn_direct_write(
    disk: &dyn Disk,
    root: &Path,
    scanned: &mut JournalScan,
) -> Result<BTreeSet<u64>, OpenError> {
    let mut torn = None;
    let mut directories = LogDirectories::new(disk, root);
    for record in scanned.records.iter().filter(|record| record.commit > scanned.durable_commit) {
        let ScannedBody::DirectWrite { place, size_bytes, crc, .. } = &record.body else { continue };
        if is_direct_write_torn(&mut directories, record.log_id, place, *size_bytes, *crc)? {
            torn = Some(record.commit);
            break;
        }
    }
    let Some(torn) = torn else { return Ok(BTreeSet::new()) };
    let kept = scanned.commits.partition_point(|commit| commit.number < torn);
    let discarded = scanned.end_before(kept);
    let is_direct_write = |record: &&ScannedRecord| matches!(record.body, ScannedBody::DirectWrite { .. });
    Ok(discarded.iter().filter(is_direct_write).map(|record| record.log_id).collect())
}

/// The file exists durably before a direct write, so no crash explains its absence: that is damage to one log, which must
/// not cost the others their commit. Only a file that begins with a torn write is removed, by an earlier recovery.
fn is_direct_write_torn(
    directories: &mut LogDirectories<'_>,
    log_id: u64,
    place: &SegmentPosition,
    size_bytes: u32,
    crc: u32,
) -> Result<bool, OpenError> {
    let Some(directory) = directories.of(log_id)? else { return Ok(false) };
    let path = directory.join(file_name(place.segment, 0, FileKind::Log));
    let file = match directories.disk.open(&path, OpenOptions::READ) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(place.position == 0),
        other => other.map_err(|error| io_error(&path, &error))?,
    };
    let len = file.len().map_err(|error| io_error(&path, &error))?;
    if len < u64::from(place.position) + u64::from(size_bytes) {
        return Ok(true);
    }
    let mut bytes = vec![0; size_bytes as usize];
    let read = file.read_at(&mut bytes, place.position.into()).map_err(|error| io_error(&path, &error))?;
    Ok(read < bytes.len() || record::crc32c(&bytes) != crc)
}

/// Finds the directories of logs by their ids. It lists the log directory at most once, since that may be large.
pub(super) struct LogDirectories<'a> {
    disk: &'a dyn Disk,
    root: &'a Path,
    names: Option<BTreeMap<u64, String>>,
}

impl<'a> LogDirectories<'a> {
    pub fn new(disk: &'a dyn Disk, root: &'a Path) -> Self {
        Self { disk, root, names: None }
    }

    pub fn of(&mut self, log_id: u64) -> Result<Option<PathBuf>, OpenError> {
        if self.names.is_none() {
            let entries = self.disk.read_dir(self.root).map_err(|error| io_error(self.root, &error))?;
            let with_id = |entry: DirEntry| Some((log_dir_layout::parse_log_dir(&entry.name)?, entry.name));
            // Of two names with the same id, the first one counts.
            self.names = Some(entries.into_iter().rev().filter_map(with_id).collect());
        }
        Ok(self.names.as_ref().and_then(|names| names.get(&log_id)).map(|name| self.root.join(name)))
    }
}
