//! The requests that the tests of several coordinators share.
use protocol::ErrorCode;
use protocol::describe_groups_request::DescribeGroupsRequest;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::list_groups_request::ListGroupsRequest;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};

use crate::network_configs::cluster::{Cluster, TOPIC};
use crate::network_configs::seconds;
use crate::test_client::TestConnection;
use crate::test_client::records::code;

/// The key types of FindCoordinator.
#[derive(Clone, Copy)]
pub enum Coordinator {
    Groups = 0,
    Transactions = 1,
    ShareStates = 2,
}

/// Has the coordinator's topic created, and lets the coordinator load it. Returns a connection to node 1.
pub async fn start(cluster: &Cluster, coordinator: Coordinator) -> TestConnection {
    let mut wire = cluster.connect(1).await;
    let coordinator_keys = vec!["group:AAAAAAAAAAAAAAAAAAAAAQ:0".to_owned()];
    let request = FindCoordinatorRequest { key_type: coordinator as i8, coordinator_keys, ..Default::default() };
    wire.ask(&request, 6).await.unwrap();

    cluster.world.sleep(seconds(0.2)).await;
    assert_eq!(wire.ask(&request, 6).await.unwrap().coordinators[0].error_code, 0);
    wire
}

/// The state that ListGroups gives, if it lists the group.
pub async fn listed_state(wire: &mut TestConnection, group: &str) -> Option<String> {
    let response = wire.ask(&ListGroupsRequest::default(), 5).await.unwrap();
    assert_eq!(response.error_code, 0);
    response.groups.into_iter().find(|listed| listed.group_id == group).map(|listed| listed.group_state)
}

pub async fn described_state(wire: &mut TestConnection, group: &str) -> String {
    let request = DescribeGroupsRequest { groups: vec![group.to_owned()], ..Default::default() };
    wire.ask(&request, 5).await.unwrap().groups.remove(0).group_state
}

/// The request of a classic consumer of [`TOPIC`], whose session outlasts every test.
pub fn join_request(group: &str) -> JoinGroupRequest {
    // A subscription has its version, an array of topics, and null for the user data.
    let subscription = [&[0, 0, 0, 0, 0, 1, 0, TOPIC.len() as u8], TOPIC.as_bytes(), &[0xff; 4]].concat();
    let range =
        JoinGroupRequestProtocol { name: "range".to_owned(), metadata: subscription.into(), ..Default::default() };
    JoinGroupRequest {
        group_id: group.to_owned(),
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![range],
        ..Default::default()
    }
}

/// The commit of a client that is no member of the group.
pub fn commit_request(group: &str, topic: &str) -> OffsetCommitRequest {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: 7, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: topic.to_owned(), partitions, ..Default::default() }];
    OffsetCommitRequest { group_id: group.to_owned(), topics, ..Default::default() }
}

pub async fn commit(wire: &mut TestConnection, request: &OffsetCommitRequest, version: i16) -> ErrorCode {
    code(wire.ask(request, version).await.unwrap().topics[0].partitions[0].error_code)
}
