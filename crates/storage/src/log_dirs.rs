//! The log directories of one node: which are online, and which one gets a new log. Handling a directory failure or a
//! replica that is in two directories is left to the caller.
use std::path::{Path, PathBuf};
use std::sync::Arc;

use record::TopicId;

use crate::log_dir::LogDir;

/// All entries of `log.dirs`. Clones refer to the same directories.
#[derive(Clone, Debug)]
pub struct LogDirs {
    /// In the order of `log.dirs`.
    all: Arc<[ConfiguredDir]>,
}

/// One entry of `log.dirs`.
#[derive(Debug)]
pub struct ConfiguredDir {
    path: PathBuf,
    /// `None` if the directory could not be opened.
    opened: Option<LogDir>,
}

impl ConfiguredDir {
    pub fn new(path: PathBuf, opened: Option<LogDir>) -> Self {
        Self { path, opened }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The path in responses. As in Kafka, it has no repeated or trailing slashes.
    pub fn described_path(&self) -> String {
        self.path.components().collect::<PathBuf>().display().to_string()
    }

    /// Returns `None` if the directory is offline. It stays offline until the next restart.
    pub fn online(&self) -> Option<&LogDir> {
        self.opened.as_ref().filter(|directory| !directory.is_offline())
    }
}

impl LogDirs {
    pub fn new(all: Vec<ConfiguredDir>) -> Self {
        Self { all: all.into() }
    }

    pub fn all(&self) -> &[ConfiguredDir] {
        &self.all
    }

    /// The directories that were opened, even if they have gone offline since.
    pub fn opened(&self) -> impl Iterator<Item = &LogDir> {
        self.all.iter().filter_map(|directory| directory.opened.as_ref())
    }

    pub fn online(&self) -> impl Iterator<Item = &LogDir> {
        self.all.iter().filter_map(ConfiguredDir::online)
    }

    pub fn offline_count(&self) -> usize {
        self.all.iter().filter(|directory| directory.online().is_none()).count()
    }

    /// Finds a directory by the path in a request, which must be exactly the configured or the described one.
    pub fn find(&self, path: &str) -> Option<&ConfiguredDir> {
        self.all.iter().find(|directory| directory.path.to_str() == Some(path) || directory.described_path() == path)
    }

    /// Finds a directory by its `directory.id`.
    pub fn by_id(&self, id: TopicId) -> Option<&LogDir> {
        self.opened().find(|directory| directory.id() == id)
    }

    /// Returns the first online directory with the fewest logs among those that `is_meant` accepts
    /// (`LogManager.nextLogDirs`).
    pub fn with_fewest_logs(&self, is_meant: impl Fn(&LogDir) -> bool) -> Option<&LogDir> {
        self.online().filter(|directory| is_meant(directory)).min_by_key(|directory| directory.logs_count())
    }
}
