//! Creates, deletes and extends topics, like Kafka's `ControllerApis` and `ReplicationControlManager`.

mod create_partitions;
mod create_topics;
mod delete_topics;
mod kept_topics;
mod lost_partitions;
mod record_restores;
mod restore_topic;

use metadata::{Partition, Replicas};
use protocol::ErrorCode;
use protocol::partition_record::PartitionRecord;
use record::{BrokerId, TopicId};

pub use self::create_partitions::{create_partitions, create_partitions_refused};
pub use self::create_topics::{create, create_refused, creation_records};
pub use self::delete_topics::{delete, delete_by_name, delete_refused};
pub use self::kept_topics::{DeletionStep, take_steps};
pub use self::lost_partitions::{add_lost_partitions, original_replicas, topics_with_lost_partitions};
pub use self::record_restores::{WantedCopy, begin_record_restore, end_record_restore};
pub use self::restore_topic::{StoredRecords, TopicRestore, restore};
use crate::api_error::ApiError;
use crate::controller_state::ControllerState;
use crate::partitions::default_directory;

/// Builds the record of a new partition, led by its first active replica. Returns `None` if no replica is active.
fn new_partition(state: &ControllerState, topic: TopicId, index: usize, replicas: Replicas) -> Option<PartitionRecord> {
    let image = &state.image;
    let isr: Replicas = replicas.iter().copied().filter(|id| image.brokers.is_active(*id)).collect();
    let in_maintenance = image.operations.maintenance().map(|lease| lease.broker);
    // In the topic of a link, a lower epoch stands for the time before its last promotion or reversal.
    let linked = image.topics.by_id(topic).filter(|_| image.operations.linked_topic(topic).is_some());
    let partition = Partition {
        leader_epoch: record::LeaderEpoch(linked.map_or(0, |topic| crate::links::highest_epoch(topic))),
        leader: Some(*isr.iter().find(|id| Some(**id) != in_maintenance).or(isr.first())?),
        isr,
        directories: replicas.iter().map(|id| default_directory(image, *id)).collect(),
        replicas,
        ..Partition::default()
    };
    Some(partition.to_record(topic, index as i32, image.metadata_version()))
}

/// Validates a manual replica assignment, like Kafka's `validateManualPartitionAssignment`.
pub fn check_assignment(
    state: &ControllerState,
    brokers: &[i32],
    replication_factor: Option<usize>,
    may_be_cordoned: &[BrokerId],
) -> Result<(), ApiError> {
    let refused = |text: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
    if brokers.is_empty() {
        return refused("The manual partition assignment includes an empty replica list.".into());
    }
    let mut sorted = brokers.to_vec();
    sorted.sort_unstable();
    for (place, id) in sorted.iter().enumerate() {
        let Some(broker) = state.image.brokers.find(BrokerId(*id)) else {
            return refused(format!(
                "The manual partition assignment includes broker {id}, but no such broker is registered."
            ));
        };
        if !broker.has_uncordoned_directory() && !may_be_cordoned.contains(&broker.id) {
            return refused(format!(
                "The manual partition assignment includes broker {id}, but all its log directories are cordoned."
            ));
        }
        if place > 0 && sorted[place - 1] == *id {
            return refused(format!("The manual partition assignment includes the broker {id} more than once."));
        }
    }
    match replication_factor.filter(|factor| *factor != brokers.len()) {
        None => Ok(()),
        Some(factor) => refused(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is not consistent with \
             previous partitions, which have {factor} replica(s).",
            brokers.len()
        )),
    }
}

fn assigned(brokers: &[i32]) -> Replicas {
    brokers.iter().map(|id| BrokerId(*id)).collect()
}

pub fn check_topic_name(name: &str) -> Result<(), ApiError> {
    metadata::check_topic_name(name).map_err(|text| ApiError::new(ErrorCode::InvalidTopicException, text))
}
