//! Has an elected replica truncate its log as a cluster link has ordered, and then lead. Its followers diverge as usual.
use std::sync::Arc;

use metadata::{Image, PartitionId};
use private_api::links::{LinkedTopic, TopicState, Truncation, TruncationPurpose};

use super::Replicas;
use crate::Partition;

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

        partition.truncate_as_ordered(elected.leader_epoch, order).await?;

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

    /// Whether the disk of a replica is fuller than `ottla.balance.disk.percent.max`, so that a link should add nothing.
    pub fn is_too_full_to_mirror(&self, partition: &Partition) -> bool {
        self.is_above_disk_limit(&partition.directory())
    }
}
