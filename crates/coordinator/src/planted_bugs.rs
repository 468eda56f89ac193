//! Bugs that are planted on purpose, one at a time. Those of consumer groups each change a transcript, or the tests do not cover
//! their rule; the random lives also find the bugs that clients can see. The simulator finds those of share groups and of streams
//! groups. Only builds with the feature `mutants` have them.

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mutant {
    // Consumer groups.
    /// A target is made from what members have at present, and not from their last target.
    AssignorForgetsTarget,
    /// A static member that goes for a while has a whole new session from then on.
    AwayRestartsSession,
    /// SyncGroup tells a member of the classic protocol its whole target, including partitions that others still have.
    ClassicGetsTarget,
    /// A commit counts in any earlier epoch, whatever the member has had since.
    CommitInAnyEpoch,
    /// A group that becomes a classic one goes on without a rebalance.
    DowngradeWithoutRebalance,
    /// A member that has nothing left is not told that.
    EmptyAssignmentUnsaid,
    /// If the next target is the same as the last, the epoch that it is for is not written.
    EpochOfSameTargetUnwritten,
    /// A member reaches the next epoch before it has given up what it has to.
    EpochPrecedesRevocation,
    /// The epoch before counts, whatever the member claims to own.
    OldEpochUnproved,
    /// A new coordinator waits for ever for members that have to give something up.
    RevocationUntimedAfterLoad,
    /// A heartbeat without partitions proves that the member gave up what it had to.
    SilenceProvesRevocation,
    /// A partition is free as soon as it is no longer in its owner's target.
    TargetFreesPartitions,
    /// Members of a classic group that becomes a consumer group have nothing.
    UpgradeForgetsAssignments,

    // Share groups.
    /// An acknowledgement counts, and is answered, without being written.
    AcknowledgedUnwritten,
    /// A record that one member has is given to another one, too.
    AcquiredIsFree,
    /// The start passes records that nobody was given.
    HolesArePassed,
    /// A record that is given back counts as never delivered.
    ReleaseForgetsDelivery,

    // Streams groups.
    /// A task is free as soon as its member shall not run it.
    TargetFreesTasks,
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

#[cfg(feature = "mutants")]
std::thread_local! {
    static PLANTED: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Plants a bug in the coordinators and share partitions of this thread.
#[cfg(feature = "mutants")]
pub fn plant(mutant: Option<Mutant>) {
    PLANTED.set(mutant);
}

#[cfg(feature = "mutants")]
pub(crate) fn has(mutant: Mutant) -> bool {
    PLANTED.get() == Some(mutant)
}

#[cfg(not(feature = "mutants"))]
pub(crate) const fn has(_mutant: Mutant) -> bool {
    false
}
