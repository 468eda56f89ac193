//! The calls that only Linux has. `portable` has a counterpart of each.
use std::fs;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

use rustix::io::{Errno, ReadWriteFlags};
use rustix::process::Signal;
use rustix::rand::{GetRandomFlags, getrandom};

pub use super::libc_calls::linux::disk_bytes_read;
use super::libc_calls::linux::{descriptor, lock_open_file, sync_file_range};
use super::syncfs;
use crate::disk::{File, FileSystem};

/// The flag that opens a file without the page cache.
pub const O_DIRECT: i32 = libc::O_DIRECT;

pub fn sync_data(file: &fs::File) -> io::Result<()> {
    // The standard library's `sync_data` retries after EINTR, but a failed sync must never be retried.
    Ok(rustix::fs::fdatasync(file)?)
}

/// Reads from the page cache. Returns `None` if the bytes are not cached, or if that cannot be known.
pub fn read_cached_at(file: &fs::File, bytes: &mut [u8], at: u64) -> io::Result<Option<usize>> {
    let mut done = 0;
    while done < bytes.len() {
        let mut part = [IoSliceMut::new(&mut bytes[done..])];
        match rustix::io::preadv2(file, &mut part, at + done as u64, ReadWriteFlags::NOWAIT) {
            // Linux 5.9 and 5.10 return 0 also for bytes that are not cached.
            Ok(0) if at + (done as u64) < file.metadata()?.len() => return Ok(None),
            Ok(0) => break,
            Ok(read) => done += read,
            Err(Errno::INTR) => {}
            // The bytes are not cached, or RWF_NOWAIT is unsupported. The caller falls back to a blocking read, which
            // reports any real I/O error.
            Err(_) => return Ok(None),
        }
    }
    Ok(Some(done))
}

pub fn start_writeback(file: &fs::File, range: Range<u64>) {
    // Writeback is only a hint, so errors are ignored. The next sync reports any I/O error.
    if !range.is_empty() {
        sync_file_range(file.as_fd(), range);
    }
}

pub fn evict_cached(file: &fs::File, range: Range<u64>) {
    if let Some(len) = NonZeroU64::new(range.end.saturating_sub(range.start)) {
        let _ = rustix::fs::fadvise(file, range.start, Some(len), rustix::fs::Advice::DontNeed);
    }
}

pub fn prefetch(file: &fs::File, range: Range<u64>) {
    if let Some(len) = NonZeroU64::new(range.end.saturating_sub(range.start)) {
        let _ = rustix::fs::fadvise(file, range.start, Some(len), rustix::fs::Advice::WillNeed);
    }
}

/// Reports only a lack of space. Any other error means that the file system cannot preallocate, or shows at the write.
pub fn preallocate(file: &fs::File, range: Range<u64>) -> io::Result<()> {
    let len = range.end.saturating_sub(range.start);
    let allocate = || rustix::fs::fallocate(file, rustix::fs::FallocateFlags::KEEP_SIZE, range.start, len);
    match rustix::io::retry_on_intr(allocate) {
        Err(error @ (Errno::NOSPC | Errno::DQUOT)) => Err(error.into()),
        _ => Ok(()),
    }
}

pub fn punch_hole(file: &fs::File, range: Range<u64>) -> io::Result<()> {
    let flags = rustix::fs::FallocateFlags::KEEP_SIZE | rustix::fs::FallocateFlags::PUNCH_HOLE;
    match rustix::io::retry_on_intr(|| rustix::fs::fallocate(file, flags, range.start, range.end - range.start)) {
        Err(Errno::OPNOTSUPP) => Err(io::ErrorKind::Unsupported.into()),
        punched => Ok(punched?),
    }
}

pub fn file_system(path: &Path) -> Option<Box<dyn FileSystem>> {
    Some(Box::new(syncfs::FileSystem::of(path)?))
}

/// Returns `None` if the caller has to copy the bytes, because this file or its file system cannot splice.
pub fn send_file(socket: BorrowedFd<'_>, file: &dyn File, at: u64, len: usize) -> Option<io::Result<usize>> {
    match rustix::fs::sendfile(socket, descriptor(file)?, Some(&mut { at }), len) {
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => None,
        other => Some(other.map_err(Into::into)),
    }
}

pub fn fill_random(mut bytes: &mut [u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match getrandom(&mut *bytes, GetRandomFlags::empty()) {
            Ok(filled) => bytes = &mut bytes[filled..],
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

pub fn disable_huge_pages() {
    // The call fails on a kernel without huge pages, which does not matter.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

pub fn lower_thread_priority() {
    // On Linux each thread has a nice value of its own. If a sandbox forbids the call, the thread keeps its priority.
    const NICE_MAX: i32 = 19;
    let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICE_MAX);
}

/// Lets the kernel send this process a SIGTERM when the thread that has started it ends.
pub fn end_with_parent() -> io::Result<()> {
    Ok(rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?)
}

/// Reads a file of `/proc` or `/sys`.
pub fn read_kernel_file(path: &str) -> io::Result<String> {
    fs::read_to_string(path)
}

/// Takes the kind of lock that Java takes (`fcntl`), which `flock` does not exclude on Linux. It is held until the file
/// is closed. The error is `WouldBlock` if another process has it.
pub fn lock_against_java(file: &fs::File) -> io::Result<()> {
    match lock_open_file(file.as_fd(), true) {
        // A file that is open only for reading can have only a shared lock, which excludes Java's too.
        Err(error) if error.raw_os_error() == Some(libc::EBADF) => lock_open_file(file.as_fd(), false),
        locked => locked,
    }
}
