//! Builds one commit batch (a group commit to the journal) in a buffer aligned for O_DIRECT: a header sector, then the
//! records. The buffer is reused, unless a huge batch has made it grow.
use ::record::Offset;
use bytes::Bytes;
use env::AlignedBuffer;

use super::header::{CommitBatchHeader, SECTOR};
use super::record::{self, ALIGN, Body, DATA_BYTES, HEAD_BYTES};
use super::{BLOCK, JournalPosition};

/// Only a commit with a huge batch needs a larger buffer. No budget counts it, so it is not kept.
const KEPT_BYTES_MAX: usize = 16 << 20;

pub(crate) struct CommitBatchBuilder {
    buffer: AlignedBuffer,
    len: usize,
    /// The buffer is all zeros from this position on, so padding a small commit is cheap.
    used: usize,
    records: u32,
    incarnation: u64,
    body: Vec<u8>,
}

impl CommitBatchBuilder {
    pub fn new(incarnation: u64, capacity: usize) -> Self {
        let buffer = AlignedBuffer::new(capacity.max(BLOCK));
        Self { buffer, len: SECTOR, used: SECTOR, records: 0, incarnation, body: Vec::new() }
    }

    pub fn clear(&mut self) {
        if self.buffer.len() > KEPT_BYTES_MAX {
            *self = Self::new(self.incarnation, BLOCK);
        }
        self.used = self.used.max(self.len);
        self.len = SECTOR;
        self.records = 0;
    }

    pub fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// The size of the group commit, including its header but not its padding.
    pub fn size_bytes(&self) -> usize {
        self.len
    }

    pub fn records(&self) -> u32 {
        self.records
    }

    /// The size of a journal data record that holds this many bytes of record batches.
    pub fn data_record_bytes(batches: usize) -> usize {
        (HEAD_BYTES + DATA_BYTES + batches).next_multiple_of(ALIGN)
    }

    pub fn push(&mut self, log_id: u64, previous_end: Offset, body: &Body<'_>) {
        assert!(!matches!(body, Body::Data { .. }), "batches come by `push_data`");
        self.push_parts(log_id, previous_end, body, std::iter::empty(), 0);
    }

    /// Adds a data record: its fields are `head`, and its record batches are `parts`, `size_bytes` in total.
    pub fn push_data<'a>(
        &mut self,
        log_id: u64,
        previous_end: Offset,
        head: &Body<'_>,
        parts: impl Iterator<Item = &'a Bytes>,
        size_bytes: usize,
    ) {
        assert!(matches!(head, Body::Data { end, .. } if previous_end < *end), "a data record has batches");
        self.push_parts(log_id, previous_end, head, parts, size_bytes);
    }

    fn push_parts<'a>(
        &mut self,
        log_id: u64,
        previous_end: Offset,
        body: &Body<'_>,
        parts: impl Iterator<Item = &'a Bytes>,
        parts_bytes: usize,
    ) {
        self.body.clear();
        body.encode(&mut self.body);
        let size = HEAD_BYTES + self.body.len() + parts_bytes;
        let start = self.len;
        self.reserve(start + size.next_multiple_of(ALIGN));
        let mut at = start + HEAD_BYTES;
        self.buffer[at..at + self.body.len()].copy_from_slice(&self.body);
        at += self.body.len();
        for part in parts {
            self.buffer[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        }
        assert_eq!(at, start + size, "the parts have the declared size");
        record::finish(&mut self.buffer[start..at], self.incarnation, body, log_id, previous_end);
        self.len = size.next_multiple_of(ALIGN) + start;
        self.buffer[at..self.len].fill(0);
        self.records += 1;
    }

    /// Fills in the header and pads to whole blocks. Returns the bytes to write and the header's checksum.
    pub fn finish(&mut self, header: CommitBatchHeader) -> (&[u8], u32) {
        assert_eq!(
            (header.size_bytes, header.records, header.incarnation),
            (self.len as u64, self.records, self.incarnation)
        );
        let padded = self.len.next_multiple_of(BLOCK);
        self.reserve(padded);
        self.buffer[self.len..self.used.clamp(self.len, padded)].fill(0);
        if self.used <= padded {
            self.used = self.len;
        }
        let crc = header.encode(&mut self.buffer[..SECTOR]);
        (&self.buffer[..padded], crc)
    }

    fn reserve(&mut self, len: usize) {
        let needed = len.next_multiple_of(BLOCK);
        if needed > self.buffer.len() {
            let mut larger = AlignedBuffer::new(needed.next_power_of_two());
            larger[..self.len].copy_from_slice(&self.buffer[..self.len]);
            self.buffer = larger;
        }
    }

    pub fn header(&self, template: CommitBatchHeader, place: JournalPosition) -> CommitBatchHeader {
        CommitBatchHeader {
            size_bytes: self.len as u64,
            records: self.records,
            place,
            incarnation: self.incarnation,
            ..template
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_buffer_of_a_huge_commit_is_freed() {
        for (size_bytes, kept_bytes) in [(KEPT_BYTES_MAX, KEPT_BYTES_MAX), (KEPT_BYTES_MAX + 1, BLOCK)] {
            let mut builder = CommitBatchBuilder::new(1, BLOCK);
            builder.reserve(size_bytes);
            builder.clear();
            assert_eq!(builder.buffer.len(), kept_bytes);
        }
    }
}
