//! Describes the deleted and stray topics, from the metadata and from what the bucket has of them.
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use env::collections::ColdSort;
use env::join::{BoxedFuture, join_all};
use metadata::Image;
use metadata::kept_topics::{KeptTopic, TAIL_LEASES};
use private_api::bucket_status::TOPICS_MAX;
use private_api::deleted_topics::{DeletedState, DeletedTopic, DeletedTopics, STILL_READING};
use protocol::ErrorCode;
use record::TopicId;

use super::contents::{Contents, Depth};
use crate::bucket_owner::{BucketOwner, Duty};

/// The longest wait for the store in a request, which must end before the client's timeout.
pub(super) const STORE_WAIT_MAX: Duration = Duration::from_secs(5);
/// For so long a read counts as current. It is longer than the pause between the requests of a command that waits.
const FRESH_MAX: Duration = Duration::from_secs(2);
/// A list shows the size of a topic that no longer changes from a read that is up to so many leases old.
const SETTLED_LEASES: u32 = 60;
/// How many topics are read at the same time.
const READS_MAX: usize = 8;
/// The most partitions or brokers that a sentence names.
const NAMED_MAX: usize = 10;

impl BucketOwner {
    /// Lists the topics with this name or id, or else all. Only its id finds a topic without records.
    pub(crate) async fn list_deleted(&self, name: Option<&str>, id: Option<&str>) -> Result<DeletedTopics, ErrorCode> {
        let hold = self.access.controller.check_topic_restores().await?.err();
        let image = self.access.controller.image();
        let mut ids = match id {
            Some(id) => id.parse().into_iter().collect(),
            None => self.candidates(&image, name),
        };
        ids.retain(|id| image.topics.by_id(*id).is_none());
        let is_truncated = ids.len() > TOPICS_MAX;
        ids.truncate(TOPICS_MAX);

        let deadline = self.access.now() + STORE_WAIT_MAX;
        let mut topics = Vec::new();
        for ids in ids.chunks(READS_MAX) {
            let mut reads: Vec<BoxedFuture<'_, _>> = Vec::new();
            for one in ids {
                reads.push(Box::pin(self.describe(&image, *one, Depth::Heads, id.is_some(), deadline)));
            }
            for (topic, contents) in join_all(reads).await {
                let is_listed = contents.is_none_or(|contents| match topic.state {
                    _ if topic.has_running_restore => true,
                    DeletedState::Deleted | DeletedState::Purging => contents.has_records || id.is_some(),
                    DeletedState::Stray => contents.size_bytes > 0,
                    _ => true,
                });
                if is_listed && (id.is_some() || name.is_none_or(|name| name == topic.topic)) {
                    topics.push(topic);
                }
            }
        }

        let loss = image.operations.bucket_ownership().loss.map(|loss| loss.to_string());
        let unused = "This cluster has written nothing to its bucket yet. `ottla tier status` says why.";
        let obstacle = hold.or(loss).or((!image.operations.has_bucket()).then(|| unused.to_owned()));
        Ok(DeletedTopics { topics, is_truncated, delete_delay_ms: self.delete_delay_ms(), obstacle })
    }

    /// The last deletion comes first, and the strays last, since only their heads have their names.
    fn candidates(&self, image: &Image, name: Option<&str>) -> Vec<TopicId> {
        let operations = &image.operations;
        let mut deleted =
            Vec::from_iter(operations.deleted_topics().filter(|it| name.is_none_or(|name| name == it.name)));
        deleted.cold_sort_by_key(|topic| Reverse(topic.since_ms.unwrap_or(i64::MAX)));

        let term = self.term.lock();
        let strays = term.strays.iter().flat_map(|(_, listed)| listed).filter_map(|stray| stray.id.parse().ok());
        deleted.iter().map(|topic| topic.id).chain(strays.filter(|id| !operations.is_deleted_topic(*id))).collect()
    }

