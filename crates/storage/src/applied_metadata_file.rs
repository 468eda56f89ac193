//! The `applied-metadata` file of a log directory: lines of text, and then their checksum. With it a broker notices that the
//! cluster's metadata is older than its logs. What the lines mean is up to the caller.
use std::io::{self, ErrorKind};

use crc_fast::{CrcAlgorithm, checksum};
use env::disk::{read_file, replace_file};

use crate::{LogDir, log_dir_layout};

/// This is enough for two million topics with configs of their own.
const FILE_BYTES_MAX: u64 = 256 << 20;

impl LogDir {
    /// Returns the lines without the checksum (blocking).
    pub fn read_applied_metadata(&self) -> io::Result<String> {
        let path = self.path().join(log_dir_layout::APPLIED_METADATA);
        let bytes = read_file(&*self.shared().env.disk, &path, FILE_BYTES_MAX)?;
        let text = String::from_utf8_lossy(&bytes);

        let lines = &text[..text.trim_end().rfind('\n').map_or(0, |last| last + 1)];
        if with_checksum(lines) == text { Ok(lines.to_owned()) } else { Err(ErrorKind::InvalidData.into()) }
    }

    /// Replaces the file (blocking). Returns false if the directory is closed or offline.
    pub fn write_applied_metadata(&self, lines: &str) -> io::Result<bool> {
        assert!(lines.ends_with('\n'), "the checksum has a line of its own");
        if !self.shared().takes_appends() {
            return Ok(false);
        }

        let path = self.path().join(log_dir_layout::APPLIED_METADATA);
        replace_file(&*self.shared().env.disk, &path, with_checksum(lines).as_bytes()).map(|()| true)
    }
}

fn with_checksum(lines: &str) -> String {
    format!("{lines}{:08x}\n", checksum(CrcAlgorithm::Crc32Iscsi, lines.as_bytes()))
}
