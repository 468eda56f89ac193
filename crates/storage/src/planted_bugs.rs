//! Bugs that can be planted in the storage engine on purpose. Only builds with the feature `mutants` contain them. The
//! switch is in the settings of a log directory, so that it reaches all of that directory's threads.

/// Bugs that tests can plant at run time (mutation testing). The crash tests or the simulator must detect each.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mutant {
    AcknowledgeBeforeSync,
    AcknowledgePastGroup,
    AcknowledgeRelaxedBeforeWrite,
    AnswerDuplicateEarly,
    CheckpointBeforeDirectorySync,
    CheckpointBeforeSegmentSync,
    CutAcknowledgedGroup,
    /// A truncation below the high watermark is journaled before the backup of the committed records is durable.
    CutBeforeKept,
    DirectWithoutSync,
    ForgetProducersInRecovery,
    ForgetTombstonesEarly,
    HeaderAheadOfSync,
    IgnoreCreateInReplay,
    IgnoreDeleteInReplay,
    IgnoreReplaceInReplay,
    IgnoreTruncateInReplay,
    /// A truncation below the high watermark does not lower the high watermark.
    KeepHighWatermarkOverCut,
    /// Producer snapshots beyond the truncation offset are not removed.
    KeepSnapshotsBeyondCut,
    NoDirectorySyncOnDirectPath,
    PublishUnsyncedAfterRecovery,
    /// Journal files that the older checkpoint needs are reused. This matters only if the newer one is corrupted.
    RecycleAfterOneCheckpoint,
    RecycleBeforeCheckpoint,
    RemoveReplacedEarly,
    ReplaceBeforeDirectorySync,
    ReplayDiscardedGroup,
    RetrySyncAfterError,
    SwitchWithoutSync,
    UseSnapshotBeyondEnd,
}

impl Mutant {
    /// Bugs that show only if journal files are reused quickly. `tests/checkpoints.rs` detects them.
    pub const OF_CHECKPOINTS: [Mutant; 1] = [Mutant::RecycleAfterOneCheckpoint];

    /// Bugs that show only with several producers. `tests/truncation.rs` detects them.
    pub const OF_TRUNCATIONS: [Mutant; 1] = [Mutant::KeepSnapshotsBeyondCut];

    /// Bugs that the crash enumeration tests detect.
    pub const ALL: [Mutant; 21] = [
        Mutant::AcknowledgeBeforeSync,
        Mutant::AcknowledgePastGroup,
        Mutant::AcknowledgeRelaxedBeforeWrite,
        Mutant::AnswerDuplicateEarly,
        Mutant::CutAcknowledgedGroup,
        Mutant::CutBeforeKept,
        Mutant::DirectWithoutSync,
        Mutant::IgnoreCreateInReplay,
        Mutant::IgnoreDeleteInReplay,
        Mutant::IgnoreReplaceInReplay,
        Mutant::IgnoreTruncateInReplay,
        Mutant::KeepHighWatermarkOverCut,
        Mutant::NoDirectorySyncOnDirectPath,
        Mutant::PublishUnsyncedAfterRecovery,
        Mutant::RecycleBeforeCheckpoint,
        Mutant::RemoveReplacedEarly,
        Mutant::ReplaceBeforeDirectorySync,
        Mutant::ReplayDiscardedGroup,
        Mutant::RetrySyncAfterError,
        Mutant::SwitchWithoutSync,
        Mutant::UseSnapshotBeyondEnd,
    ];
}

/// The planted bug, for code that has no settings. It is empty in builds without the `mutants` feature.
#[derive(Clone, Copy, Default)]
pub(crate) struct Switch {
    #[cfg(feature = "mutants")]
    pub mutant: Option<Mutant>,
}

impl Switch {
    #[cfg(feature = "mutants")]
    pub fn has(self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    #[cfg(not(feature = "mutants"))]
    pub const fn has(self, _mutant: Mutant) -> bool {
        false
    }
}
