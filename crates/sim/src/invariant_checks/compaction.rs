//! Checks one partition of a compacted topic, record by record. Compaction may remove only records that have a newer
//! one with the same key, and tombstones after `delete.retention.ms`.
//!
//! Each record has a serial number, its mark. Each key is written by one producer, so its highest mark is its newest
//! record.
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use env::Instant;
use record::{BatchView, Decompressor, Record, Records};
use rustc_hash::FxHashMap;

use crate::invariant_checks::record_invariants::{MARK_PREFIX, UNTRACKED_PREFIX};

thread_local! {
    static DECOMPRESSOR: RefCell<Decompressor> = RefCell::default();
}

/// A record that was sent to a compacted topic.
#[derive(Clone, Debug)]
pub struct KeyedRecord {
    pub mark: u64,
    pub key: u64,
    /// The size of the value, or `None` for a tombstone.
    pub value_bytes: Option<usize>,
}

#[derive(Clone, Debug)]
struct SentRecord {
    key: u64,
    value_bytes: Option<usize>,
    at: Instant,
    /// The record's offset, once known. It never changes, since the topic syncs records before it acknowledges them.
    offset: Option<i64>,
}

#[derive(Clone, Debug, Default)]
pub struct CompactedPartition {
    /// The records that were sent, by serial number.
    sent: FxHashMap<u64, SentRecord>,
    /// The serial number of the record at each known offset.
    known: BTreeMap<i64, u64>,
    keys: BTreeMap<u64, KeyHistory>,
}

#[derive(Clone, Debug, Default)]
struct KeyHistory {
    /// The serial numbers of all records sent with this key, oldest first.
    marks: Vec<u64>,
    /// The serial number of the key's newest record whose offset is known.
    known: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
pub struct RetentionLimits {
    /// `delete.retention.ms`, for tombstones.
    pub delete_retention: Duration,
    /// `retention.ms`, if the topic has `cleanup.policy=compact,delete`.
    pub retention: Option<Duration>,
    pub now: Instant,
    /// The maximum clock skew between the producer that timestamps a record and the broker that expires it.
    pub wall_ahead: Duration,
}

impl CompactedPartition {
    pub fn sent(&mut self, records: &[KeyedRecord], at: Instant) {
        for KeyedRecord { mark, key, value_bytes } in records {
            self.sent.insert(*mark, SentRecord { key: *key, value_bytes: *value_bytes, at, offset: None });
            self.keys.entry(*key).or_default().marks.push(*mark);
        }
    }

    pub fn acknowledged(&mut self, marks: Range<u64>, offset: i64) -> Result<(), String> {
        marks.zip(offset..).try_for_each(|(mark, offset)| self.is_at(mark, offset))
    }

    /// Checks the contents of a fetched batch, and returns the offset and serial number of each record.
    pub fn read(&self, batch: &BatchView<'_>) -> Result<Vec<(i64, u64)>, String> {
        DECOMPRESSOR.with_borrow_mut(|decompressor| self.read_with(decompressor, batch))
    }

    fn read_with(&self, decompressor: &mut Decompressor, batch: &BatchView<'_>) -> Result<Vec<(i64, u64)>, String> {
        let body = decompressor.body(batch, 64 << 20).map_err(|error| error.to_string())?;
        let mut found = Vec::new();
        for record in Records::new(batch, body).map_err(|error| format!("{error:?}"))? {
            let record = record.map_err(|error| format!("{error:?}"))?;
            let offset = record.offset.value();
            let mark = mark_of(&record).ok_or_else(|| format!("the record at {offset} has no mark"))?;
            let sent = self.sent.get(&mark).ok_or_else(|| format!("the record at {offset} was never sent here"))?;
            if record.key != Some(&sent.key.to_be_bytes()) || record.value.map(<[u8]>::len) != sent.value_bytes {
                return Err(format!("the record at {offset} is not what was sent"));
            }
            found.push((offset, mark));
        }
        Ok(found)
    }

    /// Records the offsets of these records, and fails if they contradict known ones.
    pub fn are_at(&mut self, found: &[(i64, u64)]) -> Result<(), String> {
        found.iter().try_for_each(|(offset, mark)| self.is_at(*mark, *offset))
    }

    /// Checks that these offsets do not contradict the known ones.
    pub fn may_be_at(&self, found: &[(i64, u64)]) -> Result<(), String> {
        for &(offset, mark) in found {
            let sent = &self.sent[&mark];
            match (sent.offset, self.known.get(&offset)) {
                (Some(before), _) if before != offset => {
                    return Err(format!("the record {mark} is at {offset}, and at {before} too"));
                }
                (_, Some(&other)) if other != mark => {
                    return Err(format!("one offset has two records: {offset} is {mark}, and {other}"));
                }
                _ => self.is_before_newest(sent.key, mark, offset)?,
            }
        }
        Ok(())
    }

