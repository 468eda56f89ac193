//! Answers that refuse a whole request with one error. Their shape differs from API to API.

use machine::Failure;
use protocol::ErrorCode;
use protocol::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use protocol::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use protocol::delete_groups_response::DeletableGroupResult;
use protocol::describe_groups_response::DescribedGroup;
use protocol::heartbeat_response::HeartbeatResponse;
use protocol::join_group_response::JoinGroupResponse;
use protocol::leave_group_response::LeaveGroupResponse;
use protocol::list_groups_response::ListGroupsResponse;
use protocol::offset_commit_request::OffsetCommitRequest;
use protocol::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use protocol::offset_delete_response::OffsetDeleteResponse;
use protocol::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use protocol::share_group_describe_response::DescribedGroup as DescribedShareGroup;
use protocol::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use protocol::streams_group_describe_response::DescribedGroup as DescribedStreamsGroup;
use protocol::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use protocol::sync_group_response::SyncGroupResponse;
use protocol::txn_offset_commit_request::TxnOffsetCommitRequest;
use protocol::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};

use super::{GroupAnswer, GroupRequest, ShareGroupAnswer, StreamsHeartbeat};

impl GroupRequest {
    /// The answer of a broker that cannot serve the request: no coordinator, loading, ...
    pub fn refused(&self, error: ErrorCode) -> GroupAnswer {
        let error_code = error.code();
        match self {
            GroupRequest::ConsumerGroupDescribe(groups) => {
                let groups = groups.iter().map(|group_id| described_consumer_group(group_id, error));
                GroupAnswer::ConsumerGroupDescribe(groups.collect())
            }
            GroupRequest::ConsumerGroupHeartbeat(_) => {
                GroupAnswer::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse { error_code, ..Default::default() })
            }
            GroupRequest::DeleteGroups(groups) => {
                GroupAnswer::DeleteGroups(groups.iter().map(|group| deletable(group, error)).collect())
            }
            GroupRequest::DescribeGroups(groups) => {
                let described =
                    |group_id: &String| DescribedGroup { error_code, group_id: group_id.clone(), ..Default::default() };
                GroupAnswer::DescribeGroups(groups.iter().map(described).collect())
            }
            GroupRequest::EndTransaction { .. } => GroupAnswer::EndTransaction(error),
            GroupRequest::Heartbeat(_) => {
                // A member must not leave for a coordinator that is merely loading its state.
                let error = if error == ErrorCode::CoordinatorLoadInProgress { ErrorCode::None } else { error };
                GroupAnswer::Heartbeat(HeartbeatResponse { error_code: error.code(), ..Default::default() })
            }
            GroupRequest::JoinGroup(_) => {
                GroupAnswer::JoinGroup(JoinGroupResponse { error_code, ..Default::default() })
            }
            GroupRequest::LeaveGroup(_) => {
                GroupAnswer::LeaveGroup(LeaveGroupResponse { error_code, ..Default::default() })
            }
            GroupRequest::ListGroups(_) => {
                GroupAnswer::ListGroups(ListGroupsResponse { error_code, ..Default::default() })
            }
            GroupRequest::OffsetCommit(request) => GroupAnswer::OffsetCommit(commit_refused(request, error)),
            GroupRequest::OffsetDelete(_) => {
                GroupAnswer::OffsetDelete(OffsetDeleteResponse { error_code, ..Default::default() })
            }
            GroupRequest::OffsetFetch { group, .. } => GroupAnswer::OffsetFetch(fetch_refused(group, error)),
            GroupRequest::ShareGroup(_) => GroupAnswer::ShareGroup(ShareGroupAnswer::Refused(error)),
            GroupRequest::ShareGroupDescribe(groups) => GroupAnswer::ShareGroupDescribe(
                groups.iter().map(|group| described_share_group(group, error)).collect(),
            ),
            GroupRequest::ShareGroupHeartbeat(_) => {
                GroupAnswer::ShareGroupHeartbeat(ShareGroupHeartbeatResponse { error_code, ..Default::default() })
            }
            GroupRequest::StreamsGroupDescribe(groups) => {
                let groups = groups.iter().map(|group_id| described_streams_group(group_id, error));
                GroupAnswer::StreamsGroupDescribe(groups.collect())
            }
            GroupRequest::StreamsGroupHeartbeat(_) => {
                GroupAnswer::StreamsGroupHeartbeat(Box::new(refused_streams(error)))
            }
            GroupRequest::SyncGroup(_) => {
                GroupAnswer::SyncGroup(SyncGroupResponse { error_code, ..Default::default() })
            }
            GroupRequest::TxnOffsetCommit { request, .. } => {
                GroupAnswer::TxnOffsetCommit(transactional_commit_refused(request, error))
            }
        }
    }

    /// The answer when no more requests may wait.
    pub(crate) fn crowded_out(&self) -> GroupAnswer {
        self.refused(match self {
            // After this error the transaction's coordinator writes the marker again, which it must.
            GroupRequest::EndTransaction { .. } => ErrorCode::RequestTimedOut,
            _ => ErrorCode::CoordinatorNotAvailable,
        })
    }
}

