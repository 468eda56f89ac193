//! Finds the time before which a restore has all records. A group that returns to the offsets that it had committed by
//! then makes again whatever of its output is lost.
use std::collections::BTreeMap;

use env::objects::ObjectError;
use metadata::Image;
use record::Offset;
use tier::Bucket;
use tier::format::{PROGRESS_DIRECTORY, PartitionKey, Progress, ProgressMark};

use super::survey::{RestoredPartition, RestoredTopic};

/// Times are by the lost cluster's clock. Internal topics are left out, since old offsets make no group skip records.
#[derive(Clone, Debug, Default)]
pub struct Rewind {
    /// For each topic, the time before which all its records return.
    pub topics: BTreeMap<String, i64>,
    /// The topics that have a partition of which the bucket has neither records nor a mark. No time holds for those.
    pub unknown: Vec<String>,
}

type Marks = BTreeMap<PartitionKey, Vec<ProgressMark>>;

impl Rewind {
    pub(super) async fn of(bucket: &Bucket, image: &Image, topics: &[RestoredTopic]) -> Result<Rewind, ObjectError> {
        let marks = read_marks(bucket).await?;
        let mut rewind = Rewind::default();
        for topic in topics.iter().filter(|topic| topic.purpose.is_some() && !metadata::is_internal(&topic.name)) {
            let id = image.topics.by_name(&topic.name).expect("the plan's topics are those of the image").id;
            let time_of = |index: i32| {
                let stored = topic.stored.binary_search_by_key(&index, |it| it.index).ok().map(|at| &topic.stored[at]);
                complete_ms(marks.get(&PartitionKey { topic: id, index }).map_or(&[], Vec::as_slice), stored)
            };

            let times = Vec::from_iter((0..topic.partitions as i32).map(time_of));
            rewind.topics.extend(times.iter().flatten().min().map(|ms| (topic.name.clone(), *ms)));
            rewind.unknown.extend(times.contains(&None).then(|| topic.name.clone()));
        }
        Ok(rewind)
    }

    /// The time that holds for all topics, and the topic that is furthest behind.
    pub fn earliest(&self) -> Option<(i64, &str)> {
        self.topics.iter().map(|(name, ms)| (*ms, &name[..])).min()
    }
}

/// A copy of the bucket may lack records that a mark has passed, and an earlier release wrote no marks. The lost records
/// then came after the newest one that returns, if its producer's clock was not ahead.
fn complete_ms(marks: &[ProgressMark], stored: Option<&RestoredPartition>) -> Option<i64> {
    let end = stored.map_or(Offset::ZERO, |stored| stored.whole_end);
    let reached = marks.iter().filter(|mark| mark.end <= end).map(|mark| mark.time_ms).max();
    reached.or_else(|| stored?.newest_ms)
}

/// Only the last generation counts, since the offsets of another may be those of another history.
async fn read_marks(bucket: &Bucket) -> Result<Marks, ObjectError> {
    let (mut generations, mut page) = (BTreeMap::<u32, Marks>::new(), None);
    loop {
        let listing = bucket.list(PROGRESS_DIRECTORY, page).await?;
        for listed in listing.objects {
            let object = bucket.get(&listed.key, None).await?;
            let Ok(progress) = Progress::decode(&listed.key, &object.bytes) else { continue };
            let marks = generations.entry(progress.generation).or_default();
            progress.marks.into_iter().for_each(|(key, mark)| marks.entry(key).or_default().push(mark));
        }

        page = listing.next;
        if page.is_none() {
            return Ok(generations.into_values().next_back().unwrap_or_default());
        }
    }
}
