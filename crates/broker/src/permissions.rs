//! Which right each API asks for, and how its lack is answered: the one table of it, for brokers and for controllers.
//! Handlers name the resource and decide when to check; the right comes from here (Kafka's `KafkaApis` and
//! `ControllerApis`). Only a super user may do what has no line here.
use std::ops::RangeInclusive;

use metadata::{CLUSTER_NAME, Operation, ResourceType};
use protocol::{ApiKey, ErrorCode};

/// The right to an operation on a resource that an API asks for.
#[derive(Clone, Debug)]
pub struct Right {
    pub api: ApiKey,
    pub versions: RangeInclusive<i16>,
    pub resource: ResourceType,
    pub operation: Operation,
    pub lack: Lack,
    pub error: ErrorCode,
}

/// What the lack of a right does to the answer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Lack {
    /// The error is one of the whole answer, or stands at everything in the answer.
    Fails,
    /// The error stands at what the right was lacking for.
    Marks,
    /// What the right was lacking for is not in the answer.
    Hides,
    /// Nothing happens: a client that has this right needs none of those that follow.
    Asks,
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
macro_rules! rights {
    ($($api:ident $([$versions:expr])? $resource:ident $operation:ident $lack:ident $($error:ident)?,)*) => {
        &[$(Right {
            api: ApiKey::$api,
            versions: rights!(@versions $($versions)?),
            resource: ResourceType::$resource,
            operation: Operation::$operation,
            lack: Lack::$lack,
            error: rights!(@error $resource $($error)?),
        },)*]
    };
    (@versions) => { 0..=i16::MAX };
    (@versions $versions:expr) => { $versions };
    (@error $resource:ident) => { error_of(ResourceType::$resource) };
    (@error $resource:ident $error:ident) => { ErrorCode::$error };
}

/// The rights that a broker asks for, in the order in which it looks. The first lines are asked for most.
#[rustfmt::skip]
pub static OF_BROKERS: &[Right] = rights![
    Produce TransactionalId Write Fails,
    Produce Topic Write Marks,
    // For a follower.
    Fetch Cluster ClusterAction Fails TopicAuthorizationFailed,
    Fetch Topic Read Marks,
    ListOffsets Topic Describe Marks,
    Metadata Topic Describe Marks,
    // For a topic that is made because a client asks for it.
    Metadata Cluster Create Asks,
    Metadata Topic Create Marks,
    // Without this right the client is told that it may do nothing with the cluster.
    Metadata Cluster Describe Hides,
    OffsetCommit Group Read Fails,
    OffsetCommit Topic Read Marks,
    OffsetFetch Group Describe Marks,
    OffsetFetch Topic Describe Marks,
    FindCoordinator Group Describe Marks,
    FindCoordinator TransactionalId Describe Marks,
    // For the coordinator of what a share group has done.
    FindCoordinator Cluster ClusterAction Fails,
    JoinGroup Group Read Fails,
    Heartbeat Group Read Fails,
    LeaveGroup Group Read Fails,
    SyncGroup Group Read Fails,
    DescribeGroups Group Describe Marks,
    ListGroups Cluster Describe Asks,
    ListGroups Group Describe Hides,
    DeleteRecords Topic Delete Marks,
    InitProducerId TransactionalId Write Fails,
    // A producer without transactions needs this, or the right to write to any topic.
    InitProducerId Cluster IdempotentWrite Fails,
    OffsetForLeaderEpoch Cluster ClusterAction Asks,
    OffsetForLeaderEpoch Topic Describe Marks,
    AddPartitionsToTxn [0..=3] TransactionalId Write Fails,
    AddPartitionsToTxn [0..=3] Topic Write Marks,
    AddPartitionsToTxn [4..=i16::MAX] Cluster ClusterAction Fails,
    AddOffsetsToTxn TransactionalId Write Fails,
    AddOffsetsToTxn Group Read Fails,
    EndTxn TransactionalId Write Fails,
    WriteTxnMarkers Cluster Alter Asks,
    WriteTxnMarkers Cluster ClusterAction Fails,
    TxnOffsetCommit TransactionalId Write Fails,
    TxnOffsetCommit Group Read Fails,
    TxnOffsetCommit Topic Read Marks,
    DescribeAcls Cluster Describe Fails,
    DescribeConfigs Topic DescribeConfigs Marks,
    DescribeConfigs Group DescribeConfigs Marks,
    DescribeConfigs Cluster DescribeConfigs Marks,
    // For a broker's loggers. The controller checks all other changes.
    IncrementalAlterConfigs Cluster AlterConfigs Marks,
    AlterReplicaLogDirs Cluster Alter Fails,
    DescribeLogDirs Cluster Describe Fails,
    // For a token for somebody else.
    CreateDelegationToken User CreateTokens Fails,
    // For tokens of others that the client may not renew: one of these two rights is enough.
    DescribeDelegationToken DelegationToken Describe Hides,
    DescribeDelegationToken User DescribeTokens Hides,
    DeleteGroups Group Delete Marks,
    OffsetDelete Group Delete Fails,
    OffsetDelete Topic Read Marks,
    DescribeClientQuotas Cluster DescribeConfigs Fails,
    DescribeUserScramCredentials Cluster Describe Fails,
    DescribeCluster Cluster Describe Hides,
    DescribeProducers Topic Read Marks,
    DescribeTransactions TransactionalId Describe Marks,
    DescribeTransactions Topic Describe Hides,
    ListTransactions TransactionalId Describe Hides,
    ConsumerGroupHeartbeat Group Read Fails,
    ConsumerGroupHeartbeat Topic Describe Fails,
    ConsumerGroupDescribe Group Describe Marks,
    // For each topic of the group's members. Without the right, nothing is said of the group.
    ConsumerGroupDescribe Topic Describe Marks,
    StreamsGroupHeartbeat Group Read Fails,
    StreamsGroupHeartbeat Topic Describe Fails,
    // For internal topics that are missing. A client that may not make them is told so in words.
    StreamsGroupHeartbeat Cluster Create Asks,
    StreamsGroupHeartbeat Topic Create Hides,
    StreamsGroupDescribe Group Describe Marks,
    StreamsGroupDescribe Topic Describe Marks,
    StreamsGroupTopologyDescriptionUpdate Group Read Fails,
    ListConfigResources Cluster DescribeConfigs Fails,
    DescribeTopicPartitions Topic Describe Marks,
    ShareFetch Group Read Fails,
    ShareFetch Topic Read Marks,
    ShareAcknowledge Group Read Fails,
    ShareAcknowledge Topic Read Marks,
    ShareGroupHeartbeat Group Read Fails,
    ShareGroupHeartbeat Topic Describe Fails,
    ShareGroupDescribe Group Describe Marks,
    ShareGroupDescribe Topic Describe Marks,
    InitializeShareGroupState Cluster ClusterAction Fails,
    ReadShareGroupState Cluster ClusterAction Fails,
    WriteShareGroupState Cluster ClusterAction Fails,
    DeleteShareGroupState Cluster ClusterAction Fails,
    ReadShareGroupStateSummary Cluster ClusterAction Fails,
    DescribeShareGroupOffsets Group Describe Marks,
    DescribeShareGroupOffsets Topic Describe Marks,
    AlterShareGroupOffsets Group Read Fails,
    AlterShareGroupOffsets Topic Read Marks,
    DeleteShareGroupOffsets Group Delete Fails,
    DeleteShareGroupOffsets Topic Read Marks,
];

