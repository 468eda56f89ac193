//! Rare states that have rules of their own. A simulation that has never been in such a state has tested nothing of its
//! rule: builds with `mutants` count these states, all others do not know them.
#[cfg(feature = "mutants")]
use std::sync::Arc;
#[cfg(feature = "mutants")]
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum RareState {
    CheckpointTorn,
    /// Acknowledged records were damaged. This never happens on a sound disk.
    DamageFound,
    /// A log was deleted while a checkpoint waited for its end.
    DeletionDuringCheckpoint,
    DeletedLogInJournal,
    /// After a recovery, only a direct piece is between S and the end of the files.
    DirectWriteAboveSynced,
    DirectWriteMadeDurable,
    DirectWriteFailed,
    DiskFull,
    /// Segments below a new log start were dropped before any sync had covered them.
    DropOfUnsynced,
    DuplicateInFlight,
    GroupMadeDurable,
    GroupTorn,
    JournalFull,
    JournalFileForOpening,
    MemoryFull,
    OrphanOfDeleted,
    OrphanSetAside,
    ReadOfOffline,
    RecoveryBeyondMemory,
    RetentionOfAll,
    TornDirectWrite,
    WentOffline,
}

#[cfg(feature = "mutants")]
impl RareState {
    pub const ALL: [RareState; 22] = [
        RareState::CheckpointTorn,
        RareState::DamageFound,
        RareState::DeletionDuringCheckpoint,
        RareState::DeletedLogInJournal,
        RareState::DirectWriteAboveSynced,
        RareState::DirectWriteMadeDurable,
        RareState::DirectWriteFailed,
        RareState::DiskFull,
        RareState::DropOfUnsynced,
        RareState::DuplicateInFlight,
        RareState::GroupMadeDurable,
        RareState::GroupTorn,
        RareState::JournalFull,
        RareState::JournalFileForOpening,
        RareState::MemoryFull,
        RareState::OrphanOfDeleted,
        RareState::OrphanSetAside,
        RareState::ReadOfOffline,
        RareState::RecoveryBeyondMemory,
        RareState::RetentionOfAll,
        RareState::TornDirectWrite,
        RareState::WentOffline,
    ];
}

/// How often each was reached, by all directories that share this.
#[cfg(feature = "mutants")]
#[derive(Clone, Debug, Default)]
pub struct RareStateCounts(Arc<[AtomicU64; RareState::ALL.len()]>);

#[cfg(feature = "mutants")]
impl RareStateCounts {
    pub(crate) fn note(&self, rare: RareState) {
        self.0[rare as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub fn times(&self, rare: RareState) -> u64 {
        self.0[rare as usize].load(Ordering::Relaxed)
    }
}
