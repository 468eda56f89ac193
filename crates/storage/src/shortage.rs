//! What a log directory has run out of when its writes wait and Produce requests are refused. Each has its own remedy.
use std::io::{self, ErrorKind};
use std::path::Path;

use env::Disk;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Shortage {
    Bytes,
    /// The process or the system has no file descriptor left. Nothing is wrong with the disk.
    Descriptors,
    Inodes,
    /// The disk quota of the user, the group or the project is used up.
    Quota,
}

impl Shortage {
    /// Classifies an error for which [`env::disk::is_exhausted`] holds. Bytes and inodes share ENOSPC: see `refine`.
    pub(crate) fn of(error: &io::Error) -> Self {
        match error.kind() {
            ErrorKind::QuotaExceeded => Self::Quota,
            _ if env::disk::is_out_of_descriptors(error) => Self::Descriptors,
            _ => Self::Bytes,
        }
    }

    /// Asks the file system whether an ENOSPC was for lack of inodes (blocking).
    pub(crate) fn refine(self, disk: &dyn Disk, path: &Path) -> Self {
        if self == Self::Bytes && disk.free_inodes(path) == Some(0) { Self::Inodes } else { self }
    }

    /// Says what has run out for the log directory at `path`, and the remedy.
    pub fn describe(self, path: impl std::fmt::Display) -> String {
        match self {
            Self::Bytes => format!("the disk of {path} is full: enlarge it, or lower the retention.ms of topics"),
            Self::Descriptors => format!(
                "no file in {path} can be opened, since the process has run out of file descriptors: raise its limit on \
                 open files (ulimit -n, LimitNOFILE)"
            ),
            Self::Inodes => format!(
                "the disk of {path} has no free inodes: remove other files from it, enlarge it, or raise segment.bytes"
            ),
            Self::Quota => {
                format!("the disk quota for {path} is used up: raise it, or lower the retention.ms of topics")
            }
        }
    }
}
