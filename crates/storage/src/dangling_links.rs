//! Creates the files and directories of logs, also where a symbolic link to nothing has their name. What the link led to
//! counts as missing. The link is renamed and kept, since it tells the operator where that was.
use std::io::{self, ErrorKind};
use std::path::Path;

use env::Disk;

/// Runs `create`, and again without the link if a dangling one is at `path`.
pub(crate) fn displace<T>(disk: &dyn Disk, path: &Path, create: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let leads_nowhere = || disk.real_path(path).is_err_and(|error| error.kind() == ErrorKind::NotFound);
    match create() {
        Err(error) if error.kind() == ErrorKind::AlreadyExists && leads_nowhere() => {}
        created => return created,
    }

    let kept = path.with_added_extension("dangling");
    match disk.rename(path, &kept) {
        Ok(()) => tracing::warn!(kept = %kept.display(), "a symbolic link whose target is missing was renamed"),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    create()
}

/// Creates a log's directory unless it exists. The caller must sync its parent.
pub(crate) fn create_log_directory(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match displace(disk, path, || disk.create_dir(path)) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        created => created,
    }
}
