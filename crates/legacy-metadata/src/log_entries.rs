//! The Raft log entries and the snapshot of a metadata log in format 1, which Ottla used before KRaft.
use bytes::Bytes;

/// The Raft term and index of an entry. Two logs that contain the same id have the same entries up to it.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub struct LogId {
    pub term: u64,
    /// The position of the entry in the log, counted from 1.
    pub index: u64,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Entry {
    pub id: LogId,
    pub payload: Payload,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Payload {
    /// The Raft log entry that the node wrote at each startup to begin a new term.
    TermStart,
    Records(Bytes),
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub last: LogId,
    pub pieces: Vec<Bytes>,
}

/// The committed content of a metadata log directory.
#[derive(Debug)]
pub struct Inspected {
    /// The current Raft term, or `None` if the directory has never held a metadata log.
    pub term: Option<u64>,
    pub snapshot: Option<Snapshot>,
    /// The Raft log entries that follow the snapshot.
    pub entries: Vec<Entry>,
    /// Whether the last write is incomplete, with no evidence that it was ever synced.
    pub is_torn: bool,
}