    fn is_at(&mut self, mark: u64, offset: i64) -> Result<(), String> {
        let sent = self.sent.get_mut(&mark).ok_or_else(|| format!("the mark {mark} was never sent"))?;
        match sent.offset.replace(offset) {
            Some(before) if before == offset => return Ok(()),
            Some(before) => return Err(format!("the record {mark} is at {offset}, and at {before} too")),
            None => {}
        }
        if let Some(other) = self.known.insert(offset, mark) {
            return Err(format!("one offset has two records: {offset} is {mark}, and {other}"));
        }
        let key = sent.key;
        let of_key = self.keys.get_mut(&key).expect("its key was sent");
        of_key.known = of_key.known.max(Some(mark));
        self.is_before_newest(key, mark, offset)
    }

    fn is_before_newest(&self, key: u64, mark: u64, offset: i64) -> Result<(), String> {
        let newer = self.keys[&key].known.filter(|known| *known > mark);
        match newer.and_then(|newer| self.sent[&newer].offset) {
            Some(newer) if newer <= offset => {
                Err(format!("the record {mark} at {offset} comes after a newer one at {newer}"))
            }
            _ => Ok(()),
        }
    }

    /// Whether this is the last record sent with its key, so that compaction must keep it.
    pub fn is_newest(&self, mark: u64) -> bool {
        self.sent.get(&mark).is_some_and(|sent| self.keys[&sent.key].marks.last() == Some(&mark))
    }

