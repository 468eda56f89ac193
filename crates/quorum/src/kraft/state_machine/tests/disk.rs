//! The disk of a simulated replica: a crash leaves what is synced, and any prefix of the rest.
use std::collections::BTreeMap;

use env::sim::SeededRng;
use protocol::Uuid;
use record::{LeaderEpoch, Offset, OffsetAndEpoch};

use crate::kraft::log_offsets_and_epochs::LogView;
use crate::kraft::message::Batch;
use crate::kraft::state_machine::{ElectionState, RecoveredState, SnapshotVoters};
use crate::kraft::voters::VoterChange;

/// A batch on the simulated disk. `content` is a unique number that stands for its records.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct StoredBatch {
    pub batch: Batch,
    pub content: u64,
}

/// A snapshot on the simulated disk, with a digest in place of its records.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub voters: SnapshotVoters,
    /// The digest of all batches below the snapshot's end.
    pub digest: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Disk {
    pub directory_id: Uuid,
    pub election: ElectionState,
    pub start: Offset,
    pub batches: Vec<StoredBatch>,
    pub snapshots: BTreeMap<OffsetAndEpoch, Snapshot>,
    pub durable_end: Offset,
}

impl Disk {
    pub fn new(rng: &mut SeededRng) -> Self {
        let mut directory_id = Uuid::ZERO;
        rng.fill(&mut directory_id.0);
        Self { directory_id, ..Self::default() }
    }

    pub fn end(&self) -> Offset {
        self.batches.last().map_or(self.start, |stored| stored.batch.end)
    }

    pub fn append(&mut self, stored: StoredBatch) {
        assert_eq!(stored.batch.base, self.end(), "the log has a gap");
        self.batches.push(stored);
    }

    pub fn truncate(&mut self, to: Offset) {
        self.batches.retain(|stored| stored.batch.end <= to);
        assert_eq!(self.end(), to, "a truncation inside a batch");
        self.durable_end = self.durable_end.min(to);
    }

    pub fn reset(&mut self, to: Option<OffsetAndEpoch>) {
        self.batches.clear();
        self.start = to.map_or(Offset::ZERO, |id| id.offset);
        self.durable_end = self.start;
        self.snapshots.retain(|id, _| Some(*id) == to);
        assert_eq!(
            self.snapshots.len(),
            usize::from(to.is_some()),
            "the log begins behind a snapshot that is not there"
        );
    }

    pub fn advance_log_start(&mut self, snapshot: OffsetAndEpoch) {
        assert!(self.snapshots.contains_key(&snapshot));
        self.batches.retain(|stored| stored.batch.end > snapshot.offset);
        self.start = self.start.max(snapshot.offset);
        self.snapshots.retain(|id, _| *id >= snapshot);
    }

    /// Simulates a crash, which loses a random suffix of the unsynced batches.
    pub fn crash(&mut self, rng: &mut SeededRng) {
        let unsynced = self.batches.iter().filter(|stored| stored.batch.end > self.durable_end).count();
        let lost = if unsynced > 0 { rng.index(unsynced + 1) } else { 0 };
        self.batches.truncate(self.batches.len() - lost);
        self.durable_end = self.end();
    }

    /// Simulates detected corruption, which loses a random suffix of the log, even if it was synced.
    pub fn damage(&mut self, rng: &mut SeededRng) {
        let left = rng.index(self.batches.len() + 1);
        self.batches.truncate(left);
        self.durable_end = self.end();
        self.election.is_suspect = true;
    }

    pub fn batches_from(&self, from: Offset) -> &[StoredBatch] {
        &self.batches[self.batches.partition_point(|stored| stored.batch.end <= from)..]
    }

    pub fn batch_below(&self, end: Offset) -> Option<&StoredBatch> {
        let index = self.batches.partition_point(|stored| stored.batch.end < end);
        self.batches.get(index).filter(|stored| stored.batch.end == end)
    }

    /// Recovers the log and the election state, as a start of the node does.
    pub fn open(&mut self) -> RecoveredState {
        // The process may have crashed after it downloaded a snapshot, but before it reset the log.
        let end = OffsetAndEpoch { epoch: self.last_epoch(), offset: self.end() };
        if let Some(newest) = self.snapshots.keys().next_back().copied().filter(|newest| *newest > end) {
            self.reset(Some(newest));
        }
        let mut log = LogView { start: self.start, end: self.start, ..LogView::default() };
        log.snapshots = self.snapshots.keys().copied().collect();
        log.has_records = !log.snapshots.is_empty();
        let mut changes: Vec<(Offset, VoterChange)> = Vec::new();
        if let Some((id, snapshot)) = self.snapshots.last_key_value() {
            let SnapshotVoters { kraft_version, voters } = snapshot.voters.clone();
            changes.push((id.offset - 1, VoterChange::KRaftVersion(kraft_version)));
            changes.extend(voters.map(|voters| (id.offset - 1, VoterChange::Voters(voters))));
        }
        let known = self.snapshots.keys().next_back().map_or(Offset(-1), |id| id.offset - 1);
        for stored in &self.batches {
            log.append(stored.batch.epoch, stored.batch.end);
            log.has_records |= !stored.batch.is_control;
            changes.extend(stored.batch.changes.iter().filter(|(offset, _)| *offset > known).cloned());
        }
        log.durable_end = log.end;
        self.durable_end = log.end;
        RecoveredState { election: self.election.clone(), log, changes }
    }

    fn last_epoch(&self) -> LeaderEpoch {
        let of_start = || self.snapshots.keys().find(|id| id.offset == self.start).map(|id| id.epoch);
        self.batches.last().map(|stored| stored.batch.epoch).or_else(of_start).unwrap_or(LeaderEpoch(0))
    }
}
