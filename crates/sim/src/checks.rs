//! The invariants of a cluster, which hold whatever happens to it. Observers tell [`Observation`]s. A fact that contradicts itself
//! or an earlier one is an error that names the invariant. Knows no broker, no request and no disk.
pub mod broker_history;
pub mod compaction;
mod epochs_and_images;
pub mod group_epochs;
pub mod monitor;
pub mod partition_state;
mod partitions;
pub mod records;
#[cfg(test)]
mod test_fixtures;
mod transactions;

use std::fmt;

use env::Instant;
use record::{BrokerId, OffsetAndEpoch};

use self::epochs_and_images::EpochChecker;
use self::partitions::PartitionChecker;
use self::transactions::MarkerChecker;
use crate::checks::partition_state::{BatchSummary, PartitionSnapshot, TopicIdPartition};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Invariant {
    OneLeader,
    LeaderCompleteness,
    CandidateCompleteness,
    LogMatching,
    QuorumSuperset,
    UncleanExclusion,
    NothingLost,
    ConsistentRead,
    MetadataMatching,
    RecoveryQuorum,
    Watermark,
    Producers,
    Transactions,
    DurableProof,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Violation {
    pub invariant: Invariant,
    pub why: String,
}

#[derive(Clone, Copy, Debug)]
pub enum Observation<'a> {
    /// How one partition stands at one moment, with all its replicas.
    Partition(&'a PartitionSnapshot<'a>),
    /// The committed part of a log, or only its new end.
    Log { place: TopicIdPartition, now: Instant, log: &'a [BatchSummary] },
    /// The metadata up to a position, as a node has it.
    Image { broker: BrokerId, position: OffsetAndEpoch, digest: u64 },
}

/// Remembers what was seen, as far as any invariant needs it.
#[derive(Default)]
pub struct InvariantChecker {
    partitions: PartitionChecker,
    transactions: MarkerChecker,
    nodes: EpochChecker,
}

impl InvariantChecker {
    pub fn see(&mut self, fact: &Observation<'_>) -> Result<(), Violation> {
        match fact {
            Observation::Partition(snapshot) => {
                self.nodes.check_epochs(snapshot)?;
                self.partitions.see(snapshot)
            }
            Observation::Log { place, now, log } => self.transactions.see(*place, *now, log),
            Observation::Image { broker, position, digest } => self.nodes.check_image(*broker, *position, *digest),
        }
    }
}

impl Invariant {
    pub fn description(self) -> &'static str {
        match self {
            Invariant::OneLeader => "each epoch has one leader, and epochs never decrease",
            Invariant::LeaderCompleteness => "a leader has all committed records",
            Invariant::CandidateCompleteness => "every ISR and ELR member has all committed records",
            Invariant::LogMatching => "replicas are equal below the high watermark",
            Invariant::QuorumSuperset => "the high watermark waits for every ISR and ELR member",
            Invariant::UncleanExclusion => "a replica that has lost records in a restart may not be elected",
            Invariant::NothingLost => "all committed records are on some disk",
            Invariant::ConsistentRead => "an offset always has the same batch",
            Invariant::MetadataMatching => "all nodes build the same image from the metadata log",
            Invariant::RecoveryQuorum => "the last eligible replicas are known once none is eligible",
            Invariant::Watermark => "the high watermark never decreases, and all records below it are durable",
            Invariant::Producers => "the batches of a producer are there once, in their order",
            Invariant::Transactions => "every transaction ends in time, and has no records after its marker",
            Invariant::DurableProof => "a record is acknowledged only once all in-sync replicas have it on disk",
        }
    }

    pub fn check(self, holds: bool, why: impl FnOnce() -> String) -> Result<(), Violation> {
        if holds { Ok(()) } else { Err(Violation { invariant: self, why: why() }) }
    }
}

impl fmt::Display for Invariant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.description())
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.invariant, self.why)
    }
}
