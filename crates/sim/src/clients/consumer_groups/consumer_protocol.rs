//! A member's requests under the consumer group protocol (KIP-848). Each heartbeat is a full one, so that a lost
//! response loses no assignment.
use protocol::ErrorCode;
use protocol::consumer_group_heartbeat_request::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use protocol::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;

use super::member::Member;
use crate::clients::retrying_client::GivenUp;

const HEARTBEAT_VERSION: i16 = 1;
const LEAVE_EPOCH: i32 = -1;
const REBALANCE_TIMEOUT_MS: i32 = 60_000;

impl Member {
    pub async fn consumer_heartbeat(&mut self) -> Result<(), GivenUp> {
        let joins = self.epoch == 0;
        if joins {
            self.id = format!("member-{}", self.group.shared.next_mark());
        }
        let least = if joins { self.group.epochs().of(self.group.name) } else { self.epoch };
        let sent = self.group.shared.now();

        let (response, error) = self.send_heartbeat(self.epoch).await?;
        match error {
            ErrorCode::None => {}
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId if !joins => return self.fenced(),
            error => panic!("a ConsumerGroupHeartbeat of {} gets {error}", self.id),
        }
        self.group.epochs().check_epoch(self.group.name, &self.id, response.member_epoch, least);
        self.epoch = response.member_epoch;

        let assignment = response.assignment.expect("the response to a full heartbeat has the assignment");
        let partitions = assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        self.own(partitions, sent).await
    }

    pub async fn leave_consumer_group(&mut self) -> Result<ErrorCode, GivenUp> {
        Ok(self.send_heartbeat(LEAVE_EPOCH).await?.1)
    }

    async fn send_heartbeat(&mut self, epoch: i32) -> Result<(ConsumerGroupHeartbeatResponse, ErrorCode), GivenUp> {
        let owned =
            TopicPartitions { topic_id: self.group.topic, partitions: self.owned.clone(), ..Default::default() };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.name.to_owned(),
            member_id: self.id.clone(),
            member_epoch: epoch,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(vec![self.group.name.to_owned()]),
            topic_partitions: Some(if self.owned.is_empty() { Vec::new() } else { vec![owned] }),
            ..Default::default()
        };

        // A late copy of the first heartbeat would give up the member's partitions, so a lost one ends the member id.
        let lost_max = if epoch == 0 { 1 } else { u64::MAX };
        self.calls.retry(&self.group.coordinator(), &request, HEARTBEAT_VERSION, lost_max, |it| it.error_code).await
    }
}
