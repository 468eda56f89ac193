//! The file `searched-files` says which segment files a log had when it was searched for restored batches. The removal of
//! its directory keeps any that an operator has put back since, also after a crash. All of these calls block on the disk.
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

use env::Disk;
use env::disk::{read_file, replace_file};
use record::Offset;

use crate::log_dir_layout::SEARCHED_FILES;
use crate::segment::{FileKind, file_name, log_files, set_restored_file_aside};

/// The version of a segment without a faulty range. It lacks nothing, and the flusher may still write its last batches.
const ANY_VERSION: &str = "*";
/// It is enough for a million segments.
const SIZE_BYTES_MAX: u64 = 128 << 20;

/// Must precede the search. `files` says by its base offset and generation whether a file may have records that the log
/// lacks, since it has a faulty range or is none of the segments.
pub(crate) fn write(disk: &dyn Disk, directory: &Path, files: &BTreeMap<(Offset, u32), bool>) -> io::Result<()> {
    let line = |(&(base_offset, generation), &may_differ): (&(Offset, u32), &bool)| {
        let name = file_name(base_offset, generation, FileKind::Log);
        let version = if may_differ { version_of(disk, &directory.join(&name)) } else { ANY_VERSION.to_owned() };
        format!("{name} {version}\n")
    };
    replace_file(disk, &directory.join(SEARCHED_FILES), files.iter().map(line).collect::<String>().as_bytes())
}

/// A log that is served again gets newer files of its own. The sync of their names makes this removal durable.
pub(crate) fn remove(disk: &dyn Disk, directory: &Path) {
    let path = directory.join(SEARCHED_FILES);
    _ = disk.status(&path).and_then(|_| disk.remove_file(&path));
}

/// Moves the segment files that are new or have changed to `set-aside/`. After an error the directory must stay.
pub(crate) fn set_later_files_aside(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    let text = match read_file(disk, &directory.join(SEARCHED_FILES), SIZE_BYTES_MAX) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        bytes => String::from_utf8_lossy(&bytes?).into_owned(),
    };
    let mut versions = BTreeMap::new();
    versions.extend(text.lines().filter_map(|line| line.split_once(' ')));

    for (base_offset, generation) in log_files(disk, directory)? {
        let name = file_name(base_offset, generation, FileKind::Log);
        let path = directory.join(&name);
        let is_searched = versions.get(&*name).is_some_and(|it| *it == ANY_VERSION || *it == version_of(disk, &path));
        if !is_searched {
            set_restored_file_aside(disk, &path, base_offset)?;
        }
    }
    Ok(())
}

fn version_of(disk: &dyn Disk, path: &Path) -> String {
    let Ok(status) = disk.status(path) else { return "missing".to_owned() };
    format!("{}:{}:{}", status.size_bytes, status.id.unwrap_or(0), status.change_stamp)
}
