//! Reads the directory of a pre-KRaft (format 1) metadata log: the snapshot and the Raft log entries that follow it.
//! Unacknowledged entries may be missing at the end; anything else that is missing is an error.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use env::collections::ColdSort;
use env::{Disk, File, OpenOptions};

use crate::log_entries::{Entry, Inspected, LogId, Snapshot};
use crate::log_file_format::{
    BLOCK, CommitHeader, FileHeader, GROUP_BYTES_MAX, GROUP_HEADER_BYTES, Invalid, term_of_vote,
};
use crate::snapshot_reader;

const VOTE: &str = "vote";
/// The size of each read when a file is scanned.
const READ_BYTES: u64 = 1 << 16;

/// Why the old metadata log cannot be read. The `Display` text is meant for the administrator.
#[derive(Debug)]
pub enum OpenError {
    /// Acknowledged data is missing or corrupt.
    Damaged {
        path: PathBuf,
        what: String,
    },
    Io {
        path: PathBuf,
        error: io::Error,
    },
    Newer {
        path: PathBuf,
        version: u16,
    },
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Damaged { path, what } => write!(
                f,
                "the cluster's metadata log is damaged: {}: {what}. Nothing was changed; restore the directory from a copy.",
                path.display()
            ),
            OpenError::Io { path, error } => write!(f, "cannot use the metadata log {}: {error}", path.display()),
            OpenError::Newer { path, version } => {
                write!(f, "{} has format {version} of a newer Ottla: start the newer one", path.display())
            }
        }
    }
}

impl std::error::Error for OpenError {}

/// The end of the valid part of the log, as far as it has been scanned.
#[derive(Debug, Default)]
struct LogEnd {
    last: LogId,
    group: u64,
    chain: u32,
    /// The byte position in the current file just after the last valid commit group.
    position: u64,
    /// Whether an incomplete, unacknowledged write follows `position`.
    is_torn: bool,
}

/// The name of the log file with this sequence number, such as `0000000001.log`.
fn file_name(number: u64) -> String {
    format!("{number:010}.log")
}

fn parse_file_name(name: &str) -> Option<u64> {
    let number = name.strip_suffix(".log")?.parse().ok()?;
    (file_name(number) == name).then_some(number)
}

/// Reads the metadata log in `directory` without modifying anything.
pub fn inspect(disk: &dyn Disk, directory: &Path) -> Result<Inspected, OpenError> {
    let in_directory = |error| OpenError::Io { path: directory.to_owned(), error };
    let names: Vec<String> = disk.read_dir(directory).map_err(in_directory)?.into_iter().map(|e| e.name).collect();
    let term = read_term(disk, &directory.join(VOTE))?;
    let newest = names.iter().filter_map(|name| snapshot_reader::parse_file_name(name)).max_by_key(|last| last.index);
    let snapshot = newest.map(|last| read_snapshot(disk, directory, last)).transpose()?;
    let base = snapshot.as_ref().map(|snapshot| snapshot.last).unwrap_or_default();

    let mut numbers: Vec<u64> = names.iter().filter_map(|name| parse_file_name(name)).collect();
    numbers.cold_sort();
    let mut opened = Vec::new();
    for (place, &number) in numbers.iter().enumerate() {
        let is_last = place + 1 == numbers.len();
        opened.extend(OpenFile::open(disk, directory.join(file_name(number)), number, is_last)?);
    }
    // Start at the last file that begins at or before the snapshot's end. The snapshot covers all earlier files.
    let from = opened.iter().rposition(|file| file.header.previous.index <= base.index);
    let Some(from) = from else {
        return match opened.first() {
            None if term.is_none() && snapshot.is_none() => {
                Ok(Inspected { term: None, snapshot, entries: Vec::new(), is_torn: false })
            }
            None => Err(damaged(directory, "the files of the log are missing".into())),
            Some(first) => Err(damaged(
                directory,
                format!("the entries {} to {} are missing", base.index + 1, first.header.previous.index),
            )),
        };
    };
    opened.drain(..from);

    let mut scan = LogScan::default();
    for (place, file) in opened.iter().enumerate() {
        scan.file(file, place == 0, opened.get(place + 1))?;
    }
    if term.is_none() && (scan.end.last.index > 0 || snapshot.is_some()) {
        return Err(damaged(&directory.join(VOTE), "it is missing".into()));
    }
    if scan.end.last.index < base.index {
        let what = format!("it ends at entry {}, before the snapshot at {}", scan.end.last.index, base.index);
        return Err(damaged(directory, what));
    }
    let at_base = scan.entries.iter().find(|entry| entry.id.index == base.index).map(|entry| entry.id);
    if at_base
        .or_else(|| opened.first().map(|file| file.header.previous))
        .is_some_and(|id| id.index == base.index && id != base)
    {
        return Err(damaged(directory, format!("log and snapshot disagree about the term of entry {}", base.index)));
    }
    scan.entries.retain(|entry| entry.id.index > base.index);
    let mut last = base;
    for entry in &scan.entries {
        if entry.id.term < last.term {
            let LogId { term, index } = entry.id;
            return Err(damaged(
                directory,
                format!("entry {index} has term {term}, and follows one of term {}", last.term),
            ));
        }
        last = entry.id;
    }
    Ok(Inspected { term, snapshot, entries: scan.entries, is_torn: scan.end.is_torn })
}

