//! A disk that counts the calls that have returned, which tells slow work on it from work that is stuck. Once the
//! counter has been dropped, it counts nothing, and the files that it opens are those of the disk itself.
use std::io;
use std::ops::Range;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use env::disk::{DirEntry, FileStatus, FileSystem, Lock, Space};
use env::{Disk, File, OpenOptions};

pub(super) fn counting_calls(disk: Arc<dyn Disk>, calls: &Arc<AtomicU64>) -> Arc<dyn Disk> {
    Arc::new(Counting { inner: disk, calls: Arc::downgrade(calls) })
}

struct Counting<T> {
    inner: T,
    calls: Weak<AtomicU64>,
}

impl<T> Counting<T> {
    fn count<R>(&self, result: R) -> R {
        if let Some(calls) = self.calls.upgrade() {
            calls.fetch_add(1, Ordering::Relaxed);
        }
        result
    }
}

impl Disk for Counting<Arc<dyn Disk>> {
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Arc<dyn File>> {
        let file = self.count(self.inner.open(path, options))?;
        if self.calls.strong_count() == 0 {
            return Ok(file);
        }
        Ok(Arc::new(Counting { inner: file, calls: self.calls.clone() }))
    }

    fn status(&self, path: &Path) -> io::Result<FileStatus> {
        self.count(self.inner.status(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.count(self.inner.create_dir(path))
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.count(self.inner.read_dir(path))
    }

    fn real_path(&self, path: &Path) -> io::Result<PathBuf> {
        self.count(self.inner.real_path(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.count(self.inner.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.count(self.inner.remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.count(self.inner.remove_dir(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.count(self.inner.sync_dir(path))
    }

    fn file_system(&self, path: &Path) -> Option<Box<dyn FileSystem>> {
        self.count(self.inner.file_system(path))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.count(self.inner.space(path))
    }

    fn free_inodes(&self, path: &Path) -> Option<u64> {
        self.count(self.inner.free_inodes(path))
    }

    fn bytes_read(&self) -> u64 {
        self.inner.bytes_read()
    }

    fn lock(&self, path: &Path, name: &str) -> io::Result<Box<dyn Lock>> {
        self.count(self.inner.lock(path, name))
    }

    fn lock_existing(&self, path: &Path, name: &str) -> io::Result<Option<Box<dyn Lock>>> {
        self.count(self.inner.lock_existing(path, name))
    }

    fn inherit_owner(&self, path: &Path) -> io::Result<()> {
        self.count(self.inner.inherit_owner(path))
    }
}

impl File for Counting<Arc<dyn File>> {
    fn len(&self) -> io::Result<u64> {
        self.count(self.inner.len())
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        self.count(self.inner.read_at(bytes, at))
    }

    fn read_cached_at(&self, bytes: &mut [u8], at: u64) -> io::Result<Option<usize>> {
        self.count(self.inner.read_cached_at(bytes, at))
    }

    fn write_all_at(&self, parts: &[io::IoSlice<'_>], at: u64) -> io::Result<()> {
        self.count(self.inner.write_all_at(parts, at))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.count(self.inner.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.count(self.inner.sync_data())
    }

    fn start_writeback(&self, range: Range<u64>) -> io::Result<()> {
        self.count(self.inner.start_writeback(range))
    }

    fn evict_cached(&self, range: Range<u64>) -> io::Result<()> {
        self.count(self.inner.evict_cached(range))
    }

    fn preallocate(&self, range: Range<u64>) -> io::Result<()> {
        self.count(self.inner.preallocate(range))
    }

    fn punch_hole(&self, range: Range<u64>) -> io::Result<()> {
        self.count(self.inner.punch_hole(range))
    }

    fn modified_ms(&self) -> io::Result<i64> {
        self.count(self.inner.modified_ms())
    }

    fn id(&self) -> Option<u64> {
        self.inner.id()
    }

    fn raw_fd(&self) -> Option<RawFd> {
        self.inner.raw_fd()
    }

    fn prefetch(&self, range: Range<u64>) {
        self.inner.prefetch(range);
    }
}
