//! Syncs a whole file system with `syncfs`, where that is as reliable as `fsync`.
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

pub(super) struct FileSystem {
    /// The kernel reports the write errors that have happened since this directory was opened.
    directory: fs::File,
    device: u64,
}

/// The magic numbers of ext4 and XFS. Others may not pass the call on: FUSE, for example, reports success at once.
const RELIABLE_TYPES: [i128; 2] = [0xEF53, 0x5846_5342];
/// Before this version of Linux, `syncfs` ignored some errors.
const KERNEL_MIN: (u32, u32) = (5, 17);

impl FileSystem {
    pub fn of(path: &Path) -> Option<Self> {
        let directory = fs::File::open(path).ok()?;
        let kind = i128::from(rustix::fs::fstatfs(&directory).ok()?.f_type);
        let kernel = version_of(&rustix::system::uname().release().to_string_lossy())?;
        let device = directory.metadata().ok()?.dev();
        (RELIABLE_TYPES.contains(&kind) && kernel >= KERNEL_MIN).then_some(Self { directory, device })
    }
}

impl crate::disk::FileSystem for FileSystem {
    fn sync(&self) -> io::Result<()> {
        rustix::fs::syncfs(&self.directory)?;
        // An ext4 without a journal writes its inodes after it has flushed the disk's cache, so that is flushed again.
        Ok(rustix::fs::fsync(&self.directory)?)
    }

    fn holds(&self, path: &Path) -> bool {
        fs::metadata(path).is_ok_and(|found| found.dev() == self.device)
    }
}

fn version_of(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|letter: char| !letter.is_ascii_digit()).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_kernels_and_unknown_file_systems_are_not_trusted() {
        assert!(version_of("5.14.0-427.el9.x86_64").unwrap() < KERNEL_MIN);
        assert!(version_of("6.1-rc2").unwrap() >= KERNEL_MIN);
        assert_eq!(version_of("unknown"), None);
        assert!(FileSystem::of(Path::new("/proc")).is_none());
    }
}
