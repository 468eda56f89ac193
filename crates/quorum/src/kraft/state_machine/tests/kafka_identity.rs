//! Responds to `Identify` with the messages that Kafka sends, and decodes them as a real node does.
use env::Instant;
use protocol::ErrorCode;
use protocol::describe_cluster_response::DescribeClusterResponse;
use protocol::describe_quorum_response::{DescribeQuorumResponse, PartitionData, TopicData};
use record::BrokerId;

use crate::kraft::message::QuorumResponse;
use crate::kraft::state_machine::RaftStateMachine;
use crate::kraft::wire::inbound::{self, WallClock};
use crate::kraft::wire::outbound;

pub fn of(machine: &mut RaftStateMachine, id: BrokerId, now: Instant) -> QuorumResponse {
    let quorum = match machine.describe(now) {
        Some(description) => inbound::describe_response(&description, id, WallClock { now, wall_ms: 1 << 40 }, 2),
        None => {
            // Kafka sets only the error (`DescribeQuorumResponse.singletonErrorResponse`).
            let partition = PartitionData { error_code: ErrorCode::NotLeaderOrFollower.code(), ..Default::default() };
            let topic = TopicData { partitions: vec![partition], ..Default::default() };
            DescribeQuorumResponse { topics: vec![topic], ..Default::default() }
        }
    };
    let cluster_id = machine.identity().cluster_id.as_deref().unwrap_or_default().to_owned();
    outbound::identity(DescribeClusterResponse { cluster_id, ..Default::default() }, Some(quorum))
}
