//! Builds the responses that fail a whole group request with one error code. Their layout differs between APIs.

use crate::runtime::WriteFailure;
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

use super::{GroupRequest, GroupResponse, ShareGroupResponse, StreamsHeartbeat};

impl GroupRequest {
    /// Builds the error response for a request that cannot be served, for example with NOT_COORDINATOR.
    pub fn refused(&self, error: ErrorCode) -> GroupResponse {
        let error_code = error.code();
        match self {
            GroupRequest::ConsumerGroupDescribe(groups) => {
                let groups = groups.iter().map(|group_id| described_consumer_group(group_id, error));
                GroupResponse::ConsumerGroupDescribe(groups.collect())
            }
            GroupRequest::ConsumerGroupHeartbeat(_) => {
                GroupResponse::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse {
                    error_code,
                    ..Default::default()
                })
            }
            GroupRequest::DeleteGroups(groups) => {
                GroupResponse::DeleteGroups(groups.iter().map(|group| deletable(group, error)).collect())
            }
            GroupRequest::DescribeGroups(groups) => {
                let described =
                    |group_id: &String| DescribedGroup { error_code, group_id: group_id.clone(), ..Default::default() };
                GroupResponse::DescribeGroups(groups.iter().map(described).collect())
            }
            GroupRequest::EndTransaction { .. } => GroupResponse::EndTransaction(error),
            GroupRequest::Heartbeat(_) => {
                // Heartbeats succeed while the coordinator loads, so that members do not look for another coordinator.
                let error = if error == ErrorCode::CoordinatorLoadInProgress { ErrorCode::None } else { error };
                GroupResponse::Heartbeat(HeartbeatResponse { error_code: error.code(), ..Default::default() })
            }
            GroupRequest::JoinGroup(_) => {
                GroupResponse::JoinGroup(JoinGroupResponse { error_code, ..Default::default() })
            }
            GroupRequest::LeaveGroup(_) => {
                GroupResponse::LeaveGroup(LeaveGroupResponse { error_code, ..Default::default() })
            }
            GroupRequest::ListGroups(_) => {
                GroupResponse::ListGroups(ListGroupsResponse { error_code, ..Default::default() })
            }
            GroupRequest::OffsetCommit(request) => GroupResponse::OffsetCommit(commit_refused(request, error)),
            GroupRequest::OffsetDelete(_) => {
                GroupResponse::OffsetDelete(OffsetDeleteResponse { error_code, ..Default::default() })
            }
            GroupRequest::OffsetFetch { group, .. } => GroupResponse::OffsetFetch(fetch_refused(group, error)),
            GroupRequest::ShareGroup(_) => GroupResponse::ShareGroup(ShareGroupResponse::Refused(error)),
            GroupRequest::ShareGroupDescribe(groups) => GroupResponse::ShareGroupDescribe(
                groups.iter().map(|group| described_share_group(group, error)).collect(),
            ),
            GroupRequest::ShareGroupHeartbeat(_) => {
                GroupResponse::ShareGroupHeartbeat(ShareGroupHeartbeatResponse { error_code, ..Default::default() })
            }
            GroupRequest::StreamsGroupDescribe(groups) => {
                let groups = groups.iter().map(|group_id| described_streams_group(group_id, error));
                GroupResponse::StreamsGroupDescribe(groups.collect())
            }
            GroupRequest::StreamsGroupHeartbeat(_) => {
                GroupResponse::StreamsGroupHeartbeat(Box::new(refused_streams(error)))
            }
            GroupRequest::SyncGroup(_) => {
                GroupResponse::SyncGroup(SyncGroupResponse { error_code, ..Default::default() })
            }
            GroupRequest::TxnOffsetCommit { request, .. } => {
                GroupResponse::TxnOffsetCommit(transactional_commit_refused(request, error))
            }
        }
    }

    /// Builds the error response for a request that would add state while memory is short. Every client retries it.
    pub fn out_of_memory(&self) -> GroupResponse {
        let message = "The coordinator has no memory for more groups, members or offsets (ottla.client.state.bytes).";
        let message = Some(message.to_owned());
        let mut response = self.refused(ErrorCode::CoordinatorNotAvailable);
        match &mut response {
            GroupResponse::ConsumerGroupHeartbeat(heartbeat) => heartbeat.error_message = message,
            GroupResponse::ShareGroupHeartbeat(heartbeat) => heartbeat.error_message = message,
            GroupResponse::StreamsGroupHeartbeat(heartbeat) => heartbeat.response.error_message = message,
            _ => {}
        }
        response
    }

    /// Builds the error response for a request that exceeds the limit of pending requests.
    pub(crate) fn overloaded(&self) -> GroupResponse {
        self.refused(match self {
            // This error makes the transaction coordinator retry the marker, which it must do.
            GroupRequest::EndTransaction { .. } => ErrorCode::RequestTimedOut,
            _ => ErrorCode::CoordinatorNotAvailable,
        })
    }
}

