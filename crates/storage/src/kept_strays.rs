//! The `kept-strays` file of a log directory: the ids of the stray logs that only the operator may delete. The metadata
//! that shows why a log must be kept can change later, so the decision has to outlast a restart.
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};

use env::OpenOptions;
use env::disk::{is_exhausted, read_file, replace_file};

use crate::{LogDir, log_dir_layout};

const FILE_BYTES_MAX: u64 = 32 << 20;

impl LogDir {
    /// Reads the log ids (blocking). A missing file is an empty list.
    pub fn read_kept_strays(&self) -> io::Result<BTreeSet<u64>> {
        let path = self.path().join(log_dir_layout::KEPT_STRAYS);
        let bytes = match read_file(&*self.shared().env.disk, &path, FILE_BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            bytes => bytes?,
        };
        let parse = |line| u64::from_str_radix(line, 16).map_err(|error| io::Error::new(ErrorKind::InvalidData, error));
        String::from_utf8_lossy(&bytes).lines().map(parse).collect()
    }

    /// Replaces the log ids (blocking). An empty list removes the file.
    pub fn write_kept_strays(&self, log_ids: &BTreeSet<u64>) -> io::Result<()> {
        let (disk, path) = (&*self.shared().env.disk, self.path().join(log_dir_layout::KEPT_STRAYS));
        if log_ids.is_empty() {
            return disk.remove_file(&path);
        }
        let lines: Vec<String> = log_ids.iter().map(|id| format!("{id:x}\n")).collect();
        match replace_file(disk, &path, lines.concat().as_bytes()) {
            Err(error) if is_exhausted(&error) => self.keep_all_strays().map_err(|_| error),
            replaced => replaced,
        }
    }

    /// Makes the file unreadable by a zero byte at its end, which needs no space. The next start then keeps all strays.
    fn keep_all_strays(&self) -> io::Result<()> {
        let disk = &*self.shared().env.disk;
        let path = self.path().join(log_dir_layout::KEPT_STRAYS);
        if disk.real_path(&path).is_err_and(|error| error.kind() == ErrorKind::NotFound) {
            disk.rename(&self.path().join(log_dir_layout::JOURNAL).join(log_dir_layout::SPARE_MARKER), &path)?;
        }

        let file = disk.open(&path, OpenOptions::WRITE)?;
        file.set_len(file.len()? + 1)?;
        file.sync_data()?;
        disk.sync_dir(self.path())
    }
}
