//! Errors from opening a log directory.
use std::fmt;
use std::path::Path;

use super::plan::ReplayError;
use crate::meta_properties::MetaError;
use crate::segment::SegmentError;

/// Why a log directory could not be opened. The failed attempt has not harmed its data.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum OpenError {
    /// Both checkpoints are invalid, so it is unknown which records were acknowledged.
    Checkpoints { directory: String, reasons: [String; 2] },
    /// A disk operation on this path failed.
    Io { path: String, error: String },
    /// The journal lacks acknowledged records or is inconsistent.
    Journal { directory: String, error: String },
    /// Another process has locked the directory.
    Locked { directory: String },
    /// The `meta.properties` file is invalid, or belongs to another cluster or node.
    Meta(MetaError),
    /// A segment could not be read or repaired.
    Segment(String),
}

pub(super) const CHECKPOINT_REMEDY: &str = "Restore the log directory from a backup. If other nodes have its replicas, you can instead move it away and start with \
     an empty one; keep the old one until the cluster is healthy";

pub(crate) fn io_error(path: &Path, error: &std::io::Error) -> OpenError {
    OpenError::Io { path: path.display().to_string(), error: error.to_string() }
}

pub(crate) fn journal_error(path: &Path, error: &ReplayError) -> OpenError {
    OpenError::Journal { directory: path.display().to_string(), error: error.to_string() }
}

impl From<MetaError> for OpenError {
    fn from(error: MetaError) -> Self {
        OpenError::Meta(error)
    }
}

impl From<SegmentError> for OpenError {
    fn from(error: SegmentError) -> Self {
        OpenError::Segment(error.to_string())
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Checkpoints { directory, reasons: [first, second] } => {
                write!(f, "{directory}: neither checkpoint is valid ({first}; {second}). {CHECKPOINT_REMEDY}")
            }
            OpenError::Io { path, error } => write!(f, "{path}: {error}"),
            OpenError::Journal { directory, error } => write!(f, "{directory}: {error}"),
            OpenError::Locked { directory } => write!(f, "{directory} is used by another process"),
            OpenError::Meta(error) => error.fmt(f),
            OpenError::Segment(error) => f.write_str(error),
        }
    }
}

impl std::error::Error for OpenError {}