    /// Without contents, the description's note says why.
    pub(super) async fn describe(
        &self,
        image: &Image,
        id: TopicId,
        depth: Depth,
        needs_fresh: bool,
        deadline: Instant,
    ) -> (DeletedTopic, Option<Arc<Contents>>) {
        let access = &self.access;
        let deleted = image.operations.deleted_topic(id);
        let kept = image.operations.kept_topic(id);
        let is_purging = deleted.as_ref().is_some_and(|it| it.is_purging());
        let missing = |contents: &Contents| missing_records(image, kept.as_ref()?, contents);

        let age_max = |outcome: &Result<Arc<Contents>, String>| match outcome {
            Ok(contents) if !needs_fresh && kept.is_some() && missing(contents).is_none() => {
                access.lease * SETTLED_LEASES
            }
            _ => FRESH_MAX.min(access.lease),
        };
        let read = self.content_reads.read(access, id, kept.as_ref(), depth, age_max);
        let now = access.now();
        let read = if now < deadline { access.within(deadline.since(now), read).await } else { None };
        let read = read.unwrap_or_else(|| Err(STILL_READING.to_owned()));
        let note = read.as_ref().map_or_else(|error| Some(error.clone()), |contents| missing(contents));
        let contents = read.ok();

        let now_ms = access.tier.permit.store_time_ms().unwrap_or_else(|| access.tier.env.clock.wall_ms());
        let since_ms = deleted.as_ref().map(|deleted| deleted.since_ms.unwrap_or(now_ms));
        let source = kept.as_ref().and_then(|kept| kept.source);
        let has_running_restore = image.operations.copied_topic(id).is_some();
        let state = match since_ms {
            _ if is_purging => DeletedState::Purging,
            _ if contents.is_none() => DeletedState::Unknown,
            None => DeletedState::Stray,
            Some(_) if note.is_none() => DeletedState::Deleted,
            Some(_) if source.is_some() && !has_running_restore => DeletedState::Abandoned,
            Some(_) if source.is_some() => DeletedState::Copying,
            Some(ms) if now_ms - ms < (access.lease * TAIL_LEASES).as_millis() as i64 => DeletedState::UploadingTail,
            Some(_) => DeletedState::TailMissing,
        };

        let stored_count = contents.as_ref().map(|contents| contents.records.ends.len() as i32);
        let topic = DeletedTopic {
            topic: deleted.map(|it| it.name).or_else(|| contents.as_ref()?.name.clone()).unwrap_or_default(),
            id: id.to_string(),
            state,
            partitions: stored_count.or(kept.as_ref().map(|kept| kept.partitions)).unwrap_or(0),
            size_bytes: contents.as_ref().map(|contents| contents.size_bytes),
            until_ms: since_ms.map(|ms| if is_purging { now_ms } else { ms.saturating_add(self.delete_delay_ms()) }),
            source_id: source.map(|source| source.to_string()),
            has_running_restore,
            note: note.or_else(|| self.failure(Duty::Topics).filter(|_| is_purging)),
        };
        (topic, contents)
    }
}

/// Says which partitions still wait for their tail or their copy.
fn missing_records(image: &Image, kept: &KeptTopic, contents: &Contents) -> Option<String> {
    let mut partitions = Vec::new();
    let mut brokers = BTreeSet::new();
    for index in (0..kept.partitions).filter(|index| !contents.complete.contains(index)) {
        let uploaders = image.operations.kept_partition((kept.id, index)).uploaders;
        partitions.extend((kept.source.is_some() || !uploaders.is_empty()).then_some(index));
        brokers.extend(uploaders.iter().map(|broker| broker.0));
    }

    let names = named("partition", &partitions);
    (!partitions.is_empty()).then(|| match kept.source {
        Some(_) => format!("The copy of {names} is not complete."),
        None => {
            format!(
                "The last records of {names} have not come from {}, or wait for an open transaction.",
                named("broker", &Vec::from_iter(brokers))
            )
        }
    })
}

/// Formats numbers as in "partitions 1, 2".
fn named(noun: &str, numbers: &[i32]) -> String {
    let list = Vec::from_iter(numbers.iter().take(NAMED_MAX).map(i32::to_string)).join(", ");
    match numbers.len() {
        1 => format!("{noun} {list}"),
        count if count <= NAMED_MAX => format!("{noun}s {list}"),
        count => format!("{noun}s {list} and {} more", count - NAMED_MAX),
    }
}
