//! The reasons for which a survey refuses a log directory, and the error of a conversion that has begun.
use std::path::{Path, PathBuf};
use std::{fmt, io};

use env::Disk;
use record::BatchError;

use crate::OpenError;
use crate::segment::{Fault, SegmentError};

/// Something that must be resolved before a log directory is converted.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Finding {
    pub kind: FindingKind,
    pub path: PathBuf,
    pub problem: String,
    pub remedy: String,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum FindingKind {
    Damaged,
    /// A replica is being moved between log directories.
    Move,
    NoSpace,
    OldMessageFormat,
    /// `set-aside/` holds records, and Kafka does not start with it.
    SetAside,
    TieredStorage,
    UncleanShutdown,
    UnfinishedCompaction,
    UnknownFolder,
    Unreadable,
}

/// A disk operation or a check failed during a conversion.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ConversionError {
    pub path: PathBuf,
    pub error: String,
}

pub(super) const RESTART_KAFKA: &str = "start Kafka once, and stop it cleanly";
pub(super) const REFILL: &str =
    "stop Kafka, move this partition's folder out of the log directory, and let Kafka copy it from another replica";

impl FindingKind {
    pub fn name(self) -> &'static str {
        match self {
            FindingKind::Damaged => "damaged",
            FindingKind::Move => "move",
            FindingKind::NoSpace => "no-space",
            FindingKind::OldMessageFormat => "old-message-format",
            FindingKind::SetAside => "set-aside",
            FindingKind::TieredStorage => "tiered-storage",
            FindingKind::UncleanShutdown => "unclean-shutdown",
            FindingKind::UnfinishedCompaction => "unfinished-compaction",
            FindingKind::UnknownFolder => "unknown-folder",
            FindingKind::Unreadable => "unreadable",
        }
    }
}

impl Finding {
    pub(super) fn new(kind: FindingKind, path: &Path, problem: impl ToString, remedy: impl ToString) -> Finding {
        Finding { kind, path: path.to_owned(), problem: problem.to_string(), remedy: remedy.to_string() }
    }

    pub(super) fn damaged(path: &Path, problem: impl ToString, remedy: impl ToString) -> Finding {
        Finding::new(FindingKind::Damaged, path, problem, remedy)
    }

    pub(super) fn unreadable(path: &Path, error: impl ToString) -> Finding {
        let remedy = "check the disk, and that this user may read and write everything in the log directory";
        Finding::new(FindingKind::Unreadable, path, error, remedy)
    }

    pub(super) fn unknown_folder(path: &Path) -> Finding {
        let problem = "this folder is not a partition's, and Kafka does not start with such a folder";
        Finding::new(FindingKind::UnknownFolder, path, problem, "move it out of the log directory")
    }

    /// Returns a finding if the file system of `path` has less than `needed_bytes` free.
    pub(super) fn lack_of_space(disk: &dyn Disk, path: &Path, needed_bytes: u64) -> Option<Finding> {
        let free_bytes = match disk.space(path) {
            Ok(space) => space.free_bytes,
            Err(error) => return Some(Finding::unreadable(path, error)),
        };
        (free_bytes < needed_bytes).then(|| {
            let (needed_mib, free_mib) = (needed_bytes.div_ceil(1 << 20), free_bytes >> 20);
            let problem = format!("the conversion needs {needed_mib} MiB, and the disk has {free_mib} MiB free");
            Finding::new(FindingKind::NoSpace, path, problem, "free some space, or enlarge the volume")
        })
    }
}

/// Describes a fault in one of Kafka's segments.
impl From<SegmentError> for Finding {
    fn from(SegmentError { path, position, fault }: SegmentError) -> Finding {
        let position = position.unwrap_or(0);
        match fault {
            Fault::Io(error) => Finding::unreadable(&path, error),
            Fault::Batch(BatchError::UnsupportedMagic { magic: magic @ (0 | 1) }) => Finding::new(
                FindingKind::OldMessageFormat,
                &path,
                format!("the records at byte {position} have message format v{magic}, and Ottla reads only v2"),
                "wait until retention has deleted this segment, or delete its records with kafka-delete-records.sh; in \
                 a compacted topic, the log cleaner of Kafka 4.0 or later rewrites them as v2",
            ),
            fault => Finding::damaged(&path, format!("the batch at byte {position} is damaged: {fault}"), REFILL),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; {}", self.path.display(), self.problem, self.remedy)
    }
}

impl ConversionError {
    pub(super) fn new(path: &Path, error: impl ToString) -> ConversionError {
        ConversionError { path: path.to_owned(), error: error.to_string() }
    }

    /// For `map_err` after a disk operation on `path`.
    pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> ConversionError {
        move |error| ConversionError::new(path, error)
    }

    pub(super) fn of_log_dir(path: &Path, error: OpenError) -> ConversionError {
        match error {
            OpenError::Io { path, error } => ConversionError { path: path.into(), error },
            error => ConversionError::new(path, error),
        }
    }
}

impl From<Finding> for ConversionError {
    fn from(finding: Finding) -> ConversionError {
        ConversionError { path: finding.path, error: format!("{}; {}", finding.problem, finding.remedy) }
    }
}

impl From<SegmentError> for ConversionError {
    fn from(SegmentError { path, position, fault }: SegmentError) -> ConversionError {
        let place = position.map(|position| format!("at byte {position}: ")).unwrap_or_default();
        ConversionError { path, error: format!("{place}{fault}") }
    }
}

impl fmt::Display for ConversionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.error)
    }
}

impl std::error::Error for ConversionError {}
