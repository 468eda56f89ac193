//! What other systems use instead of the calls of `linux`. Data is as durable, but reads and writes are slower.
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

use rustix::process::{Signal, getpid, getppid, kill_process};

use super::libc_calls::get_entropy;
use crate::disk::{File, FileSystem};

/// All writes go through the page cache.
pub const O_DIRECT: i32 = 0;

/// How often a child process looks whether its parent has ended.
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(200);

pub fn sync_data(file: &fs::File) -> io::Result<()> {
    // On macOS, `fsync` leaves the data in the disk's cache. But SMB and some external disks offer nothing better.
    #[cfg(target_vendor = "apple")]
    match rustix::fs::fcntl_fullfsync(file) {
        Err(rustix::io::Errno::INVAL | rustix::io::Errno::NOTSUP | rustix::io::Errno::NOTTY) => {}
        synced => return Ok(synced?),
    }
    Ok(rustix::fs::fsync(file)?)
}

/// No read is known not to block, so the reader thread does all of them.
pub fn read_cached_at(_: &fs::File, _: &mut [u8], _: u64) -> io::Result<Option<usize>> {
    Ok(None)
}

pub fn start_writeback(_: &fs::File, _: Range<u64>) {}

pub fn evict_cached(_: &fs::File, _: Range<u64>) {}

pub fn prefetch(_file: &fs::File, _range: Range<u64>) {}

pub fn preallocate(_file: &fs::File, _range: Range<u64>) -> io::Result<()> {
    Ok(())
}

pub fn punch_hole(_file: &fs::File, _range: Range<u64>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The bytes that one thread reads are not counted.
pub fn disk_bytes_read() -> u64 {
    0
}

/// Each file is synced by itself.
pub fn file_system(_: &Path) -> Option<Box<dyn FileSystem>> {
    None
}

/// The caller copies the bytes.
pub fn send_file(_: BorrowedFd<'_>, _: &dyn File, _: u64, _: usize) -> Option<io::Result<usize>> {
    None
}

pub fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
    const CALL_BYTES_MAX: usize = 256;
    bytes.chunks_mut(CALL_BYTES_MAX).try_for_each(get_entropy)
}

pub fn disable_huge_pages() {}

/// A nice value would apply to the whole process.
pub fn lower_thread_priority() {}

/// Sends this process a SIGTERM once another process has adopted it.
pub fn end_with_parent() -> io::Result<()> {
    let parent = getppid();
    let watch = move || {
        while getppid() == parent {
            thread::sleep(PARENT_CHECK_INTERVAL);
        }
        let _ = kill_process(getpid(), Signal::TERM);
    };
    thread::Builder::new().name("parent".to_owned()).spawn(watch).map(drop)
}

/// There is no `/proc` or `/sys`, so there are no cgroups and no metrics of the process.
pub fn read_kernel_file(_: &str) -> io::Result<String> {
    Err(io::ErrorKind::Unsupported.into())
}

/// On macOS and the BSDs, `flock` already excludes the kind of lock that Java takes.
pub fn lock_against_java(_: &fs::File) -> io::Result<()> {
    Ok(())
}
