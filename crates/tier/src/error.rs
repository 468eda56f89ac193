//! Why work on a partition's objects has stopped. Each error displays as the sentence that `ottla tier status` shows.
use std::fmt;
use std::ops::Range;

use env::objects::ObjectError;
use record::Offset;

use crate::format::{Claim, FormatError, NOWHERE};

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum TierError {
    /// The head or the log has changed during the work, which can be repeated at once.
    Changed,
    /// The log does not fit the head. The text says how they differ.
    Conflict(String),
    Damaged {
        key: String,
        error: FormatError,
    },
    /// These records of the source are damaged.
    Faulty(Range<Offset>),
    /// The source can read this offset again, which was damaged when it was uploaded.
    FaultyEntry(Offset),
    /// The head has this higher claim.
    Fenced(Claim),
    Missing {
        key: String,
    },
    /// The text is the permit's reason.
    NoPermit(String),
    /// The source cannot be read. The text is a sentence with the reason.
    Source(String),
    Store(ObjectError),
}

impl TierError {
    /// Whether an object that a head names is missing or damaged.
    pub fn is_lost_object(&self) -> bool {
        match self {
            Self::Damaged { error, .. } => !matches!(error, FormatError::Version(_)),
            other => matches!(other, Self::Missing { .. }),
        }
    }

    /// Whether a sweep may remove the cause, by uploading records again.
    pub fn needs_sweep(&self) -> bool {
        self.is_lost_object() || matches!(self, Self::FaultyEntry(_))
    }

    /// Whether this is the conflict of a head that ends below the local records, and so contradicts none of them.
    pub fn is_gap_below_log(&self) -> bool {
        matches!(self, Self::Conflict(how) if how.contains(NOWHERE))
    }

    pub fn is_damaged_head(&self) -> bool {
        self.is_lost_object() && matches!(self, Self::Damaged { key, .. } if key.ends_with("/head"))
    }
}

impl From<ObjectError> for TierError {
    fn from(error: ObjectError) -> Self {
        Self::Store(error)
    }
}

impl fmt::Display for TierError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Changed => {
                f.write_str("The log or its head in the bucket has changed, so the work will be repeated.")
            }
            Self::Conflict(how) => write!(f, "{how} Choose the records to keep with `ottla tier resolve`."),
            Self::Damaged { key, error } => write!(f, "The object {key} cannot be read, because {error}."),
            Self::Faulty(range) => {
                let (first, last) = (range.start.0, range.end.0 - 1);
                write!(f, "The offsets {first} to {last} are damaged on this disk, and must be repaired first.")
            }
            Self::FaultyEntry(offset) => {
                write!(
                    f,
                    "Offset {offset} was damaged at its upload, and stays on this disk until it is uploaded again."
                )
            }
            Self::Fenced(Claim { generation, leader_epoch }) => write!(
                f,
                "A newer leader has claimed the partition in the bucket, in generation {generation} and leader epoch {}.",
                leader_epoch.0
            ),
            Self::Missing { key } => {
                write!(f, "The object {key} is missing. Check that no lifecycle rule deletes objects from the bucket.")
            }
            Self::NoPermit(reason) | Self::Source(reason) => f.write_str(reason),
            Self::Store(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for TierError {}
