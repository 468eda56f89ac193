//! Handles ShareAcknowledge (KIP-932), with which a share consumer acknowledges records without fetching more.
use std::collections::BTreeMap;

use broker_services::NodeAddress;
use broker_services::share::sessions::{EPOCH_FINAL, SharePartitionId};
use data_plane::request_context::{Call, RequestResult};
use protocol::share_acknowledge_request::ShareAcknowledgeRequestView;
use protocol::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
use protocol::{ErrorCode, Uuid};
use record::TopicId;

use super::acknowledgements::{self, Batch, RequestAcknowledgements};

pub async fn handle(call: Call) -> RequestResult {
    let request: ShareAcknowledgeRequestView<'_> = call.request()?;
    let epoch = request.share_session_epoch;
    let session = acknowledgements::share_member(&call, request.group_id, request.member_id);
    let session = session.and_then(|key| call.broker.share_sessions.acknowledge(&key, epoch).map(|()| key));
    let session = match session {
        Ok(session) => session,
        Err(error) => return call.reply(&ShareAcknowledgeResponse { error_code: error.code(), ..Default::default() }),
    };
    let mut said = RequestAcknowledgements::default();
    for topic in request.topics {
        for partition in topic.partitions {
            let batches = partition.acknowledgement_batches.iter().map(|batch| Batch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                kinds: batch.acknowledge_types,
            });
            let id = (topic.topic_id, partition.partition_index);
            said.add(id, batches, call.version, request.is_renew_ack);
        }
    }
    let mut outcomes = BTreeMap::new();
    for (id, acknowledged) in acknowledgements::acknowledge(&call, &session, said) {
        outcomes.insert(id, acknowledged.outcome().await);
    }
    if epoch == EPOCH_FINAL {
        acknowledgements::close_share_session(&call, &session).await;
    }
    let lock_duration = call.broker.share_partitions.rules(&call.broker.image(), &session.group_id).lock_duration;
    let mut response = ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: lock_duration.as_millis() as i32,
        ..Default::default()
    };
    for (id, outcome) in outcomes {
        let data = answer(&call, id, outcome, &mut response.node_endpoints);
        match response.responses.last_mut() {
            Some(last) if TopicId(last.topic_id.0) == id.topic => last.partitions.push(data),
            _ => response.responses.push(ShareAcknowledgeTopicResponse {
                topic_id: Uuid(id.topic.0),
                partitions: vec![data],
                ..Default::default()
            }),
        }
    }
    call.reply(&response)
}

fn answer(
    call: &Call,
    id: SharePartitionId,
    outcome: Result<(), ErrorCode>,
    endpoints: &mut Vec<NodeEndpoint>,
) -> PartitionData {
    let error = outcome.err().unwrap_or(ErrorCode::None);
    let mut data = PartitionData { partition_index: id.partition, error_code: error.code(), ..Default::default() };
    if error != ErrorCode::None {
        data.error_message = Some(acknowledgements::message(error).to_owned());
    }
    if matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch) {
        let (leader_id, leader_epoch) = call.leader_by_image(id);
        data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() };
        let named = endpoints.iter().map(|endpoint| endpoint.node_id);
        if let Some(NodeAddress { host, port, rack }) = call.address_of_leader(leader_id, named) {
            endpoints.push(NodeEndpoint { node_id: leader_id, host, port, rack, ..Default::default() });
        }
    }
    data
}
