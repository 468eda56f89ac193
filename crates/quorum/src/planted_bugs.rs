//! Deliberate bugs that tests can switch on, to prove that the invariant checks detect them.

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mutant {
    /// A replica does not check whether another process is running with its node id.
    SkipDuplicateCheck,
    /// A static voter with a new disk counts towards commits before it has asked the other voters for their epochs.
    SkipEpochRecovery,
    /// A static voter with a new disk votes before it has caught up.
    TrustNewStaticVoter,
    /// The high watermark moves before a record of the leader's own epoch is committed (Raft, 5.4.2).
    CommitOldEpochs,
    /// A follower sends its next fetch before it has synced the previous records.
    FetchBeforeSync,
    /// A replica does not save its vote to disk.
    ForgetVote,
    /// A leader keeps leading in the same epoch after a restart.
    LeadOnAfterRestart,
    /// The leader counts its own unsynced records towards the high watermark.
    LeaderCountsUnsynced,
    /// A replica with a new disk votes on behalf of its former directory id.
    VoteAsAnother,
    /// A voter that has just started votes without comparing the logs of all voters.
    VoteAtOnceAfterStart,
    /// A voter does not check that the candidate's log is up to date.
    VoteForAnyLog,
    /// A replica votes although it may have lost acknowledged records.
    VoteThoughSuspect,
    /// A change of voters begins before the last one is committed.
    TwoChangesAtOnce,
    /// A majority of the initial voters forms the cluster, without waiting for the rest.
    FormByMajority,
}
