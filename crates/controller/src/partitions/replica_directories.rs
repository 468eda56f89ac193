//! Handles AssignReplicasToDirs, by which a broker reports the log directory of each replica. A replica in an offline
//! directory leaves the ISR. The rules are those of Kafka's `ReplicationControlManager.handleAssignReplicasToDirs`.

use metadata::{PartitionId, directory_id};
use protocol::assign_replicas_to_dirs_request::AssignReplicasToDirsRequest;
use protocol::assign_replicas_to_dirs_response::{
    AssignReplicasToDirsResponse, DirectoryData, PartitionData, TopicData,
};
use protocol::{ErrorCode, Uuid};
use record::{BrokerId, TopicId};

use super::PartitionUpdater;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;

pub fn assign_refused(_: &AssignReplicasToDirsRequest, code: ErrorCode) -> AssignReplicasToDirsResponse {
    AssignReplicasToDirsResponse { error_code: code.code(), ..Default::default() }
}

pub fn assign(
    state: &ControllerState,
    request: &AssignReplicasToDirsRequest,
) -> Decision<AssignReplicasToDirsResponse> {
    if !state.image.metadata_version().has_directories() {
        return Decision::nothing(assign_refused(request, ErrorCode::UnsupportedVersion));
    }
    let id = BrokerId(request.broker_id);
    if let Err(error) = state.check_broker_epoch(id, request.broker_epoch) {
        return Decision::nothing(assign_refused(request, error.code));
    }
    let mut draft = ImageDraft::of(&state.image);
    let mut updater = PartitionUpdater::new(state, None);
    let mut directories = Vec::new();
    for directory in &request.directories {
        let is_online = state.image.brokers.find(id).is_some_and(|broker| broker.has_online_directory(directory.id));
        updater.gone = (!is_online).then_some(id);
        let mut topics = Vec::new();
        for topic in &directory.topics {
            let mut partitions = Vec::new();
            for partition in &topic.partitions {
                let partition_id = (TopicId(topic.topic_id.0), partition.partition_index);
                let assigned = assign_one(&mut updater, &mut draft, id, partition_id, directory.id);
                partitions.push(PartitionData {
                    partition_index: partition.partition_index,
                    error_code: assigned.err().unwrap_or(ErrorCode::None).code(),
                    ..Default::default()
                });
            }
            topics.push(TopicData { topic_id: topic.topic_id, partitions, ..Default::default() });
        }
        directories.push(DirectoryData { id: directory.id, topics, ..Default::default() });
    }
    let response = AssignReplicasToDirsResponse { directories, ..Default::default() };
    Decision { draft, response, note: None }
}

fn assign_one(
    updater: &mut PartitionUpdater<'_>,
    draft: &mut ImageDraft,
    broker: BrokerId,
    id: PartitionId,
    directory: Uuid,
) -> Result<(), ErrorCode> {
    let topic = draft.image().topics.by_id(id.0).ok_or(ErrorCode::UnknownTopicId)?;
    let partition = topic.partitions.find(id.1).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !partition.replicas.contains(&broker) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let gone = updater.gone;
    // A damaged follower is about to get an empty log, so it must leave the ELR.
    let is_replaced = directory == directory_id::LOST
        && partition.leader.is_some_and(|leader| leader != broker)
        && updater.state.damage.borrow().is_damaged(id, broker);
    updater.change(draft, id, |change, rules| {
        change.moved = Some((broker, directory));
        change.lost = is_replaced.then_some(broker);
        change.isr.retain(|member| gone != Some(*member));
        change.election = rules.election();
    });
    if draft.image().topics.partition(id).is_some_and(|partition| partition.leader.is_none()) {
        // In its new directory the replica may be able to lead.
        updater.change(draft, id, |change, rules| change.election = rules.election());
    }
    Ok(())
}
