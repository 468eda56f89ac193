//! The capacity of a simulated disk. It is one file system, unless a test mounts others at some of its directories.
use std::path::{Path, PathBuf};

use crate::disk::Space;

/// The position of a volume among those of its disk.
pub type VolumeId = usize;
pub const ROOT_VOLUME: VolumeId = 0;

/// What another program takes as soon as it is free.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Exhausted {
    Both,
    Bytes,
    Inodes,
}

#[derive(Clone)]
pub struct Volume {
    mounted_at: PathBuf,
    pub total_bytes: u64,
    /// The space that the simulated files take.
    pub used_bytes: u64,
    /// The space that other programs take, with files that are not simulated.
    foreign_bytes: u64,
    pub exhausted: Option<Exhausted>,
}

#[derive(Clone)]
pub struct Volumes(pub Vec<Volume>);

impl Default for Volumes {
    fn default() -> Self {
        Self(vec![Volume {
            mounted_at: "/".into(),
            total_bytes: 1 << 40,
            used_bytes: 0,
            foreign_bytes: 0,
            exhausted: None,
        }])
    }
}

impl Volumes {
    /// Adds a volume, or changes the one that is mounted at this path.
    pub fn mount(&mut self, path: &Path, total_bytes: u64, foreign_bytes: u64) {
        match self.0.iter_mut().find(|volume| volume.mounted_at == path) {
            Some(volume) => (volume.total_bytes, volume.foreign_bytes) = (total_bytes, foreign_bytes),
            None => self.0.push(Volume {
                mounted_at: path.to_owned(),
                total_bytes,
                used_bytes: 0,
                foreign_bytes,
                exhausted: None,
            }),
        }
    }

    /// The volume that holds this path.
    pub fn of(&self, path: &Path) -> VolumeId {
        let holding = (1..self.0.len()).filter(|id| path.starts_with(&self.0[*id].mounted_at));
        holding.max_by_key(|id| self.0[*id].mounted_at.as_os_str().len()).unwrap_or(ROOT_VOLUME)
    }

    pub fn space(&self, id: VolumeId) -> Space {
        let Volume { total_bytes, used_bytes, foreign_bytes, exhausted, .. } = self.0[id];
        let free_bytes = match exhausted {
            Some(Exhausted::Both | Exhausted::Bytes) => 0,
            Some(Exhausted::Inodes) | None => total_bytes.saturating_sub(used_bytes + foreign_bytes),
        };
        Space { free_bytes, total_bytes, used_bytes: total_bytes - free_bytes, file_system_id: id as u64 + 1 }
    }

    pub fn lacks_inodes(&self, path: &Path) -> bool {
        matches!(self.0[self.of(path)].exhausted, Some(Exhausted::Both | Exhausted::Inodes))
    }

    /// Resizes every volume so that it has this much free space.
    pub fn set_free_bytes(&mut self, free: u64) {
        for volume in &mut self.0 {
            volume.total_bytes = volume.used_bytes + volume.foreign_bytes + free;
            volume.exhausted = None;
        }
    }
}
