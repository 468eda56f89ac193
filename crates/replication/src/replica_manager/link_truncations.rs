//! Has an elected replica truncate its log as a cluster link has ordered, and then lead. Its followers diverge as usual.
//! A reversal or a repair first truncates the bucket, from which an election would otherwise take the records back.
use std::sync::Arc;

use metadata::{Image, PartitionId};
use planted_bugs::planted;
use private_api::links::{LinkedTopic, TopicState, Truncation, TruncationPurpose};
use record::{LeaderEpoch, Offset};
use storage::TieredState;
use tier::{Tier, TierError, Uploader};

use super::Replicas;
use crate::Partition;
use crate::bucket_election::require_head;

/// The inner `None` stands for the end of a drill, which removes all records from the promotion on.
pub(super) fn truncation_order(image: &Image, linked: &LinkedTopic, id: PartitionId) -> Option<Option<Truncation>> {
    match linked.state {
        TopicState::Truncating(TruncationPurpose::DrillStop) => Some(None),
        TopicState::Truncating(_) => image.operations.link_truncation(id).map(Some),
        _ => None,
    }
}

impl Replicas {
    /// Does nothing unless the replica is elected and waits for its truncation. After an error the caller must retry.
    /// The future must be awaited.
    pub async fn truncate_for_link(&self, partition: &Arc<Partition>) -> Result<(), String> {
        let (image, id) = (self.image(), (partition.topic_id(), partition.name().partition));
        let elected = image.topics.partition(id).filter(|it| it.leader == Some(self.node_id) && !partition.is_leader());
        let order = image.operations.linked_topic(id.0).and_then(|linked| truncation_order(&image, &linked, id));
        let (Some(elected), Some(order)) = (elected, order) else { return Ok(()) };

        // Uploads stay below a recovery point, so a failover and a drill remove nothing that the bucket has.
        let epoch = elected.leader_epoch;
        match (order, self.tier_of(&image, partition)) {
            (Some(Truncation::To(end)), Some(tier)) => {
                Box::pin(truncate_with_bucket(tier, partition, epoch, Offset(end))).await?;
            }
            _ => partition.truncate_as_ordered(epoch, order, None).await?,
        }
        partition.note_truncated_for(epoch);

        let _configuring = self.configuring.lock();
        let image = self.image();
        let is_served = self.partition(&partition.name().topic, id.1).is_some_and(|it| Arc::ptr_eq(&it, partition));
        if let Some(topic) = image.topics.by_id(id.0).filter(|_| is_served) {
            let config = image.topic_config(&topic.name, self.node_id, &self.defaults_of_logs());
            self.apply_partition(&image, topic, id.1, &config);
            self.new_leaderships.announce();
        }
        Ok(())
    }

    /// The node's tiered storage, if the partition may have records there.
    fn tier_of(&self, image: &Image, partition: &Partition) -> Option<&Arc<Tier>> {
        planted!(KeepLostTailInBucket => return None);
        let topic = &partition.name().topic;
        let config = image.topic_config(topic, self.node_id, &self.defaults_of_logs());
        let is_uploaded = self.purpose_of(topic, &config).is_some() || partition.log().is_tiered();
        self.tier().filter(|_| is_uploaded && image.operations.has_bucket())
    }

    /// Whether the disk of a replica is fuller than `ottla.balance.disk.percent.max`, so that a link should add nothing.
    pub fn is_too_full_to_mirror(&self, partition: &Partition) -> bool {
        self.is_above_disk_limit(&partition.directory())
    }
}

/// Each step can be repeated, also by another replica.
async fn truncate_with_bucket(
    tier: &Arc<Tier>,
    partition: &Partition,
    epoch: LeaderEpoch,
    end: Offset,
) -> Result<(), String> {
    let (key, order) = (partition.tier_key(), Some(Truncation::To(end.0)));
    let failed = |error: TierError| format!("its bucket must be truncated first. {error}");
    tier.permit.generation().map_err(TierError::NoPermit).map_err(failed)?;

    match require_head(tier, key).await {
        // Only a leader can rebuild the head. It reports that need, and then any conflict, in health.
        Err(error) if error.is_lost_object() => return partition.truncate_as_ordered(epoch, order, None).await,
        result => result.map_err(failed)?,
    }
    let mut uploader = Uploader::new(tier.clone(), key, &partition.name().topic, epoch);
    uploader.writer.is_restoring = partition.is_restoring();
    let head = Box::pin(uploader.truncate_to(end)).await.map_err(failed)?;

    let ends = partition.log().ends();
    let has_remote_records = ends.tiered_start < ends.log_start.min(end);
    let lacks_remote_records = has_remote_records && head.tiered_end < ends.log_start.min(end);

    let mut tiered_end = None;
    if has_remote_records && !lacks_remote_records && end < ends.log_end {
        let (state, loss) = tier.surviving_state(key, &head).await.map_err(failed)?;
        tiered_end = loss.is_none().then(|| TieredState { start: state.start.max(ends.tiered_start), ..state });
    }
    let order = if lacks_remote_records { Some(Truncation::To(0)) } else { order };
    partition.truncate_as_ordered(epoch, order, tiered_end).await?;

    // A log that had to be emptied is copied again in a new leader epoch, which would not fit the bucket's records.
    let head = Box::pin(uploader.truncate_to(partition.log().ends().log_end)).await.map_err(failed)?;
    partition.set_tiered_end(partition.tiered_end().min(head.tiered_end));
    Ok(())
}
