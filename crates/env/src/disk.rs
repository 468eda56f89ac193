//! The file system interface. Calls are synchronous. A worker thread makes at most one write or sync per
//! `Worker::step`, so that the simulator can put any other event, including a power loss, between two of them.
//!
//! After a power loss, callers may rely only on the guarantees of POSIX and ext4: data is durable after `sync_data` of
//! its file, and a directory entry after `sync_dir` of its directory. Anything else may survive, be lost, or be torn at
//! a 512-byte boundary.
use std::io;
use std::ops::Range;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub trait Disk: Send + Sync {
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Arc<dyn File>>;
    /// The size, identity and last change of the file at this path (stat).
    fn status(&self, path: &Path) -> io::Result<FileStatus> {
        let file = self.open(path, OpenOptions::READ)?;
        Ok(FileStatus { size_bytes: file.len()?, id: file.id(), change_stamp: file.modified_ms()? })
    }
    /// Makes one directory. Its parent must exist. The error is AlreadyExists if the directory exists.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Lists a directory, sorted by file name.
    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// The absolute path of an existing file or directory, with symbolic links and `..` resolved.
    fn real_path(&self, path: &Path) -> io::Result<PathBuf>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes an empty directory.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes the entries of this directory durable (fsync).
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// The file system of this directory. Returns `None` if a sync of all of it is not known to be as reliable as a
    /// sync of each file.
    fn file_system(&self, path: &Path) -> Option<Box<dyn FileSystem>>;
    fn space(&self, path: &Path) -> io::Result<Space>;
    /// How many more files the file system of this path can hold. `None` if it has no such limit, or does not say.
    fn free_inodes(&self, _path: &Path) -> Option<u64> {
        None
    }
    /// How many bytes this thread has read from disk so far. Page cache hits do not count, nor do reads from file
    /// systems without I/O accounting, such as FUSE.
    fn bytes_read(&self) -> u64;
    /// Takes the exclusive lock of a directory, held until the returned value is dropped or the process ends. `WouldBlock`
    /// if another process has it. Creates the file `name` in the directory.
    fn lock(&self, path: &Path, name: &str) -> io::Result<Box<dyn Lock>>;
    /// Like `lock`, but does not create the lock file. Returns `None` if the file is missing.
    fn lock_existing(&self, path: &Path, name: &str) -> io::Result<Option<Box<dyn Lock>>>;
    /// Lets the user of a directory write to `path` in it, as far as this process can arrange that: root hands it to the
    /// directory's owner, and a directory that its group may write to passes that on. Links are left alone.
    fn inherit_owner(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }
}

