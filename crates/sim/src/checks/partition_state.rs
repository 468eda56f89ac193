//! A look into a cluster: what its controller has decided of a partition, and what each replica holds. Judges ask here,
//! and do not know whether brokers, disks or a model answer.
use std::ops::Range;

use protocol::Uuid;
use record::{BatchView, BrokerId};

use crate::checks::records::BatchKey;

/// The id of a topic, and the number of a partition.
pub type TopicIdPartition = (Uuid, usize);

/// What the controller has decided of a partition.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct PartitionMetadata {
    pub leader: Option<BrokerId>,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub replicas: Vec<BrokerId>,
    pub in_sync: Vec<BrokerId>,
    /// Replicas that are not in sync, and hold all that is committed nevertheless (KIP-966).
    pub eligible: Vec<BrokerId>,
    /// The last eligible replicas, if none is eligible now.
    pub last_known_eligible: Vec<BrokerId>,
    /// Records are committed only while this many replicas are in sync.
    pub min_in_sync: usize,
}

/// One partition with all its known replicas.
#[derive(Clone, Copy, Debug)]
pub struct PartitionSnapshot<'a> {
    pub place: TopicIdPartition,
    /// Whether acknowledged records may be lost when too many brokers lose their power at once.
    pub is_relaxed: bool,
    pub partition_metadata: &'a PartitionMetadata,
    pub replicas: &'a [Replica<'a>],
}

/// A replica as its broker has it, or as its disk would give it back.
#[derive(Clone, Debug)]
pub struct Replica<'a> {
    pub broker: BrokerId,
    pub broker_epoch: i64,

    /// The epoch in which the replica leads, and the replicas that it counts: those in sync or about to be.
    pub leads: Option<(i32, &'a [BrokerId])>,
    pub log_start: i64,
    pub log: &'a [BatchSummary],
    /// All records below this offset survive a loss of power.
    pub durable_end: i64,
    pub high_watermark: i64,
    pub last_stable: i64,
}

/// A batch as a log holds it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct BatchSummary {
    pub offsets: Range<i64>,
    pub leader_epoch: i32,
    pub crc: u32,
    /// `None` if the producer is not idempotent.
    pub key: Option<BatchKey>,
    pub content: BatchKind,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum BatchKind {
    #[default]
    Plain,
    Transactional,
    /// The batch ends a transaction.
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
