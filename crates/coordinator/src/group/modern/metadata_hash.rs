//! The metadata hash, by which a group detects changes of its subscribed topics.

use std::sync::Arc;

use metadata::{Image, Topic};

/// Hashes the topic metadata that an assignment depends on; 0 if none of the topics exists. The hash differs from
/// Kafka's, which only means that a group written by Kafka is reassigned once.
pub(crate) fn hash_topics<'n>(names: impl IntoIterator<Item = &'n str>, image: &Image) -> u64 {
    let topics = names.into_iter().filter_map(|name| image.topics.by_name(name));
    topics.fold(0, hash_topic)
}

/// Adds a topic to a 64-bit FNV-1a hash. The result is never 0, which means no topics.
fn hash_topic(hash: u64, topic: &Arc<Topic>) -> u64 {
    const BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0000_0100_0000_01b3;
    let count = (topic.partitions.len() as u64).to_be_bytes();
    let bytes = topic.id.0.iter().chain(topic.name.as_bytes()).chain(&count);
    let start = if hash == 0 { BASIS } else { hash };
    bytes.fold(start, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(PRIME)).max(1)
}
