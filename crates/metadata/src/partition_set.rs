//! A persistent set of partitions. It keeps neighbouring partitions of a topic as bits of one entry, so it is small
//! enough for the processor's caches even in a cluster with millions of replicas.

use record::TopicId;

use crate::PartitionId;
use crate::copy_on_write_map::PersistentMap;

const WORD_BITS: i32 = u64::BITS as i32;
const WORDS: usize = 4;
/// How many consecutive partitions share an entry.
const BLOCK: i32 = WORD_BITS * WORDS as i32;
const FIRST: PartitionId = (TopicId([0; 16]), i32::MIN);

/// Holds one set of partitions for each `Owner`, such as a broker. No entry is without a bit.
#[derive(Clone, Debug)]
pub(crate) struct PartitionSets<Owner>(PersistentMap<Block<Owner>, [u64; WORDS]>);

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Block<Owner> {
    owner: Owner,
    /// The topic id as big-endian numbers, which have the order of its bytes and are compared much faster.
    topic_high: u64,
    topic_low: u64,
    first_index: i32,
}

impl<Owner> Block<Owner> {
    fn new(owner: Owner, topic: TopicId, first_index: i32) -> Self {
        let topic = u128::from_be_bytes(topic.0);
        Self { owner, topic_high: (topic >> 64) as u64, topic_low: topic as u64, first_index }
    }

    fn topic(&self) -> TopicId {
        TopicId((u128::from(self.topic_high) << 64 | u128::from(self.topic_low)).to_be_bytes())
    }
}

impl<Owner> Default for PartitionSets<Owner> {
    fn default() -> Self {
        Self(PersistentMap::default())
    }
}

impl<Owner: Copy + Ord> PartitionSets<Owner> {
    /// Adds a partition to the owner's set or removes it, if `before` and `after` differ.
    pub fn update(&mut self, owner: Owner, (topic, index): PartitionId, before: bool, after: bool) {
        if before == after {
            return;
        }
        let place = index.rem_euclid(BLOCK);
        let block = Block::new(owner, topic, index - place);
        let mut new_words = [0; WORDS];
        let words = self.0.get_mut_for_write(&block);
        let is_new = words.is_none();
        let words = words.unwrap_or(&mut new_words);
        let (word, bit) = (&mut words[(place / WORD_BITS) as usize], 1u64 << (place % WORD_BITS));
        *word = if after { *word | bit } else { *word & !bit };
        if *words == [0; WORDS] {
            self.0.remove(&block);
        } else if is_new {
            self.0.insert(block, new_words);
        }
    }

    /// The owner's partitions, ordered by topic id and partition index.
    pub fn of(&self, owner: Owner) -> impl Iterator<Item = PartitionId> + use<'_, Owner> {
        self.starting_near(owner, FIRST)
    }

    /// Like [`Self::of`], for the partitions after this one. Most of the earlier ones are not visited.
    pub fn after(&self, owner: Owner, last: Option<PartitionId>) -> impl Iterator<Item = PartitionId> + use<'_, Owner> {
        self.starting_near(owner, last.unwrap_or(FIRST)).skip_while(move |id| Some(*id) <= last)
    }

    /// The owner's partitions from the block of this one on.
    fn starting_near(&self, owner: Owner, from: PartitionId) -> impl Iterator<Item = PartitionId> + use<'_, Owner> {
        let blocks = self.0.range_from(&Block::new(owner, from.0, from.1 - from.1.rem_euclid(BLOCK)));
        blocks.take_while(move |(block, _)| block.owner == owner).flat_map(|(block, words)| {
            let (topic, first) = (block.topic(), block.first_index);
            let places = (0..).zip(words).flat_map(|(at, word)| set_bits(*word).map(move |bit| at * WORD_BITS + bit));
            places.map(move |place| (topic, first + place))
        })
    }
}

/// The positions of the bits that are 1, the lowest first.
fn set_bits(mut word: u64) -> impl Iterator<Item = i32> {
    std::iter::from_fn(move || {
        let lowest = (word != 0).then(|| word.trailing_zeros() as i32)?;
        word &= word - 1;
        Some(lowest)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_a_set_in_pages_visits_each_partition_about_once() {
        const PAGE: usize = 5_000;
        let of_topic = |topic: u8| (0..33_333).map(move |index| (TopicId([topic; 16]), index));
        let all: Vec<PartitionId> = (1..=3).flat_map(of_topic).collect();
        let mut sets = PartitionSets::<()>::default();
        all.iter().for_each(|id| sets.update((), *id, false, true));
        let (mut last, mut visited) = (None, 0);
        for page in all.chunks(PAGE) {
            assert_eq!(sets.after((), last).take(PAGE).collect::<Vec<_>>(), page);
            let end = page[page.len() - 1];
            visited += sets.starting_near((), last.unwrap_or(FIRST)).take_while(|id| *id <= end).count();
            last = Some(end);
        }
        assert_eq!(sets.after((), last).next(), None);
        assert!(visited <= all.len() + all.len().div_ceil(PAGE) * BLOCK as usize, "{visited} visits");
    }
}
