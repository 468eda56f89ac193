//! Tells whether topics have changed since a group last looked at them.

use std::sync::Arc;

use metadata::{Image, Topic};

/// A hash that changes with everything that the next target may depend on; 0 if none of the topics exists. Only Ottla's
/// own values are ever compared with it, so it need not be the one that Kafka computes: a group that Kafka has written
/// gets one more target.
pub(crate) fn hash_topics<'n>(names: impl IntoIterator<Item = &'n str>, image: &Image) -> u64 {
    let topics = names.into_iter().filter_map(|name| image.topics.by_name(name));
    topics.fold(0, hash_topic)
}

/// FNV-1a over 64 bits; never 0, which stands for no topics.
fn hash_topic(hash: u64, topic: &Arc<Topic>) -> u64 {
    const BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0000_0100_0000_01b3;
    let count = (topic.partitions.len() as u64).to_be_bytes();
    let bytes = topic.id.0.iter().chain(topic.name.as_bytes()).chain(&count);
    let start = if hash == 0 { BASIS } else { hash };
    bytes.fold(start, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(PRIME)).max(1)
}
