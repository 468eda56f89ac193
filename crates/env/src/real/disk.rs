//! The real file system. Each call is one system call, or several after a partial read or write. A failed sync is never
//! retried.
use std::fs::{self, TryLockError};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, lchown};
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rustix::fs::OFlags;
use rustix::io::Errno;

use crate::buffer::BLOCK;
use crate::disk::{DirEntry, File, FileStatus, Lock, OpenOptions, Space};
use crate::os;

/// The maximum number of buffers in one pwritev call (Linux's IOV_MAX).
const PARTS_MAX: usize = 1024;

#[derive(Clone, Copy, Debug, Default)]
pub struct Disk;

impl crate::disk::Disk for Disk {
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Arc<dyn File>> {
        let open = |create_new: bool, flags: i32| {
            let mut how = fs::OpenOptions::new();
            if options.is_secret {
                how.mode(0o600);
            }
            how.read(true).write(options.write).create_new(create_new).custom_flags(flags).open(path)
        };
        let refused = |error: &io::Error| error.raw_os_error() == Some(libc::EINVAL);
        let file = if options.direct {
            match open(options.create_new, os::O_DIRECT) {
                // The file system does not support O_DIRECT. Some kernels create the file before they report that.
                Err(error) if refused(&error) => open(false, 0).or_else(|_| open(options.create_new, 0))?,
                other => other?,
            }
        } else {
            open(options.create_new, 0)?
        };
        let found = file.metadata()?;
        if found.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        Ok(Arc::new(OpenFile { file, direct: options.direct, inode: found.ino() }))
    }

