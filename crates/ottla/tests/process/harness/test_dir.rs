//! The working directory of a test's processes.
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use super::NodeSettings;

/// The directory of one test, which is removed after it.
pub struct TestDir {
    path: PathBuf,
    /// The settings of the nodes that run in this directory.
    pub settings: NodeSettings,
}

impl TestDir {
    pub fn new(name: &str) -> TestDir {
        Self::with_settings(name, NodeSettings::Test)
    }

    pub fn with_settings(name: &str, settings: NodeSettings) -> TestDir {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        TestDir { path, settings }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    pub fn data(&self) -> PathBuf {
        self.join("ottla-data")
    }

    /// The names in the directory, sorted.
    pub fn names(&self) -> Vec<String> {
        let entries = std::fs::read_dir(&self.path).unwrap();
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.path);
    }
}
