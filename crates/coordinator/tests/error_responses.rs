//! Tests the error response of every group API while the shard is loading and after it was unloaded.

use std::sync::Arc;

use coordinator::runtime::{AppendError, Now};
use coordinator::{GroupConfig, GroupRequest, GroupResponse, GroupShard};
use protocol::ErrorCode;
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::leave_group_request::MemberIdentity;
use protocol::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use crate::support::{self, MemoryLog, caller, error_code};

const NOW: Now = Now { at: env::Instant(0), wall_ms: 1000, expiry_ms: 1000 };

#[test]
fn while_loading_every_request_but_heartbeat_gets_load_in_progress() {
    let mut shard = shard();
    for request in requests() {
        let is_heartbeat = matches!(request, GroupRequest::Heartbeat(_));
        let expected = if is_heartbeat { ErrorCode::None } else { ErrorCode::CoordinatorLoadInProgress };
        let answer = send(&mut shard, request);
        assert_eq!(error_code(&answer), expected.code(), "{answer:?}");
    }
    assert_eq!((shard.pending_requests(), shard.next_deadline()), (0, None));
}

#[test]
fn old_producers_do_not_get_load_in_progress() {
    let commit = || requests().into_iter().find(|request| matches!(request, GroupRequest::TxnOffsetCommit { .. }));
    for (version, expected) in [(1, ErrorCode::CoordinatorNotAvailable), (2, ErrorCode::CoordinatorLoadInProgress)] {
        let answer = send_at(version, &mut shard(), commit().expect("one of every kind"));
        assert_eq!(error_code(&answer), expected.code(), "version {version}");
    }
}

#[test]
fn what_is_wrong_with_a_request_is_said_even_while_loading() {
    let mut shard = shard();
    let join = JoinGroupRequest { session_timeout_ms: 10_000, member_id: "m".into(), ..Default::default() };
    let GroupResponse::JoinGroup(answer) = send(&mut shard, GroupRequest::JoinGroup(join.clone())) else { panic!() };
    assert_eq!((answer.error_code, answer.member_id.as_str()), (ErrorCode::InvalidGroupId.code(), "m"));
    let join = JoinGroupRequest { group_id: "g".into(), session_timeout_ms: 1, ..join };
    let GroupResponse::JoinGroup(answer) = send(&mut shard, GroupRequest::JoinGroup(join)) else { panic!() };
    assert_eq!((answer.error_code, answer.member_id.as_str()), (ErrorCode::InvalidSessionTimeout.code(), "m"));
}

#[test]
fn after_a_storage_error_every_request_gets_not_coordinator() {
    let mut shard = shard();
    let mut log = MemoryLog { refuse_next: Some(AppendError::Storage), ..MemoryLog::default() };
    assert!(shard.loaded(&mut log, record::Offset(0), record::Offset(0), NOW).is_empty());
    let answers = shard.request(&mut log, &caller(9), requests().remove(0), "first".to_owned(), NOW);
    let [(_, answer)] = <[_; 1]>::try_from(answers).expect("one response");
    assert_eq!(error_code(&answer), ErrorCode::NotCoordinator.code());
    assert!(shard.is_unloaded());
    for request in requests() {
        let answer = send(&mut shard, request);
        assert_eq!(error_code(&answer), ErrorCode::NotCoordinator.code(), "{answer:?}");
    }
}

#[test]
fn an_error_of_the_group_stands_where_the_version_has_a_place_for_it() {
    let refused = |index: usize| requests()[index].refused(ErrorCode::NotCoordinator);
    let code = ErrorCode::NotCoordinator.code();
    let of_partitions = |answer: GroupResponse, version| {
        let fetch = answer.into_offset_fetch(version);
        let partitions = fetch.topics.iter().flat_map(|topic| &topic.partitions);
        (
            fetch.error_code,
            partitions.map(|partition| (partition.committed_offset, partition.error_code)).collect::<Vec<_>>(),
        )
    };
    assert_eq!(of_partitions(refused(7), 1), (0, vec![(-1, code)]));
    assert_eq!(of_partitions(refused(7), 2), (code, vec![]));
    assert_eq!(of_partitions(refused(7), 9), (code, vec![]));
    assert_eq!(refused(0).into_join_group(6).protocol_name.as_deref(), Some(""));
    assert_eq!(refused(0).into_join_group(7).protocol_name, None);
    assert_eq!(refused(3).into_leave_group(2).error_code, code);
}