    fn status(&self, path: &Path) -> io::Result<FileStatus> {
        let found = fs::metadata(path)?;
        if found.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let change_stamp = found.ctime().wrapping_mul(1_000_000_000).wrapping_add(found.ctime_nsec());
        Ok(FileStatus { size_bytes: found.len(), id: Some(found.ino()), change_stamp })
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let kind = entry.file_type()?;
            let is_dir = kind.is_dir() || (kind.is_symlink() && entry.path().is_dir());
            entries.push(DirEntry { name: entry.file_name().to_string_lossy().into_owned(), is_dir });
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn real_path(&self, path: &Path) -> io::Result<std::path::PathBuf> {
        fs::canonicalize(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let dir = fs::File::open(path)?;
        if !dir.metadata()?.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        dir.sync_all().map_err(explain_sync_error)
    }

    fn file_system(&self, path: &Path) -> Option<Box<dyn crate::disk::FileSystem>> {
        os::file_system(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let found = rustix::fs::statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(Space {
            free_bytes: bytes(found.f_bavail),
            total_bytes: bytes(found.f_blocks),
            used_bytes: bytes(found.f_blocks.saturating_sub(found.f_bfree)),
            file_system_id: fs::metadata(path)?.dev(),
        })
    }

    fn free_inodes(&self, path: &Path) -> Option<u64> {
        rustix::fs::statvfs(path).ok().filter(|found| found.f_files > 0).map(|found| found.f_favail)
    }

    fn bytes_read(&self) -> u64 {
        os::disk_bytes_read()
    }

    fn lock(&self, path: &Path, name: &str) -> io::Result<Box<dyn Lock>> {
        hold(fs::OpenOptions::new().write(true).create(true).truncate(false).open(path.join(name))?)
    }

    fn lock_existing(&self, path: &Path, name: &str) -> io::Result<Option<Box<dyn Lock>>> {
        // NFS locks only files that are open for writing, but a directory may also be on a read-only disk.
        let path = path.join(name);
        let opened = fs::OpenOptions::new().read(true).write(true).open(&path);
        match opened.or_else(|_| fs::File::open(&path)) {
            Ok(file) => hold(file).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn inherit_owner(&self, path: &Path) -> io::Result<()> {
        const GROUP_WRITE: u32 = 0o020;
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let (found, parent) = (fs::symlink_metadata(path)?, fs::metadata(parent)?);
        let user = rustix::process::geteuid();
        let (is_ours, is_foreign) = (found.uid() == user.as_raw(), found.uid() != parent.uid());
        if found.is_symlink() || !(is_foreign || is_ours && user.is_root()) {
            return Ok(());
        }
        let mode = found.mode() | parent.mode() & if found.is_dir() { 0o070 } else { 0o060 };
        if (is_ours || user.is_root()) && parent.mode() & GROUP_WRITE != 0 && mode != found.mode() {
            fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
        }
        if user.is_root() && (is_foreign || found.gid() != parent.gid()) {
            lchown(path, Some(parent.uid()), Some(parent.gid()))?;
        }
        Ok(())
    }
}

/// Takes both kinds of lock: Ottla's releases exclude each other by `flock`, and Kafka uses `fcntl`.
fn hold(file: fs::File) -> io::Result<Box<dyn Lock>> {
    match file.try_lock() {
        Ok(()) => os::lock_against_java(&file).map(|()| Box::new(HeldLock { _file: file }) as Box<dyn Lock>),
        Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// A held file lock. The kernel releases it when the file is closed or the process dies.
struct HeldLock {
    _file: fs::File,
}

impl Lock for HeldLock {}

struct OpenFile {
    file: fs::File,
    direct: bool,
    inode: u64,
}

impl OpenFile {
    /// Checks the alignment for O_DIRECT. Unlike the kernel's check, this is the same on every device and file system.
    fn check_direct(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let aligned = bytes.as_ptr().addr().is_multiple_of(BLOCK)
            && bytes.len().is_multiple_of(BLOCK)
            && at.is_multiple_of(BLOCK as u64);
        if aligned || !self.direct { Ok(()) } else { Err(Errno::INVAL.into()) }
    }
}

/// Explains the error of a file system that cannot sync directories.
fn explain_sync_error(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidInput => io::Error::new(
            io::ErrorKind::Unsupported,
            "this file system, for example a shared folder of VirtualBox, does not support fsync on directories; choose a \
             directory on another file system",
        ),
        _ => error,
    }
}

impl File for OpenFile {
    fn id(&self) -> Option<u64> {
        Some(self.inode)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        self.check_direct(bytes, at)?;
        let mut done = 0;
        while done < bytes.len() {
            match self.file.read_at(&mut bytes[done..], at + done as u64) {
                Ok(0) => break,
                // A direct read is short only at end of file, and could not continue from an unaligned position.
                Ok(read) if self.direct && !read.is_multiple_of(BLOCK) => return Ok(done + read),
                Ok(read) => done += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.raw_os_error() == Some(libc::EINVAL) && self.disable_direct()? => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn read_cached_at(&self, bytes: &mut [u8], at: u64) -> io::Result<Option<usize>> {
        self.check_direct(bytes, at)?;
        os::read_cached_at(&self.file, bytes, at)
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], mut at: u64) -> io::Result<()> {
        let mut place = at;
        for part in parts {
            self.check_direct(part, place)?;
            place += part.len() as u64;
        }
        for parts in parts.chunks(PARTS_MAX) {
            let len = parts.iter().map(|part| part.len()).sum::<usize>();
            let written = match pwritev(&self.file, parts, at) {
                Err(Errno::INVAL) if self.disable_direct()? => pwritev(&self.file, parts, at)?,
                other => other?,
            };
            if written < len {
                self.write_rest(parts, written, at)?;
            }
            at += len as u64;
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        os::sync_data(&self.file)
    }

    fn start_writeback(&self, range: Range<u64>) -> io::Result<()> {
        os::start_writeback(&self.file, range);
        Ok(())
    }

    fn evict_cached(&self, range: Range<u64>) -> io::Result<()> {
        os::evict_cached(&self.file, range);
        Ok(())
    }

    fn prefetch(&self, range: Range<u64>) {
        os::prefetch(&self.file, range);
    }

    fn preallocate(&self, range: Range<u64>) -> io::Result<()> {
        os::preallocate(&self.file, range)
    }

    fn punch_hole(&self, range: Range<u64>) -> io::Result<()> {
        if self.file.metadata()?.nlink() > 1 {
            return Err(io::Error::new(io::ErrorKind::Unsupported, "the file has another hard link"));
        }
        os::punch_hole(&self.file, range)
    }

    fn modified_ms(&self) -> io::Result<i64> {
        let modified = self.file.metadata()?.modified()?;
        Ok(match modified.duration_since(UNIX_EPOCH) {
            Ok(after) => after.as_millis() as i64,
            Err(before) => -(before.duration().as_millis() as i64),
        })
    }

    fn raw_fd(&self) -> Option<RawFd> {
        Some(self.file.as_raw_fd())
    }
}

impl OpenFile {
    /// Switches from O_DIRECT to the page cache. Some file systems accept O_DIRECT but refuse the writes, since they want a
    /// larger alignment than a block. False if the file was not open with O_DIRECT.
    fn disable_direct(&self) -> io::Result<bool> {
        let flags = rustix::fs::fcntl_getfl(&self.file)?;
        let direct = OFlags::from_bits_retain(os::O_DIRECT as _);
        if !flags.intersects(direct) {
            return Ok(false);
        }
        rustix::fs::fcntl_setfl(&self.file, flags - direct)?;
        Ok(true)
    }

    /// Writes what follows the first `written` bytes of `parts`.
    fn write_rest(&self, parts: &[IoSlice<'_>], mut written: usize, at: u64) -> io::Result<()> {
        let mut place = at;
        for part in parts {
            let skipped = written.min(part.len());
            written -= skipped;
            if skipped < part.len() {
                self.file.write_all_at(&part[skipped..], place + skipped as u64)?;
            }
            place += part.len() as u64;
        }
        Ok(())
    }
}

fn pwritev(file: &fs::File, parts: &[IoSlice<'_>], at: u64) -> Result<usize, Errno> {
    loop {
        match rustix::io::pwritev(file, parts, at) {
            Err(Errno::INTR) => {}
            other => return other,
        }
    }
}
