//! Evicts a large segment from the page cache in steps before its file is removed. The unlink would otherwise free all of
//! its pages in one call, which takes 30 to 90 ms for a GiB, while the thread's other writes and syncs wait.
//! Truncating the file in steps would do the same, but destroys the content for hard links and open readers.
use std::path::Path;

use env::{Disk, OpenOptions};

use crate::segment::{FileKind, Segment, file_name};

const STEP_BYTES: u64 = 8 << 20;

pub(crate) struct PageCacheRelease {
    file_name: String,
    /// The file may have cached pages below this position.
    cached_end: u64,
}

impl PageCacheRelease {
    /// Returns `None` for a segment that is small enough to be removed at once.
    pub fn of(segment: &Segment) -> Option<Self> {
        let size_bytes = u64::from(segment.summary().size_bytes);
        (size_bytes > STEP_BYTES).then(|| Self {
            file_name: file_name(segment.base_offset(), segment.generation(), FileKind::Log),
            cached_end: size_bytes.next_multiple_of(STEP_BYTES),
        })
    }

    /// Evicts the next pages (blocking), and returns what is left to do. An error ends it, since the unlink frees the rest.
    pub fn step(self, disk: &dyn Disk, directory: &Path) -> Option<Self> {
        let start = self.cached_end - STEP_BYTES;
        let file = disk.open(&directory.join(&self.file_name), OpenOptions::READ).ok()?;
        file.evict_cached(start..self.cached_end).ok()?;
        (start > 0).then_some(Self { cached_end: start, ..self })
    }
}
