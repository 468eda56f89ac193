//! Estimates the memory that committed offsets take, and what a commit would add to it.
use super::{Offsets, PartitionOffsets, TopicOffsets};

/// The memory for the first node of a group's map of topics.
const GROUP_BYTES: usize = 640;
/// The memory for the first node of a topic's map of partitions, less one offset.
const TOPIC_BYTES: usize = 1088;
/// The memory for an offset without its metadata, in a map whose nodes are half full.
const OFFSET_BYTES: usize = 224;
/// The memory for an offset of an open transaction, which has a map node of its own.
pub(in crate::group) const PENDING_BYTES: usize = 1 << 10;
/// Metadata up to this size may always replace shorter metadata.
const SMALL_METADATA_BYTES: usize = 128;

impl Offsets {
    pub fn size_bytes(&self) -> usize {
        let groups = self.groups.keys().map(|group_id| GROUP_BYTES + group_id.len());
        let topics = self.groups.values().flatten().map(|(topic, partitions)| topic_bytes(topic, partitions));
        groups.chain(topics).sum()
    }

    /// What a commit adds for one topic. `offsets` has each partition's index and metadata.
    pub fn growth<'m>(
        &self,
        group_id: &str,
        topic: &str,
        offsets: impl Iterator<Item = (i32, Option<&'m str>)>,
    ) -> usize {
        let of_group = self.of_group(group_id);
        let of_topic = of_group.and_then(|topics| topics.get(topic));
        let group_bytes = if of_group.is_none() { GROUP_BYTES + group_id.len() } else { 0 };
        let topic_bytes = if of_topic.is_none() { TOPIC_BYTES + topic.len() } else { 0 };

        let offsets = offsets.map(|(index, metadata)| {
            let metadata_bytes = metadata.map_or(0, str::len);
            match of_topic.and_then(|partitions| partitions.get(&index)) {
                // One transaction may still be ending while the next commits. More of them pile up.
                Some(found) if found.pending.len() > 1 => PENDING_BYTES + metadata_bytes,
                Some(found) => metadata_bytes.saturating_sub(found.metadata_bytes().max(SMALL_METADATA_BYTES)),
                None => OFFSET_BYTES + metadata_bytes,
            }
        });
        group_bytes + topic_bytes + offsets.sum::<usize>()
    }
}

impl PartitionOffsets {
    fn metadata_bytes(&self) -> usize {
        self.committed.iter().chain(self.pending.values()).map(|offset| offset.metadata.len()).sum()
    }
}

fn topic_bytes(topic: &str, partitions: &TopicOffsets) -> usize {
    let offsets = partitions.values().map(|it| OFFSET_BYTES + it.pending.len() * PENDING_BYTES + it.metadata_bytes());
    TOPIC_BYTES + topic.len() + offsets.sum::<usize>()
}
