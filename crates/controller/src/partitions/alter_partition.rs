//! Handles AlterPartition, by which a leader changes its ISR, like Kafka's `ReplicationControlManager.alterPartition`.

use metadata::{Partition, PartitionId, Replicas};
use planted_bugs::planted;
use protocol::alter_partition_request::{AlterPartitionRequest, PartitionData as Wanted};
use protocol::alter_partition_response::{AlterPartitionResponse, PartitionData, TopicData};
use protocol::private_fields::ATTEMPT;
use protocol::{ErrorCode, TaggedField};
use record::{BrokerId, LeaderEpoch, TopicId};

use super::PartitionUpdater;
use super::damaged_replicas::adds_damaged;
use super::unhealthy_disk_failover::adds_demoted;
use crate::controller_result::{Decision, ImageDraft, SoftStateUpdate};
use crate::controller_state::ControllerState;

/// Sets the request's sequence number, which increases within a broker epoch. The controller uses it to reject a
/// delayed earlier request, whose sender may have assumed that it failed.
pub fn set_attempt(request: &mut AlterPartitionRequest, number: u64) {
    request.unknown_tagged_fields.retain(|field| field.tag != ATTEMPT);
    let value = number.to_be_bytes().to_vec().into();
    request.unknown_tagged_fields.push(TaggedField { tag: ATTEMPT, value });
}

/// The request's sequence number, or `None` if the broker sends none.
pub fn attempt(request: &AlterPartitionRequest) -> Option<u64> {
    let field = request.unknown_tagged_fields.iter().find(|field| field.tag == ATTEMPT)?;
    Some(u64::from_be_bytes(field.value[..].try_into().ok()?))
}

pub fn alter_refused(_: &AlterPartitionRequest, code: ErrorCode) -> AlterPartitionResponse {
    AlterPartitionResponse { error_code: code.code(), ..Default::default() }
}

pub fn alter(state: &ControllerState, request: &AlterPartitionRequest) -> Decision<AlterPartitionResponse> {
    let (broker, epoch) = (BrokerId(request.broker_id), request.broker_epoch);
    if request.topics.is_empty() {
        return Decision::nothing(AlterPartitionResponse::default()); // Kafka does not check the sender of an empty request.
    }
    if let Err(error) = state.check_broker_epoch(broker, epoch) {
        return Decision::nothing(alter_refused(request, error.code));
    }
    let number = attempt(request);
    let seen = state.attempts.get(&broker).filter(|(seen_epoch, _)| *seen_epoch == epoch).map(|(_, number)| *number);
    let is_late = number.is_some_and(|number| seen.is_some_and(|seen| number < seen));
    planted!(AcceptLateAlterPartition => let is_late = false);
    if is_late {
        return Decision::nothing(alter_refused(request, ErrorCode::OperationNotAttempted));
    }
    let mut draft = ImageDraft::of(&state.image);
    let mut updater = PartitionUpdater::new(state, None);
    let topics = request.topics.iter().map(|topic| TopicData {
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|wanted| {
                let id = (TopicId(topic.topic_id.0), wanted.partition_index);
                let altered = alter_one(&mut updater, &mut draft, broker, id, wanted);
                altered.unwrap_or_else(|code| PartitionData {
                    partition_index: wanted.partition_index,
                    error_code: code.code(),
                    ..Default::default()
                })
            })
            .collect(),
        ..Default::default()
    });
    let response = AlterPartitionResponse { topics: topics.collect(), ..Default::default() };
    Decision { draft, response, note: number.map(|number| SoftStateUpdate::Attempt { broker, epoch, number }) }
}

fn alter_one(
    updater: &mut PartitionUpdater<'_>,
    draft: &mut ImageDraft,
    sender: BrokerId,
    id: PartitionId,
    wanted: &Wanted,
) -> Result<PartitionData, ErrorCode> {
    let topic = draft.image().topics.by_id(id.0).ok_or(ErrorCode::UnknownTopicId)?;
    let before = topic.partitions.find(id.1).ok_or(ErrorCode::UnknownTopicOrPartition)?.clone();
    let isr = check(updater.state, sender, &before, wanted)?;
    if adds_demoted(updater, id, &before, &isr) || adds_damaged(updater, id, &before, &isr) {
        return Err(ErrorCode::IneligibleReplica);
    }
    let record = updater.change(draft, id, |change, rules| {
        change.isr = isr;
        change.is_recovering = wanted.leader_recovery_state == 1;
        change.election = rules.election();
    });
    let after = draft.image().topics.partition(id).expect("it was there a moment ago");
    if record.is_some() && after.leader != Some(sender) {
        // The change completed a reassignment that removed the leader, or an intact replica took over from a damaged
        // one. As in Kafka, it applies despite the error.
        return Err(ErrorCode::NewLeaderElected);
    }
    Ok(PartitionData {
        partition_index: id.1,
        error_code: ErrorCode::None.code(),
        leader_id: after.leader.unwrap_or(BrokerId::NONE).value(),
        leader_epoch: after.leader_epoch.value(),
        isr: after.isr.iter().map(|broker| broker.value()).collect(),
        leader_recovery_state: i8::from(after.is_recovering),
        partition_epoch: after.partition_epoch,
        ..Default::default()
    })
}

/// Validates the request for one partition, and returns the new ISR (`validateAlterPartitionData`).
fn check(
    state: &ControllerState,
    sender: BrokerId,
    partition: &Partition,
    wanted: &Wanted,
) -> Result<Replicas, ErrorCode> {
    let leader_epoch = LeaderEpoch(wanted.leader_epoch);
    // If the leader knows a higher epoch than this controller, a newer controller must exist.
    if leader_epoch > partition.leader_epoch || wanted.partition_epoch > partition.partition_epoch {
        return Err(ErrorCode::NotController);
    }
    if leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if partition.leader != Some(sender) {
        return Err(ErrorCode::InvalidRequest);
    }
    if wanted.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    // Up to version 2, the request has no broker epochs for the ISR members.
    let of_any_epoch = wanted.new_isr.iter().map(|broker| (BrokerId(*broker), -1));
    let members = wanted.new_isr_with_epochs.iter().map(|member| (BrokerId(member.broker_id), member.broker_epoch));
    let members: Vec<(BrokerId, i64)> = of_any_epoch.chain(members).collect();
    let isr: Replicas = members.iter().map(|(broker, _)| *broker).collect();
    let is_repeated = isr.iter().enumerate().any(|(place, broker)| isr[..place].contains(broker));
    let is_recovering = match wanted.leader_recovery_state {
        0 => false,
        1 => true,
        _ => return Err(ErrorCode::InvalidRequest),
    };
    if is_repeated
        || !isr.iter().all(|broker| partition.replicas.contains(broker))
        || !isr.contains(&sender)
        || is_recovering && (isr.len() > 1 || !partition.is_recovering)
    {
        return Err(ErrorCode::InvalidRequest);
    }
    let is_eligible = |(broker, epoch): &(BrokerId, i64)| {
        let known = state.image.brokers.find(*broker).filter(|broker| broker.is_active());
        known.is_some_and(|broker| *epoch == -1 || *epoch == broker.epoch)
    };
    match members.iter().all(is_eligible) {
        true => Ok(isr),
        false => Err(ErrorCode::IneligibleReplica),
    }
}

#[cfg(test)]
mod tests;
