//! The metadata hash, by which a group detects changes of its subscribed topics.
//!
//! It is Kafka's, bit for bit (`Utils.computeGroupHash`). With another hash, a group would get a new epoch whenever its
//! coordinator moves between Kafka and Ottla, and Kafka before 4.3 fails the commits that still have the old one.

use metadata::{Image, Topic};
use twox_hash::XxHash3_64;

const TOPIC_HASH_VERSION: u8 = 0;

/// Hashes the topic metadata that an assignment depends on; 0 if none of the topics exists. The names must be sorted.
pub(crate) fn hash_topics<'n>(names: impl IntoIterator<Item = &'n str>, image: &Image) -> u64 {
    let topics = names.into_iter().filter_map(|name| image.topics.by_name(name));
    hash_group(topics.map(|topic| hash_topic(topic.id.0, &topic.name, racks_of_partitions(topic, image))))
}

fn racks_of_partitions<'i>(topic: &Topic, image: &'i Image) -> Vec<Vec<&'i str>> {
    let rack = |id| image.brokers.find(id)?.rack.as_deref();
    let partitions = topic.partitions.iter();
    partitions.map(|(_, partition)| partition.replicas.iter().copied().filter_map(rack).collect()).collect()
}

fn hash_group(topic_hashes: impl Iterator<Item = u64>) -> u64 {
    let bytes: Vec<u8> = topic_hashes.flat_map(u64::to_le_bytes).collect();
    if bytes.is_empty() { 0 } else { XxHash3_64::oneshot(&bytes) }
}

/// Kafka's library hash4j writes numbers in little-endian order, and a topic id is two of them.
fn hash_topic(id: [u8; 16], name: &str, racks_of_partitions: Vec<Vec<&str>>) -> u64 {
    let mut bytes = vec![TOPIC_HASH_VERSION];
    bytes.extend(id.chunks(8).flat_map(|half| half.iter().rev()));
    put_string(&mut bytes, name);
    put_count(&mut bytes, racks_of_partitions.len());
    for (index, mut racks) in racks_of_partitions.into_iter().enumerate() {
        put_count(&mut bytes, index);
        racks.sort_unstable_by(|one, other| one.encode_utf16().cmp(other.encode_utf16()));
        for rack in racks {
            put_count(&mut bytes, rack.encode_utf16().count());
            put_string(&mut bytes, rack);
        }
    }
    XxHash3_64::oneshot(&bytes)
}

fn put_string(bytes: &mut Vec<u8>, text: &str) {
    bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    put_count(bytes, text.encode_utf16().count());
}

fn put_count(bytes: &mut Vec<u8>, count: usize) {
    bytes.extend((count as u32).to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: [u8; 16] = 0xfda6_6c02_f04b_4aa0_b20d_7ae9_364f_7289_u128.to_be_bytes();

    #[test]
    fn a_group_has_the_hash_that_kafka_logged_for_it() {
        let topic = hash_topic(ID, "letters", vec![vec![]; 3]);
        assert_eq!(hash_group([topic].into_iter()), 3_879_137_475_765_618_928);
        assert_eq!(hash_group([].into_iter()), 0);
    }

    #[test]
    fn racks_are_sorted_and_hashed_as_by_hash4j() {
        let hash = hash_topic(ID, "letters", vec![vec!["west", "east"], vec!["west"]]);
        assert_eq!(hash.cast_signed(), -5_101_434_164_476_241_521);
    }
}
