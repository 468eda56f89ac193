//! Adds the topics and partitions to a metadata backup that were created after it, and have records in the bucket. Their
//! heads give their names, and what the survey needs to keep those records. The other unknown ones stay as strays.
use std::collections::BTreeMap;

use metadata::restored_topics::RestoredTopic;
use metadata::{Image, PARTITION_EPOCH_GAP, Partition, Replicas, directory_id};
use protocol::config_record::ConfigRecord;
use record::{BrokerId, LeaderEpoch, TopicId};
use tier::format::{Claim, Head};
use tier::{StoredTopic, Tier, TierError};

/// The name of a directory must not make the metadata huge.
pub(crate) const PARTITIONS_MAX: i32 = 100_000;
const REPLICAS_MAX: usize = 3;

/// Partitions that the bucket has records of, but the metadata backup lacks.
#[derive(Clone, Debug)]
pub struct StrayTopic {
    pub id: TopicId,
    /// It is empty if no head can be read.
    pub name: String,
    pub partitions: usize,
}

#[derive(Default)]
pub(super) struct LaterTopics {
    pub added: Vec<StrayTopic>,
    /// Their objects are never deleted, unless the metadata has them as deleted topics.
    pub strays: Vec<StrayTopic>,
    /// The highest generation and leader epoch in their heads.
    pub claim: Claim,
    /// The records for the added topics that may be copies of others.
    pub renames: Vec<ConfigRecord>,
}

impl LaterTopics {
    /// A whole topic is added only if it has had an upload since `since_ms`, because an older one was deleted.
    pub async fn add_to(
        image: &mut Image,
        tier: &Tier,
        stored: &BTreeMap<TopicId, StoredTopic>,
        since_ms: i64,
    ) -> Result<LaterTopics, TierError> {
        let mut later = LaterTopics::default();
        for (&id, topic) in stored {
            let mut indexes = Vec::from_iter(topic.partitions.iter().copied());
            indexes.retain(|index| image.topics.partition((id, *index)).is_none());
            let (stray, uploaded_ms, epoch) = later.read_heads(tier, id, &indexes).await?;
            let is_known = image.topics.by_id(id).is_some();
            if stray.partitions == 0 {
                continue;
            }

            // The partition count of an internal topic decides where each group is, so it must not be guessed.
            let is_new = uploaded_ms >= since_ms
                && !image.operations.is_deleted_topic(id)
                && !metadata::is_internal(&stray.name)
                && image.topics.by_name(&stray.name).is_none();
            let last = indexes.into_iter().max().filter(|last| (0..PARTITIONS_MAX).contains(last));
            match last.filter(|_| (is_known || is_new) && image.brokers.iter().next().is_some()) {
                Some(last) => {
                    let partitions = add_partitions(image, &stray, last);
                    later.added.push(StrayTopic { partitions, ..stray });

                    // Only a restore gives a new topic such an epoch.
                    if !is_known && epoch.0 >= PARTITION_EPOCH_GAP / 2 {
                        later.renames.push(RestoredTopic::rename_record(id, epoch));
                    }
                }
                None => later.strays.push(stray),
            }
        }
        Ok(later)
    }

    /// Counts the partitions that have records or a lost head, and returns the time of their last upload and their highest
    /// leader epoch too.
    async fn read_heads(
        &mut self,
        tier: &Tier,
        id: TopicId,
        indexes: &[i32],
    ) -> Result<(StrayTopic, i64, LeaderEpoch), TierError> {
        let mut stray = StrayTopic { id, name: String::new(), partitions: indexes.len() };
        let (mut uploaded_ms, mut epoch) = (i64::MIN, LeaderEpoch::NONE);
        let mut visit = |_, head: &Head| {
            self.claim = highest(self.claim, head.claim);
            stray.partitions -= usize::from(head.entries.is_empty());
            stray.name.clone_from(&head.topic_name);
            uploaded_ms = uploaded_ms.max(head.uploaded_ms);
            epoch = epoch.max(head.claim.leader_epoch);
        };
        tier.visit_heads(id, indexes, &mut visit).await?;
        Ok((stray, uploaded_ms, epoch))
    }
}

/// The higher generation with the higher leader epoch.
pub(super) fn highest(one: Claim, other: Claim) -> Claim {
    Claim { generation: one.generation.max(other.generation), leader_epoch: one.leader_epoch.max(other.leader_epoch) }
}

/// Returns how many partitions it has added, up to the index `last`.
fn add_partitions(image: &mut Image, topic: &StrayTopic, last: i32) -> usize {
    if image.topics.by_id(topic.id).is_none() {
        image.topics.insert(topic.id, topic.name.as_str().into());
    }
    let brokers: Vec<BrokerId> = image.brokers.iter().map(|broker| broker.id).collect();
    let count = image.topics.partition((topic.id, 0)).map_or(REPLICAS_MAX, |first| first.replicas.len());

    let added: Vec<i32> = (0..=last).filter(|index| image.topics.partition((topic.id, *index)).is_none()).collect();
    for &index in &added {
        let in_turn = brokers.iter().copied().cycle().skip(index as usize % brokers.len());
        let replicas: Replicas = in_turn.take(count.min(brokers.len())).collect();
        let directories = replicas.iter().map(|_| directory_id::UNASSIGNED).collect();
        image.topics.set_partition(topic.id, index, Partition { replicas, directories, ..Partition::default() });
    }
    added.len()
}
