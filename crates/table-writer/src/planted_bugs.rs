//! Bugs that can be planted in the table writer on purpose, to show that the tests and the simulation find them. Only
//! builds with the feature `mutants` contain them.

planted_bugs::declare! {
    /// The data files of a commit are deleted when its outcome is unknown.
    DeleteFilesAfterTimeout,
    /// Expiry deletes the data files of an expired manifest, even if a remaining manifest has them too.
    ExpiryDeletesSharedFile,
    /// The positions are committed after the snapshot, instead of with it.
    PositionsInSecondCommit,
    /// A writer commits the positions that other writers' partitions had when it began.
    PositionsOverwritten,
    /// A writer commits its files even if another one has moved the positions of their partitions.
    RetryWithoutComparingPositions,
    /// A writer reads on from its offset without checking the leader epoch of the last record that it has read.
    SkipLeaderEpochCheck,
    /// A schema's id counts as unknown while the registry is unavailable.
    UnavailableRegistryIsUnknownId,
}
