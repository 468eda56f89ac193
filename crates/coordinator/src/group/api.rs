//! The requests and responses of a group coordinator shard. They wrap the owned bodies of Kafka's messages.

use std::fmt;
use std::sync::Arc;

use protocol::ErrorCode;
use protocol::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use protocol::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use protocol::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use protocol::delete_groups_response::DeletableGroupResult;
use protocol::describe_groups_response::DescribedGroup;
use protocol::heartbeat_request::HeartbeatRequest;
use protocol::heartbeat_response::HeartbeatResponse;
use protocol::join_group_request::JoinGroupRequest;
use protocol::join_group_response::JoinGroupResponse;
use protocol::leave_group_request::LeaveGroupRequest;
use protocol::leave_group_response::LeaveGroupResponse;
use protocol::list_groups_request::ListGroupsRequest;
use protocol::list_groups_response::ListGroupsResponse;
use protocol::offset_commit_request::OffsetCommitRequest;
use protocol::offset_commit_response::OffsetCommitResponse;
use protocol::offset_delete_request::OffsetDeleteRequest;
use protocol::offset_delete_response::OffsetDeleteResponse;
use protocol::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::offset_fetch_response::OffsetFetchResponseGroup;
use protocol::share_group_describe_response::DescribedGroup as DescribedShareGroup;
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use protocol::streams_group_describe_response::DescribedGroup as DescribedStreamsGroup;
use protocol::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use protocol::sync_group_request::SyncGroupRequest;
use protocol::sync_group_response::SyncGroupResponse;
use protocol::txn_offset_commit_request::TxnOffsetCommitRequest;
use protocol::txn_offset_commit_response::TxnOffsetCommitResponse;
use record::{ProducerEpoch, ProducerId};

use super::{ShareGroupRequest, ShareGroupResponse, StreamsHeartbeat};

/// The topics that a client is authorized to see, which limits its regex subscriptions. The default allows all.
#[derive(Clone, Default)]
pub struct VisibleTopics(Option<Arc<TopicFilter>>);

type TopicFilter = dyn Fn(&str) -> bool + Send + Sync;

impl VisibleTopics {
    pub fn of(may_see: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(may_see)))
    }

    pub fn contains(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|may_see| may_see(topic))
    }
}

impl fmt::Debug for VisibleTopics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "some topics" } else { "all topics" })
    }
}

/// The sender of a request, as known from the request header and the connection.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    pub version: i16,
    pub client_id: String,
    /// The client's address in Java's format without a host name: `/127.0.0.1`.
    pub host: String,
    pub visible_topics: VisibleTopics,
}

#[derive(Clone, Debug)]
pub enum GroupRequest {
    ConsumerGroupDescribe(Vec<String>),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest),
    DeleteGroups(Vec<String>),
    DescribeGroups(Vec<String>),
    /// Writes a transaction marker to this partition, whether or not offsets are pending or their groups still exist.
    EndTransaction {
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        coordinator_epoch: i32,
        committed: bool,
        version: i16,
    },
    Heartbeat(HeartbeatRequest),
    JoinGroup(JoinGroupRequest),
    LeaveGroup(LeaveGroupRequest),
    ListGroups(ListGroupsRequest),
    /// The caller has checked that all topics exist. In every version, each topic has its name and, if known, its id.
    OffsetCommit(OffsetCommitRequest),
    OffsetDelete(OffsetDeleteRequest),
    /// The request has the layout of version 8 and later. A null topic list means all topics.
    OffsetFetch {
        group: OffsetFetchRequestGroup,
        require_stable: bool,
    },
    ShareGroup(ShareGroupRequest),
    ShareGroupDescribe(Vec<String>),
    ShareGroupHeartbeat(ShareGroupHeartbeatRequest),
    StreamsGroupDescribe(Vec<String>),
    StreamsGroupHeartbeat(Box<StreamsGroupHeartbeatRequest>),
    SyncGroup(SyncGroupRequest),
    /// Topics are resolved as for OffsetCommit. `guard` is the log's verification guard for the transaction.
    TxnOffsetCommit {
        request: TxnOffsetCommitRequest,
        guard: u64,
    },
}

