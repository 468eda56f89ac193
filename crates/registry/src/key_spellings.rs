//! The other spellings of keys that the topic has. Compaction compares the bytes of keys, so a deleted value comes back
//! unless each spelling of its key gets a tombstone.
use std::collections::BTreeSet;

use crate::topic_records::Key;

const ENTRY_BYTES: usize = 200;

#[derive(Default)]
pub struct KeySpellings {
    /// The spellings, other than Ottla's, whose last record has a value.
    others: BTreeSet<(Key, Box<[u8]>)>,
    /// The keys that are deleted, though one of their spellings may still have a value in the topic.
    half_deleted: BTreeSet<Key>,
    bytes: usize,
}

impl KeySpellings {
    pub fn saw_value(&mut self, key: &Key, spelling: &[u8]) {
        if spelling != key.spelling().as_bytes() && self.others.insert((key.clone(), spelling.into())) {
            self.bytes += ENTRY_BYTES + spelling.len();
        }
    }

    pub fn saw_tombstone(&mut self, key: &Key, spelling: &[u8], had_value: bool) {
        if self.others.remove(&(key.clone(), spelling.into())) {
            self.bytes -= ENTRY_BYTES + spelling.len();
        }
        let own_may_remain = spelling != key.spelling().as_bytes() && (had_value || self.half_deleted.contains(key));
        self.set_half_deleted(key, own_may_remain || self.others_of(key).next().is_some());
    }

    pub fn set_half_deleted(&mut self, key: &Key, is_half_deleted: bool) {
        match is_half_deleted {
            true => self.half_deleted.insert(key.clone()),
            false => self.half_deleted.remove(key),
        };
    }

    pub fn half_deleted(&self) -> impl Iterator<Item = &Key> {
        self.half_deleted.iter()
    }

    pub fn others_of(&self, key: &Key) -> impl Iterator<Item = &[u8]> {
        let from_key = self.others.range((key.clone(), Box::default())..);
        from_key.take_while(move |(other, _)| other == key).map(|(_, spelling)| &**spelling)
    }

    pub fn size_bytes(&self) -> usize {
        self.bytes + ENTRY_BYTES * self.half_deleted.len()
    }
}
