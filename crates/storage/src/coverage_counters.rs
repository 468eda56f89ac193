//! Coverage counters for rare states of the storage engine, so that the simulator can show that it has exercised their
//! handling. They are counted only in builds with the `mutants` feature.
#[cfg(feature = "mutants")]
use std::sync::Arc;
#[cfg(feature = "mutants")]
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum RareState {
    CheckpointTorn,
    /// Acknowledged records were found damaged. This never happens on a healthy disk.
    DamageFound,
    /// A log was deleted while a checkpoint was waiting for its end offset to become durable.
    DeletionDuringCheckpoint,
    DeletedLogInJournal,
    /// After recovery, all data above the recovery point was written straight to its segment, bypassing the journal.
    DirectWriteAboveSynced,
    DirectWriteMadeDurable,
    DirectWriteFailed,
    DiskFull,
    /// Segments were dropped below a new log start offset before they were ever synced.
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

/// How often each rare state was reached, summed over all log directories that share this value.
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
