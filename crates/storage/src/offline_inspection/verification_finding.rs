//! A finding of `ottla log verify`: where the problem is, what it is, and how to fix it.
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;

use record::{Offset, TopicPartition};

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Finding {
    pub path: PathBuf,
    /// The damaged bytes of the file.
    pub positions: Option<Range<u64>>,
    pub log: Option<TopicPartition>,
    pub offsets: Option<Range<Offset>>,
    pub reason: String,
    pub remedy: Remedy,
}

/// What the operator should do about a finding, or what the next startup does.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Remedy {
    /// The finding is only informational.
    Nothing,
    /// The log is not damaged, but its partition is not in the cluster metadata.
    Stray,
    /// Like `Rebuilt`, but an ordinary power loss can leave the file so, since the broker does not rely on it.
    Unsynced,
    /// The broker rebuilds the file from other files.
    Rebuilt,
    /// The broker starts and serves everything except the damaged records.
    Start,
    /// The log rejects appends until the operator accepts that records may be lost.
    AcceptLoss,
    /// The broker does not start.
    Refused,
}

impl Finding {
    pub(super) fn of(path: PathBuf, reason: impl fmt::Display, remedy: Remedy) -> Finding {
        Finding { path, positions: None, log: None, offsets: None, reason: reason.to_string(), remedy }
    }

    pub(super) fn at(self, positions: Range<u64>) -> Finding {
        Finding { positions: Some(positions), ..self }
    }

    pub(super) fn in_log(self, log: &TopicPartition, offsets: Range<Offset>) -> Finding {
        Finding { log: Some(log.clone()), offsets: Some(offsets), ..self }
    }

    pub fn is_damage(&self) -> bool {
        !matches!(self.remedy, Remedy::Nothing | Remedy::Stray | Remedy::Unsynced)
    }
}

impl Remedy {
    /// The remedy's name in machine-readable output.
    pub fn name(self) -> &'static str {
        match self {
            Remedy::Nothing => "nothing",
            Remedy::Stray => "stray",
            Remedy::Rebuilt | Remedy::Unsynced => "made-anew",
            Remedy::Start => "start",
            Remedy::AcceptLoss => "accept-loss",
            Remedy::Refused => "refused",
        }
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Remedy::Nothing => "nothing to do",
            Remedy::Stray => {
                "the log is kept and not served. With the metadata that knows it, it is served again; to give its \
                 records up for good, make a file named drop-strays in the directory and start the broker"
            }
            Remedy::Unsynced => {
                "nothing is lost: a power loss can leave this, and the broker rebuilds it when it needs it"
            }
            Remedy::Rebuilt => "nothing is lost: the broker rebuilds it",
            Remedy::Start => {
                "start the broker: it serves everything else, and returns CORRUPT_MESSAGE for what is lost; \
                 or first bring a closed segment back from a copy. An older copy of any other file hides a loss"
            }
            Remedy::AcceptLoss => {
                "to go on without what may be lost, make a file named accept-loss in the directory and start the \
                 broker. If other brokers have replicas, let them lead first: then nothing is lost. Do not restore an \
                 older copy of a journal file, which hides the loss"
            }
            Remedy::Refused => {
                "the broker does not start on it: bring the file back from a copy. The checkpoints and the journal \
                 fit only the segments of their own time, so restore those only with the whole directory"
            }
        })
    }
}