fn damaged(path: &Path, what: String) -> OpenError {
    OpenError::Damaged { path: path.to_owned(), what }
}

fn read_term(disk: &dyn Disk, path: &Path) -> Result<Option<u64>, OpenError> {
    let bytes = match env::disk::read_file(disk, path, BLOCK) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(OpenError::Io { path: path.to_owned(), error }),
    };
    match term_of_vote(&bytes) {
        Ok(term) => Ok(Some(term)),
        Err(Invalid::Newer(version)) => Err(OpenError::Newer { path: path.to_owned(), version }),
        Err(Invalid::Unrecognized) => Err(damaged(path, "its checksum is wrong".into())),
    }
}

fn read_snapshot(disk: &dyn Disk, directory: &Path, last: LogId) -> Result<Snapshot, OpenError> {
    let path = directory.join(snapshot_reader::file_name(last));
    snapshot_reader::read(disk, &path, last).map_err(|error| match error {
        snapshot_reader::ReadError::Damaged(what) => damaged(&path, what.into()),
        snapshot_reader::ReadError::Io(error) => OpenError::Io { path, error },
        snapshot_reader::ReadError::Newer(version) => OpenError::Newer { path, version },
    })
}

/// An open log file whose header is valid.
struct OpenFile {
    path: PathBuf,
    file: Arc<dyn File>,
    bytes: u64,
    header: FileHeader,
}

impl OpenFile {
    /// Returns `None` for a last file whose creation was interrupted: it has no valid header and no content.
    fn open(disk: &dyn Disk, path: PathBuf, number: u64, is_last: bool) -> Result<Option<OpenFile>, OpenError> {
        let io_error = |error| OpenError::Io { path: path.clone(), error };
        let file = disk.open(&path, OpenOptions::READ).map_err(io_error)?;
        let bytes = file.len().map_err(io_error)?;
        let mut block = vec![0; BLOCK as usize];
        let read = file.read_at(&mut block, 0).map_err(io_error)?;
        match FileHeader::decode(&block[..read]) {
            Ok(header) if header.number == number => Ok(Some(OpenFile { path, file, bytes, header })),
            Ok(header) => Err(damaged(&path, format!("its header is that of file {}", header.number))),
            Err(Invalid::Newer(version)) => Err(OpenError::Newer { path, version }),
            Err(Invalid::Unrecognized) => {
                let blank = OpenFile { path, file, bytes, header: FileHeader::default() };
                match is_last && blank.is_zero_from(BLOCK)? {
                    true => Ok(None),
                    false => Err(damaged(&blank.path, "its header is damaged".into())),
                }
            }
        }
    }

    /// Whether the file contains only zeros from position `at` on.
    fn is_zero_from(&self, mut at: u64) -> Result<bool, OpenError> {
        while at < self.bytes {
            let bytes = self.read(at, READ_BYTES)?;
            if bytes.is_empty() || bytes.iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
            at += bytes.len() as u64;
        }
        Ok(true)
    }

    fn read(&self, at: u64, bytes: u64) -> Result<Bytes, OpenError> {
        let mut buffer = vec![0; bytes.min(self.bytes.saturating_sub(at)) as usize];
        let read = self.file.read_at(&mut buffer, at);
        // A failed read is an error and not the end of the log, because the unreadable data may have been acknowledged.
        let read = read.map_err(|error| OpenError::Io { path: self.path.clone(), error })?;
        buffer.truncate(read);
        Ok(buffer.into())
    }