/// The rights that a controller asks for. Requests of clients come through a broker, which has not checked them.
#[rustfmt::skip]
pub static OF_CONTROLLERS: &[Right] = rights![
    Fetch Cluster ClusterAction Fails,
    CreateTopics Cluster Create Asks,
    CreateTopics Topic Create Marks,
    // Without this right a topic is made, and its configuration is not told.
    CreateTopics Topic DescribeConfigs Hides,
    DeleteTopics Cluster Delete Asks,
    DeleteTopics Topic Describe Marks,
    DeleteTopics Topic Delete Marks,
    DescribeAcls Cluster Describe Fails,
    CreateAcls Cluster Alter Fails,
    DeleteAcls Cluster Alter Fails,
    AlterConfigs Topic AlterConfigs Marks,
    AlterConfigs Group AlterConfigs Marks,
    AlterConfigs Cluster AlterConfigs Marks,
    CreatePartitions Topic Alter Marks,
    // For a token for somebody else. If a client asks a controller itself, no broker has checked this.
    CreateDelegationToken User CreateTokens Fails,
    ElectLeaders Cluster Alter Fails,
    IncrementalAlterConfigs Topic AlterConfigs Marks,
    IncrementalAlterConfigs Group AlterConfigs Marks,
    IncrementalAlterConfigs Cluster AlterConfigs Marks,
    AlterPartitionReassignments Cluster Alter Fails,
    ListPartitionReassignments Cluster Describe Fails,
    AlterClientQuotas Cluster AlterConfigs Fails,
    AlterUserScramCredentials Cluster Alter Fails,
    Vote Cluster ClusterAction Fails,
    BeginQuorumEpoch Cluster ClusterAction Fails,
    EndQuorumEpoch Cluster ClusterAction Fails,
    DescribeQuorum Cluster Describe Fails,
    AlterPartition Cluster ClusterAction Fails,
    UpdateFeatures Cluster Alter Fails,
    // For the broker that passes a request on. The request itself needs the rights of the client.
    Envelope Cluster ClusterAction Fails,
    FetchSnapshot Cluster ClusterAction Fails,
    DescribeCluster Cluster Alter Fails,
    // Without this right the client is told that it may do nothing with the cluster.
    DescribeCluster Cluster Describe Hides,
    BrokerRegistration Cluster ClusterAction Fails,
    BrokerHeartbeat Cluster ClusterAction Fails,
    UnregisterBroker Cluster Alter Fails,
    AllocateProducerIds Cluster ClusterAction Fails,
    ControllerRegistration Cluster ClusterAction Fails,
    AssignReplicasToDirs Cluster ClusterAction Fails,
    AddRaftVoter Cluster Alter Fails,
    RemoveRaftVoter Cluster Alter Fails,
    UpdateRaftVoter Cluster ClusterAction Fails,
    UnregisterController Cluster Alter Fails,
];

/// The rights that a controller asks for in requests that no broker forwards.
#[rustfmt::skip]
pub static UNFORWARDED: &[Right] = rights![
    DescribeConfigs Topic DescribeConfigs Marks,
    DescribeConfigs Group DescribeConfigs Marks,
    DescribeConfigs Cluster DescribeConfigs Marks,
    DescribeDelegationToken DelegationToken Describe Hides,
    DescribeDelegationToken User DescribeTokens Hides,
    // For the controller's own loggers.
    IncrementalAlterConfigs Cluster ClusterAction Marks,
    DescribeUserScramCredentials Cluster Describe Fails,
];

/// The first right on such a resource that a request needs; `operation` if it may need several.
pub fn find(
    rights: &'static [Right],
    (api, version): (ApiKey, i16),
    resource: ResourceType,
    operation: Option<Operation>,
) -> Option<&'static Right> {
    rights.iter().find(|right| {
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
        _ => "The rights of the client are not known yet.",
    }
}
