//! The entries and the snapshot that a metadata log of format 1 contains.
use bytes::Bytes;

/// Where an entry stands. Greater is later; two logs that hold the same id hold the same entries up to it.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub struct LogId {
    pub term: u64,
    /// The first entry has 1.
    pub index: u64,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Entry {
    pub id: LogId,
    pub payload: Payload,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Payload {
    /// Each start began a term with this entry.
    TermStart,
    Records(Bytes),
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub last: LogId,
    pub pieces: Vec<Bytes>,
}

/// What is committed.
#[derive(Debug)]
pub struct Inspected {
    /// `None` in a directory that has never been a log.
    pub term: Option<u64>,
    pub snapshot: Option<Snapshot>,
    /// The entries behind the snapshot.
    pub entries: Vec<Entry>,
    /// The last group is not whole, and nothing says that it was ever durable.
    pub is_torn: bool,
}
