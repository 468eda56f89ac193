//! Plain metadata about a segment and its batches, as used by appends, indexes and checkpoints.

use record::{BatchHeader, BatchView, Offset, Timestamp};

use super::FileIdentity;

/// The position of a batch in its segment, with the header fields that indexes and retention need.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BatchPosition {
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub max_timestamp: Timestamp,
    pub crc: u32,
    pub has_data: bool,
    pub position: u32,
    pub size_bytes: u32,
}

/// The metadata of a segment that is available without opening its files.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SegmentSummary {
    pub base_offset: Offset,
    /// How many times compaction has rewritten the segment. The number is part of its file names.
    pub generation: u32,
    /// The offset after the last batch, or the base offset if the segment is empty. After a truncation into a gap, and in
    /// a closed segment that was adopted from Kafka, a gap may lie between the last batch and this offset.
    pub end_offset: Offset,
    pub size_bytes: u32,
    pub created: Timestamp,
    /// The max timestamp of the first batch, which time-based rolling uses, or `NONE` if there is none.
    pub first_timestamp: Timestamp,
    pub identity: FileIdentity,
    /// `NONE` if no record has a timestamp.
    pub max_timestamp: Timestamp,
    /// The last offset of the first batch that has `max_timestamp`.
    pub max_timestamp_offset: Offset,
}

/// A batch boundary in a segment file, as byte position and offset. It usually marks how far the file has been written
/// without a gap.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct FilePosition {
    pub position: u32,
    pub offset: Offset,
}

impl BatchPosition {
    pub fn of(batch: &BatchView<'_>, position: u32) -> BatchPosition {
        BatchPosition::of_header(&BatchHeader::of(batch), position)
    }

    pub fn of_header(header: &BatchHeader, position: u32) -> BatchPosition {
        BatchPosition {
            base_offset: header.base_offset(),
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp(),
            crc: header.crc(),
            has_data: header.has_data(),
            position,
            // The cast is safe, since a batch's length field has only 31 bits.
            size_bytes: header.size_bytes() as u32,
        }
    }

    pub fn end(&self) -> FilePosition {
        FilePosition { position: self.position + self.size_bytes, offset: self.last_offset.next() }
    }
}

impl SegmentSummary {
    pub fn empty(base_offset: Offset, created: Timestamp) -> SegmentSummary {
        SegmentSummary {
            base_offset,
            generation: 0,
            end_offset: base_offset,
            size_bytes: 0,
            created,
            first_timestamp: Timestamp::NONE,
            identity: FileIdentity::Unknown,
            max_timestamp: Timestamp::NONE,
            max_timestamp_offset: Offset::NONE,
        }
    }

    /// Registers the first batch without those that follow it.
    pub(crate) fn set_first_batch(&mut self, first: &BatchPosition) {
        self.first_timestamp = first.max_timestamp;
        self.identity = FileIdentity::of(first).unwrap_or(FileIdentity::Unknown);
    }

    /// Updates the summary with the next batch.
    pub fn add(&mut self, place: &BatchPosition) {
        assert_eq!(place.position, self.size_bytes, "a batch goes where the one before it ended");
        if self.size_bytes == 0 {
            self.first_timestamp = place.max_timestamp;
        }
        if self.size_bytes == 0 || self.identity == FileIdentity::Pending {
            self.identity = FileIdentity::of(place).unwrap_or(FileIdentity::Pending);
        }
        if place.max_timestamp > self.max_timestamp {
            (self.max_timestamp, self.max_timestamp_offset) = (place.max_timestamp, place.last_offset);
        }
        let end = place.end();
        (self.size_bytes, self.end_offset) = (end.position, end.offset);
    }

    pub fn end(&self) -> FilePosition {
        FilePosition { position: self.size_bytes, offset: self.end_offset }
    }

    /// The timestamp that retention uses. If no record has one, Kafka uses the file's modification time, and Ottla the
    /// segment's creation time, which is known without disk I/O.
    pub fn largest_timestamp(&self) -> Timestamp {
        if self.max_timestamp.is_none() { self.created } else { self.max_timestamp }
    }
}
