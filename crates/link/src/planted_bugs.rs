//! Bugs that can be planted in cluster links on purpose, to show that the simulation finds them. Only builds with the
//! feature `mutants` contain them.
planted_bugs::declare! {
    /// A recovery point is committed before the mirrors have reached it.
    CommitPointBeforeMirrors,
    /// A mirror deletes records as soon as its source has, although the offsets of the recovery point need them.
    FollowLogStartAtOnce,
    /// The last stable offset of a mirror may reach the high watermark of the recovery point.
    LimitByHighWatermark,
    /// A mirror continues without comparing its last batch with the source's.
    SkipContinuityCheck,
    /// Transactions go on committing while a source takes a recovery point.
    TakePointWithoutHold,
}
