//! The encoding of control records, such as transaction markers and KRaft's leader change messages.

use std::fmt;

use crate::record::Record;

/// The type of a control record, which is stored in its key (`ControlRecordType`).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ControlKind {
    Abort,
    Commit,
    LeaderChange,
    SnapshotHeader,
    SnapshotFooter,
    KRaftVersion,
    KRaftVoters,
    /// A type from a later Kafka version. Readers skip it.
    Unknown(i16),
}

/// The marker that commits or aborts a transaction on one partition.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EndTxnMarker {
    pub committed: bool,
    pub coordinator_epoch: i32,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ControlError {
    NoKey,
    NotAMarker { kind: ControlKind },
    ShortKey { bytes: usize },
    ShortValue { bytes: usize },
    Version { version: i16 },
}

impl ControlKind {
    /// Parses the type from a control record's key. Later key versions are accepted, since they may only add fields.
    pub fn of(record: &Record<'_>) -> Result<ControlKind, ControlError> {
        let key = record.key.ok_or(ControlError::NoKey)?;
        let (version, rest) = key.split_first_chunk().ok_or(ControlError::ShortKey { bytes: key.len() })?;
        let version = i16::from_be_bytes(*version);
        if version < 0 {
            return Err(ControlError::Version { version });
        }
        let (kind, _) = rest.split_first_chunk().ok_or(ControlError::ShortKey { bytes: key.len() })?;
        Ok(match i16::from_be_bytes(*kind) {
            0 => ControlKind::Abort,
            1 => ControlKind::Commit,
            2 => ControlKind::LeaderChange,
            3 => ControlKind::SnapshotHeader,
            4 => ControlKind::SnapshotFooter,
            5 => ControlKind::KRaftVersion,
            6 => ControlKind::KRaftVoters,
            other => ControlKind::Unknown(other),
        })
    }

    pub const fn id(self) -> i16 {
        match self {
            ControlKind::Abort => 0,
            ControlKind::Commit => 1,
            ControlKind::LeaderChange => 2,
            ControlKind::SnapshotHeader => 3,
            ControlKind::SnapshotFooter => 4,
            ControlKind::KRaftVersion => 5,
            ControlKind::KRaftVoters => 6,
            ControlKind::Unknown(id) => id,
        }
    }

    /// Encodes the control record's key, in version 0.
    pub fn key(self) -> [u8; 4] {
        let [high, low] = self.id().to_be_bytes();
        [0, 0, high, low]
    }
}

impl EndTxnMarker {
    pub fn parse(record: &Record<'_>) -> Result<EndTxnMarker, ControlError> {
        let committed = match ControlKind::of(record)? {
            ControlKind::Abort => false,
            ControlKind::Commit => true,
            kind => return Err(ControlError::NotAMarker { kind }),
        };
        let value = record.value.unwrap_or_default();
        let short = ControlError::ShortValue { bytes: value.len() };
        let (version, rest) = value.split_first_chunk().ok_or(short)?;
        let version = i16::from_be_bytes(*version);
        if version < 0 {
            return Err(ControlError::Version { version });
        }
        let (coordinator_epoch, _) = rest.split_first_chunk().ok_or(short)?;
        Ok(EndTxnMarker { committed, coordinator_epoch: i32::from_be_bytes(*coordinator_epoch) })
    }

    pub fn kind(&self) -> ControlKind {
        if self.committed { ControlKind::Commit } else { ControlKind::Abort }
    }

    pub fn value(&self) -> [u8; 6] {
        let [a, b, c, d] = self.coordinator_epoch.to_be_bytes();
        [0, 0, a, b, c, d]
    }
}

impl fmt::Display for ControlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ControlError::NoKey => f.write_str("a control record has no key"),
            ControlError::NotAMarker { kind } => write!(f, "a control record of kind {} is no end marker", kind.id()),
            ControlError::ShortKey { bytes } => write!(f, "a control record's key has only {bytes} bytes"),
            ControlError::ShortValue { bytes } => write!(f, "an end marker's value has only {bytes} bytes"),
            ControlError::Version { version } => write!(f, "a control record has the invalid version {version}"),
        }
    }
}

impl std::error::Error for ControlError {}