/// The response to a [`GroupRequest`]. The server fills in the throttle time.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupResponse {
    ConsumerGroupDescribe(Vec<DescribedConsumerGroup>),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    DeleteGroups(Vec<DeletableGroupResult>),
    DescribeGroups(Vec<DescribedGroup>),
    EndTransaction(ErrorCode),
    Heartbeat(HeartbeatResponse),
    JoinGroup(JoinGroupResponse),
    LeaveGroup(LeaveGroupResponse),
    ListGroups(ListGroupsResponse),
    OffsetCommit(OffsetCommitResponse),
    OffsetDelete(OffsetDeleteResponse),
    OffsetFetch(OffsetFetchResponseGroup),
    ShareGroup(ShareGroupResponse),
    ShareGroupDescribe(Vec<DescribedShareGroup>),
    ShareGroupHeartbeat(ShareGroupHeartbeatResponse),
    StreamsGroupDescribe(Vec<DescribedStreamsGroup>),
    StreamsGroupHeartbeat(Box<StreamsHeartbeat>),
    SyncGroup(SyncGroupResponse),
    TxnOffsetCommit(TxnOffsetCommitResponse),
}

/// Defines methods that unwrap one variant of a response, and panic on any other.
macro_rules! unwrappers {
    ($($name:ident: $variant:ident($body:ty),)*) => {$(
        pub fn $name(self) -> $body {
            match self {
                GroupResponse::$variant(body) => body,
                other => other.mismatch(),
            }
        }
    )*};
}

impl GroupResponse {
    unwrappers! {
        into_consumer_group_describe: ConsumerGroupDescribe(Vec<DescribedConsumerGroup>),
        into_consumer_group_heartbeat: ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
        into_delete_groups: DeleteGroups(Vec<DeletableGroupResult>),
        into_describe_groups: DescribeGroups(Vec<DescribedGroup>),
        into_end_transaction: EndTransaction(ErrorCode),
        into_heartbeat: Heartbeat(HeartbeatResponse),
        into_list_groups: ListGroups(ListGroupsResponse),
        into_offset_commit: OffsetCommit(OffsetCommitResponse),
        into_offset_delete: OffsetDelete(OffsetDeleteResponse),
        into_share_group: ShareGroup(ShareGroupResponse),
        into_streams_group_describe: StreamsGroupDescribe(Vec<DescribedStreamsGroup>),
        into_share_group_describe: ShareGroupDescribe(Vec<DescribedShareGroup>),
        into_share_group_heartbeat: ShareGroupHeartbeat(ShareGroupHeartbeatResponse),
        into_sync_group: SyncGroup(SyncGroupResponse),
        into_txn_offset_commit: TxnOffsetCommit(TxnOffsetCommitResponse),
    }

    /// Adapts a JoinGroup response: the protocol name cannot be null before version 7, and is never empty from then on.
    pub fn into_join_group(self, version: i16) -> JoinGroupResponse {
        match self {
            GroupResponse::JoinGroup(mut join) => {
                let name = join.protocol_name.take().unwrap_or_default();
                join.protocol_name = Some(name).filter(|name| version < 7 || !name.is_empty());
                join
            }
            other => other.mismatch(),
        }
    }

    /// Adapts a LeaveGroup response: before version 3 only one member leaves, and its error is the top-level error.
    pub fn into_leave_group(self, version: i16) -> LeaveGroupResponse {
        match self {
            GroupResponse::LeaveGroup(mut leave) => {
                if version < 3 {
                    let of_member = leave.members.first().map_or(0, |member| member.error_code);
                    leave.error_code = if leave.error_code == 0 { of_member } else { leave.error_code };
                    leave.members.clear();
                }
                leave
            }
            other => other.mismatch(),
        }
    }

    /// Adapts an OffsetFetch response: a group error is top-level from version 2 on, and per partition before.
    pub fn into_offset_fetch(self, version: i16) -> OffsetFetchResponseGroup {
        match self {
            GroupResponse::OffsetFetch(mut fetch) => {
                if version < 2 {
                    fetch.error_code = 0;
                } else if fetch.error_code != 0 {
                    fetch.topics.clear();
                }
                fetch
            }
            other => other.mismatch(),
        }
    }

    pub fn into_streams_group_heartbeat(self) -> StreamsHeartbeat {
        match self {
            GroupResponse::StreamsGroupHeartbeat(heartbeat) => *heartbeat,
            other => other.mismatch(),
        }
    }

    fn mismatch(self) -> ! {
        panic!("the response is of another API than the request: {self:?}")
    }
}
