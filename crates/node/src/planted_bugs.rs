//! Bugs that can be planted in a node on purpose, to show that the simulation finds them. Only builds with the feature
//! `mutants` contain them.
planted_bugs::declare! {
    /// The cluster time follows a majority of the nodes that respond, if they are at least two.
    ClockMajorityOfResponders,
    /// Each node has a vote on the cluster time, although several read the clock of one machine.
    ClockVotePerNode,
    /// The cluster time jumps without all clocks being read again.
    JumpOnStaleClocks,
    /// The disk monitor waits for pending writes, as if it ran on the thread that makes them.
    MonitorWaitsForDisk,
    /// A quorum recovery keeps the leader, the ISR and the ELR of each partition.
    RecoveryTrustsOldIsr,
    /// A quorum recovery does not skip the epochs and producer ids that the lost records may have used.
    RecoveryWithoutGaps,
}
