//! What each health code means, and what it implies for clients and for data. The two statements with which
//! `ottla cluster health` begins are derived from this table.
use private_api::health_codes::Code;
use schemars::JsonSchema;
use serde::Serialize;

/// Whether clients are served. A later state overrides an earlier one.
#[derive(Clone, Copy, Debug, Eq, JsonSchema, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClientState {
    /// Each partition takes writes and serves reads, and no node reports that it refuses or holds up clients.
    Served,
    /// No failure of clients is known, but something that could cause one was not or cannot be checked.
    Unknown,
    /// Some requests are refused or wait.
    PartlyServed,
    /// No partition has a leader.
    NotServed,
}

/// Whether data is safe. A later state overrides an earlier one.
#[derive(Clone, Copy, Debug, Eq, JsonSchema, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DataState {
    /// Each partition has at least two in-sync replicas, and no node reports damage or a risk.
    Safe,
    /// Nothing is wrong, but some partitions were created with only one replica.
    Unreplicated,
    /// No risk is known, but some copies could not be checked.
    Unknown,
    /// A copy that should exist is missing or damaged, or records may be deleted before they are copied.
    AtRisk,
    /// Records that may have been acknowledged are not where they should be.
    MayBeLost,
}

pub(super) struct Effect {
    /// It completes "Node 1 reports that" and "Data is at risk:".
    pub clause: &'static str,
    pub clients: ClientState,
    pub data: DataState,
}

