//! The committed offsets of all groups of a shard, like Kafka's `OffsetMetadataManager`.

mod commit;
mod deletion;
mod expiration;
mod fetch;
pub(super) mod kept_offsets;
mod memory;
mod restore;
mod txn_commit;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::Image;
use protocol::Uuid;
use protocol::offset_commit_value::OffsetCommitValue;
use record::{ProducerId, TopicId};

pub(crate) use commit::Committer;
pub(super) use memory::PENDING_BYTES;

use crate::group::GroupRecord;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DeletedTopic {
    pub name: String,
    pub id: Uuid,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct OffsetAndMetadata {
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: Box<str>,
    pub commit_ms: i64,
    /// The explicit expiry time, for clients older than 2.1 that set their own retention.
    pub expire_ms: Option<i64>,
    /// The topic id. It is zero if the record is of an older Kafka, or has an expiry time.
    pub topic_id: Uuid,
    /// A sequence number that orders offsets by their position in the log.
    pub number: u64,
}

/// The offsets that a group has committed for one partition.
#[derive(Debug, Default)]
pub(crate) struct PartitionOffsets {
    pub committed: Option<OffsetAndMetadata>,
    /// Transactional offsets, which take effect when their producer's transaction commits.
    pub pending: BTreeMap<ProducerId, OffsetAndMetadata>,
}

type TopicOffsets = BTreeMap<i32, PartitionOffsets>;
type GroupOffsets = BTreeMap<Box<str>, TopicOffsets>;
/// A group id, a topic name and a partition index.
type OffsetKey = (Arc<str>, Box<str>, i32);

#[derive(Debug, Default)]
pub(crate) struct Offsets {
    /// The offsets by group, topic and partition. No entry is empty.
    groups: BTreeMap<Arc<str>, GroupOffsets>,
    /// The partitions for which each open transaction has written offsets. Some of these may have been deleted since.
    transactions: BTreeMap<ProducerId, BTreeSet<OffsetKey>>,
    /// The number of offset records applied so far.
    count: u64,
}

impl Offsets {
    pub fn of_group(&self, group_id: &str) -> Option<&GroupOffsets> {
        self.groups.get(group_id)
    }

    /// Iterates over a group's committed offsets as (topic, partition, offset).
    pub fn committed(&self, group_id: &str, image: &Image) -> impl Iterator<Item = (&str, i32, i64)> {
        let topics = self.groups.get(group_id).into_iter().flatten();
        topics.flat_map(move |(topic, partitions)| {
            partitions
                .iter()
                .filter_map(move |(partition, found)| Some((&**topic, *partition, found.visible(image)?.offset)))
        })
    }

    /// Returns a group's committed offsets, and whether an open transaction has further ones.
    pub fn with_metadata(&self, group_id: &str, image: &Image) -> (private_api::links::GroupOffsets, bool) {
        let (mut offsets, mut is_unstable) = (private_api::links::GroupOffsets::new(), false);
        for (topic, partitions) in self.groups.get(group_id).into_iter().flatten() {
            let committed = partitions.iter().filter_map(|(index, found)| {
                let committed = found.visible(image).filter(|committed| committed.offset >= 0)?;
                Some((*index, (committed.offset, committed.metadata.to_string())))
            });
            offsets.insert(topic.to_string(), committed.collect());
            is_unstable |= partitions.values().any(|found| !found.pending.is_empty());
        }
        (offsets, is_unstable)
    }

    /// The producers whose open transactions have written offsets of the groups that `is_wanted` selects.
    pub fn pending_producers(&self, is_wanted: &dyn Fn(&str) -> bool) -> Vec<ProducerId> {
        let wanted = self.transactions.iter().filter(|(_, keys)| keys.iter().any(|(group_id, ..)| is_wanted(group_id)));
        wanted.map(|(id, _)| *id).collect()
    }

    fn find(&self, group_id: &str, topic: &str, partition: i32) -> Option<&PartitionOffsets> {
        self.groups.get(group_id)?.get(topic)?.get(&partition)
    }

    pub fn apply(&mut self, group_id: &str, topic: &str, partition: i32, value: Option<&OffsetCommitValue>) {
        match value {
            Some(value) => {
                let committed = self.number(value);
                self.change(group_id, topic, partition, |found| found.committed = Some(committed));
            }
            None => self.remove(group_id, topic, partition),
        }
    }

    fn number(&mut self, value: &OffsetCommitValue) -> OffsetAndMetadata {
        self.count += 1;
        OffsetAndMetadata {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.as_str().into(),
            commit_ms: value.commit_timestamp,
            expire_ms: Some(value.expire_timestamp).filter(|&expire_ms| expire_ms != -1),
            topic_id: value.topic_id,
            number: self.count,
        }
    }

    /// Changes the offsets of a partition, creating its entry if needed. `change` must not leave the entry empty.
    fn change(&mut self, group_id: &str, topic: &str, partition: i32, change: impl FnOnce(&mut PartitionOffsets)) {
        let of_group = match self.groups.get_mut(group_id) {
            Some(of_group) => of_group,
            None => self.groups.entry(Arc::from(group_id)).or_default(),
        };
        let of_topic = match of_group.get_mut(topic) {
            Some(of_topic) => of_topic,
            None => of_group.entry(topic.into()).or_default(),
        };
        change(of_topic.entry(partition).or_default());
    }

    /// Removes the offsets of a partition, including pending transactional ones.
    fn remove(&mut self, group_id: &str, topic: &str, partition: i32) {
        let Some(of_group) = self.groups.get_mut(group_id) else { return };
        let Some(of_topic) = of_group.get_mut(topic) else { return };
        of_topic.remove(&partition);
        if of_topic.is_empty() {
            of_group.remove(topic);
        }
        if of_group.is_empty() {
            self.groups.remove(group_id);
        }
    }
}

impl PartitionOffsets {
    /// The committed offset, unless its topic is deleted. Such an offset has no tombstone if no coordinator was active
    /// at the deletion, or if the write failed. It stays until it is overwritten or expires.
    fn visible(&self, image: &Image) -> Option<&OffsetAndMetadata> {
        self.committed.as_ref().filter(|committed| !is_deleted(committed.topic_id, image))
    }

    fn is_empty(&self) -> bool {
        self.committed.is_none() && self.pending.is_empty()
    }
}

/// Whether the topic of an offset is deleted. A coordinator gets each image before the request handlers do, so its
/// image is never too old to have the topic of a commit.
fn is_deleted(topic_id: Uuid, image: &Image) -> bool {
    !topic_id.is_zero() && image.topics.by_id(TopicId(topic_id.0)).is_none()
}

fn tombstone(group_id: &str, topic: &str, partition: i32) -> GroupRecord {
    GroupRecord::OffsetCommit { group_id: group_id.to_owned(), topic: topic.to_owned(), partition, value: None }
}