    pub fn known_end(&self) -> i64 {
        self.known.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    pub fn next_known(&self, above: i64) -> Option<i64> {
        self.known.range(above + 1..).next().map(|(offset, _)| *offset)
    }

    /// The offset of the newest known record of each key, without tombstones.
    pub fn newest_values(&self) -> impl Iterator<Item = i64> {
        let newest = self.keys.values().filter_map(|of_key| self.sent.get(&of_key.known?));
        newest.filter(|sent| sent.value_bytes.is_some()).filter_map(|sent| sent.offset)
    }

    /// Verifies a whole compacted log. `found` lists its records in order, as [`CompactedPartition::read`] returns
    /// them.
    pub fn verify(&self, found: &[(i64, u64)], horizon: RetentionLimits) -> Result<(), String> {
        if let Some(pair) = found.windows(2).find(|pair| pair[1].0 <= pair[0].0) {
            return Err(format!("offsets decrease from {} to {}", pair[0].0, pair[1].0));
        }
        let mut last: BTreeMap<u64, u64> = BTreeMap::new();
        for (offset, mark) in found {
            let key = self.sent[mark].key;
            if let Some(before) = last.insert(key, *mark).filter(|before| before >= mark) {
                return Err(format!("key {key} has {mark} at {offset}, after the newer {before}"));
            }
        }
        for (key, of_key) in &self.keys {
            let Some(known) = of_key.known else { continue };
            let sent = &self.sent[&known];
            let offset = sent.offset.expect("it is known");
            // A newer, unacknowledged record with this key may also have been appended, and then have expired.
            let marks = &of_key.marks[of_key.marks.partition_point(|mark| *mark < known)..];
            let and_newer = marks.iter().map(|mark| (mark, &self.sent[mark]));
            let mut and_newer = and_newer.filter(|(mark, sent)| **mark == known || sent.offset.is_none());
            let expired = |sent: &SentRecord| horizon.has_passed(sent.at, sent.value_bytes.is_none());
            let what = if sent.value_bytes.is_some() { "value" } else { "tombstone" };
            match last.get(key) {
                // The log may end with a newer record of this key that was never acknowledged.
                Some(last) if *last >= known => {}
                None if and_newer.any(|(_, sent)| expired(sent)) => {}
                Some(last) => {
                    return Err(format!("key {key} ends with {last}, and the {what} {known} at {offset} is gone"));
                }
                None => return Err(format!("key {key} is gone, with the {what} {known} at {offset}")),
            }
        }
        Ok(())
    }
}

impl RetentionLimits {
    fn has_passed(&self, at: Instant, is_tombstone: bool) -> bool {
        let limits = is_tombstone.then_some(self.delete_retention).into_iter().chain(self.retention);
        limits.min().is_some_and(|limit| at + limit <= self.now + self.wall_ahead)
    }
}

/// Extracts a record's serial number from the end of its value, or from the header of a tombstone.
fn mark_of(record: &Record<'_>) -> Option<u64> {
    let header = || record.headers.iter().next().and_then(|(_, value)| value);
    let (rest, number) = record.value.or_else(header)?.split_last_chunk()?;
    (rest.ends_with(&MARK_PREFIX) || rest.ends_with(&UNTRACKED_PREFIX)).then(|| u64::from_be_bytes(*number))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: RetentionLimits = RetentionLimits {
        delete_retention: Duration::from_secs(1),
        retention: None,
        now: Instant(0),
        wall_ahead: Duration::from_millis(100),
    };

    fn partition(records: &[(u64, u64, Option<usize>)]) -> CompactedPartition {
        let mut partition = CompactedPartition::default();
        let records: Vec<KeyedRecord> =
            records.iter().map(|&(mark, key, value_bytes)| KeyedRecord { mark, key, value_bytes }).collect();
        partition.sent(&records, Instant(0));
        partition
    }

    #[test]
    fn the_newest_known_record_of_each_key_must_be_there() {
        let mut partition = partition(&[(1, 7, Some(9)), (2, 7, Some(9)), (3, 8, Some(9))]);
        partition.acknowledged(1..3, 0).unwrap();
        assert_eq!(partition.verify(&[(0, 1), (1, 2)], LIMITS), Ok(()));
        assert_eq!(partition.verify(&[(1, 2)], LIMITS), Ok(()), "the older one may go");
        assert_eq!(
            partition.verify(&[(0, 1)], LIMITS),
            Err("key 7 ends with 1, and the value 2 at 1 is gone".to_owned())
        );
        assert_eq!(partition.verify(&[], LIMITS), Err("key 7 is gone, with the value 2 at 1".to_owned()));
        assert_eq!(partition.verify(&[(1, 2), (0, 1)], LIMITS), Err("offsets decrease from 1 to 0".to_owned()));
    }

    #[test]
    fn a_tombstone_may_go_once_its_time_is_over_and_then_nothing_older_comes_back() {
        let mut partition = partition(&[(1, 7, Some(9)), (2, 7, None)]);
        partition.acknowledged(1..3, 0).unwrap();
        assert_eq!(partition.verify(&[], LIMITS), Err("key 7 is gone, with the tombstone 2 at 1".to_owned()));
        let later = RetentionLimits { now: Instant(900_000_000), ..LIMITS };
        assert_eq!(partition.verify(&[], later), Ok(()));
        assert_eq!(
            partition.verify(&[(0, 1)], later),
            Err("key 7 ends with 1, and the tombstone 2 at 1 is gone".to_owned())
        );
    }

    #[test]
    fn with_retention_a_value_may_go_once_its_time_is_over_but_not_behind_an_older_one() {
        let mut partition = partition(&[(1, 7, Some(9)), (2, 7, Some(9))]);
        partition.acknowledged(1..3, 0).unwrap();
        let early = RetentionLimits { retention: Some(Duration::from_millis(500)), ..LIMITS };
        assert_eq!(partition.verify(&[], early), Err("key 7 is gone, with the value 2 at 1".to_owned()));
        let later = RetentionLimits { now: Instant(400_000_000), ..early };
        assert_eq!(partition.verify(&[], later), Ok(()));
        assert_eq!(
            partition.verify(&[(0, 1)], later),
            Err("key 7 ends with 1, and the value 2 at 1 is gone".to_owned())
        );
    }

    #[test]
    fn a_tombstone_without_an_answer_takes_what_is_older_with_it() {
        let mut partition = partition(&[(1, 7, Some(9)), (2, 7, None), (3, 8, None)]);
        partition.acknowledged(1..2, 0).unwrap();
        assert_eq!(partition.verify(&[], LIMITS), Err("key 7 is gone, with the value 1 at 0".to_owned()));
        let later = RetentionLimits { now: Instant(900_000_000), ..LIMITS };
        assert_eq!(partition.verify(&[], later), Ok(()));
    }

    #[test]
    fn an_offset_means_one_thing_and_a_key_is_in_order() {
        let mut partition = partition(&[(1, 7, Some(9)), (2, 7, Some(9)), (3, 7, Some(9))]);
        assert_eq!(partition.acknowledged(2..3, 5), Ok(()));
        assert_eq!(partition.acknowledged(2..3, 5), Ok(()));
        let mut other = partition.clone();
        assert_eq!(other.acknowledged(2..3, 6), Err("the record 2 is at 6, and at 5 too".to_owned()));
        let mut other = partition.clone();
        assert_eq!(other.acknowledged(3..4, 5), Err("one offset has two records: 5 is 3, and 2".to_owned()));
        let why = "the record 1 at 8 comes after a newer one at 5";
        assert_eq!(partition.acknowledged(1..2, 8), Err(why.to_owned()));
    }
}
