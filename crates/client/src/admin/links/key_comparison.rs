//! Compares the last committed value of each key in a compacted mirror and its source, whose batches differ because each
//! side compacts by itself. A partition with many keys is read several times, for one range of key hashes each.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use env::collections::Collect;
use private_api::links::{Extent, KeyDigest, Side};

use super::mirror_reader::MirrorReader;
use crate::Error;

/// The most keys of one pass, which take about 60 MiB.
const KEYS_MAX: usize = 500_000;
/// How often the records beyond the compared offsets are read, since compaction goes on meanwhile.
const TAIL_READS_MAX: usize = 3;
const EXAMPLES_MAX: usize = 100;
const SIDES: [Side; 2] = [Side::Mirror, Side::Source];

#[derive(Default)]
pub(super) struct KeyComparison {
    pub key_count: u64,
    pub different_count: u64,
    /// The keys that differ, and that the source has written again in records which the mirror lacks. Its compaction may be
    /// the cause.
    pub undecided_count: u64,
    /// The lowest offsets of records whose key has another value on the other side.
    pub example_offsets: BTreeSet<i64>,
}

/// `offsets` must end at or below the last stable offsets of both sides. With `waits` the mirror gets the session's timeout
/// to copy the records that decide a key.
pub(super) async fn compare(
    reader: &mut MirrorReader<'_>,
    offsets: Range<i64>,
    waits: bool,
) -> Result<KeyComparison, Error> {
    let mut comparison = KeyComparison::default();
    let mut first_hash = Some(0);
    while let Some(first) = first_hash {
        let mut values = LastValues::new(first, KEYS_MAX);
        for side in SIDES {
            let log_start = read_keys(reader, side, offsets.clone(), &mut |key| values.insert(side, key)).await?;
            values.log_start = values.log_start.max(log_start);
        }
        comparison.key_count += values.by_hash.len() as u64;
        first_hash = values.hashes.end().checked_add(1);

        let mut different = values.into_differences();
        comparison.undecided_count += excuse_rewritten(reader, offsets.end, waits, &mut different).await?;
        comparison.different_count += different.len() as u64;
        comparison.example_offsets.extend(different.into_values());
        comparison.example_offsets = comparison.example_offsets.into_iter().take(EXAMPLES_MAX).collect_set();
    }
    Ok(comparison)
}

/// Removes the keys that have a record from the offset `from` on, for which compaction may have removed the earlier ones.
/// Returns how many of those only the source has written again, which leaves open whether the mirror is right.
async fn excuse_rewritten(
    reader: &mut MirrorReader<'_>,
    from: i64,
    waits: bool,
    different: &mut BTreeMap<u64, i64>,
) -> Result<u64, Error> {
    let (mut mirror_end, mut source_end) = (from, from);
    let mut undecided = BTreeSet::new();
    for _ in 0..TAIL_READS_MAX {
        if different.is_empty() {
            break;
        }
        let on_key = &mut |hash| undecided.extend(different.remove(&hash).map(|_| hash));
        source_end = read_tail(reader, Side::Source, source_end, on_key).await?;
        let on_key = &mut |hash| _ = (different.remove(&hash), undecided.remove(&hash));
        mirror_end = read_tail(reader, Side::Mirror, mirror_end, on_key).await?;
    }

    if waits {
        let (session, deadline) = (reader.session, reader.session.deadline());
        while !undecided.is_empty() && session.backoff(deadline).await {
            mirror_end = read_tail(reader, Side::Mirror, mirror_end, &mut |hash| _ = undecided.remove(&hash)).await?;
        }
    }
    Ok(undecided.len() as u64)
}

/// Reads the key hashes up to the last stable offset, which it returns.
async fn read_tail(
    reader: &mut MirrorReader<'_>,
    side: Side,
    from: i64,
    on_hash: &mut (dyn FnMut(u64) + Send),
) -> Result<i64, Error> {
    let end = reader.read_offsets(side).await?.last_stable_offset.max(from);
    read_keys(reader, side, from..end, &mut |(_, hash, _)| on_hash(hash)).await?;
    Ok(end)
}

/// Returns the highest log start offset that it has seen.
async fn read_keys(
    reader: &mut MirrorReader<'_>,
    side: Side,
    offsets: Range<i64>,
    on_key: &mut (dyn FnMut(KeyDigest) + Send),
) -> Result<i64, Error> {
    let (mut from, mut log_start) = (offsets.start, 0);
    while from < offsets.end {
        let read = reader.read(side, from, Extent::Keys).await?;
        read.keys.into_iter().filter(|(offset, ..)| (from..offsets.end).contains(offset)).for_each(&mut *on_key);

        log_start = log_start.max(read.log_start);
        let next_offset = read.batches.last().map_or(log_start, |batch| batch.next_offset);
        if next_offset <= from {
            break; // The log ends with a gap.
        }
        from = next_offset;
    }
    Ok(log_start)
}

/// The offset of a key's last record, and the checksum of its value unless it is a tombstone.
type LastRecord = Option<(i64, Option<u32>)>;

struct LastValues {
    /// The last record on the mirror and at the source.
    by_hash: BTreeMap<u64, (LastRecord, LastRecord)>,
    /// The range shrinks whenever there are more keys than `keys_max`.
    hashes: RangeInclusive<u64>,
    keys_max: usize,
    /// One side has deleted the records below this offset.
    log_start: i64,
}

impl LastValues {
    fn new(first_hash: u64, keys_max: usize) -> LastValues {
        LastValues { by_hash: BTreeMap::new(), hashes: first_hash..=u64::MAX, keys_max, log_start: 0 }
    }

    fn insert(&mut self, side: Side, (offset, hash, value): KeyDigest) {
        if !self.hashes.contains(&hash) {
            return;
        }
        let (mirror, source) = self.by_hash.entry(hash).or_default();
        *(if side == Side::Mirror { mirror } else { source }) = Some((offset, value));

        if self.by_hash.len() > self.keys_max {
            let (dropped, _) = self.by_hash.pop_last().expect("the map has a key");
            self.hashes = *self.hashes.start()..=dropped - 1;
        }
    }

    /// Returns the hash of each key whose values differ, with the offset of its last record. A tombstone equals no record.
    fn into_differences(self) -> BTreeMap<u64, i64> {
        let mut differences = BTreeMap::new();
        for (hash, (mirror, source)) in self.by_hash {
            let value = |record: LastRecord| record.and_then(|(_, value)| value);
            let offset = mirror.max(source).map_or(0, |(offset, _)| offset);
            if value(mirror) != value(source) && offset >= self.log_start {
                differences.insert(hash, offset);
            }
        }
        differences
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_with_room_for_two_keys_find_each_difference_once() {
        let mirror = [(0, 50, Some(1)), (1, 10, Some(1)), (2, 40, None), (3, 30, Some(3)), (4, 10, Some(2))];
        let source = [(3, 30, Some(4)), (4, 10, Some(2)), (5, 20, Some(5))];

        let (mut differences, mut first_hash, mut passes) = (Vec::new(), Some(0), 0);
        while let Some(first) = first_hash {
            let mut values = LastValues::new(first, 2);
            mirror.into_iter().for_each(|key| values.insert(Side::Mirror, key));
            source.into_iter().for_each(|key| values.insert(Side::Source, key));
            (first_hash, passes) = (values.hashes.end().checked_add(1), passes + 1);
            differences.extend(values.into_differences());
        }
        assert_eq!((differences, passes), (vec![(20, 5), (30, 3), (50, 0)], 3));
    }
}
