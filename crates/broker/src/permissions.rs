//! Which right each API asks for, and how its lack is answered: the one table of it, for brokers and for controllers.
//! Handlers name the resource and decide when to check; the right comes from here (Kafka's `KafkaApis` and
//! `ControllerApis`). Only a super user may do what has no line here.
use std::ops::RangeInclusive;

use metadata::{CLUSTER_NAME, Operation, ResourceType};
use protocol::{ApiKey, ErrorCode};

/// The right to an operation on a resource that an API asks for.
#[derive(Clone, Debug)]
pub struct RequiredPermission {
    pub api: ApiKey,
    pub versions: RangeInclusive<i16>,
    pub resource: ResourceType,
    pub operation: Operation,
    pub on_denial: OnDenial,
    pub error: ErrorCode,
}

/// What the lack of a right does to the answer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OnDenial {
    /// The error is one of the whole answer, or stands at everything in the answer.
    FailsRequest,
    /// The error stands at what the right was lacking for.
    FailsResource,
    /// What the right was lacking for is not in the answer.
    Omits,
    /// Nothing happens: a client that has this right needs none of those that follow.
    FallsBack,
}

/// The resource that a client wants to use.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum On<'n> {
    Cluster,
    DelegationToken(&'n str),
    Group(&'n str),
    Topic(&'n str),
    TransactionalId(&'n str),
    /// A user with its kind: `User:alice`.
    User(&'n str),
}

impl<'n> On<'n> {
    pub fn resource(self) -> (ResourceType, &'n str) {
        match self {
            On::Cluster => (ResourceType::Cluster, CLUSTER_NAME),
            On::DelegationToken(id) => (ResourceType::DelegationToken, id),
            On::Group(name) => (ResourceType::Group, name),
            On::Topic(name) => (ResourceType::Topic, name),
            On::TransactionalId(name) => (ResourceType::TransactionalId, name),
            On::User(name) => (ResourceType::User, name),
        }
    }
}

/// Kafka's `AclEntry.authorizationError`.
const fn error_of(resource: ResourceType) -> ErrorCode {
    match resource {
        ResourceType::Cluster => ErrorCode::ClusterAuthorizationFailed,
        ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
        ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
        ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        ResourceType::DelegationToken | ResourceType::User => ErrorCode::DelegationTokenAuthorizationFailed,
    }
}

/// A line: API, versions if not all, resource, operation, what its lack does, and the error if it is not that of the resource.
macro_rules! required_permissions {
    ($($api:ident $([$versions:expr])? $resource:ident $operation:ident $on_denial:ident $($error:ident)?,)*) => {
        &[$(RequiredPermission {
            api: ApiKey::$api,
            versions: required_permissions!(@versions $($versions)?),
            resource: ResourceType::$resource,
            operation: Operation::$operation,
            on_denial: OnDenial::$on_denial,
            error: required_permissions!(@error $resource $($error)?),
        },)*]
    };
    (@versions) => { 0..=i16::MAX };
    (@versions $versions:expr) => { $versions };
    (@error $resource:ident) => { error_of(ResourceType::$resource) };
    (@error $resource:ident $error:ident) => { ErrorCode::$error };
}

/// The rights that a broker asks for, in the order in which it looks. The first lines are asked for most.
#[rustfmt::skip]
pub static OF_BROKERS: &[RequiredPermission] = required_permissions![
    Produce TransactionalId Write FailsRequest,
    Produce Topic Write FailsResource,
    // For a follower.
    Fetch Cluster ClusterAction FailsRequest TopicAuthorizationFailed,
    Fetch Topic Read FailsResource,
    ListOffsets Topic Describe FailsResource,
    Metadata Topic Describe FailsResource,
    // For a topic that is made because a client asks for it.
    Metadata Cluster Create FallsBack,
    Metadata Topic Create FailsResource,
    // Without this right the client is told that it may do nothing with the cluster.
    Metadata Cluster Describe Omits,
    OffsetCommit Group Read FailsRequest,
    OffsetCommit Topic Read FailsResource,
    OffsetFetch Group Describe FailsResource,
    OffsetFetch Topic Describe FailsResource,
    FindCoordinator Group Describe FailsResource,
    FindCoordinator TransactionalId Describe FailsResource,
    // For the coordinator of what a share group has done.
    FindCoordinator Cluster ClusterAction FailsRequest,
    JoinGroup Group Read FailsRequest,
    Heartbeat Group Read FailsRequest,
    LeaveGroup Group Read FailsRequest,
    SyncGroup Group Read FailsRequest,
    DescribeGroups Group Describe FailsResource,
    ListGroups Cluster Describe FallsBack,
    ListGroups Group Describe Omits,
    DeleteRecords Topic Delete FailsResource,
    InitProducerId TransactionalId Write FailsRequest,
    // A producer without transactions needs this, or the right to write to any topic.
    InitProducerId Cluster IdempotentWrite FailsRequest,
    OffsetForLeaderEpoch Cluster ClusterAction FallsBack,
    OffsetForLeaderEpoch Topic Describe FailsResource,
    AddPartitionsToTxn [0..=3] TransactionalId Write FailsRequest,
    AddPartitionsToTxn [0..=3] Topic Write FailsResource,
    AddPartitionsToTxn [4..=i16::MAX] Cluster ClusterAction FailsRequest,
    AddOffsetsToTxn TransactionalId Write FailsRequest,
    AddOffsetsToTxn Group Read FailsRequest,
    EndTxn TransactionalId Write FailsRequest,
    WriteTxnMarkers Cluster Alter FallsBack,
    WriteTxnMarkers Cluster ClusterAction FailsRequest,
    TxnOffsetCommit TransactionalId Write FailsRequest,
    TxnOffsetCommit Group Read FailsRequest,
    TxnOffsetCommit Topic Read FailsResource,
    DescribeAcls Cluster Describe FailsRequest,
    DescribeConfigs Topic DescribeConfigs FailsResource,
    DescribeConfigs Group DescribeConfigs FailsResource,
    DescribeConfigs Cluster DescribeConfigs FailsResource,
    // For a broker's loggers. The controller checks all other changes.
    IncrementalAlterConfigs Cluster AlterConfigs FailsResource,
    AlterReplicaLogDirs Cluster Alter FailsRequest,
    DescribeLogDirs Cluster Describe FailsRequest,
    // For a token for somebody else.
    CreateDelegationToken User CreateTokens FailsRequest,
    // For tokens of others that the client may not renew: one of these two rights is enough.
    DescribeDelegationToken DelegationToken Describe Omits,
    DescribeDelegationToken User DescribeTokens Omits,
    DeleteGroups Group Delete FailsResource,
    OffsetDelete Group Delete FailsRequest,
    OffsetDelete Topic Read FailsResource,
    DescribeClientQuotas Cluster DescribeConfigs FailsRequest,
    DescribeUserScramCredentials Cluster Describe FailsRequest,
    DescribeCluster Cluster Describe Omits,
    DescribeProducers Topic Read FailsResource,
    DescribeTransactions TransactionalId Describe FailsResource,
    DescribeTransactions Topic Describe Omits,
    ListTransactions TransactionalId Describe Omits,
    ConsumerGroupHeartbeat Group Read FailsRequest,
    ConsumerGroupHeartbeat Topic Describe FailsRequest,
    ConsumerGroupDescribe Group Describe FailsResource,
    // For each topic of the group's members. Without the right, nothing is said of the group.
    ConsumerGroupDescribe Topic Describe FailsResource,
    StreamsGroupHeartbeat Group Read FailsRequest,
    StreamsGroupHeartbeat Topic Describe FailsRequest,
    // For internal topics that are missing. A client that may not make them is told so in words.
    StreamsGroupHeartbeat Cluster Create FallsBack,
    StreamsGroupHeartbeat Topic Create Omits,
    StreamsGroupDescribe Group Describe FailsResource,
    StreamsGroupDescribe Topic Describe FailsResource,
    StreamsGroupTopologyDescriptionUpdate Group Read FailsRequest,
    ListConfigResources Cluster DescribeConfigs FailsRequest,
    DescribeTopicPartitions Topic Describe FailsResource,
    ShareFetch Group Read FailsRequest,
    ShareFetch Topic Read FailsResource,
    ShareAcknowledge Group Read FailsRequest,
    ShareAcknowledge Topic Read FailsResource,
    ShareGroupHeartbeat Group Read FailsRequest,
    ShareGroupHeartbeat Topic Describe FailsRequest,
    ShareGroupDescribe Group Describe FailsResource,
    ShareGroupDescribe Topic Describe FailsResource,
    InitializeShareGroupState Cluster ClusterAction FailsRequest,
    ReadShareGroupState Cluster ClusterAction FailsRequest,
    WriteShareGroupState Cluster ClusterAction FailsRequest,
    DeleteShareGroupState Cluster ClusterAction FailsRequest,
    ReadShareGroupStateSummary Cluster ClusterAction FailsRequest,
    DescribeShareGroupOffsets Group Describe FailsResource,
    DescribeShareGroupOffsets Topic Describe FailsResource,
    AlterShareGroupOffsets Group Read FailsRequest,
    AlterShareGroupOffsets Topic Read FailsResource,
    DeleteShareGroupOffsets Group Delete FailsRequest,
    DeleteShareGroupOffsets Topic Read FailsResource,
];

/// The rights that a controller asks for. Requests of clients come through a broker, which has not checked them.
#[rustfmt::skip]
pub static OF_CONTROLLERS: &[RequiredPermission] = required_permissions![
    Fetch Cluster ClusterAction FailsRequest,
    CreateTopics Cluster Create FallsBack,
    CreateTopics Topic Create FailsResource,
    // Without this right a topic is made, and its configuration is not told.
    CreateTopics Topic DescribeConfigs Omits,
    DeleteTopics Cluster Delete FallsBack,
    DeleteTopics Topic Describe FailsResource,
    DeleteTopics Topic Delete FailsResource,
    DescribeAcls Cluster Describe FailsRequest,
    CreateAcls Cluster Alter FailsRequest,
    DeleteAcls Cluster Alter FailsRequest,
    AlterConfigs Topic AlterConfigs FailsResource,
    AlterConfigs Group AlterConfigs FailsResource,
    AlterConfigs Cluster AlterConfigs FailsResource,
    CreatePartitions Topic Alter FailsResource,
    // For a token for somebody else. If a client asks a controller itself, no broker has checked this.
    CreateDelegationToken User CreateTokens FailsRequest,
    ElectLeaders Cluster Alter FailsRequest,
    IncrementalAlterConfigs Topic AlterConfigs FailsResource,
    IncrementalAlterConfigs Group AlterConfigs FailsResource,
    IncrementalAlterConfigs Cluster AlterConfigs FailsResource,
    AlterPartitionReassignments Cluster Alter FailsRequest,
    ListPartitionReassignments Cluster Describe FailsRequest,
    AlterClientQuotas Cluster AlterConfigs FailsRequest,
    AlterUserScramCredentials Cluster Alter FailsRequest,
    Vote Cluster ClusterAction FailsRequest,
    BeginQuorumEpoch Cluster ClusterAction FailsRequest,
    EndQuorumEpoch Cluster ClusterAction FailsRequest,
    DescribeQuorum Cluster Describe FailsRequest,
    AlterPartition Cluster ClusterAction FailsRequest,
    UpdateFeatures Cluster Alter FailsRequest,
    // For the broker that passes a request on. The request itself needs the rights of the client.
    Envelope Cluster ClusterAction FailsRequest,
    FetchSnapshot Cluster ClusterAction FailsRequest,
    DescribeCluster Cluster Alter FailsRequest,
    // Without this right the client is told that it may do nothing with the cluster.
    DescribeCluster Cluster Describe Omits,
    BrokerRegistration Cluster ClusterAction FailsRequest,
    BrokerHeartbeat Cluster ClusterAction FailsRequest,
    UnregisterBroker Cluster Alter FailsRequest,
    AllocateProducerIds Cluster ClusterAction FailsRequest,
    ControllerRegistration Cluster ClusterAction FailsRequest,
    AssignReplicasToDirs Cluster ClusterAction FailsRequest,
    AddRaftVoter Cluster Alter FailsRequest,
    RemoveRaftVoter Cluster Alter FailsRequest,
    UpdateRaftVoter Cluster ClusterAction FailsRequest,
    UnregisterController Cluster Alter FailsRequest,
];

/// The rights that a controller asks for in requests that no broker forwards.
#[rustfmt::skip]
pub static UNFORWARDED: &[RequiredPermission] = required_permissions![
    DescribeConfigs Topic DescribeConfigs FailsResource,
    DescribeConfigs Group DescribeConfigs FailsResource,
    DescribeConfigs Cluster DescribeConfigs FailsResource,
    DescribeDelegationToken DelegationToken Describe Omits,
    DescribeDelegationToken User DescribeTokens Omits,
    // For the controller's own loggers.
    IncrementalAlterConfigs Cluster ClusterAction FailsResource,
    DescribeUserScramCredentials Cluster Describe FailsRequest,
];

/// The first right on such a resource that a request needs; `operation` if it may need several.
pub fn find(
    permissions: &'static [RequiredPermission],
    (api, version): (ApiKey, i16),
    resource: ResourceType,
    operation: Option<Operation>,
) -> Option<&'static RequiredPermission> {
    permissions.iter().find(|right| {
        right.api == api
            && right.resource == resource
            && right.versions.contains(&version)
            && operation.is_none_or(|operation| right.operation == operation)
    })
}

/// Kafka's words for the lack of a right, where an answer has room for them (`Errors.message`).
pub fn message(error: ErrorCode) -> &'static str {
    match error {
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::TransactionalIdAuthorizationFailed => "Transactional Id authorization failed.",
        _ => "The ACLs are not loaded yet.",
    }
}
