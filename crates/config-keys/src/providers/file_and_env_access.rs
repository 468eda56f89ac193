//! Gives config providers access to the host's files and environment variables, and to its Kubernetes cluster.
use std::io;
use std::path::{Path, PathBuf};

use env::Disk;

use super::KubernetesApi;

/// The maximum size of a file that a config provider reads.
const FILE_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone, Copy)]
pub struct Host<'a> {
    /// The disk to read files from. With `None`, every file is reported as not found.
    pub disk: Option<&'a dyn Disk>,
    pub variables: &'a [(String, String)],
    /// With `None`, a placeholder of a Secret or a ConfigMap is an error.
    pub kubernetes: Option<&'a dyn KubernetesApi>,
}

impl<'a> Host<'a> {
    /// A host without access to Kubernetes.
    pub fn new(disk: Option<&'a dyn Disk>, variables: &'a [(String, String)]) -> Self {
        Self { disk, variables, kubernetes: None }
    }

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
