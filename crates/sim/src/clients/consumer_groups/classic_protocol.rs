//! A member's requests under the classic group protocol, with eager rebalances. The leader moves the partitions in
//! each generation, so that a member that keeps an old assignment collides with another.
use std::time::Duration;

use bytes::{BufMut, Bytes};
use protocol::heartbeat_request::HeartbeatRequest;
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::join_group_response::JoinGroupResponse;
use protocol::leave_group_request::LeaveGroupRequest;
use protocol::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::{ErrorCode, Request};

use super::PARTITIONS;
use super::member::Member;
use crate::clients::retrying_client::GivenUp;

const HEARTBEAT_VERSION: i16 = 4;
const JOIN_GROUP_VERSION: i16 = 9;
const LEAVE_GROUP_VERSION: i16 = 2;
const SYNC_GROUP_VERSION: i16 = 4;
/// The session timeout and the rebalance timeout.
const TIMEOUT_MS: i32 = 30_000;
/// The coordinator holds JoinGroup and SyncGroup until the other members have sent theirs.
const REBALANCE_RESPONSE_TIMEOUT: Duration = Duration::from_secs(35);
const NO_USER_DATA: i32 = -1;

impl Member {
    pub async fn join_and_sync(&mut self) -> Result<(), GivenUp> {
        let least = self.group.epochs().of(self.group.name);
        let (joined, error) = self.join().await?;
        match error {
            ErrorCode::None => self.id.clone_from(&joined.member_id),
            ErrorCode::MemberIdRequired => {
                self.id = joined.member_id;
                return Ok(());
            }
            error => return self.handle_error(error),
        }

        let request = SyncGroupRequest {
            group_id: self.group.name.to_owned(),
            generation_id: joined.generation_id,
            member_id: self.id.clone(),
            assignments: assign(self.group.name, &joined),
            ..Default::default()
        };
        let sent = self.group.shared.now();
        let (synced, error) = self.call_in_rebalance(&request, SYNC_GROUP_VERSION, |it| it.error_code).await?;
        if error != ErrorCode::None {
            return self.handle_error(error);
        }

        // The coordinator stores a generation only with its assignment, so it may repeat one that was not synced.
        self.group.epochs().check_epoch(self.group.name, &self.id, joined.generation_id, least);
        self.epoch = joined.generation_id;
        self.own(decode_assignment(self.group.name, &synced.assignment), sent).await
    }

    async fn join(&mut self) -> Result<(JoinGroupResponse, ErrorCode), GivenUp> {
        let mut subscription = encode_topic(self.group.name);
        subscription.put_i32(NO_USER_DATA);
        let protocol = JoinGroupRequestProtocol {
            name: "rotating".to_owned(),
            metadata: subscription.into(),
            ..Default::default()
        };
        let request = JoinGroupRequest {
            group_id: self.group.name.to_owned(),
            session_timeout_ms: TIMEOUT_MS,
            rebalance_timeout_ms: TIMEOUT_MS,
            member_id: self.id.clone(),
            protocol_type: "consumer".to_owned(),
            protocols: vec![protocol],
            ..Default::default()
        };
        self.call_in_rebalance(&request, JOIN_GROUP_VERSION, |response| response.error_code).await
    }

    pub async fn classic_heartbeat(&mut self) -> Result<(), GivenUp> {
        let request = HeartbeatRequest {
            group_id: self.group.name.to_owned(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            ..Default::default()
        };
        let coordinator = self.group.coordinator();
        let sent = self.group.shared.now();

        match self.calls.retry(&coordinator, &request, HEARTBEAT_VERSION, u64::MAX, |it| it.error_code).await?.1 {
            ErrorCode::None => self.own(self.owned.clone(), sent).await,
            error => self.handle_error(error),
        }
    }

    pub async fn leave_classic_group(&mut self) -> Result<ErrorCode, GivenUp> {
        let group_id = self.group.name.to_owned();
        let request = LeaveGroupRequest { group_id, member_id: self.id.clone(), ..Default::default() };
        let coordinator = self.group.coordinator();
        Ok(self.calls.retry(&coordinator, &request, LEAVE_GROUP_VERSION, u64::MAX, |it| it.error_code).await?.1)
    }

    async fn call_in_rebalance<R: Request + Sync>(
        &mut self,
        request: &R,
        version: i16,
        error_of: fn(&R::Response) -> i16,
    ) -> Result<(R::Response, ErrorCode), GivenUp> {
        let usual = std::mem::replace(&mut self.calls.response_timeout, REBALANCE_RESPONSE_TIMEOUT);
        let result = self.calls.retry(&self.group.coordinator(), request, version, u64::MAX, error_of).await;
        self.calls.response_timeout = usual;
        result
    }

    fn handle_error(&mut self, error: ErrorCode) -> Result<(), GivenUp> {
        self.revoke_all();
        match error {
            ErrorCode::IllegalGeneration | ErrorCode::RebalanceInProgress => Ok(()),
            ErrorCode::UnknownMemberId => self.fenced(),
            error => panic!("{} of {} gets {error}", self.id, self.group.name),
        }
    }
}

/// Only the leader's response lists the members, so the others assign nothing.
fn assign(topic: &str, joined: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
    let member_count = joined.members.len() as i32;
    let mut assignments = Vec::new();
    for (index, member) in (0..).zip(&joined.members) {
        let is_own = |partition: &i32| (partition + joined.generation_id) % member_count == index;
        let partitions: Vec<i32> = (0..PARTITIONS).filter(is_own).collect();
        assignments.push(SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: encode_assignment(topic, &partitions),
            ..Default::default()
        });
    }
    assignments
}

/// A subscription and an assignment both begin with their version, the number of topics, and the first topic.
fn encode_topic(topic: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.put_i16(0);
    bytes.put_i32(1);
    bytes.put_i16(topic.len() as i16);
    bytes.put_slice(topic.as_bytes());
    bytes
}

fn encode_assignment(topic: &str, partitions: &[i32]) -> Bytes {
    let mut bytes = encode_topic(topic);
    bytes.put_i32(partitions.len() as i32);
    partitions.iter().for_each(|partition| bytes.put_i32(*partition));
    bytes.put_i32(NO_USER_DATA);
    bytes.into()
}

fn decode_assignment(topic: &str, bytes: &[u8]) -> Vec<i32> {
    let numbers = bytes.strip_prefix(&encode_topic(topic)[..]).unwrap_or_default();
    let [_count, partitions @ .., _user_data] = numbers.as_chunks::<4>().0 else {
        panic!("no leader has sent the assignment {bytes:?}");
    };
    partitions.iter().copied().map(i32::from_be_bytes).collect()
}
