//! The newest offset of each key, for as much of a log's dirty part as fits (`Cleaner.buildOffsetMap`).

use std::collections::BTreeMap;

use record::{BatchView, Offset, RecordError, Records};

/// Keys are whole, not hashed: clients choose them, and if two were taken for one a record would be lost.
#[derive(Debug)]
pub struct OffsetMap {
    newest: BTreeMap<Box<[u8]>, Offset>,
    bytes: usize,
    bytes_max: usize,
    start: Offset,
    /// All records from `start` up to here have been seen.
    end: Offset,
}

/// What an entry costs beside its key, roughly.
const ENTRY_BYTES: usize = 64;

impl OffsetMap {
    /// Records below `start` are ignored: no older record of their keys is left.
    pub fn new(start: Offset, bytes_max: usize) -> OffsetMap {
        OffsetMap { newest: BTreeMap::new(), bytes: 0, bytes_max, start, end: start }
    }

    /// Takes note of the next batch. False if it did not fit: then nothing of it is known, and nothing must follow.
    /// The first batch always fits, so that every run gets on. Markers and the records of aborted transactions supersede
    /// nothing, and never come here.
    pub fn add(&mut self, batch: &BatchView<'_>, body: &[u8]) -> Result<bool, RecordError> {
        let mut added = 0;
        for record in Records::new(batch, body)? {
            added += record?.key.map_or(0, |key| key.len() + ENTRY_BYTES);
        }
        if self.bytes + added > self.bytes_max && !self.newest.is_empty() {
            return Ok(false);
        }
        for record in Records::new(batch, body)? {
            let record = record?;
            let Some(key) = record.key.filter(|_| record.offset >= self.start) else { continue };
            match self.newest.get_mut(key) {
                Some(newest) => *newest = record.offset,
                None => {
                    self.bytes += key.len() + ENTRY_BYTES;
                    self.newest.insert(key.into(), record.offset);
                }
            }
        }
        self.reach(batch.next_offset());
        Ok(true)
    }

    /// No further record lies below `end`.
    pub fn reach(&mut self, end: Offset) {
        self.end = self.end.max(end);
    }

    /// Whether no newer record of this key has been seen.
    pub fn is_newest(&self, key: &[u8], offset: Offset) -> bool {
        self.newest.get(key).is_none_or(|newest| offset >= *newest)
    }

    /// Records from this offset on were not looked at, and are kept.
    pub fn end(&self) -> Offset {
        self.end
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.newest.len()
    }
}
