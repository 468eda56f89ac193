//! Bugs that can be planted in replication on purpose, to show that the simulation finds them. Only builds with the
//! feature `mutants` contain them.

planted_bugs::declare! {
    /// Catch-up goes on at full speed while the delay of producers without it is measured.
    BaselineDuringCatchUp,
    /// What a new replica copies counts as client traffic of the partition in load reports.
    CountCatchUpAsLoad,
    /// The leader counts the fetch offset of a follower whose log diverges from its own.
    CountDivergingFetch,
    /// A replica deletes its segments below the tiered end without checking that the bucket has the same records.
    DeleteLocalWithoutFit,
    /// A broker that returns deletes the log of a partition that has moved away, whatever its ISR and leader epoch are.
    DropStrayAtOnce,
    /// A follower fetches again before it has synced its records, so the leader takes them for durable.
    FetchBeforeSync,
    /// A follower reports that it has restored the discarded records, and keeps its log start.
    FollowerKeepsHighStart,
    /// The high watermark does not wait for an ISR member that has not fetched in this leader epoch.
    IgnoreFollowerWithoutFetch,
    /// The high watermark does not wait for a follower that a pending AlterPartition request adds to the ISR.
    IgnoreJoiningFollower,
    /// The high watermark does not wait for the leader's own sync.
    IgnoreLeaderSync,
    /// The high watermark does not wait for a follower that a pending AlterPartition request removes from the ISR.
    IgnoreLeavingFollower,
    /// The high watermark advances although the ISR is smaller than `min.insync.replicas`.
    IgnoreMinIsr,
    /// A follower joins the ISR at the high watermark, without the records up to the start of the leader epoch.
    JoinBeforeEpochStart,
    /// A follower joins the ISR because of fetches from before its restart (KIP-903).
    JoinWithStaleBrokerEpoch,
    /// A follower keeps a leader epoch without records when the leader reports divergence.
    KeepEmptyEpochs,
    /// The leader keeps a follower's highest fetch offset, even if the follower has lost records since.
    KeepHighestFetchOffset,
    /// The leader never clears its pending ISR change.
    KeepPendingIsr,
    /// A watch is not armed again after a new high watermark, so a follower misses the next append to an idle partition.
    LoseIdleWakeup,
    /// A follower takes a partition out of its fetch session while it is being synced, and does not look at it again.
    LosePartitionAtSync,
    /// The rate of catch-up may fall below the write rate of the partitions that catch up.
    NoCatchUpFloor,
    /// The leader writes no marker for a transaction that is open below the tiered end.
    NoMarkerAfterReset,
    /// A lost marker is written again as a commit, although the transaction has lost records too.
    CommitCutTransaction,
    /// A follower sends no last fetched epoch, so the leader cannot detect divergence.
    OmitLastFetchedEpoch,
    /// A replica reports its log of a leaderless partition without claiming the head first.
    ReportWithoutClaim,
    /// A replica reports its log of a leaderless partition without consulting the head.
    ReportWithoutHead,
    /// A follower serves consumers up to its log end offset instead of its high watermark.
    ServeFollowerLogEnd,
    /// The leader does not compare a follower's last fetched epoch with its own log.
    SkipDivergenceCheck,
    /// A follower that skips tiered records begins without their producers, and would accept duplicates as a leader.
    StartWithoutProducers,
    /// A consumer gets OFFSET_OUT_OF_RANGE while the object store fails, and skips the remote records.
    StoreErrorAsOutOfRange,
    /// A follower is throttled until it is in the ISR, although the high watermark waits for it earlier.
    ThrottleCountingFollower,
    /// A diverging follower truncates to its high watermark (KIP-101).
    TruncateToHighWatermark,
    /// A diverging follower truncates to the leader's end offset of the epoch, and ignores its own (KIP-279).
    TruncateToLeaderEpochEnd,
    /// An idle follower counts as fetching for as long as it has a fetch session, so it stays in the ISR when it is gone.
    TrustSilentSession,
    /// A leader uploads records up to the high watermark, although their transactions may still be aborted.
    UploadToHighWatermark,
    /// A mirror, or a demoted topic, appends the records of producers.
    AcceptProduceOnMirror,
    /// A linked topic responds to OffsetForLeaderEpoch from its own epochs, although the client's are the source's.
    AnswerWithLocalEpochs,
    /// A failover keeps the commit markers beyond the recovery point.
    KeepCommitsBeyondRecoveryPoint,
    /// A reversal truncates the log, and leaves the lost tail in the bucket.
    KeepLostTailInBucket,
    /// After a failover, a producer must continue with the sequence number that follows its last mirrored batch.
    KeepMirroredSequences,
    /// The transactions that were open at a failover are never aborted.
    KeepMirroredTransactionsOpen,
    /// The last stable offset of a standby's mirror passes the recovery point.
    ReadBeyondRecoveryPoint,
}
