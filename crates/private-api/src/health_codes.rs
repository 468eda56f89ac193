//! The stable code and the severity of each kind of problem that `ottla cluster health` can name. Each code is the
//! heading of an entry in `docs/health.md`. A code is never renamed, and never used for another problem.
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

/// The worst severity sorts first.
#[derive(Clone, Copy, Debug, Deserialize, Eq, JsonSchema, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Clients may be unable to do something now, or records are at risk.
    Error,
    /// The cluster is not healthy, and the problem needs an operator unless it ends by itself.
    Warning,
    /// The cluster is still healthy.
    Info,
}

macro_rules! codes {
    ($($variant:ident $name:literal $severity:ident,)*) => {
        /// Findings of the same severity are listed in this order.
        #[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
        pub enum Code {
            $($variant,)*
        }

        impl Code {
            pub const ALL: &[Code] = &[$(Code::$variant,)*];

            pub fn name(self) -> &'static str {
                match self {
                    $(Code::$variant => $name,)*
                }
            }

            pub fn severity(self) -> Severity {
                match self {
                    $(Code::$variant => Severity::$severity,)*
                }
            }
        }
    };
}

codes! {
    // Nodes and the quorum.
    NoControllerMajority "no-controller-majority" Error,
    BrokerDown "broker-down" Warning,
    ControllerDown "controller-down" Warning,
    NodeUnreachable "node-unreachable" Warning,
    NodeNotReady "node-not-ready" Warning,
    NoControllerContact "no-controller-contact" Warning,
    QuorumStalled "quorum-stalled" Warning,
    ControllerNotVoting "controller-not-voting" Warning,
    AddressUnreachable "address-unreachable" Warning,
    PeerRequestsFail "peer-requests-fail" Warning,
    PeerRequestsFailed "peer-requests-failed" Info,
    NodeRefused "node-refused" Info,
    ListenerClosed "listener-closed" Error,
    NoticesUnreadable "notices-unreadable" Warning,
    // Disks.
    DiskFailing "disk-failing" Error,
    DiskBlocksWrites "disk-blocks-writes" Error,
    DiskDegraded "disk-degraded" Info,
    LogDirMissing "log-dir-missing" Error,
    FilesMissing "files-missing" Warning,
    OutdatedLogsKept "outdated-logs-kept" Info,
    ScrubberBehind "scrubber-behind" Info,
    // Partitions and replicas.
    PartitionLeaderless "partition-leaderless" Error,
    ElectionWaiting "election-waiting" Error,
    BelowMinIsr "below-min-isr" Error,
    UnderReplicated "under-replicated" Warning,
    ReplicaUnelectable "replica-unelectable" Warning,
    FollowerStalled "follower-stalled" Warning,
    OldMessageFormat "old-message-format" Warning,
    MovesStalled "moves-stalled" Warning,
    MovesBlocked "moves-blocked" Info,
    ThrottleTooLow "throttle-too-low" Info,
    // Records and metadata.
    RecordsDamaged "records-damaged" Error,
    RecordsSetAside "records-set-aside" Warning,
    LogEndUnknown "log-end-unknown" Error,
    ReplicaUnreadable "replica-unreadable" Error,
    ReplicasDiffer "replicas-differ" Error,
    ReplicaCopyBlocked "replica-copy-blocked" Warning,
    CompactionFails "compaction-fails" Warning,
    MetadataLogDamaged "metadata-log-damaged" Warning,
    MetadataRolledBack "metadata-rolled-back" Warning,
    RollbackGuardFails "rollback-guard-fails" Warning,
    // Transactions, groups and the schema registry.
    TransactionHanging "transaction-hanging" Error,
    TransactionLongOpen "transaction-long-open" Warning,
    TransactionsStalled "transactions-stalled" Error,
    TransactionsUnchecked "transactions-unchecked" Info,
    CoordinatorStalled "coordinator-stalled" Error,
    ClientsRefused "clients-refused" Error,
    FollowerMemoryFull "follower-memory-full" Warning,
    ClientMemoryHigh "client-memory-high" Info,
    RegistryStalled "registry-stalled" Error,
    RegistryTopicWrong "registry-topic-wrong" Warning,
    RegistryRecordsIgnored "registry-records-ignored" Warning,
    RegistryTopicForeign "registry-topic-foreign" Info,
    // The bucket and tables.
    BucketUnreachable "bucket-unreachable" Error,
    BucketNotOwned "bucket-not-owned" Error,
    BucketOwnerUnknown "bucket-owner-unknown" Warning,
    BucketNotInUse "bucket-not-in-use" Info,
    BucketNotConfigured "bucket-not-configured" Warning,
    BucketCredentialsStale "bucket-credentials-stale" Warning,
    BucketUpkeepFails "bucket-upkeep-fails" Warning,
    BucketReadsFail "bucket-reads-fail" Error,
    BucketConflict "bucket-conflict" Error,
    BucketHeadDamaged "bucket-head-damaged" Error,
    BucketObjectsMissing "bucket-objects-missing" Error,
    BucketObjectsUnexplained "bucket-objects-unexplained" Info,
    BucketSettings "bucket-settings" Info,
    ElectionWaitsForBucket "election-waits-for-bucket" Error,
    UploadsBehind "uploads-behind" Warning,
    SchemasNotUploaded "schemas-not-uploaded" Warning,
    DiskFillingUp "disk-filling-up" Warning,
    TieringSuspended "tiering-suspended" Warning,
    TieringSwitchOffStalled "tiering-switch-off-stalled" Warning,
    RestoreUnfinished "restore-unfinished" Warning,
    TableGap "table-gap" Error,
    TableStopped "table-stopped" Warning,
    TableBlocked "table-blocked" Warning,
    // Cluster links.
    LinkWritesOnBothSides "link-writes-on-both-sides" Error,
    LinkSourceFails "link-source-fails" Warning,
    LinkBehind "link-behind" Warning,
    MirrorStopped "mirror-stopped" Warning,
    LinkIncomplete "link-incomplete" Warning,
    ProducerIdShared "producer-id-shared" Warning,
    LinkNotMirroring "link-not-mirroring" Info,
    MirrorRefusesProducers "mirror-refuses-producers" Info,
    // Settings and limits.
    SettingNotApplied "setting-not-applied" Info,
    DeletionHeld "deletion-held" Info,
    DefaultInherited "default-inherited" Info,
    ClassesIgnored "classes-ignored" Info,
    PartitionLimitExceeded "partition-limit-exceeded" Info,
    DescriptorsExhausted "descriptors-exhausted" Info,
    CredentialsStale "credentials-stale" Info,
    ClockWrong "clock-wrong" Info,
    // The notices of an earlier release, which have no code, and those of a later one, whose code is unknown.
    NodeProblem "node-problem" Warning,
    NodeAdvice "node-advice" Info,
}

impl Code {
    pub fn from_name(name: &str) -> Option<Code> {
        Code::ALL.iter().copied().find(|code| code.name() == name)
    }

    /// Whether a finding with this code makes the cluster unhealthy.
    pub fn is_problem(self) -> bool {
        self.severity() != Severity::Info
    }
}

impl Serialize for Code {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Severity::Error => "error",
            Severity::Warning => "warning",
            Severity::Info => "info",
        }
    }
}
