//! Blocks of a segment's file that the disk cannot read. Once they are found they read as zeros, so that only their
//! batches are damaged, and are repaired, moved past or given up like any others. The methods block on the disk.
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::RawFd;
use std::sync::Arc;

use env::File;
use env::buffer::BLOCK;

use super::uncached_file::UncachedFile;
use super::{STEP_BYTES, Segment, SegmentError};

/// With more than these, the fault is more likely in the whole device.
const BAD_BLOCKS_MAX: usize = 256;

/// The handle of a segment with bad blocks. It reads past the page cache, whose units may be larger than a block.
struct MaskedFile {
    file: Arc<dyn File>,
    uncached: UncachedFile,
}

impl Segment {
    /// Makes the blocks that cannot be read zeros for all readers. Returns false if there are none, too many, or no others.
    pub(crate) fn find_bad_blocks(&self) -> Result<bool, SegmentError> {
        let Some(file) = self.open_around_bad_blocks()? else { return Ok(false) };
        self.state.lock().bad_blocks = file.bad_blocks;
        Ok(true)
    }

    /// Like [`Self::find_bad_blocks`], but only the returned file reads them as zeros.
    pub(crate) fn open_around_bad_blocks(&self) -> Result<Option<UncachedFile>, SegmentError> {
        let file = self.open_unmasked()?;
        let size_bytes = file.len().map_err(|error| self.error_at(0, error))?.min(i32::MAX as u64);
        let mut bytes = vec![0; STEP_BYTES];

        let mut found = Vec::new();
        for start in (0..size_bytes).step_by(STEP_BYTES) {
            if file.read_at(&mut bytes, start).is_ok() {
                continue;
            }
            for position in (start..size_bytes.min(start + STEP_BYTES as u64)).step_by(BLOCK) {
                found.extend(file.read_at(&mut bytes[..BLOCK], position).is_err().then_some(position));
                if found.len() > BAD_BLOCKS_MAX {
                    return Ok(None);
                }
            }
        }

        let is_local = !found.is_empty() && (found.len() as u64) < size_bytes.div_ceil(BLOCK as u64);
        Ok(is_local.then_some(UncachedFile { bad_blocks: found, ..file }))
    }

    /// Reads the bad blocks again, since the error may have passed or the file been put back. Returns whether any is cured.
    pub(crate) fn retry_bad_blocks(&self) -> bool {
        let mut bad_blocks = self.state.lock().bad_blocks.clone();
        let count = bad_blocks.len();
        let Some(Ok(file)) = (count > 0).then(|| self.open_unmasked()) else { return false };

        bad_blocks.retain(|position| file.read_at(&mut [0; BLOCK], *position).is_err());
        let is_any_cured = bad_blocks.len() < count;
        self.state.lock().bad_blocks = bad_blocks;
        is_any_cured
    }

    /// This does not block.
    pub(crate) fn has_bad_blocks(&self) -> bool {
        !self.state.lock().bad_blocks.is_empty()
    }

    pub(super) fn masked(&self, file: Arc<dyn File>) -> Result<Arc<dyn File>, SegmentError> {
        match self.has_bad_blocks() {
            true => Ok(Arc::new(MaskedFile { file, uncached: self.open_uncached()? })),
            false => Ok(file),
        }
    }
}

impl UncachedFile {
    /// Whether any of its bad blocks can be read again.
    pub(crate) fn has_recovered_block(&self) -> bool {
        let unmasked = UncachedFile { file: self.file.clone(), bad_blocks: Vec::new() };
        self.bad_blocks.iter().any(|position| unmasked.read_at(&mut [0; BLOCK], *position).is_ok())
    }
}

impl File for MaskedFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        self.uncached.read_at(bytes, at)
    }

    fn read_cached_at(&self, _bytes: &mut [u8], _at: u64) -> io::Result<Option<usize>> {
        Ok(None)
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        self.file.write_all_at(parts, at)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn start_writeback(&self, range: Range<u64>) -> io::Result<()> {
        self.file.start_writeback(range)
    }

    fn evict_cached(&self, range: Range<u64>) -> io::Result<()> {
        self.file.evict_cached(range)
    }

    fn modified_ms(&self) -> io::Result<i64> {
        self.file.modified_ms()
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }

    fn id(&self) -> Option<u64> {
        self.file.id()
    }
}
