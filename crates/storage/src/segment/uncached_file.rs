//! A segment's file as the disk has it now. It is opened by its path, since an open descriptor outlives a removal, and
//! read with O_DIRECT, which neither uses, fills nor evicts the page cache.
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::os::fd::RawFd;
use std::sync::Arc;

use env::buffer::{AlignedBuffer, BLOCK};
use env::{File, OpenOptions};

use super::{FileKind, Segment, SegmentError};

/// It can only be read, at any alignment. A missing file is empty.
pub(crate) struct UncachedFile {
    pub(super) file: Option<Arc<dyn File>>,
    /// The positions of the blocks that read as zeros, in order.
    pub(super) bad_blocks: Vec<u64>,
}

/// The most bytes in one read of the disk.
const READ_BYTES_MAX: usize = 1 << 20;

impl Segment {
    pub(crate) fn open_uncached(&self) -> Result<UncachedFile, SegmentError> {
        let file = self.open_unmasked()?;
        Ok(UncachedFile { bad_blocks: self.state.lock().bad_blocks.clone(), ..file })
    }

    /// Like [`Self::open_uncached`], but the reads of bad blocks fail.
    pub(super) fn open_unmasked(&self) -> Result<UncachedFile, SegmentError> {
        let file = match self.open_file(FileKind::Log, OpenOptions::READ.direct()) {
            Err(error) if error.io_kind() == Some(ErrorKind::NotFound) => None,
            opened => Some(opened?),
        };
        Ok(UncachedFile { file, bad_blocks: Vec::new() })
    }
}

impl File for UncachedFile {
    fn len(&self) -> io::Result<u64> {
        self.file.as_ref().map_or(Ok(0), |file| file.len())
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        let Some(file) = &self.file else { return Ok(0) };

        let mut done = 0;
        while done < bytes.len() {
            let position = at + done as u64;
            let skipped = (position % BLOCK as u64) as usize;
            let start = position - skipped as u64;
            let next_bad = self.bad_blocks.iter().copied().find(|bad| *bad >= start);

            let is_bad = next_bad == Some(start);
            let end = if is_bad { start + BLOCK as u64 } else { next_bad.unwrap_or(u64::MAX) };
            let wanted = (end - position).min(READ_BYTES_MAX.min(bytes.len() - done) as u64) as usize;
            let part = &mut bytes[done..done + wanted];

            let taken = if is_bad {
                part.fill(0);
                file.len()?.saturating_sub(position).min(wanted as u64) as usize
            } else {
                let mut blocks = AlignedBuffer::new(skipped + wanted);
                let taken = file.read_at(&mut blocks, start)?.saturating_sub(skipped).min(wanted);
                part[..taken].copy_from_slice(&blocks[skipped..skipped + taken]);
                taken
            };
            done += taken;
            if taken < wanted {
                break;
            }
        }
        Ok(done)
    }

    fn read_cached_at(&self, _bytes: &mut [u8], _at: u64) -> io::Result<Option<usize>> {
        Ok(None)
    }

    fn write_all_at(&self, _parts: &[IoSlice<'_>], _at: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn start_writeback(&self, _range: Range<u64>) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn evict_cached(&self, _range: Range<u64>) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn modified_ms(&self) -> io::Result<i64> {
        self.file.as_ref().ok_or(ErrorKind::NotFound)?.modified_ms()
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}
