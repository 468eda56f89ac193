//! The `applied-metadata` file of a log directory: lines of text, and then their checksum. With it a broker notices that the
//! cluster's metadata is older than its logs. What the lines mean is up to the caller.
//!
//! A full disk cannot replace the file. The new version then goes after the first one, into preallocated blocks.
use std::io::{self, ErrorKind, IoSlice};
use std::path::Path;

use crc_fast::{CrcAlgorithm, checksum};
use env::disk::{is_exhausted, read_file, replace_file};
use env::{Disk, OpenOptions};

use crate::{LogDir, log_dir_layout};

/// This is enough for two million topics with configs of their own.
const FILE_BYTES_MAX: u64 = 256 << 20;
/// On a full disk the text may grow by this much, which is a line for each of 100 topics.
const GROWTH_BYTES: usize = 12 << 10;

impl LogDir {
    /// Returns the lines without the checksum (blocking).
    pub fn read_applied_metadata(&self) -> io::Result<String> {
        let path = self.path().join(log_dir_layout::APPLIED_METADATA);
        let bytes = read_file(&*self.shared().env.disk, &path, FILE_BYTES_MAX)?;
        let text = String::from_utf8_lossy(&bytes);

        let (first, rest) = split_version(&text).ok_or(ErrorKind::InvalidData)?;
        Ok(split_version(rest).map_or(first, |(second, _)| second).to_owned())
    }

    /// Replaces the file (blocking). Returns false if the directory is closed or offline.
    pub fn write_applied_metadata(&self, lines: &str) -> io::Result<bool> {
        assert!(lines.ends_with('\n'), "the checksum has a line of its own");
        if !self.shared().takes_appends() {
            return Ok(false);
        }

        let path = self.path().join(log_dir_layout::APPLIED_METADATA);
        let disk = &*self.shared().env.disk;
        let version = with_checksum(lines);
        match replace_file(disk, &path, version.as_bytes()) {
            Ok(()) => {
                // Without the reserve, a write on a full disk fails and is retried.
                let reserve = 0..(2 * version.len() + GROWTH_BYTES) as u64;
                drop(disk.open(&path, OpenOptions::WRITE).and_then(|file| file.preallocate(reserve)));
            }
            Err(error) if is_exhausted(&error) => write_second_version(disk, &path, &version).map_err(|_| error)?,
            Err(error) => return Err(error),
        }
        Ok(true)
    }
}

fn write_second_version(disk: &dyn Disk, path: &Path, version: &str) -> io::Result<()> {
    let bytes = read_file(disk, path, FILE_BYTES_MAX)?;
    let text = String::from_utf8_lossy(&bytes);
    let position = text.len() - split_version(&text).ok_or(ErrorKind::InvalidData)?.1.len();

    let file = disk.open(path, OpenOptions::WRITE)?;
    file.write_all_at(&[IoSlice::new(version.as_bytes())], position as u64)?;
    file.sync_data()
}

/// Splits the text into the lines of its first version, if that is intact, and what follows their checksum.
fn split_version(text: &str) -> Option<(&str, &str)> {
    let is_checksum = |line: &str| u32::from_str_radix(line.trim_end(), 16).is_ok();
    let lines = &text[..text.split_inclusive('\n').take_while(|line| !is_checksum(line)).map(str::len).sum()];
    (!lines.is_empty()).then_some((lines, text.strip_prefix(&with_checksum(lines))?))
}

fn with_checksum(lines: &str) -> String {
    format!("{lines}{:08x}\n", checksum(CrcAlgorithm::Crc32Iscsi, lines.as_bytes()))
}
