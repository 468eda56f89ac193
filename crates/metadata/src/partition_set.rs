//! A persistent set of partitions. It keeps neighbouring partitions of a topic as bits of one entry, so it is small
//! enough for the processor's caches even in a cluster with millions of replicas.

use record::TopicId;

use crate::PartitionId;
use crate::copy_on_write_map::PersistentMap;

const WORD_BITS: i32 = u64::BITS as i32;
const WORDS: usize = 4;
/// How many consecutive partitions share an entry.
const BLOCK: i32 = WORD_BITS * WORDS as i32;

/// Holds one set of partitions for each `Owner`, such as a broker. The keys end with the first index of a block, and no
/// entry is without a bit.
#[derive(Clone, Debug)]
pub(crate) struct PartitionSets<Owner>(PersistentMap<(Owner, TopicId, i32), [u64; WORDS]>);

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
        let (key, word, bit) = ((owner, topic, index - place), (place / WORD_BITS) as usize, 1 << (place % WORD_BITS));
        let mut words = self.0.get(&key).copied().unwrap_or_default();
        words[word] = if after { words[word] | bit } else { words[word] & !bit };
        match words == [0; WORDS] {
            true => self.0.remove(&key),
            false => self.0.insert(key, words),
        };
    }

    /// The owner's partitions, ordered by topic id and partition index.
    pub fn of(&self, owner: Owner) -> impl Iterator<Item = PartitionId> + use<'_, Owner> {
        let blocks = self.0.range_from(&(owner, TopicId([0; 16]), i32::MIN));
        blocks.take_while(move |((of, ..), _)| *of == owner).flat_map(|(&(_, topic, first), words)| {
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
