//! The first step of recovery: reads the checkpoints and opens the journal files.
use std::io::{ErrorKind, IoSlice};
use std::path::Path;
use std::sync::Arc;

use env::{Disk, File, OpenOptions};

use super::{OpenError, io_error};
use crate::checkpoint::{self, CheckpointEntry, CheckpointError, CheckpointHeader};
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

pub(super) fn read_checkpoints(disk: &dyn Disk, path: &Path) -> Result<LoadedCheckpoints, OpenError> {
    let mut files: Vec<Arc<dyn File>> = Vec::new();
    let mut contents = Vec::new();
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
        let (file, bytes) = match is_there(name, false)? {
            Some(found) => found,
            None => {
                is_there(other, true)?;
                let path = path.join(name);
                let made = disk.open(&path, OpenOptions::CREATE_NEW);
                (made.map_err(|error| io_error(&path, &error))?, Vec::new())
            }
        };
        files.push(file);
        found.push(checkpoint::decode(&bytes));
        contents.push(bytes);
    }
    let starts =
        [&found[0], &found[1]].map(|found| found.as_ref().map_or(0, |(header, _)| header.journal_start.number));
    let sequence = |found: &Result<(CheckpointHeader, Vec<CheckpointEntry>), CheckpointError>| {
        found.as_ref().map(|f| f.0.sequence).ok()
    };
    let newest = usize::from(sequence(&found[1]) > sequence(&found[0]));
    let second = found.pop().expect("two were read");
    let first = found.pop().expect("two were read");
    let reasons = [&first, &second].map(|found| found.as_ref().err().map_or(String::new(), ToString::to_string));
    let (header, entries) = [first, second]
        .into_iter()
        .nth(newest)
        .and_then(Result::ok)
        .ok_or_else(|| OpenError::Checkpoints { directory: path.display().to_string(), reasons })?;
    // The newest checkpoint may be only in the page cache, so it is rewritten and synced before recovery relies on it.
    let io = |error: std::io::Error| io_error(&path.join(log_dir_layout::CHECKPOINTS[newest]), &error);
    files[newest].write_all_at(&[IoSlice::new(&contents[newest])], 0).map_err(io)?;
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
