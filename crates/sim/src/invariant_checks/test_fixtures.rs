//! Builders of partition snapshots for tests. A log is written as a string: each letter is a batch of one record, and
//! each digit is the leader epoch of the letters after it.

use protocol::Uuid;
use record::BrokerId;

use super::{Invariant, InvariantChecker, Observation};

use crate::invariant_checks::partition_snapshots::{
    BatchKind, BatchSummary, PartitionMetadata, PartitionSnapshot, Replica, TopicIdPartition,
};

pub const PLACE: TopicIdPartition = (Uuid::ZERO, 0);

pub struct SnapshotBuilder {
    replicas: Vec<Replica<'static>>,
    partition_metadata: PartitionMetadata,
    is_relaxed: bool,
}

pub fn log(word: &str) -> &'static [BatchSummary] {
    let mut epoch = 0;
    let mut log: Vec<BatchSummary> = Vec::new();
    for letter in word.chars() {
        match letter.to_digit(10) {
            Some(digit) => epoch = digit as i32,
            None => {
                let offset = log.len() as i64;
                let (crc, content) = (u32::from(letter), BatchKind::Plain);
                log.push(BatchSummary { offsets: offset..offset + 1, leader_epoch: epoch, crc, key: None, content });
            }
        }
    }
    log.leak()
}

/// Returns a follower whose log is durable and whose high watermark is 0.
pub fn replica(broker: i32, word: &str) -> Replica<'static> {
    let log = log(word);
    Replica {
        broker: BrokerId(broker),
        broker_epoch: 1,

        leads: None,
        log_start: 0,
        log,
        durable_end: log.len() as i64,
        high_watermark: 0,
        last_stable: 0,
    }
}

/// Returns a leader whose whole log is committed, and whose high watermark waits for all three brokers.
pub fn leader(broker: i32, epoch: i32, word: &str) -> Replica<'static> {
    let end = log(word).len() as i64;
    Replica { leads: Some((epoch, &ALL)), ..replica(broker, word) }.high_watermark(end)
}

const ALL: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];

fn ids(ids: impl IntoIterator<Item = i32>) -> Vec<BrokerId> {
    ids.into_iter().map(BrokerId).collect()
}

impl Replica<'static> {
    pub fn high_watermark(self, high_watermark: i64) -> Self {
        Self { high_watermark, last_stable: high_watermark, ..self }
    }

    pub fn last_stable(self, last_stable: i64) -> Self {
        Self { last_stable, ..self }
    }

    pub fn durable(self, durable_end: i64) -> Self {
        Self { durable_end, ..self }
    }

    pub fn broker_epoch(self, broker_epoch: i64) -> Self {
        Self { broker_epoch, ..self }
    }

    pub fn counts(self, counted: impl IntoIterator<Item = i32>) -> Self {
        let epoch = self.leads.expect("a leader").0;
        Self { leads: Some((epoch, ids(counted).leak())), ..self }
    }
}

impl SnapshotBuilder {
    /// Creates a snapshot in which all replicas are in the ISR, and the metadata names the first leader among them.
    pub fn new(replicas: impl IntoIterator<Item = Replica<'static>>) -> Self {
        let replicas: Vec<Replica<'static>> = replicas.into_iter().collect();
        let leader = replicas.iter().find_map(|replica| Some((replica.broker, replica.leads?.0)));
        let partition_metadata = PartitionMetadata {
            leader: leader.map(|(broker, _)| broker),
            leader_epoch: leader.map_or(1, |(_, epoch)| epoch),
            partition_epoch: 1,
            replicas: ALL.to_vec(),
            in_sync: replicas.iter().map(|replica| replica.broker).collect(),
            min_in_sync: 1,
            ..PartitionMetadata::default()
        };
        Self { replicas, partition_metadata, is_relaxed: false }
    }

    pub fn epoch(mut self, epoch: i32) -> Self {
        self.partition_metadata.leader_epoch = epoch;
        self
    }

    pub fn in_sync(mut self, in_sync: impl IntoIterator<Item = i32>) -> Self {
        self.partition_metadata.in_sync = ids(in_sync);
        self
    }

    pub fn eligible(mut self, eligible: impl IntoIterator<Item = i32>) -> Self {
        self.partition_metadata.eligible = ids(eligible);
        self
    }

    pub fn last_known(mut self, last_known: impl IntoIterator<Item = i32>) -> Self {
        self.partition_metadata.last_known_eligible = ids(last_known);
        self
    }

    pub fn min_in_sync(mut self, min_in_sync: usize) -> Self {
        self.partition_metadata.min_in_sync = min_in_sync;
        self
    }

    pub fn relaxed(mut self) -> Self {
        self.is_relaxed = true;
        self
    }

    fn check(&self, invariants: &mut InvariantChecker) -> Option<Invariant> {
        let SnapshotBuilder { replicas, partition_metadata, is_relaxed } = self;
        let snapshot = PartitionSnapshot { place: PLACE, is_relaxed: *is_relaxed, partition_metadata, replicas };
        invariants.see(&Observation::Partition(&snapshot)).err().map(|broken| broken.invariant)
    }
}

/// Returns the first invariant that a sequence of snapshots violates.
pub fn seen(history: impl IntoIterator<Item = SnapshotBuilder>) -> Option<Invariant> {
    let mut invariants = InvariantChecker::default();
    history.into_iter().find_map(|sketch| sketch.check(&mut invariants))
}

/// Returns the first invariant that these observations violate.
pub fn first_violation_of<'a>(facts: impl IntoIterator<Item = Observation<'a>>) -> Option<Invariant> {
    let mut invariants = InvariantChecker::default();
    facts.into_iter().find_map(|fact| invariants.see(&fact).err().map(|broken| broken.invariant))
}
