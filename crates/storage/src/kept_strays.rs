//! The `kept-strays` file of a log directory: the ids of the stray logs that only the operator may delete. The metadata
//! that shows why a log must be kept can change later, so the decision has to outlast a restart.
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use env::OpenOptions;
use env::disk::{is_exhausted, read_file, replace_file};

use crate::{LogDir, log_dir_layout};

const FILE_BYTES_MAX: u64 = 32 << 20;
/// This precedes the id of a source of repairs. Earlier builds take it for the sign of the number.
const REPAIR_SOURCE: &str = "+";

/// The kept strays of a log directory, by log id.
pub type KeptStrays = BTreeMap<u64, KeptStray>;

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct KeptStray {
    /// Whether the log's leader epochs are known to be those of the partition's replicas, so that repairs may read it.
    pub is_repair_source: bool,
}

impl LogDir {
    /// Reads the list (blocking). A missing file is an empty list.
    pub fn read_kept_strays(&self) -> io::Result<KeptStrays> {
        let path = self.path().join(log_dir_layout::KEPT_STRAYS);
        let bytes = match read_file(&*self.shared().env.disk, &path, FILE_BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            bytes => bytes?,
        };
        let parse = |line: &str| match u64::from_str_radix(line, 16) {
            Ok(log_id) => Ok((log_id, KeptStray { is_repair_source: line.starts_with(REPAIR_SOURCE) })),
            Err(error) => Err(io::Error::new(ErrorKind::InvalidData, error)),
        };
        String::from_utf8_lossy(&bytes).lines().map(parse).collect()
    }

    /// Adds a log to the list in the background.
    pub fn add_kept_stray(&self, log_id: u64, stray: KeptStray) {
        let directory = self.clone();
        let add = move || {
            // An unreadable list keeps all strays.
            let Ok(mut kept) = directory.read_kept_strays() else { return };
            kept.insert(log_id, stray);
            if let Err(error) = directory.write_kept_strays(&kept) {
                tracing::error!(directory = %directory.path().display(), %error, "the file kept-strays cannot be written");
            }
        };
        drop(self.shared().read_later(add));
    }

    /// Replaces the list (blocking). An empty list removes the file.
    pub fn write_kept_strays(&self, kept: &KeptStrays) -> io::Result<()> {
        let (disk, path) = (&*self.shared().env.disk, self.path().join(log_dir_layout::KEPT_STRAYS));
        if kept.is_empty() {
            return disk.remove_file(&path);
        }

        let prefix = |stray: &KeptStray| if stray.is_repair_source { REPAIR_SOURCE } else { "" };
        let lines: Vec<String> = kept.iter().map(|(id, stray)| format!("{}{id:x}\n", prefix(stray))).collect();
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
