//! Bugs that can be planted in the controller on purpose, to show that the simulation finds them. Only builds with the
//! feature `mutants` contain them.

planted_bugs::declare! {
    /// The controller accepts a delayed copy of an earlier AlterPartition request.
    AcceptLateAlterPartition,
    /// The maintenance lease is kept in memory only, so a new controller knows nothing of it.
    KeepLeaseInMemory,
    /// A restarted broker stays leader and ISR member, in the same leader epochs.
    KeepLeadershipOverRestart,
    /// The controller does not notice that a broker has come back with an older copy of its disk.
    TrustRestoredDisk,
}