impl machine::Answer for GroupAnswer {
    fn fail(&mut self, failure: Failure) {
        let error = self.error(failure);
        let error_code = error.code();
        match self {
            GroupAnswer::ConsumerGroupDescribe(groups) => {
                groups.iter_mut().for_each(|group| *group = described_consumer_group(&group.group_id, error));
            }
            GroupAnswer::ConsumerGroupHeartbeat(heartbeat) => {
                *heartbeat = ConsumerGroupHeartbeatResponse { error_code, ..Default::default() };
            }
            GroupAnswer::DeleteGroups(groups) => {
                groups.iter_mut().for_each(|group| *group = deletable(&group.group_id, error))
            }
            GroupAnswer::DescribeGroups(groups) => {
                for group in groups {
                    let group_id = std::mem::take(&mut group.group_id);
                    *group = DescribedGroup { error_code, group_id, ..Default::default() };
                }
            }
            GroupAnswer::EndTransaction(outcome) => *outcome = error,
            GroupAnswer::Heartbeat(heartbeat) => heartbeat.error_code = error_code,
            GroupAnswer::JoinGroup(join) => {
                let member_id = std::mem::take(&mut join.member_id);
                *join = JoinGroupResponse { error_code, member_id, ..Default::default() };
            }
            GroupAnswer::LeaveGroup(leave) => *leave = LeaveGroupResponse { error_code, ..Default::default() },
            GroupAnswer::ListGroups(list) => *list = ListGroupsResponse { error_code, ..Default::default() },
            GroupAnswer::OffsetCommit(commit) => {
                let partitions = commit.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| partition.error_code = error_code);
            }
            GroupAnswer::OffsetDelete(delete) => *delete = OffsetDeleteResponse { error_code, ..Default::default() },
            GroupAnswer::OffsetFetch(fetch) => {
                fetch.error_code = error_code;
                for partition in fetch.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                    *partition = no_offset(partition.partition_index, error);
                }
            }
            GroupAnswer::ShareGroup(answer) => *answer = ShareGroupAnswer::Refused(error),
            GroupAnswer::ShareGroupDescribe(groups) => {
                groups.iter_mut().for_each(|group| *group = described_share_group(&group.group_id, error));
            }
            GroupAnswer::ShareGroupHeartbeat(heartbeat) => {
                *heartbeat = ShareGroupHeartbeatResponse { error_code, ..Default::default() };
            }
            GroupAnswer::StreamsGroupDescribe(groups) => {
                groups.iter_mut().for_each(|group| *group = described_streams_group(&group.group_id, error));
            }
            GroupAnswer::StreamsGroupHeartbeat(heartbeat) => **heartbeat = refused_streams(error),
            GroupAnswer::SyncGroup(sync) => *sync = SyncGroupResponse { error_code, ..Default::default() },
            GroupAnswer::TxnOffsetCommit(commit) => {
                let partitions = commit.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| partition.error_code = error_code);
            }
        }
    }
}

impl GroupAnswer {
    /// As Kafka's `CoordinatorOperationExceptionHelper` and `GroupCoordinatorService.handleOffsetFetchException`.
    fn error(&self, failure: Failure) -> ErrorCode {
        let fetches = matches!(self, GroupAnswer::OffsetFetch(_));
        let ends_transaction = matches!(self, GroupAnswer::EndTransaction(_));
        match failure {
            Failure::Lost => ErrorCode::NotCoordinator,
            // The transaction's coordinator knows these errors, and writes the marker again.
            Failure::NotEnoughReplicas if ends_transaction => ErrorCode::NotEnoughReplicas,
            Failure::TimedOut if ends_transaction => ErrorCode::RequestTimedOut,
            Failure::NotEnoughReplicas | Failure::TimedOut if fetches => ErrorCode::NotCoordinator,
            Failure::NotEnoughReplicas | Failure::TimedOut => ErrorCode::CoordinatorNotAvailable,
            Failure::NotInTransaction => ErrorCode::InvalidTxnState,
            Failure::ProducerRefused => ErrorCode::InvalidProducerEpoch,
            Failure::TooLarge => ErrorCode::UnknownServerError,
        }
    }
}

fn described_consumer_group(group_id: &str, error: ErrorCode) -> DescribedConsumerGroup {
    DescribedConsumerGroup { error_code: error.code(), group_id: group_id.to_owned(), ..Default::default() }
}

fn described_share_group(group_id: &str, error: ErrorCode) -> DescribedShareGroup {
    DescribedShareGroup { error_code: error.code(), group_id: group_id.to_owned(), ..Default::default() }
}

fn described_streams_group(group_id: &str, error: ErrorCode) -> DescribedStreamsGroup {
    DescribedStreamsGroup { error_code: error.code(), group_id: group_id.to_owned(), ..Default::default() }
}

fn refused_streams(error: ErrorCode) -> StreamsHeartbeat {
    let response = StreamsGroupHeartbeatResponse { error_code: error.code(), ..Default::default() };
    StreamsHeartbeat { response, missing_topics: Vec::new() }
}

fn deletable(group_id: &str, error: ErrorCode) -> DeletableGroupResult {
    DeletableGroupResult { group_id: group_id.to_owned(), error_code: error.code(), ..Default::default() }
}

pub(crate) fn commit_refused(request: &OffsetCommitRequest, error: ErrorCode) -> OffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    });
    OffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

pub(crate) fn transactional_commit_refused(
    request: &TxnOffsetCommitRequest,
    error: ErrorCode,
) -> TxnOffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| TxnOffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| TxnOffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

pub(crate) fn fetch_refused(group: &OffsetFetchRequestGroup, error: ErrorCode) -> OffsetFetchResponseGroup {
    let topics = group.topics.iter().flatten().map(|topic| OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.iter().map(|&index| no_offset(index, error)).collect(),
        ..Default::default()
    });
    OffsetFetchResponseGroup {
        group_id: group.group_id.clone(),
        topics: topics.collect(),
        error_code: error.code(),
        ..Default::default()
    }
}

/// The answer for a partition whose offset is missing, or may not be told.
pub(crate) fn no_offset(partition_index: i32, error: ErrorCode) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(String::new()),
        error_code: error.code(),
        ..Default::default()
    }
}
