//! The cleaner's offset map: the latest offset of each key in the dirty part of a log (`Cleaner.buildOffsetMap`).

use std::collections::BTreeMap;

use record::{BatchView, Offset, RecordError, Records};

/// Stores whole keys, not hashes: clients choose the keys, and a hash collision would lose a record.
#[derive(Debug)]
pub struct OffsetMap {
    newest: BTreeMap<Box<[u8]>, Offset>,
    bytes: usize,
    bytes_max: usize,
    start: Offset,
    /// The keys of all records from `start` up to this offset have been added to the map.
    end: Offset,
}

/// The approximate memory overhead of a map entry, in addition to its key.
const ENTRY_BYTES: usize = 64;

impl OffsetMap {
    /// Records below `start` are ignored, since they are already compacted.
    pub fn new(start: Offset, bytes_max: usize) -> OffsetMap {
        OffsetMap { newest: BTreeMap::new(), bytes: 0, bytes_max, start, end: start }
    }

    /// Adds the keys of the next batch. Returns false, adding nothing, if they do not fit; no later batch may then be
    /// added. The first batch always fits, so that cleaning makes progress. Transaction markers and aborted records
    /// supersede nothing and must not be passed in.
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

    /// Notes the records of a later batch whose keys the map has already. The map's end stays.
    pub fn update(&mut self, batch: &BatchView<'_>, body: &[u8]) -> Result<(), RecordError> {
        for record in Records::new(batch, body)? {
            let record = record?;
            if let Some(newest) = record.key.and_then(|key| self.newest.get_mut(key)) {
                *newest = record.offset;
            }
        }
        Ok(())
    }

    /// Raises the offset at which the map ends to `end`, without adding keys.
    pub fn reach(&mut self, end: Offset) {
        self.end = self.end.max(end);
    }

    /// Whether the map has no later record with this key.
    pub fn is_newest(&self, key: &[u8], offset: Offset) -> bool {
        self.newest.get(key).is_none_or(|newest| offset >= *newest)
    }

    /// Records from this offset on are not in the map, and the cleaner retains them.
    pub fn end(&self) -> Offset {
        self.end
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.newest.len()
    }
}