impl crate::runtime::Response for GroupResponse {
    fn fail(&mut self, failure: WriteFailure) {
        let error = self.error(failure);
        let error_code = error.code();
        match self {
            GroupResponse::ConsumerGroupDescribe(groups) => {
                groups.iter_mut().for_each(|group| *group = described_consumer_group(&group.group_id, error));
            }
            GroupResponse::ConsumerGroupHeartbeat(heartbeat) => {
                *heartbeat = ConsumerGroupHeartbeatResponse { error_code, ..Default::default() };
            }
            GroupResponse::DeleteGroups(groups) => {
                groups.iter_mut().for_each(|group| *group = deletable(&group.group_id, error))
            }
            GroupResponse::DescribeGroups(groups) => {
                for group in groups {
                    let group_id = std::mem::take(&mut group.group_id);
                    *group = DescribedGroup { error_code, group_id, ..Default::default() };
                }
            }
            GroupResponse::EndTransaction(outcome) => *outcome = error,
            GroupResponse::Heartbeat(heartbeat) => heartbeat.error_code = error_code,
            GroupResponse::JoinGroup(join) => {
                let member_id = std::mem::take(&mut join.member_id);
                *join = JoinGroupResponse { error_code, member_id, ..Default::default() };
            }
            GroupResponse::LeaveGroup(leave) => *leave = LeaveGroupResponse { error_code, ..Default::default() },
            GroupResponse::ListGroups(list) => *list = ListGroupsResponse { error_code, ..Default::default() },
            GroupResponse::OffsetCommit(commit) => {
                let partitions = commit.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| partition.error_code = error_code);
            }
            GroupResponse::OffsetDelete(delete) => *delete = OffsetDeleteResponse { error_code, ..Default::default() },
            GroupResponse::OffsetFetch(fetch) => {
                fetch.error_code = error_code;
                for partition in fetch.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                    *partition = no_offset(partition.partition_index, error);
                }
            }
            GroupResponse::ShareGroup(answer) => *answer = ShareGroupResponse::Refused(error),
            GroupResponse::ShareGroupDescribe(groups) => {
                groups.iter_mut().for_each(|group| *group = described_share_group(&group.group_id, error));
            }
            GroupResponse::ShareGroupHeartbeat(heartbeat) => {
                *heartbeat = ShareGroupHeartbeatResponse { error_code, ..Default::default() };
            }
            GroupResponse::StreamsGroupDescribe(groups) => {
                groups.iter_mut().for_each(|group| *group = described_streams_group(&group.group_id, error));
            }
            GroupResponse::StreamsGroupHeartbeat(heartbeat) => **heartbeat = refused_streams(error),
            GroupResponse::SyncGroup(sync) => *sync = SyncGroupResponse { error_code, ..Default::default() },
            GroupResponse::TxnOffsetCommit(commit) => {
                let partitions = commit.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| partition.error_code = error_code);
            }
        }
    }
}

impl GroupResponse {
    /// Maps a write failure to an error code, like Kafka's `CoordinatorOperationExceptionHelper` and
    /// `GroupCoordinatorService.handleOffsetFetchException`.
    fn error(&self, failure: WriteFailure) -> ErrorCode {
        let fetches = matches!(self, GroupResponse::OffsetFetch(_));
        let ends_transaction = matches!(self, GroupResponse::EndTransaction(_));
        match failure {
            WriteFailure::Unloaded => ErrorCode::NotCoordinator,
            // The transaction coordinator retries the marker after these errors.
            WriteFailure::NotEnoughReplicas if ends_transaction => ErrorCode::NotEnoughReplicas,
            WriteFailure::TimedOut if ends_transaction => ErrorCode::RequestTimedOut,
            WriteFailure::NotEnoughReplicas | WriteFailure::TimedOut if fetches => ErrorCode::NotCoordinator,
            WriteFailure::NotEnoughReplicas | WriteFailure::TimedOut => ErrorCode::CoordinatorNotAvailable,
            WriteFailure::NotInTransaction => ErrorCode::InvalidTxnState,
            WriteFailure::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            WriteFailure::TooLarge => ErrorCode::UnknownServerError,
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

/// The OffsetFetch entry for a partition that has no committed offset, or has an error.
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
