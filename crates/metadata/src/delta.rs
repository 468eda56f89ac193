//! The changes between two metadata images, so that listeners need not compare them (Kafka's `MetadataDelta`).

use std::collections::BTreeSet;
use std::sync::Arc;

use record::{BrokerId, TopicId};

use crate::{Image, Resource, Topic, links};

#[derive(Clone, Debug, Default)]
pub struct Delta {
    pub topics_created: Vec<TopicId>,
    /// The last state of each deleted topic, including topics that were also created within this delta. One that has
    /// been restored since is in the image and in `topics_created` too, with the same id.
    pub topics_deleted: Vec<Arc<Topic>>,
    /// The topics in `topics_deleted` that are only absent from a snapshot. Without proof of deletion, their logs stay.
    pub topics_missing: BTreeSet<TopicId>,
    /// The topics that have become restorable, or were restored or purged.
    pub kept_topics: BTreeSet<TopicId>,
    /// New and changed partitions of topics that still exist.
    pub partitions: BTreeSet<(TopicId, i32)>,
    pub configs: BTreeSet<Resource>,
    pub brokers: BTreeSet<BrokerId>,
    pub features: bool,
    /// Whether the state of cluster links has changed. A topic whose own has changed is in `configs` too.
    pub links: bool,
}

impl Delta {
    pub fn is_empty(&self) -> bool {
        let Delta {
            topics_created,
            topics_deleted,
            topics_missing: _,
            kept_topics,
            partitions,
            configs,
            brokers,
            features,
            links,
        } = self;
        topics_created.is_empty()
            && topics_deleted.is_empty()
            && kept_topics.is_empty()
            && partitions.is_empty()
            && configs.is_empty()
            && brokers.is_empty()
            && !features
            && !links
    }

    /// Computes the delta by comparing two images, for use after a snapshot has been loaded.
    pub fn between(before: &Image, after: &Image) -> Delta {
        let is_restored = |id: TopicId| after.operations.restored_topic(id) > before.operations.restored_topic(id);
        let restored = Vec::from_iter(after.topics.iter().filter(|topic| is_restored(topic.id)));
        let kept = before.operations.kept_topics().chain(after.operations.kept_topics()).map(|kept| kept.id);
        let kept = kept.filter(|id| before.operations.kept_topic(*id) != after.operations.kept_topic(*id));
        let restoring = before.operations.restoring_topics().chain(after.operations.restoring_topics());
        let restoring = restoring.filter_map(|id| after.topics.by_id(id));
        let links = !before.operations.with_prefix(links::PREFIX).eq(after.operations.with_prefix(links::PREFIX));
        let is_relinked = |id| links && before.operations.linked_topic(id) != after.operations.linked_topic(id);
        let relinked = after.topics.iter().filter(|topic| is_relinked(topic.id));

        let gone = before.topics.iter().filter(|topic| after.topics.by_id(topic.id).is_none() || is_restored(topic.id));
        let topics_deleted: Vec<Arc<Topic>> = gone.cloned().collect();
        let removed: BTreeSet<TopicId> = after.removed.iter().chain(restored.iter().map(|topic| topic.id)).collect();
        let created =
            after.topics.iter().filter(|topic| before.topics.by_id(topic.id).is_none() || is_restored(topic.id));
        let partitions = after.topics.partitions();
        let configs = before.configs.iter().chain(after.configs.iter()).map(|(resource, _)| resource);
        let brokers = before.brokers.iter().chain(after.brokers.iter()).map(|broker| broker.id);
        Delta {
            topics_created: created.map(|topic| topic.id).collect(),
            topics_missing: topics_deleted.iter().map(|topic| topic.id).filter(|id| !removed.contains(id)).collect(),
            topics_deleted,
            kept_topics: kept.chain(restored.iter().map(|topic| topic.id)).collect(),
            partitions: partitions
                .filter(|(id, partition)| before.topics.partition(*id) != Some(*partition))
                .map(|(id, _)| id)
                .collect(),
            configs: configs
                .filter(|one| before.configs.of(one) != after.configs.of(one))
                .cloned()
                .chain(
                    restored
                        .iter()
                        .copied()
                        .chain(restoring)
                        .chain(relinked)
                        .map(|topic| Resource::Topic(topic.name.clone())),
                )
                .collect(),
            brokers: brokers.filter(|id| before.brokers.find(*id) != after.brokers.find(*id)).collect(),
            features: before.features != after.features,
            links,
        }
    }

    /// A delta that lists the whole image as new, for a listener that receives its first image.
    pub fn of_all(image: &Image) -> Delta {
        let topics = image.topics.iter();
        Delta {
            topics_created: topics.map(|topic| topic.id).collect(),
            topics_deleted: Vec::new(),
            topics_missing: BTreeSet::new(),
            kept_topics: image.operations.kept_topics().map(|kept| kept.id).collect(),
            partitions: image.topics.partitions().map(|(id, _)| id).collect(),
            configs: image.configs.iter().map(|(resource, _)| resource.clone()).collect(),
            brokers: image.brokers.iter().map(|broker| broker.id).collect(),
            features: true,
            links: image.operations.has_link_state(),
        }
    }
}

/// A new metadata image, with its changes since the previous one.
#[derive(Clone, Debug)]
pub struct Update {
    pub image: Arc<Image>,
    pub delta: Delta,
}
