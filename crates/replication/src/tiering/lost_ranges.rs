//! Lists and gives up the ranges that have left the disk, and whose objects are lost or were damaged at their upload.
//! Only a partition's leader knows them, from its sweep.
use std::ops::Range;

use private_api::health::{FaultyRange, NOT_ON_DISK, RepairState};
use private_api::repair::{RANGES_MAX, RepairTopic};
use record::{Offset, TopicPartition};
use tier::TierError;

use super::Tiering;
use super::plan::Work;
use crate::repair::require_no_copy;

impl Tiering {
    pub fn lost_ranges_count(&self) -> usize {
        self.schedule.lock().replicas.values().map(|replica| replica.lost.len()).sum()
    }

    pub fn lost_ranges(&self, query: &RepairTopic) -> Vec<FaultyRange> {
        let schedule = self.schedule.lock();
        let of_topic = schedule.replicas.range(TopicPartition::new(query.topic.as_str(), 0)..);
        let of_topic = of_topic.take_while(|(name, _)| *name.topic == query.topic);

        let mut ranges = Vec::new();
        for (name, replica) in of_topic.filter(|(_, replica)| !replica.lost.is_empty()) {
            if query.partitions.is_empty() || query.partitions.contains(&name.partition) {
                ranges.extend(replica.lost.iter().map(|offsets| describe(name, offsets)));
                ranges.truncate(RANGES_MAX);
            }
        }
        ranges
    }

    /// Gives up one of the [`Self::lost_ranges`], unless it has changed meanwhile or another broker may have it.
    pub async fn give_up(&self, name: &TopicPartition, lost: &Range<Offset>) -> Result<(), TierError> {
        let (job, shared) = {
            let schedule = self.schedule.lock();
            let replica = schedule.replicas.get(name).ok_or(TierError::Changed)?;
            (self.job(replica, Work::default()), replica.uploader.clone())
        };

        let asked = require_no_copy(&self.tier.env, &self.replicas, &job.source.partition, lost.clone());
        Box::pin(asked).await.map_err(TierError::Source)?;

        let mut kept = shared.lock().await;
        let source = Box::pin(job.source.with_split_batch()).await?;
        if Box::pin(job.uploader(&mut kept)?.give_up(&source, lost)).await? {
            tracing::warn!(partition = %name, from = %lost.start, to = %lost.end, "damaged records are given up");
        }

        // The next sweep lists what is left.
        let mut schedule = self.schedule.lock();
        if let Some(replica) = schedule.replicas.get_mut(name) {
            replica.lost.retain(|offsets| offsets != lost);
            replica.swept_damage = None;
            replica.start_over();
        }
        schedule.check_at(name, self.tier.env.clock.now());
        self.changed.notify_one();
        Ok(())
    }
}

fn describe(name: &TopicPartition, offsets: &Range<Offset>) -> FaultyRange {
    FaultyRange {
        topic: name.topic.to_string(),
        partition: name.partition,
        start: offsets.start.0,
        end: Some(offsets.end.0),
        repair: Some(RepairState::Lost),
        detail: Some(NOT_ON_DISK.to_owned()),
        ..FaultyRange::default()
    }
}
