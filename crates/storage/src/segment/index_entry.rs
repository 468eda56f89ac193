//! The entries of Kafka's offset index and time index, and the rule for which batches get one. Both store offsets as
//! 31-bit deltas from the segment's base offset, and their keys increase strictly.

use record::{Offset, Timestamp};

use super::segment_metadata::{BatchPosition, FilePosition};

/// An entry of the offset index or the time index.
pub(super) trait IndexEntry: Copy {
    const BYTES: usize;

    fn put(&self, base: Offset, out: &mut Vec<u8>);
    /// Decodes exactly `BYTES` bytes.
    fn take(base: Offset, bytes: &[u8]) -> Self;
    fn follows(&self, before: &Self) -> bool;
    /// Whether the entry refers to a batch at or above `base` and below `limit`.
    fn is_within(&self, base: Offset, limit: &FilePosition) -> bool;
}

/// An offset index entry: the batch at byte `position` has the last offset `offset`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct OffsetEntry {
    pub offset: Offset,
    pub position: u32,
}

/// A time index entry: `timestamp` is the maximum so far, first reached by the batch whose last offset is `offset`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct TimeEntry {
    pub timestamp: Timestamp,
    pub offset: Offset,
}

/// Decides which batches get index entries, as `LogSegment.append` does.
#[derive(Clone, Copy, Debug)]
pub(super) struct Indexer {
    pub interval_bytes: u32,
    bytes_since_entry: u32,
    max_timestamp: Timestamp,
    max_timestamp_offset: Offset,
    last_time_entry: Timestamp,
}

impl IndexEntry for OffsetEntry {
    const BYTES: usize = 8;

    fn put(&self, base: Offset, out: &mut Vec<u8>) {
        out.extend_from_slice(&relative(base, self.offset).to_be_bytes());
        out.extend_from_slice(&self.position.to_be_bytes());
    }

    fn take(base: Offset, bytes: &[u8]) -> OffsetEntry {
        let (offset, position) = bytes.split_at(4);
        OffsetEntry {
            offset: absolute(base, offset),
            position: u32::from_be_bytes(position.try_into().expect("four bytes")),
        }
    }

    fn follows(&self, before: &OffsetEntry) -> bool {
        self.offset > before.offset && self.position > before.position
    }

    fn is_within(&self, base: Offset, limit: &FilePosition) -> bool {
        (base..limit.offset).contains(&self.offset) && self.position < limit.position
    }
}

impl IndexEntry for TimeEntry {
    const BYTES: usize = 12;

    fn put(&self, base: Offset, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.timestamp.0.to_be_bytes());
        out.extend_from_slice(&relative(base, self.offset).to_be_bytes());
    }

    fn take(base: Offset, bytes: &[u8]) -> TimeEntry {
        let (timestamp, offset) = bytes.split_at(8);
        TimeEntry {
            timestamp: Timestamp(i64::from_be_bytes(timestamp.try_into().expect("eight bytes"))),
            offset: absolute(base, offset),
        }
    }

    fn follows(&self, before: &TimeEntry) -> bool {
        self.timestamp > before.timestamp && self.offset > before.offset
    }

    fn is_within(&self, base: Offset, limit: &FilePosition) -> bool {
        (base..limit.offset).contains(&self.offset) && !self.timestamp.is_none()
    }
}

/// Decodes an offset index into offsets and positions, without validating it.
pub(crate) fn entries_of_offsets(base: Offset, bytes: &[u8]) -> Vec<(Offset, u32)> {
    let entries = bytes.as_chunks::<{ OffsetEntry::BYTES }>().0.iter().map(|bytes| OffsetEntry::take(base, bytes));
    entries.map(|entry| (entry.offset, entry.position)).collect()
}

/// Decodes a time index into timestamps and offsets, without validating it.
pub(crate) fn entries_of_times(base: Offset, bytes: &[u8]) -> Vec<(Timestamp, Offset)> {
    let entries = bytes.as_chunks::<{ TimeEntry::BYTES }>().0.iter().map(|bytes| TimeEntry::take(base, bytes));
    entries.map(|entry| (entry.timestamp, entry.offset)).collect()
}

/// The delta fits into 31 bits, because the log rolls a new segment before it would not.
fn relative(base: Offset, offset: Offset) -> i32 {
    i32::try_from(offset - base).expect("a segment's offsets are less than 2^31 apart")
}

fn absolute(base: Offset, bytes: &[u8]) -> Offset {
    base + i64::from(i32::from_be_bytes(bytes.try_into().expect("four bytes")))
}

impl Indexer {
    /// Continues indexing a segment whose max timestamp so far, and its offset, are given.
    pub fn new(interval_bytes: u32, max_timestamp: Timestamp, max_timestamp_offset: Offset) -> Indexer {
        Indexer {
            interval_bytes,
            bytes_since_entry: 0,
            max_timestamp,
            max_timestamp_offset,
            last_time_entry: Timestamp::NONE,
        }
    }

    /// Returns the index entries for the next batch, if any are due.
    pub fn add(&mut self, place: &BatchPosition) -> (Option<OffsetEntry>, Option<TimeEntry>) {
        if place.max_timestamp > self.max_timestamp {
            (self.max_timestamp, self.max_timestamp_offset) = (place.max_timestamp, place.last_offset);
        }
        let due = self.bytes_since_entry > self.interval_bytes;
        if due {
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry = self.bytes_since_entry.saturating_add(place.size_bytes);
        if !due {
            return (None, None);
        }
        (Some(OffsetEntry { offset: place.last_offset, position: place.position }), self.time_entry())
    }

    /// Returns a time index entry if the max timestamp has increased since the last one.
    pub fn time_entry(&mut self) -> Option<TimeEntry> {
        if self.max_timestamp <= self.last_time_entry {
            return None;
        }
        self.last_time_entry = self.max_timestamp;
        Some(TimeEntry { timestamp: self.max_timestamp, offset: self.max_timestamp_offset })
    }
}
