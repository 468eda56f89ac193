//! Deliberate bugs for mutation testing, enabled one at a time and only in builds with the feature `mutants`. Each
//! consumer group bug must change a test transcript, and the randomized tests must find those that clients can observe.
//! The simulator must find the bugs of share groups and streams groups.

planted_bugs::declare! {
    // Bugs in consumer groups.
    /// The assignor starts from the members' current assignments instead of their previous target.
    AssignorForgetsTarget,
    /// A static member that leaves temporarily gets its session timeout restarted.
    AwayRestartsSession,
    /// SyncGroup gives a classic member its whole target assignment, including partitions that others still own.
    ClassicGetsTarget,
    /// An offset commit with any older member epoch is accepted, even for partitions that were assigned later.
    CommitInAnyEpoch,
    /// A group is downgraded to a classic group without a rebalance.
    DowngradeWithoutRebalance,
    /// The heartbeat response omits an assignment that has become empty.
    EmptyAssignmentUnsaid,
    /// The assignment epoch is not written if the target assignment is unchanged.
    EpochOfSameTargetUnwritten,
    /// A member advances to the next epoch before it has revoked its partitions.
    EpochPrecedesRevocation,
    /// The previous member epoch is accepted without checking the member's owned partitions.
    OldEpochUnproved,
    /// After a load, the coordinator sets no rebalance timeout for members that must revoke partitions.
    RevocationUntimedAfterLoad,
    /// A heartbeat with null owned partitions counts as acknowledging a revocation.
    SilenceProvesRevocation,
    /// A partition counts as released as soon as it leaves its owner's target assignment.
    TargetFreesPartitions,
    /// An upgrade to a consumer group drops the assignments of the classic members.
    UpgradeForgetsAssignments,

    // Bugs in share groups.
    /// An acknowledgement succeeds without being persisted.
    AcknowledgedUnwritten,
    /// An acquired record is also delivered to another member.
    AcquiredIsFree,
    /// The share partition's start offset advances past records that were never delivered.
    HolesArePassed,
    /// Releasing a record decrements its delivery count.
    ReleaseForgetsDelivery,

    // Bugs in streams groups.
    /// An active task is assigned to its new owner before the old one has revoked it.
    TargetFreesTasks,

    // Bugs after a restore of the cluster.
    /// Committed offsets and share states stay beyond the restored ends of their partitions.
    KeepOffsetsOverRestore,

    // Bugs of cluster links.
    /// A group whose offsets a link copies accepts members and commits.
    ServeHeldGroups,
}

#[cfg(feature = "mutants")]
impl Mutant {
    pub const OF_CONSUMER_GROUPS: [Mutant; 13] = [
        Mutant::AssignorForgetsTarget,
        Mutant::AwayRestartsSession,
        Mutant::ClassicGetsTarget,
        Mutant::CommitInAnyEpoch,
        Mutant::DowngradeWithoutRebalance,
        Mutant::EmptyAssignmentUnsaid,
        Mutant::EpochOfSameTargetUnwritten,
        Mutant::EpochPrecedesRevocation,
        Mutant::OldEpochUnproved,
        Mutant::RevocationUntimedAfterLoad,
        Mutant::SilenceProvesRevocation,
        Mutant::TargetFreesPartitions,
        Mutant::UpgradeForgetsAssignments,
    ];
    pub const OF_SHARE_GROUPS: [Mutant; 4] =
        [Mutant::AcknowledgedUnwritten, Mutant::AcquiredIsFree, Mutant::HolesArePassed, Mutant::ReleaseForgetsDelivery];
    pub const OF_STREAMS_GROUPS: [Mutant; 1] = [Mutant::TargetFreesTasks];
}
