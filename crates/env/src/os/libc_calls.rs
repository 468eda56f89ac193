//! The only unsafe code of Ottla: system calls that no safe wrapper we use offers, and the file descriptor that the
//! `File` trait must hand out as a bare number so that a simulated file can have none. Each call passes plain numbers or
//! a struct of its own to the kernel; no memory outlives the call.
#![allow(unsafe_code)]

/// The monotonic clock, through the C library: rustix ends the process if there is no vDSO, as under valgrind.
pub fn monotonic_nanos() -> u64 {
    let mut now = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes into `now`, which outlives it, and keeps nothing.
    match unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &mut now) } {
        0 => now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64,
        _ => panic!("the system has no monotonic clock"),
    }
}

/// The page size comes from the C library too, since rustix reads it in a way that crashes under valgrind.
pub fn physical_memory_bytes() -> u64 {
    // SAFETY: the call gets a number and returns one.
    let setting = |name| u64::try_from(unsafe { libc::sysconf(name) }).expect("the system reports its memory");
    setting(libc::_SC_PHYS_PAGES).saturating_mul(setting(libc::_SC_PAGESIZE))
}

pub fn is_signal_ignored(signal: i32) -> bool {
    let mut action = std::mem::MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: without a new action the call only writes into `action`, which outlives it and may be all zeroes.
    unsafe {
        libc::sigaction(signal, std::ptr::null(), action.as_mut_ptr());
        action.assume_init().sa_sigaction == libc::SIG_IGN
    }
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub fn get_entropy(bytes: &mut [u8]) -> std::io::Result<()> {
    // SAFETY: the call writes at most `bytes.len()` bytes into `bytes`, and keeps nothing.
    match unsafe { libc::getentropy(bytes.as_mut_ptr().cast(), bytes.len()) } {
        0 => Ok(()),
        _ => Err(std::io::Error::last_os_error()),
    }
}

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub mod linux {
    use std::ops::Range;
    use std::os::fd::{AsRawFd, BorrowedFd};

    use crate::disk::File;

    /// Asks the kernel to begin writing the dirty pages of this range. An empty range means the rest of the file.
    pub fn sync_file_range(file: BorrowedFd<'_>, range: Range<u64>) {
        let (at, len) = (range.start as i64, range.end.saturating_sub(range.start) as i64);
        // SAFETY: the call gets numbers, and a descriptor that stays open while it is borrowed.
        unsafe { libc::sync_file_range(file.as_raw_fd(), at, len, libc::SYNC_FILE_RANGE_WRITE) };
    }

    /// How many bytes this thread has read from disk, including the read-ahead that it has caused.
    pub fn disk_bytes_read() -> u64 {
        const BLOCK_BYTES: u64 = 512;
        let mut usage = std::mem::MaybeUninit::<libc::rusage>::zeroed();
        // SAFETY: the call writes into `usage`, which outlives it, and keeps nothing; a struct of numbers may be all zeroes.
        let usage = unsafe {
            libc::getrusage(libc::RUSAGE_THREAD, usage.as_mut_ptr());
            usage.assume_init()
        };
        usage.ru_inblock as u64 * BLOCK_BYTES
    }

    /// Takes a POSIX record lock of the whole file, which belongs to this open file and not to the process.
    pub fn lock_open_file(file: BorrowedFd<'_>, is_exclusive: bool) -> std::io::Result<()> {
        // SAFETY: a struct of numbers may be all zeroes, which here means from the file's start to its end.
        let mut lock: libc::flock = unsafe { std::mem::zeroed() };
        lock.l_type = if is_exclusive { libc::F_WRLCK } else { libc::F_RDLCK } as libc::c_short;
        // SAFETY: the call reads `lock`, which outlives it, and the descriptor stays open while it is borrowed.
        match unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &lock) } {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        }
    }

    /// The descriptor of a file, if it has one.
    pub fn descriptor(file: &dyn File) -> Option<BorrowedFd<'_>> {
        // SAFETY: `raw_fd` returns a descriptor that the file owns and closes only when it is dropped, and the result
        // borrows the file.
        file.raw_fd().map(|fd| unsafe { BorrowedFd::borrow_raw(fd) })
    }
}
