//! Snapshots of a partition for the invariant checks: its state in the cluster metadata, and the state of each replica.
use std::ops::Range;

use protocol::Uuid;
use record::{BatchView, BrokerId};

use crate::invariant_checks::record_invariants::BatchKey;

/// A topic id and a partition index.
pub type TopicIdPartition = (Uuid, usize);

/// A partition's leader, ISR and ELR according to the cluster metadata.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct PartitionMetadata {
    pub leader: Option<BrokerId>,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub replicas: Vec<BrokerId>,
    pub in_sync: Vec<BrokerId>,
    /// The eligible leader replicas (ELR, KIP-966): outside the ISR, but with all committed records.
    pub eligible: Vec<BrokerId>,
    /// The last known ELR, which matters once the ISR and the ELR are empty.
    pub last_known_eligible: Vec<BrokerId>,
    /// The partition's effective `min.insync.replicas`.
    pub min_in_sync: usize,
}

/// The state of one partition and its running replicas at one moment.
#[derive(Clone, Copy, Debug)]
pub struct PartitionSnapshot<'a> {
    pub place: TopicIdPartition,
    /// Whether the topic has `durability=relaxed`, so that simultaneous power losses may lose acknowledged records.
    pub is_relaxed: bool,
    pub partition_metadata: &'a PartitionMetadata,
    pub replicas: &'a [Replica<'a>],
}

/// The state of one replica on a running broker.
#[derive(Clone, Debug)]
pub struct Replica<'a> {
    pub broker: BrokerId,
    pub broker_epoch: i64,

    /// On a leader, its leader epoch and the replicas that its high watermark waits for.
    pub leads: Option<(i32, &'a [BrokerId])>,
    pub log_start: i64,
    pub log: &'a [BatchSummary],
    /// All records below this offset survive a loss of power.
    pub durable_end: i64,
    pub high_watermark: i64,
    pub last_stable: i64,
}

/// The header fields that identify a batch in a log.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct BatchSummary {
    pub offsets: Range<i64>,
    pub leader_epoch: i32,
    pub crc: u32,
    /// The producer id, epoch and sequence, or `None` if the producer is not idempotent.
    pub key: Option<BatchKey>,
    pub content: BatchKind,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum BatchKind {
    #[default]
    Plain,
    Transactional,
    /// A control batch that commits or aborts a transaction.
    Marker,
}

impl BatchSummary {
    pub fn of(batch: &BatchView<'_>) -> Self {
        Self {
            offsets: batch.base_offset().value()..batch.next_offset().value(),
            leader_epoch: batch.partition_leader_epoch().value(),
            crc: batch.crc(),
            key: batch.has_producer_id().then(|| BatchKey::of(batch)),
            content: match (batch.is_control(), batch.is_transactional()) {
                (true, _) => BatchKind::Marker,
                (false, true) => BatchKind::Transactional,
                (false, false) => BatchKind::Plain,
            },
        }
    }
}

impl Replica<'_> {
    pub fn log_end(&self) -> i64 {
        self.log.last().map_or(self.log_start, |stamp| stamp.offsets.end)
    }
}
