//! Has an elected replica truncate its log as a cluster link has ordered, and then lead. Its followers diverge as usual.
//! A reversal or a repair first truncates the bucket, from which an election would otherwise take the records back.
//! A replica that was away applies the truncation later, before it reports its log or leads. Its link may be gone by then.
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::Env;
use env::join::{BoxedFuture, join_all};
use metadata::{Image, PartitionId};
use planted_bugs::planted;
use private_api::links::{LinkedTopic, TopicState, Truncation, TruncationPurpose};
use record::{LeaderEpoch, Offset};
use storage::TieredState;
use tier::{Tier, TierError, Uploader};

use super::Replicas;
use crate::Partition;
use crate::alter_partition::PartitionQueue;
use crate::bucket_election::require_head;

/// This many truncations share a commit of the journal.
const TRUNCATIONS_MAX: usize = 256;
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// The inner `None` stands for the end of a drill, which removes all records from the promotion on.
pub(crate) fn truncation_order(image: &Image, linked: &LinkedTopic, id: PartitionId) -> Option<Option<Truncation>> {
    match linked.state {
        TopicState::Truncating(TruncationPurpose::DrillStop) => Some(None),
        TopicState::Truncating(_) => image.operations.link_truncation(id).map(Some),
        _ => None,
    }
}

/// Truncates the replicas in `queue` that have missed a truncation, until `Replicas` is dropped.
pub(super) async fn apply_missed(env: Env, replicas: Weak<Replicas>, queue: Arc<PartitionQueue>) {
    loop {
        queue.pushed().await;
        for partitions in queue.take_all().chunks(TRUNCATIONS_MAX) {
            let truncations = partitions.iter().map(|it| Box::pin(it.truncate_as_missed()) as BoxedFuture<'_, _>);
            let outcomes = join_all(truncations.collect()).await;

            let Some(replicas) = replicas.upgrade() else { return };
            for (partition, outcome) in partitions.iter().zip(outcomes) {
                match outcome {
                    Ok(()) if partition.log().missed_truncation().is_none() => replicas.apply_again(partition),
                    Ok(()) => {}
                    Err(_) => queue.push(partition),
                }
            }
        }
        env.clock.sleep_until(env.clock.now() + RETRY_BACKOFF).await;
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
        if partition.log().missed_truncation().is_some() {
            return Err("it has yet to apply an earlier truncation".to_owned());
        }

        // Uploads stay below a recovery point, so a failover and a drill remove nothing that the bucket has.
        let epoch = elected.leader_epoch;
        match (order, self.tier_of(&image, partition)) {
            (Some(Truncation::To(end)), Some(tier)) => {
                Box::pin(truncate_with_bucket(tier, partition, epoch, Offset(end))).await?;
            }
            _ => partition.truncate_as_ordered(epoch, order, None).await?,
        }
        partition.note_truncated_for(epoch);
        self.apply_again(partition);
        Ok(())
    }

    /// Lets a truncated replica lead, if it is elected.
    fn apply_again(&self, partition: &Arc<Partition>) {
        let _configuring = self.configuring.lock();
        let (image, id) = (self.image(), (partition.topic_id(), partition.name().partition));
        let is_served = self.partition(&partition.name().topic, id.1).is_some_and(|it| Arc::ptr_eq(&it, partition));
        if let Some(topic) = image.topics.by_id(id.0).filter(|_| is_served) {
            let config = image.topic_config(&topic.name, self.node_id, &self.defaults_of_logs());
            self.apply_partition(&image, topic, id.1, &config);
            self.new_leaderships.announce();
        }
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

    // The operator may still have the lost head, so it is not rebuilt unasked.
    let topic = &partition.name().topic;
    require_head(tier, key).await.map_err(|error| match error.is_lost_object() {
        true => format!("{} Run `ottla tier resolve {topic} --rebuild-head`.", failed(error)),
        false => failed(error),
    })?;
    let mut uploader = Uploader::new(tier.clone(), key, topic, epoch);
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
