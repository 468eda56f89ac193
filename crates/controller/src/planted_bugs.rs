//! Bugs that can be planted in the controller on purpose, to show that the simulation finds them. Only builds with the
//! feature `mutants` contain them.

planted_bugs::declare! {
    /// The controller accepts a delayed copy of an earlier AlterPartition request.
    AcceptLateAlterPartition,
    /// A change of `min.insync.replicas` clears the ELR and the last leader of leaderless partitions, and an election
    /// takes a partition without them for one of a recovered quorum.
    ClearElrInOutage,
    /// The maintenance lease is kept in memory only, so a new controller knows nothing of it.
    KeepLeaseInMemory,
    /// A move of the controller completes although the ISR then falls below min ISR.
    CompleteBelowMinIsr,
    /// Elections go by the present `durability`, although the records were acknowledged with another one.
    ForgetEarlierDurability,
    /// The wait before healing is measured by the wall clock.
    HealByWallClock,
    /// Healing goes on although a rack, or over a quarter of the brokers, is away.
    HealInRackOutage,
    /// Healing goes on although the fenced broker still fetches or sends heartbeats.
    HealInSplit,
    /// The last leader's log wins although it was restored from before an unclean election.
    OldCopyBeatsUncleanElection,
    /// The entry that makes a move the controller's own is written a round after the reassignment.
    OwnershipInLaterBatch,
    /// A planned move is started although its partition has no leader. The planner has the other half of this bug.
    ReassignWithoutLeader,
    /// A move drops the old replica when it starts, and not once the new one is in sync.
    RemoveBeforeAdd,
    /// A restarted broker stays leader and ISR member, in the same leader epochs.
    KeepLeadershipOverRestart,
    /// Replicas on a stuck disk resign although no other disk is known to be good.
    ResignWithoutEvidence,
    /// The planner takes the present size of a tiered replica for its space, although a new one is yet to grow.
    SpaceOfNewReplica,
    /// The controller does not notice that a broker has come back with an older copy of its disk.
    TrustRestoredDisk,
    /// A promotion raises the leader epoch only by one, so it may stay below the source's.
    PromoteInNextEpoch,
    /// A cluster with a link goes on giving out the producer ids that its source uses too.
    ShareProducerIdsWithSource,
}
