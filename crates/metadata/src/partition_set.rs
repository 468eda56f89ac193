//! A persistent set of partitions. It keeps neighbouring partitions of a topic as bits of one entry, so it is small
//! enough for the processor's caches even in a cluster with millions of replicas.

use record::TopicId;

use crate::PartitionId;
use crate::copy_on_write_map::PersistentMap;

const WORD_BITS: i32 = u64::BITS as i32;
const WORDS: usize = 4;
/// How many consecutive partitions share an entry.
const BLOCK: i32 = WORD_BITS * WORDS as i32;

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
        let blocks = self.0.range_from(&Block::new(owner, TopicId([0; 16]), i32::MIN));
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
