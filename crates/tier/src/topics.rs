//! Work on whole topics in the bucket: finding which ones it has, and removing a deleted one.
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::sync::Arc;

use record::TopicId;

use crate::error::TierError;
use crate::format::{Head, PartitionKey, TOPICS_DIRECTORY};
use crate::source::SourceFuture;
use crate::tier::Tier;

const HEADS_IN_FLIGHT_MAX: usize = 64;

/// What the bucket has of a topic, including garbage.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct StoredTopic {
    /// The indexes of the partitions that have any object.
    pub partitions: BTreeSet<i32>,
    pub heads: u64,
    pub objects: u64,
    pub size_bytes: u64,
    /// When the newest object was written, by the store's clock.
    pub modified_ms: i64,
}

impl Tier {
    /// Lists the whole bucket, which costs about one request for each 1,000 objects.
    pub async fn stored_topics(&self) -> Result<BTreeMap<TopicId, StoredTopic>, TierError> {
        self.stored_below(TOPICS_DIRECTORY).await
    }

    /// Lists the directories of the topics.
    pub async fn topic_ids(&self) -> Result<BTreeSet<TopicId>, TierError> {
        self.directories_below(TOPICS_DIRECTORY).await
    }

    /// Lists the directories of a topic's partitions.
    pub async fn partition_indexes(&self, topic: TopicId) -> Result<BTreeSet<i32>, TierError> {
        self.directories_below(&format!("{TOPICS_DIRECTORY}{topic}/")).await
    }

    async fn directories_below<T: FromStr + Ord>(&self, prefix: &str) -> Result<BTreeSet<T>, TierError> {
        let (mut names, mut page) = (BTreeSet::new(), None);
        loop {
            let listing = self.bucket.list_shallow(prefix, page).await?;
            let name_of = |key: &str| key.strip_prefix(prefix)?.split_once('/')?.0.parse::<T>().ok();
            names.extend(listing.objects.iter().filter_map(|object| name_of(&object.key)));
            let Some(next) = listing.next else { return Ok(names) };
            page = Some(next);
        }
    }

    /// Lists only the directories of the topics, and the objects of those that `is_known` does not accept.
    pub async fn stray_topics(
        &self,
        is_known: &(dyn Fn(TopicId) -> bool + Sync),
    ) -> Result<BTreeMap<TopicId, StoredTopic>, TierError> {
        let mut strays = BTreeMap::new();
        for topic in self.topic_ids().await?.into_iter().filter(|id| !is_known(*id)) {
            strays.extend(self.stored_below(&format!("{TOPICS_DIRECTORY}{topic}/")).await?);
        }
        Ok(strays)
    }

    pub async fn stored_topic(&self, topic: TopicId) -> Result<StoredTopic, TierError> {
        Ok(self.stored_below(&format!("{TOPICS_DIRECTORY}{topic}/")).await?.remove(&topic).unwrap_or_default())
    }

    async fn stored_below(&self, prefix: &str) -> Result<BTreeMap<TopicId, StoredTopic>, TierError> {
        let (mut topics, mut page) = (BTreeMap::<TopicId, StoredTopic>::new(), None);
        loop {
            let listing = self.bucket.list(prefix, page).await?;
            for object in &listing.objects {
                let Some((key, name)) = PartitionKey::parse(&object.key) else { continue };
                let topic = topics.entry(key.topic).or_default();
                topic.partitions.insert(key.index);
                topic.heads += u64::from(name == "head");
                topic.objects += 1;
                topic.size_bytes = topic.size_bytes.saturating_add(object.size_bytes);
                topic.modified_ms = topic.modified_ms.max(object.modified_ms);
            }
            let Some(next) = listing.next else { return Ok(topics) };
            page = Some(next);
        }
    }

    /// Reads the heads of these partitions, and shows those to `visit` that are intact.
    pub async fn visit_heads(
        &self,
        topic: TopicId,
        indexes: &[i32],
        visit: &mut (dyn FnMut(i32, &Head) + Send),
    ) -> Result<(), TierError> {
        for indexes in indexes.chunks(HEADS_IN_FLIGHT_MAX) {
            let load = |&index: &i32| {
                Box::pin(self.heads.load(PartitionKey { topic, index })) as SourceFuture<Option<Arc<Head>>>
            };
            for (&index, head) in indexes.iter().zip(env::join::join_all(indexes.iter().map(load).collect()).await) {
                match head {
                    Err(error) if error.is_damaged_head() => {}
                    head => head?.iter().for_each(|head| visit(index, head)),
                }
            }
        }
        Ok(())
    }

    /// Deletes all objects of a deleted topic. The heads go first, so that none ever names a deleted object. After an
    /// error, or if the future is dropped, the next call continues.
    pub async fn delete_topic(&self, topic: TopicId) -> Result<(), TierError> {
        for only_heads in [true, false] {
            let mut page = None;
            loop {
                let listing = self.bucket.list(&format!("{TOPICS_DIRECTORY}{topic}/"), page).await?;
                let keys = listing.objects.into_iter().map(|object| object.key);
                self.delete_all(keys.filter(|key| !only_heads || key.ends_with("/head")).collect()).await?;
                let Some(next) = listing.next else { break };
                page = Some(next);
            }
        }
        Ok(())
    }
}