pub trait File: Send + Sync {
    fn len(&self) -> io::Result<u64>;
    /// Reads until the buffer is full or the file ends; returns how much was read.
    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize>;
    /// As `read_at`, but returns `None` if any of the bytes is not in the page cache.
    fn read_cached_at(&self, bytes: &mut [u8], at: u64) -> io::Result<Option<usize>>;
    /// Writes all `parts` consecutively at position `at`. After an error, any prefix may have been written. With
    /// O_DIRECT, the position, addresses and lengths must be multiples of [`crate::buffer::BLOCK`].
    fn write_all_at(&self, parts: &[io::IoSlice<'_>], at: u64) -> io::Result<()>;
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Makes the data durable (fdatasync), with the metadata that is needed to read it again, such as the length.
    fn sync_data(&self) -> io::Result<()>;
    /// Asks the kernel to start writing these dirty pages. This gives no durability guarantee.
    fn start_writeback(&self, range: Range<u64>) -> io::Result<()>;
    /// Drops clean pages of this range from the page cache: a hint, for bytes that are read only once.
    fn evict_cached(&self, range: Range<u64>) -> io::Result<()>;
    /// The file's modification time, in milliseconds since the Unix epoch.
    fn modified_ms(&self) -> io::Result<i64>;
    /// The descriptor for `sendfile`. A simulated file has none.
    fn raw_fd(&self) -> Option<RawFd>;

    /// Asks the kernel to start reading this range, so that reads of many files wait for the disk together.
    fn prefetch(&self, _range: Range<u64>) {}

    /// Allocates the blocks of this range without changing the length, so that a write there succeeds on a full disk.
    /// `set_len` gives up those beyond the end. Does nothing on a file system that cannot preallocate.
    fn preallocate(&self, _range: Range<u64>) -> io::Result<()> {
        Ok(())
    }

    /// Frees the blocks of this range, which then reads as zeros, without changing the length. The error is `Unsupported`
    /// if the file system cannot do that, or if the file has another hard link, which may be somebody's backup.
    fn punch_hole(&self, _range: Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The inode number, which tells whether a path still leads to this file. This does not block.
    fn id(&self) -> Option<u64> {
        None
    }

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// A whole file system. One sync of it costs much less than a sync of each of thousands of files.
pub trait FileSystem: Send + Sync {
    /// Makes all files and directories durable (syncfs), also those of other programs. Fails if any of them could not
    /// be written since this handle was made.
    fn sync(&self) -> io::Result<()>;
    /// Whether this path exists on this file system. A symbolic link or a mount point may lead to another one.
    fn holds(&self, path: &Path) -> bool;
}

/// An exclusive lock on a directory, which is released when dropped.
pub trait Lock: Send + Sync {}

#[derive(Clone, Copy, Debug, Default)]
pub struct OpenOptions {
    pub write: bool,
    /// Create the file, and fail with AlreadyExists if it exists (O_EXCL).
    pub create_new: bool,
    /// With `create_new`, makes the file readable only by its owner.
    pub is_secret: bool,
    /// Bypass the page cache (O_DIRECT). Falls back to ordinary writes where the file system refuses it.
    pub direct: bool,
}

impl OpenOptions {
    pub const READ: Self = Self { write: false, create_new: false, is_secret: false, direct: false };
    pub const WRITE: Self = Self { write: true, ..Self::READ };
    pub const CREATE_NEW: Self = Self { create_new: true, ..Self::WRITE };
    pub const CREATE_SECRET: Self = Self { is_secret: true, ..Self::CREATE_NEW };

    pub fn direct(self) -> Self {
        Self { direct: true, ..self }
    }
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct FileStatus {
    pub size_bytes: u64,
    /// See [`File::id`].
    pub id: Option<u64>,
    /// It differs after each write (ctime). The modification time does not, since `cp -p` and `tar` set it back.
    pub change_stamp: i64,
}

/// Whether the error means that the process or the system has run out of file descriptors.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}

/// Whether the error means that disk space or file descriptors have run out, which may be temporary.
pub fn is_exhausted(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) || is_out_of_descriptors(error)
}

/// The free and total disk space of a file system.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Space {
    pub free_bytes: u64,
    pub total_bytes: u64,
    /// Blocks that are reserved for root are neither used nor free, as in `df`.
    pub used_bytes: u64,
    /// Identifies the file system, so that callers can detect directories that share one.
    pub file_system_id: u64,
}

impl Space {
    /// Whether so many more bytes do not fit. A tmpfs without a size limit reports 0 of 0 bytes free, and lacks nothing.
    pub fn lacks(&self, bytes: u64) -> bool {
        self.total_bytes > 0 && self.free_bytes < bytes
    }
}

/// Whether `free_bytes` are so many that `bytes` do not matter, however full the file system is in percent.
pub fn is_ample(free_bytes: u64, bytes: u64) -> bool {
    /// This is room for one more segment of the default size.
    const SPARE_BYTES: u64 = 1 << 30;
    const FACTOR: u64 = 10;
    free_bytes >= bytes.saturating_mul(FACTOR).saturating_add(SPARE_BYTES)
}

/// Background work syncs what it has written after this many bytes. Other syncs queue behind a sync of a whole large
/// file, for so long that the disk looks stuck. A volume of 125 MiB/s writes this much in 16 ms.
pub const WRITEBACK_WINDOW_BYTES: u64 = 2 << 20;

/// Whether a background writer must sync its file after it has appended the bytes at these positions.
pub fn ends_writeback_window(written: Range<u64>) -> bool {
    written.start / WRITEBACK_WINDOW_BYTES < written.end / WRITEBACK_WINDOW_BYTES
}

/// Atomically replaces a small file: writes a temporary file, syncs it, renames it and syncs the directory. A power
/// loss leaves either the old or the new content.
pub fn replace_file(disk: &dyn Disk, path: &Path, content: &[u8]) -> io::Result<()> {
    // The parent of a bare file name is the empty path, which cannot be opened.
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut beside = path.as_os_str().to_owned();
    beside.push(".tmp");
    let beside = Path::new(&beside);
    match disk.remove_file(beside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let file = disk.open(beside, OpenOptions::CREATE_NEW)?;
    file.write_all_at(&[io::IoSlice::new(content)], 0).inspect_err(|_| drop(disk.remove_file(beside)))?;
    file.sync_data()?;
    disk.rename(beside, path)?;
    disk.sync_dir(directory)
}

/// Reads a small file into memory. Fails if the file is larger than `bytes_max`.
pub fn read_file(disk: &dyn Disk, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = disk.open(path, OpenOptions::READ)?;
    let len = file.len()?;
    if len > bytes_max {
        let message = format!("{} has {len} bytes, more than the limit of {bytes_max}", path.display());
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    let mut bytes = vec![0; len as usize];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Creates a directory and its missing parents, and makes each of them durable.
pub fn create_dir_all(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.read_dir(path) {
        Ok(_) => return Ok(()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Err(_) => {}
    }
    let parent = match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => return Err(io::ErrorKind::NotFound.into()),
    };
    create_dir_all(disk, parent)?;
    match disk.create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    disk.sync_dir(parent)
}

/// Makes the path to an existing directory durable. `mkdir` does not, nor does a process that was killed in
/// [`create_dir_all`]. Errors are ignored, since the parents may be unreadable, or on a file system without syncs.
pub fn sync_parents(disk: &dyn Disk, path: &Path) {
    let Ok(real) = disk.real_path(path) else { return };
    real.ancestors().skip(1).for_each(|parent| drop(disk.sync_dir(parent)));
}

/// Removes a directory recursively, without following symbolic links. The removal is not synced.
pub fn remove_dir_all(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    // `read_dir` would follow a symbolic link to a directory. `remove_file` removes a link, and fails on a directory.
    if disk.remove_file(path).is_ok() {
        return Ok(());
    }
    for entry in disk.read_dir(path)? {
        let path = path.join(&entry.name);
        match entry.is_dir {
            true => remove_dir_all(disk, &path)?,
            false => disk.remove_file(&path)?,
        }
    }
    disk.remove_dir(path)
}