/// One request of every API. The first one writes a record.
fn requests() -> Vec<GroupRequest> {
    let protocol = JoinGroupRequestProtocol { name: "range".into(), ..Default::default() };
    let join = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![protocol],
        ..Default::default()
    };
    let mut sync = protocol::sync_group_request::SyncGroupRequest { group_id: "g".into(), ..Default::default() };
    (sync.protocol_type, sync.protocol_name) = (Some("consumer".into()), Some("range".into()));
    let heartbeat = protocol::heartbeat_request::HeartbeatRequest { group_id: "g".into(), ..Default::default() };
    let members = vec![MemberIdentity { member_id: "m".into(), ..Default::default() }];
    let leave =
        protocol::leave_group_request::LeaveGroupRequest { group_id: "g".into(), members, ..Default::default() };
    let partitions = vec![OffsetCommitRequestPartition::default()];
    let topic = OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() };
    let commit = protocol::offset_commit_request::OffsetCommitRequest {
        group_id: "g".into(),
        topics: vec![topic],
        ..Default::default()
    };
    let delete = protocol::offset_delete_request::OffsetDeleteRequest { group_id: "g".into(), ..Default::default() };
    let topic = OffsetFetchRequestTopics { name: "t".into(), partition_indexes: vec![0], ..Default::default() };
    let fetch = OffsetFetchRequestGroup { group_id: "g".into(), topics: Some(vec![topic]), ..Default::default() };
    let partitions = vec![TxnOffsetCommitRequestPartition::default()];
    let topic = TxnOffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() };
    let commit_in_transaction =
        TxnOffsetCommitRequest { group_id: "g".into(), topics: vec![topic], ..Default::default() };
    vec![
        GroupRequest::JoinGroup(join),
        GroupRequest::SyncGroup(sync),
        GroupRequest::Heartbeat(heartbeat),
        GroupRequest::LeaveGroup(leave),
        GroupRequest::OffsetCommit(commit),
        GroupRequest::OffsetDelete(delete),
        GroupRequest::ListGroups(Default::default()),
        GroupRequest::OffsetFetch { group: fetch, require_stable: true },
        GroupRequest::DescribeGroups(vec!["g".into()]),
        GroupRequest::DeleteGroups(vec!["g".into()]),
        GroupRequest::TxnOffsetCommit { request: commit_in_transaction, guard: 0 },
        GroupRequest::EndTransaction {
            producer_id: 1.into(),
            producer_epoch: 0.into(),
            coordinator_epoch: 0,
            committed: true,
            version: 2,
        },
        GroupRequest::ConsumerGroupDescribe(vec!["g".into()]),
        GroupRequest::ConsumerGroupHeartbeat(Default::default()),
        GroupRequest::StreamsGroupDescribe(vec!["g".into()]),
        GroupRequest::StreamsGroupHeartbeat(Default::default()),
    ]
}

fn shard() -> GroupShard<String> {
    GroupShard::new(Arc::new(GroupConfig::default()), Arc::new(support::CountingRng::default()), Arc::default())
}

fn send(shard: &mut GroupShard<String>, request: GroupRequest) -> GroupResponse {
    send_at(9, shard, request)
}

fn send_at(version: i16, shard: &mut GroupShard<String>, request: GroupRequest) -> GroupResponse {
    let mut log = MemoryLog::default();
    let answers = shard.request(&mut log, &caller(version), request, "t".to_owned(), NOW);
    let [(_, answer)] = <[_; 1]>::try_from(answers).expect("one immediate response");
    answer
}
