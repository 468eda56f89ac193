//! The files and environment variables to which a configuration may refer. Knows no key.
use std::io;
use std::path::{Path, PathBuf};

use env::Disk;

/// A larger file is refused.
const FILE_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone, Copy)]
pub struct Host<'a> {
    /// `None` stands for a machine without any file.
    pub disk: Option<&'a dyn Disk>,
    pub variables: &'a [(String, String)],
}

impl<'a> Host<'a> {
    pub fn variable(&self, name: &str) -> Option<&'a str> {
        self.variables.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    pub fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        env::disk::read_file(self.disk.ok_or(io::ErrorKind::NotFound)?, path, FILE_BYTES_MAX)
    }

    pub fn read_text(&self, path: &Path) -> io::Result<String> {
        String::from_utf8(self.read(path)?).map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8"))
    }

    pub fn real_path(&self, path: &Path) -> io::Result<PathBuf> {
        self.disk.ok_or(io::ErrorKind::NotFound)?.real_path(path)
    }
}
