//! Finds what metadata that has gone back lacks about its own topics, beyond the topics of the last owner's backup: that
//! owner may have deleted a topic since, and may have added partitions after its last backup.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::kept_topics::KeptTopic;
use metadata::ottla_configs::config_record;
use metadata::{Delta, Image, Partition, Resource};
use record::TopicId;
use tier::TierError;
use tier::format::Head;

use crate::bucket_owner::{BucketOwner, Duty};
use crate::restore::later_topics::PARTITIONS_MAX;

/// The generation of a bucket that was never claimed or restored.
const FIRST_GENERATION: u32 = 1;
/// The most topics that a problem names.
const NAMED_MAX: usize = 5;

/// Adds the topics to the last owner's metadata that it has deleted and that `own` still has, as they were at their deletion.
pub(crate) fn with_deleted_topics(mut last: Image, own: &Image) -> Image {
    let kept = Vec::from_iter(last.operations.kept_topics());
    for kept in kept {
        let Some(topic) = own.topics.by_id(kept.id).filter(|_| last.topics.by_id(kept.id).is_none()) else { continue };
        let Some(first) = own.topics.partition((kept.id, 0)) else { continue };

        // An application may have created the name again.
        let name =
            if last.topics.by_name(&topic.name).is_none() { topic.name.to_string() } else { kept.id.to_string() };
        add_topic(&mut last, &kept, &name, first);
    }
    last
}

/// The partitions get the replicas of `first` unless their own were kept.
fn add_topic(image: &mut Image, kept: &KeptTopic, name: &str, first: &Partition) {
    image.topics.insert(kept.id, name.into());
    for index in 0..kept.partitions {
        let replicas = Some(image.operations.kept_partition((kept.id, index)).replicas).filter(|it| !it.is_empty());
        let replicas = replicas.unwrap_or_else(|| controller::original_replicas(first));
        let directories = replicas.iter().map(|_| metadata::directory_id::UNASSIGNED).collect();
        let partition = Partition { replicas, directories, leader_epoch: kept.epoch, ..Partition::default() };
        image.topics.set_partition(kept.id, index, partition);
    }

    for (key, value) in kept.inherited.iter().chain(kept.configs.iter()) {
        let record = config_record(&Resource::topic(name), Some(kept.id), key, Some(value));
        image.apply(record.into(), &mut Delta::default()).expect("the config's topic exists");
    }
}

/// For each topic that has been looked at, the partition count that reaches all its records in the bucket.
type StoredCounts = BTreeMap<TopicId, usize>;

impl BucketOwner {
    /// Only a claim brings older metadata and the bucket together, so the bucket is listed once for each later generation.
    pub(crate) async fn report_lost_partitions(self: Arc<Self>) {
        let (mut generation, mut counts, mut is_listed) = (FIRST_GENERATION, StoredCounts::new(), true);
        loop {
            self.access.sleep(self.access.lease / 2).await;
            let Some(current) = self.generation() else { continue };
            if current != generation {
                (generation, counts, is_listed) = (current, StoredCounts::new(), false);
            }

            let listed = if is_listed { Ok(()) } else { Box::pin(self.count_stored_partitions(&mut counts)).await };
            is_listed = listed.is_ok();
            let listed = listed.map_err(|error| format!("The partitions in the bucket cannot be listed. {error}"));
            self.note(Duty::Partitions, listed.and_then(|()| check_counts(&counts, &self.access.controller.image())));
        }
    }

    /// This costs a request for each topic. After an error, the next call continues.
    async fn count_stored_partitions(&self, counts: &mut StoredCounts) -> Result<(), TierError> {
        let tier = &self.access.tier;
        for id in tier.topic_ids().await? {
            let count = self.access.controller.image().topics.by_id(id).map(|topic| topic.partitions.len() as i32);
            let Some(count) = count.filter(|_| !counts.contains_key(&id)) else { continue };
            let mut unknown = Vec::from_iter(tier.partition_indexes(id).await?);
            unknown.retain(|index| (count..PARTITIONS_MAX).contains(index));

            // A partition whose head is lost or damaged may have records.
            let mut empty = BTreeSet::new();
            let mut visit = |index, head: &Head| empty.extend(head.entries.is_empty().then_some(index));
            tier.visit_heads(id, &unknown, &mut visit).await?;

            let last = unknown.into_iter().rfind(|index| !empty.contains(index));
            counts.insert(id, last.map_or(0, |last| last as usize + 1));
        }
        Ok(())
    }
}

/// Fails with the remedy while a topic has too few partitions.
fn check_counts(counts: &StoredCounts, image: &Image) -> Result<(), String> {
    let command = |(id, count): (&TopicId, &usize)| {
        let topic = image.topics.by_id(*id).filter(|topic| topic.partitions.len() < *count)?;
        Some(format!("`ottla topic add-partitions {} --total {count}`", topic.name))
    };
    let commands = Vec::from_iter(counts.iter().filter_map(command).take(NAMED_MAX));
    if commands.is_empty() {
        return Ok(());
    }

    Err(format!(
        "The bucket has records of partitions that the metadata has lost. Stop the producers, run {}, and then restart all \
         brokers together.",
        commands.join(" and ")
    ))
}