/// Where the effect depends on more than the code, this is the least one, and `health_summary` finds the rest.
#[rustfmt::skip]
pub(super) fn of(code: Code) -> Effect {
    use ClientState::{PartlyServed, Served, Unknown};
    use DataState::{AtRisk, MayBeLost, Safe, Unknown as Unchecked};

    let (clients, data, clause) = match code {
        Code::NoControllerMajority => (PartlyServed, Unchecked, "no controller is active to elect leaders and update the ISRs"),
        Code::BrokerDown => (Served, Safe, "a broker is down"),
        Code::ControllerDown => (Served, Safe, "a controller is down"),
        Code::NodeUnreachable => (Served, Safe, "a node cannot be reached"),
        Code::NodeNotReady => (Unknown, Unchecked, "a node is starting, stopping or fenced"),
        Code::NoControllerContact => (Unknown, Safe, "a broker has no contact with the active controller"),
        Code::QuorumStalled => (Served, Safe, "the metadata quorum has no leader or makes no progress"),
        Code::ControllerNotVoting => (Served, Safe, "a controller does not vote yet"),
        Code::AddressUnreachable => (Unknown, Safe, "other nodes do not reach an advertised address"),
        Code::PeerRequestsFail => (Served, Safe, "requests to another node keep failing"),
        Code::PeerRequestsFailed => (Served, Safe, "requests to another node have failed recently"),
        Code::NodeRefused => (Served, Safe, "the ACLs refuse requests that only nodes send"),
        Code::ListenerClosed => (PartlyServed, Safe, "a listener cannot be opened"),
        Code::NoticesUnreadable => (Unknown, Unchecked, "the notices of a node cannot be read"),

        Code::DiskFailing => (Served, Safe, "a disk is failing"),
        Code::DiskBlocksWrites => (PartlyServed, Safe, "a disk with in-sync replicas takes no writes"),
        Code::DiskDegraded => (Served, Safe, "a disk is slow, nearly full, offline or recovering"),
        Code::LogDirMissing => (PartlyServed, Unchecked, "a log directory is missing from log.dirs"),
        Code::FilesMissing => (Served, AtRisk, "files that the next start needs are missing"),
        Code::OutdatedLogsKept => (Served, Safe, "outdated logs take the space that their copies need"),
        Code::ScrubberBehind => (Served, Safe, "the scrubber is behind"),

        Code::PartitionLeaderless => (Served, Safe, "partitions have no leader"),
        Code::ElectionWaiting => (Served, Safe, "the election of leaders is waiting"),
        Code::BelowMinIsr => (Served, Safe, "partitions are below min ISR"),
        Code::UnderReplicated => (Served, Safe, "partitions are under-replicated"),
        Code::ReplicaUnelectable => (Served, Safe, "replicas cannot be elected"),
        Code::FollowerStalled => (Served, Safe, "followers make no progress"),
        Code::OldMessageFormat => (Served, Safe, "followers cannot copy records of the message formats v0 and v1"),
        Code::MovesStalled => (Served, Safe, "moves make no progress"),
        Code::MovesBlocked => (Served, Safe, "some replicas do not move yet"),
        Code::ThrottleTooLow => (Served, Safe, "a throttle or a disk holds up moves"),

        Code::RecordsDamaged => (Unknown, AtRisk, "a replica has damaged records"),
        Code::RecordsSetAside => (Served, MayBeLost, "records that may have been acknowledged are set aside"),
        Code::LogEndUnknown => (PartlyServed, MayBeLost, "a partition takes no writes because its last records may be lost"),
        Code::ReplicaUnreadable => (Unknown, AtRisk, "reads of a replica keep failing"),
        Code::ReplicasDiffer => (Served, AtRisk, "two replicas have different records"),
        Code::ReplicaCopyBlocked => (Served, AtRisk, "a damaged or old log cannot be replaced yet"),
        Code::CompactionFails => (Served, Safe, "a log cannot be compacted"),
        Code::MetadataLogDamaged => (Served, AtRisk, "a copy of the metadata log is damaged"),
        Code::MetadataRolledBack => (Served, Unchecked, "the metadata may have gone back to an older state"),
        Code::RollbackGuardFails => (Served, AtRisk, "logs are not protected from a rollback of the metadata"),

        Code::TransactionHanging => (PartlyServed, Safe, "a hanging transaction holds up read_committed consumers"),
        Code::TransactionLongOpen => (Served, Safe, "a transaction has been open for long"),
        Code::TransactionsStalled => (PartlyServed, Safe, "transactions cannot end"),
        Code::TransactionsUnchecked => (Unknown, Safe, "the search for hanging transactions has failed"),
        Code::CoordinatorStalled => (PartlyServed, Safe, "some groups or transactions are not served"),
        Code::ClientsRefused => (PartlyServed, Safe, "clients are refused for lack of memory"),
        Code::FollowerMemoryFull => (Unknown, Safe, "followers have no memory for more aborted transactions"),
        Code::ClientMemoryHigh => (Served, Safe, "the state of clients takes much of its memory"),
        Code::RegistryStalled => (PartlyServed, Safe, "the schema registry cannot follow its topic"),
        Code::RegistryTopicWrong => (Served, AtRisk, "the schema registry's topic can lose schemas"),
        Code::RegistryRecordsIgnored => (Unknown, Safe, "the schema registry ignores some of its records"),
        Code::RegistryTopicForeign => (Served, Safe, "the topic of another schema registry has a problem"),

        Code::BucketUnreachable => (Unknown, Unchecked, "requests to the object store fail"),
        Code::BucketNotOwned => (Served, AtRisk, "the cluster does not own its bucket and uploads nothing"),
        Code::BucketOwnerUnknown => (Served, AtRisk, "uploads wait until the bucket's owner is known"),
        Code::BucketNotInUse => (Served, Safe, "the cluster does not write to its bucket"),
        Code::BucketNotConfigured => (Unknown, AtRisk, "a broker lacks the object store that its topics need"),
        Code::BucketCredentialsStale => (Served, Safe, "the new credentials of the object store cannot be used"),
        Code::BucketUpkeepFails => (Served, Unchecked, "the controller's work on the bucket, such as backups, fails"),
        Code::BucketReadsFail => (PartlyServed, Unchecked, "records cannot be read from the bucket"),
        Code::BucketConflict => (Unknown, AtRisk, "a log conflicts with its records in the bucket"),
        Code::BucketHeadDamaged => (Unknown, AtRisk, "the head of a partition in the bucket is damaged"),
        Code::BucketObjectsMissing => (Unknown, MayBeLost, "objects are missing from the bucket"),
        Code::BucketObjectsUnexplained => (Served, Safe, "the bucket has objects that nothing explains"),
        Code::BucketSettings => (Served, Safe, "a setting of the bucket needs attention"),
        Code::ElectionWaitsForBucket => (PartlyServed, Unchecked, "an election waits for the bucket"),
        Code::UploadsBehind => (Served, AtRisk, "uploads to the bucket are behind"),
        Code::SchemasNotUploaded => (Served, AtRisk, "the bucket lacks schemas"),
        Code::DiskFillingUp => (Served, Safe, "a disk fills up because no records move to the bucket"),
        Code::TieringSuspended => (Served, Safe, "a topic has remote records, but tiered storage is off"),
        Code::TieringSwitchOffStalled => (Served, Safe, "switching tiered storage off does not finish"),
        Code::RestoreUnfinished => (Served, Safe, "the restore of a topic has not ended"),
        Code::TableGap => (Served, MayBeLost, "a table lacks records that its topic has deleted"),
        Code::TableStopped => (Served, AtRisk, "a table has stopped, and retention waits for it"),
        Code::TableBlocked => (Served, AtRisk, "a table is blocked, and retention waits for it"),

        Code::LinkWritesOnBothSides => (Served, AtRisk, "the source of a promoted topic has records that this cluster lacks"),
        Code::LinkSourceFails => (Served, Unchecked, "a link cannot read its source"),
        Code::LinkBehind => (Served, AtRisk, "a link is behind its source"),
        Code::MirrorStopped => (Served, AtRisk, "a mirror has stopped"),
        Code::LinkIncomplete => (Served, AtRisk, "a link leaves out topics, groups or ACLs that it is to copy"),
        Code::LinkNotMirroring => (Served, Safe, "a link is paused, demoted or in a drill"),
        Code::ProducerIdShared => (PartlyServed, Safe, "producers must restart, since others may have their ids"),
        Code::MirrorRefusesProducers => (PartlyServed, Safe, "producers wait for the promotion of a mirror"),

        Code::SettingNotApplied => (Served, Safe, "a durability setting in a node's file does not apply"),
        Code::DeletionHeld => (Served, Safe, "a setting that would delete more than on other brokers is held back"),
        Code::DefaultInherited => (Served, Safe, "a default of the bucket's last owner overrides a broker's file"),
        Code::ClassesIgnored => (Served, Safe, "Java classes in the configuration are ignored"),
        Code::PartitionLimitExceeded => (Served, Safe, "there are more partitions or replicas than a limit allows"),
        Code::DescriptorsExhausted => (Unknown, Safe, "connections have recently run out of file descriptors"),
        Code::CredentialsStale => (Unknown, Safe, "a certificate or another credential has expired or is not renewed"),
        Code::ClockWrong => (Served, Safe, "a clock is wrong or cannot be confirmed"),

        Code::NodeProblem => (Unknown, Unchecked, "a node has a problem whose kind this release cannot tell"),
        Code::NodeAdvice => (Served, Safe, "something needs attention"),
    };
    Effect { clause, clients, data }
}
