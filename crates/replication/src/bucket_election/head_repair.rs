//! Keeps a partition from starting again over objects whose head is lost, and makes a new head for it on request.
use tier::format::{Claim, PartitionKey};
use tier::{Comparison, LostEnd, Salvage, Tier, TierError};

use crate::replica_manager::link_truncations::truncation_order;
use crate::{Partition, Replicas};

const INTACT: &str = "The head is intact.";

/// A claim would make a blank head of a missing one, and the new leader would use the objects' offsets again.
pub(crate) async fn require_head(tier: &Tier, key: PartitionKey) -> Result<(), TierError> {
    let is_blank = tier.heads.load(key).await?.is_none_or(|head| head.is_unused());
    if is_blank && Comparison::of(tier, key).await?.has_lost_head() {
        return Err(TierError::Missing { key: key.head() });
    }
    Ok(())
}

impl Replicas {
    /// Does `ottla tier resolve --rebuild-head` for a partition without a leader, and returns what it has done. It returns
    /// `None` if the partition has a leader, or is not kept in the bucket. An elected replica that must truncate a lost
    /// head for a link does not lead yet.
    pub(crate) async fn salvage_head(&self, tier: &Tier, replica: &Partition) -> Result<Option<String>, TierError> {
        let (image, key, topic) = (self.image(), replica.tier_key(), &replica.name().topic);
        let config = image.topic_config(topic, self.node_and_epoch().0, &self.defaults_of_logs());
        let id = (key.topic, key.index);
        let order = image.operations.linked_topic(key.topic).and_then(|linked| truncation_order(&image, &linked, id));
        let assignment = image.topics.partition(id).filter(|it| it.leader.is_none() || order.is_some());
        let Some((assignment, purpose)) = assignment.zip(self.purpose_of(topic, &config)) else { return Ok(None) };
        let generation = tier.permit.generation().map_err(TierError::NoPermit)?;

        let found = Comparison::of(tier, key).await?;
        if assignment.leader.is_some() && !found.has_lost_head() {
            return Ok(Some(INTACT.to_owned()));
        }
        let purpose = found.purpose().unwrap_or(purpose);
        let salvage = Salvage::plan(tier, found, purpose, LostEnd::Kept).await?;
        if !salvage.changes_head() {
            return Ok(Some(INTACT.to_owned()));
        }
        salvage.write(tier, topic, Claim { generation, leader_epoch: assignment.leader_epoch }).await?;

        let done = format!("The partition continues at offset {}. {}", salvage.offsets.end, salvage.describe());
        tracing::warn!(partition = %replica.name(), "an operator has run `ottla tier resolve`. {done}");
        Ok(Some(done.trim_end().to_owned()))
    }
}
