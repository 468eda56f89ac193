//! The file `last-commit`, with the number of a durable journal commit that has records. An older copy of the journal
//! looks whole, but ends before that commit. The file is never synced: it may lag, but it is never ahead.
use std::io::{self, ErrorKind, IoSlice};
use std::path::Path;

use env::{Disk, OpenOptions};

use crate::log_dir_layout::LAST_COMMIT;

const FILE_BYTES: u64 = 12;

/// Returns 0, which no commit has, if the file is missing or damaged.
pub(crate) fn read(disk: &dyn Disk, root: &Path) -> u64 {
    let bytes = env::disk::read_file(disk, &root.join(LAST_COMMIT), FILE_BYTES).unwrap_or_default();
    let number = bytes.first_chunk().map_or(0, |number| u64::from_be_bytes(*number));
    if bytes == encode(number) { number } else { 0 }
}

pub(crate) fn write(disk: &dyn Disk, root: &Path, number: u64) -> io::Result<()> {
    let path = root.join(LAST_COMMIT);
    let file = match disk.open(&path, OpenOptions::WRITE) {
        Err(error) if error.kind() == ErrorKind::NotFound => disk.open(&path, OpenOptions::CREATE_NEW)?,
        opened => opened?,
    };
    file.write_all_at(&[IoSlice::new(&encode(number))], 0)
}

/// A new journal counts its commits from 1 again. The caller syncs the directory.
pub(crate) fn remove(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    if read(disk, root) == 0 { Ok(()) } else { disk.remove_file(&root.join(LAST_COMMIT)) }
}

fn encode(number: u64) -> Vec<u8> {
    let number = number.to_be_bytes();
    [&number[..], &record::crc32c(&number).to_be_bytes()].concat()
}
