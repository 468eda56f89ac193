//! The first step of recovery: reads the checkpoints and opens the journal files.
use std::io::{ErrorKind, IoSlice};
use std::path::Path;
use std::sync::Arc;

use env::{Disk, File, OpenOptions};

use super::error::CHECKPOINT_REMEDY;
use super::{OpenError, io_error};
use crate::checkpoint::{self, CheckpointEntry, CheckpointHeader};
use crate::journal::BLOCK;
use crate::journal::writer::{JournalFile, journal_file_path, parse_journal_file_name};
use crate::log_dir_layout;

/// Both checkpoint files, and the content of the newest valid one.
pub(super) struct LoadedCheckpoints {
    pub files: [Arc<dyn File>; 2],
    pub starts: [u64; 2],
    pub newest: usize,
    pub header: CheckpointHeader,
    pub entries: Vec<CheckpointEntry>,
}

/// Opens a checkpoint file and reads all of it.
pub(crate) fn read_checkpoint(
    disk: &dyn Disk,
    path: &Path,
    options: OpenOptions,
) -> std::io::Result<(Arc<dyn File>, Vec<u8>)> {
    let file = disk.open(path, options)?;
    let len = file.len()?.min(checkpoint::FILE_BYTES_MAX);
    let mut bytes = vec![0; len as usize];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    Ok((file, bytes))
}

/// Removes a checkpoint with a bad sector, provided that the other one is valid. Returns whether it has.
fn remove_if_unreadable(disk: &dyn Disk, directory: &Path, name: &str, other: &str) -> bool {
    let read = |name: &str| read_checkpoint(disk, &directory.join(name), OpenOptions::READ);
    read(name).is_err_and(|error| crate::segment::is_unreadable(&error))
        && read(other).is_ok_and(|(_, bytes)| checkpoint::verify(&bytes).is_ok())
        && disk.remove_file(&directory.join(name)).is_ok()
}

/// Checkpoints hold all producers, so only one file is in memory at a time, and only one is decoded.
pub(super) fn read_checkpoints(
    disk: &dyn Disk,
    path: &Path,
    producer_bytes_max: usize,
) -> Result<LoadedCheckpoints, OpenError> {
    let mut files: Vec<Arc<dyn File>> = Vec::new();
    let mut found = Vec::new();
    let is_there = |name: &str, is_made: bool| {
        let path = path.join(name);
        match read_checkpoint(disk, &path, OpenOptions::WRITE) {
            Err(error) if error.kind() == ErrorKind::NotFound && !is_made => Ok(None),
            other => other.map(Some).map_err(|error| io_error(&path, &error)),
        }
    };
    // A missing checkpoint file is recreated empty, and so invalid, provided that the other one exists.
    for (name, other) in log_dir_layout::CHECKPOINTS.into_iter().zip(log_dir_layout::CHECKPOINTS.into_iter().rev()) {
        let found_file = match is_there(name, false) {
            Err(_) if remove_if_unreadable(disk, path, name, other) => None,
            found => found?,
        };
        let (file, bytes) = match found_file {
            Some(found) => found,
            None => {
                let has_other = is_there(other, false)?.is_some();
                let path = path.join(name);
                if !has_other {
                    let error = format!("not found, and neither is {other}. {CHECKPOINT_REMEDY}");
                    return Err(OpenError::Io { path: path.display().to_string(), error });
                }
                let made = disk.open(&path, OpenOptions::CREATE_NEW);
                (made.map_err(|error| io_error(&path, &error))?, Vec::new())
            }
        };
        files.push(file);
        found.push(checkpoint::verify(&bytes).map(|(header, _)| header));
    }

    let (newest, content, (header, entries)) = loop {
        let sequence = |index: usize| found[index].as_ref().map(|header| header.sequence).ok();
        let newest = usize::from(sequence(1) > sequence(0));
        if let [Err(first), Err(second)] = &found[..] {
            let reasons = [first.to_string(), second.to_string()];
            return Err(OpenError::Checkpoints { directory: path.display().to_string(), reasons });
        }

        let (_, content) = is_there(log_dir_layout::CHECKPOINTS[newest], true)?.expect("a missing file is an error");
        match checkpoint::decode_within(&content, producer_bytes_max) {
            Ok(decoded) => break (newest, content, decoded),
            Err(error) => found[newest] = Err(error),
        }
    };
    let starts = [&found[0], &found[1]].map(|found| found.as_ref().map_or(0, |header| header.journal_start.number));

    // The newest checkpoint may be only in the page cache, so it is rewritten and synced before recovery relies on it.
    let io = |error: std::io::Error| io_error(&path.join(log_dir_layout::CHECKPOINTS[newest]), &error);
    files[newest].write_all_at(&[IoSlice::new(&content)], 0).map_err(io)?;
    files[newest].sync_data().map_err(io)?;
    let files = files.try_into().unwrap_or_else(|_| unreachable!("two were opened"));
    Ok(LoadedCheckpoints { files, starts, newest, header, entries })
}

pub(crate) fn open_journal(disk: &dyn Disk, path: &Path, options: OpenOptions) -> Result<Vec<JournalFile>, OpenError> {
    let directory = path.join(log_dir_layout::JOURNAL);
    let mut journal_files = Vec::new();
    for entry in disk.read_dir(&directory).map_err(|error| io_error(&directory, &error))? {
        let Some(number) = parse_journal_file_name(&entry.name).filter(|_| !entry.is_dir) else { continue };
        let path = journal_file_path(&directory, number);
        let opened = disk.open(&path, options);
        let file = opened.map_err(|error| io_error(&path, &error))?;
        let len = file.len().map_err(|error| io_error(&path, &error))?;
        journal_files.push(JournalFile { number, file, size_bytes: len / BLOCK as u64 * BLOCK as u64 });
    }
    Ok(journal_files)
}
