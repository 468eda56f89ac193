//! The ways in which an operator or a disk ruins the files of one replica.
use std::io::IoSlice;
use std::path::{Path, PathBuf};

use env::sim::disk::Fault;
use env::sim::{Disk, SeededRng};
use env::{Disk as _, OpenOptions};

use super::record_census::{intact_batches, read, segments};

/// The position of the length in a batch, and of the first byte that its checksum covers.
const LENGTH_POSITION: u64 = 8;
const CHECKED_POSITION: u64 = 21;

#[derive(Clone, Debug)]
pub enum FileDamage {
    /// The read errors end when the broker's process does.
    BadSector {
        path: PathBuf,
        position: u64,
    },
    DeletedDirectory(PathBuf),
    DeletedFile(PathBuf),
    FlippedBit {
        path: PathBuf,
        position: u64,
    },
    Truncated {
        path: PathBuf,
        size_bytes: u64,
    },
    Zeroed {
        path: PathBuf,
        position: u64,
        size_bytes: u64,
    },
}

/// Where an intact batch is on a disk.
pub struct StoredBatch {
    pub base_offset: i64,
    pub path: PathBuf,
    position: u64,
    size_bytes: u64,
}

impl FileDamage {
    /// Draws damage that destroys at least this batch. Only a stopped broker's files are overwritten, since a running
    /// one trusts what it has written to the page cache.
    pub fn draw(batch: &StoredBatch, is_stopped: bool, chance: &mut SeededRng) -> Self {
        let StoredBatch { position, size_bytes, .. } = *batch;
        let path = batch.path.clone();
        match chance.index(8) {
            0 => Self::DeletedDirectory(path.parent().expect("a segment is in a directory").to_owned()),
            1 | 2 => Self::DeletedFile(path),
            3 => Self::Truncated { path, size_bytes: position },
            4 => Self::Truncated { path, size_bytes: position + chance.in_range(1..size_bytes) },
            5 if is_stopped => Self::Zeroed { path, position, size_bytes },
            6 => Self::FlippedBit { path, position: position + LENGTH_POSITION + chance.in_range(0..4) },
            _ => Self::flipped_bit(batch, chance),
        }
    }

    pub fn flipped_bit(batch: &StoredBatch, chance: &mut SeededRng) -> Self {
        let position = batch.position + chance.in_range(CHECKED_POSITION..batch.size_bytes);
        Self::FlippedBit { path: batch.path.clone(), position }
    }

    pub fn bad_sector(batch: &StoredBatch, chance: &mut SeededRng) -> Self {
        Self::BadSector { path: batch.path.clone(), position: batch.position + chance.in_range(0..batch.size_bytes) }
    }

    /// The damage is durable, so that no power loss undoes it.
    pub fn apply(&self, disk: &Disk) -> std::io::Result<()> {
        let sync_parent = |path: &Path| disk.sync_dir(path.parent().expect("the root is not damaged"));
        match self {
            Self::BadSector { path, position } => {
                disk.open(path, OpenOptions::WRITE)?.sync_data()?;
                disk.inject(Fault::bad_sector(*position).on_path(&path.to_string_lossy()));
                disk.evict(path);
                Ok(())
            }
            Self::DeletedDirectory(path) => env::disk::remove_dir_all(disk, path).and_then(|()| sync_parent(path)),
            Self::DeletedFile(path) => disk.remove_file(path).and_then(|()| sync_parent(path)),
            Self::FlippedBit { path, position } => {
                // Only pages that have been written back can rot.
                disk.open(path, OpenOptions::WRITE)?.sync_data()?;
                disk.rot(path, *position, 1);
                disk.evict(path);
                Ok(())
            }
            Self::Truncated { path, size_bytes } => {
                let file = disk.open(path, OpenOptions::WRITE)?;
                file.set_len(*size_bytes)?;
                file.sync_data()
            }
            Self::Zeroed { path, position, size_bytes } => {
                let file = disk.open(path, OpenOptions::WRITE)?;
                file.write_all_at(&[IoSlice::new(&vec![0; *size_bytes as usize])], *position)?;
                file.sync_data()
            }
        }
    }

    pub fn name(&self) -> &'static str {
        match self {
            Self::BadSector { .. } => "a sector goes bad",
            Self::DeletedDirectory(_) => "a directory is deleted",
            Self::DeletedFile(_) => "a file is deleted",
            Self::FlippedBit { .. } => "a bit flips",
            Self::Truncated { .. } => "a file is truncated",
            Self::Zeroed { .. } => "a batch is overwritten",
        }
    }
}

/// Lists the intact batches in a replica's directory, oldest first.
pub fn stored_batches(disk: &Disk, directory: &Path) -> Vec<StoredBatch> {
    let disk = disk.fork();
    let mut stored = Vec::new();
    for path in segments(&disk, directory) {
        stored.extend(intact_batches(&read(&disk, &path)).iter().map(|(position, batch)| StoredBatch {
            base_offset: batch.base_offset().value(),
            path: path.clone(),
            position: *position as u64,
            size_bytes: batch.size_bytes() as u64,
        }));
    }
    stored
}
