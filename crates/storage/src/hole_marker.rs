//! The file `may-have-holes` in a log's directory. A batch has its position before it is written, so it may have to go
//! beyond the end of a file that has lost its content. The file then has the right size again. If the process crashes
//! before the faulty range is durable, only this marker tells the next start to read the segment.
use std::io::{self, ErrorKind};
use std::path::Path;

use env::{Disk, OpenOptions};

use crate::log_dir_layout::MAY_HAVE_HOLES;

/// Creates the marker durably. It must precede the write that leaves a hole.
pub(crate) fn create(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    match disk.open(&directory.join(MAY_HAVE_HOLES), OpenOptions::CREATE_NEW) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => disk.sync_dir(directory),
    }
}

pub(crate) fn exists(disk: &dyn Disk, directory: &Path) -> bool {
    disk.status(&directory.join(MAY_HAVE_HOLES)).is_ok()
}

pub(crate) fn remove(disk: &dyn Disk, directory: &Path) {
    // A marker that stays costs only another scan.
    let _ = disk.remove_file(&directory.join(MAY_HAVE_HOLES));
}