    /// The commit header at position `at`, if there is a valid one that belongs to this file.
    fn header_at(&self, at: u64) -> Result<Option<CommitHeader>, OpenError> {
        match CommitHeader::decode(&self.read(at, GROUP_HEADER_BYTES as u64)?) {
            Ok(header) if header.run == self.header.run => Ok(Some(header)),
            Ok(_) | Err(Invalid::Unrecognized) => Ok(None),
            Err(Invalid::Newer(version)) => Err(OpenError::Newer { path: self.path.clone(), version }),
        }
    }

    /// Whether a commit header at or after `at` proves that the commit group with the number `group` was synced.
    fn has_later_group(&self, at: u64, group: u64) -> Result<bool, OpenError> {
        for at in (at..self.bytes).step_by(BLOCK as usize) {
            if self.header_at(at)?.is_some_and(|header| header.number > group || header.durable >= group) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Collects the Raft log entries by following the checksum chain from commit to commit through the log files.
#[derive(Default)]
struct LogScan {
    entries: Vec<Entry>,
    end: LogEnd,
}

impl LogScan {
    fn file(&mut self, file: &OpenFile, is_first: bool, next: Option<&OpenFile>) -> Result<(), OpenError> {
        if is_first {
            self.end.last = file.header.previous;
            self.end.group = file.header.previous_group;
            self.end.chain = file.header.previous_chain;
        }
        self.groups(file, next.is_some())?;
        if let Some(next) = next {
            let named = (next.header.previous_group, next.header.previous_chain, next.header.previous);
            if named != (self.end.group, self.end.chain, self.end.last) || next.header.number != file.header.number + 1
            {
                let what = format!(
                    "it ends at entry {}, and {} begins after another one",
                    self.end.last.index,
                    next.path.display()
                );
                return Err(damaged(&file.path, what));
            }
        }
        Ok(())
    }

    /// Reads the valid commit groups of one file. Anything after the last of them was never acknowledged.
    fn groups(&mut self, file: &OpenFile, has_next: bool) -> Result<(), OpenError> {
        self.end.position = BLOCK;
        self.end.is_torn = false;
        while self.end.position < file.bytes {
            let at = self.end.position;
            let Some((header, entries)) = self.next_group(file, at)? else {
                // Only the last file is searched for later commits. The caller checks the end of any other file against
                // the next file's header, which names the last commit group before it.
                if !has_next && file.has_later_group(at, self.end.group + 1)? {
                    let what = format!("the commit at byte {at} is damaged, and later ones are intact");
                    return Err(damaged(&file.path, what));
                }
                self.end.is_torn = !file.is_zero_from(at)?;
                break;
            };
            if header.is_last_of_file {
                if !has_next {
                    return Err(damaged(&file.path, "the file after it is missing".into()));
                }
                return Ok(());
            }
            self.end.group = header.number;
            self.end.chain = header.chain;
            self.end.position = at + header.total_bytes();
            if let Some(last) = entries.last() {
                self.end.last = last.id;
            }
            self.entries.extend(entries);
        }
        if has_next { Ok(()) } else { self.check_length(file) }
    }

    /// Checks that the last file was not truncated: a block of zeros must follow its last commit group.
    fn check_length(&self, file: &OpenFile) -> Result<(), OpenError> {
        if !file.header.has_spare {
            return Ok(());
        }
        let at = self.end.position;
        let torn_bytes = file.header_at(at)?.map_or(0, |header| header.total_bytes());
        if file.bytes >= at.saturating_add(torn_bytes).saturating_add(BLOCK) {
            return Ok(());
        }
        Err(damaged(
            &file.path,
            format!("it has {} bytes and was longer: acknowledged entries may have been truncated", file.bytes),
        ))
    }

    fn next_group(&self, file: &OpenFile, at: u64) -> Result<Option<(CommitHeader, Vec<Entry>)>, OpenError> {
        let Some(header) = file.header_at(at)? else { return Ok(None) };
        let fits = header.previous_chain == self.end.chain
            && header.number == self.end.group + 1
            && header.first_index == self.end.last.index + 1
            && header.body_bytes as usize <= GROUP_BYTES_MAX;
        if !fits {
            return Ok(None);
        }
        let bytes = file.read(at, header.total_bytes())?;
        let body = GROUP_HEADER_BYTES..GROUP_HEADER_BYTES + header.body_bytes as usize;
        if bytes.len() < body.end {
            return Ok(None);
        }
        let entries = header.entries(&bytes.slice(body));
        Ok(entries.map(|entries| (header, entries)))
    }
}
