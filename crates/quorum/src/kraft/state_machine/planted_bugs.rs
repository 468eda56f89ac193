//! Bugs that tests plant, to prove that the tests find them. Only tests can plant one.

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Bug {
    /// A replica does not ask whether another process acts as its node.
    SkipDuplicateCheck,
    /// The high watermark moves before a record of the leader's own epoch is committed (Raft, 5.4.2).
    CommitOldEpochs,
    /// A follower asks for more before it has synced what it has.
    FetchBeforeSync,
    /// An epoch's vote is not saved.
    ForgetVote,
    /// A leader goes on in its epoch after a restart.
    LeadOnAfterRestart,
    /// The leader counts what it has not synced.
    LeaderCountsUnsynced,
    /// A replica with a new disk votes in the name of the one that was there before.
    VoteAsAnother,
    /// A voter that has just started votes without comparing the logs of all voters.
    VoteAtOnceAfterStart,
    /// A candidate's log is not looked at.
    VoteForAnyLog,
    /// A replica that may have lost something votes.
    VoteThoughSuspect,
    /// A change of voters begins before the last one is committed.
    TwoChangesAtOnce,
    /// The founders begin without waiting for all of them.
    FormByMajority,
}
