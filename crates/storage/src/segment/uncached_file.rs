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
pub(crate) struct UncachedFile(Option<Arc<dyn File>>);

/// The most bytes in one read of the disk.
const READ_BYTES_MAX: usize = 1 << 20;

impl Segment {
    pub(crate) fn open_uncached(&self) -> Result<UncachedFile, SegmentError> {
        match self.open_file(FileKind::Log, OpenOptions::READ.direct()) {
            Err(error) if error.io_kind() == Some(ErrorKind::NotFound) => Ok(UncachedFile(None)),
            opened => Ok(UncachedFile(Some(opened?))),
        }
    }
}

impl File for UncachedFile {
    fn len(&self) -> io::Result<u64> {
        self.0.as_ref().map_or(Ok(0), |file| file.len())
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        let Some(file) = &self.0 else { return Ok(0) };

        let mut done = 0;
        for part in bytes.chunks_mut(READ_BYTES_MAX) {
            let position = at + done as u64;
            let skipped = (position % BLOCK as u64) as usize;
            let mut blocks = AlignedBuffer::new(skipped + part.len());
            let read = file.read_at(&mut blocks, position - skipped as u64)?;

            let taken = read.saturating_sub(skipped).min(part.len());
            part[..taken].copy_from_slice(&blocks[skipped..skipped + taken]);
            done += taken;
            if taken < part.len() {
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
        self.0.as_ref().ok_or(ErrorKind::NotFound)?.modified_ms()
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}
