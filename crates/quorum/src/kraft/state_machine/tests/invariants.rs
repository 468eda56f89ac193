//! Checks Raft's safety invariants across all simulated replicas.
use std::collections::BTreeMap;

use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use super::disk::{Disk, StoredBatch};
use crate::kraft::message::Batch;
use crate::kraft::replica::ReplicaKey;
use crate::kraft::state_machine::RaftStateMachine;

#[derive(Default)]
pub struct InvariantChecker {
    /// Every batch that any replica has reported as committed, with the digest of the log up to it.
    committed: Vec<(StoredBatch, u64)>,
    leaders: BTreeMap<LeaderEpoch, ReplicaKey>,
    pub leader_changes: usize,
}

impl InvariantChecker {
    pub fn end(&self) -> Offset {
        self.committed.last().map_or(Offset::ZERO, |(stored, _)| stored.batch.end)
    }

    /// Forgets the committed control batches of an abandoned attempt to form the cluster.
    pub fn forget_formation(&mut self) {
        let is_control = |(stored, _): &(StoredBatch, u64)| stored.batch.is_control;
        assert!(self.committed.iter().all(is_control), "a log with records is given up");
        self.committed.clear();
    }

    /// Skips ahead to the snapshot from which a recovered cluster continues.
    pub fn skip_to(&mut self, id: OffsetAndEpoch) {
        let batch = Batch { base: self.end(), end: id.offset, epoch: id.epoch, is_control: false, changes: Vec::new() };
        self.committed.push((StoredBatch { batch, content: 0 }, 0));
    }

    /// Forgets the epochs that this node has led, after it has lost its disk before anything was committed.
    pub fn forget_leader(&mut self, id: BrokerId) {
        self.leaders.retain(|_, leader| leader.id != id);
    }

    pub fn digest_below(&self, end: Offset) -> Option<u64> {
        let index = self.committed.partition_point(|(stored, _)| stored.batch.end < end);
        self.committed.get(index).filter(|(stored, _)| stored.batch.end == end).map(|(_, digest)| *digest)
    }

    /// Checks that the batches that a node reports as committed equal those that any other node has committed.
    pub fn note_committed(&mut self, id: BrokerId, disk: &Disk, from: Offset, end: Offset) {
        for stored in disk.batches_from(from) {
            if stored.batch.base >= end {
                break;
            }
            assert!(stored.batch.end <= end, "node {id}: the high watermark {end} lies in a batch");
            let index = self.committed.partition_point(|(known, _)| known.batch.base < stored.batch.base);
            match self.committed.get(index) {
                Some((known, _)) => assert_eq!(known, stored, "node {id} has committed something else"),
                None => {
                    assert_eq!(self.end(), stored.batch.base, "node {id} has committed behind a gap");
                    let before = self.committed.last().map_or(0, |(_, digest)| *digest);
                    let digest = (before ^ stored.content).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23);
                    self.committed.push((stored.clone(), digest));
                }
            }
        }
        assert!(end <= self.end(), "node {id}: {end} is reported as committed, but no batch ends there");
    }

    /// Checks that each epoch has at most one leader.
    pub fn note_leader(&mut self, machine: &RaftStateMachine, key: ReplicaKey) {
        if machine.leads_from().is_some() {
            let known = *self.leaders.entry(machine.epoch()).or_insert_with(|| {
                self.leader_changes += 1;
                key
            });
            assert_eq!(known, key, "two leaders of epoch {}", machine.epoch());
        }
    }

    /// Checks that the records below a leader's high watermark are durable on a majority of the voters.
    pub fn check_majority<'a>(
        &self,
        leader: &RaftStateMachine,
        end: Offset,
        disks: impl Iterator<Item = (BrokerId, &'a Disk)>,
    ) {
        let voters = leader.voters();
        let Some((last, _)) = self.committed.iter().rev().find(|(stored, _)| stored.batch.end == end) else { return };
        let holds = |disk: &Disk| {
            let by_snapshot = disk.snapshots.keys().any(|id| id.offset >= end);
            by_snapshot || disk.durable_end >= end && disk.batch_below(end) == Some(last)
        };
        let is_voter = |id: BrokerId, disk: &Disk| voters.contains(ReplicaKey::new(id, disk.directory_id));
        let holding = disks.filter(|(id, disk)| is_voter(*id, disk) && holds(disk)).count();
        assert!(
            holding > voters.len() / 2,
            "{end} is called committed, and only {holding} of {} have it",
            voters.len()
        );
    }

    /// Checks that a snapshot's digest matches the committed records that it covers.
    pub fn check_snapshot(&self, id: OffsetAndEpoch, digest: u64) {
        assert_eq!(self.digest_below(id.offset), Some(digest), "a snapshot at {id:?} of something else");
    }
}
