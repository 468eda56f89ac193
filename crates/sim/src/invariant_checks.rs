//! The safety invariants of a cluster, which must hold under any fault. An [`Observation`] that contradicts itself or
//! an earlier one gives an error that names the violated invariant.
pub mod broker_restart_history;
pub mod compaction;
mod epoch_and_metadata_invariants;
pub mod group_epochs;
pub mod partition_snapshots;
pub mod periodic_invariant_checker;
pub mod record_invariants;
pub mod replica_comparison;
mod replication_invariants;
#[cfg(test)]
mod test_fixtures;
mod transactions;

use std::fmt;

use env::Instant;
use record::{BrokerId, OffsetAndEpoch};

use self::epoch_and_metadata_invariants::EpochChecker;
use self::replication_invariants::PartitionChecker;
use self::transactions::MarkerChecker;
use crate::invariant_checks::partition_snapshots::{BatchSummary, PartitionSnapshot, TopicIdPartition};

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
    /// A snapshot of one partition with all its running replicas.
    Partition(&'a PartitionSnapshot<'a>),
    /// The committed batches of a log, or those committed since the last observation.
    Log { place: TopicIdPartition, now: Instant, log: &'a [BatchSummary] },
    /// A hash of one node's metadata image at a position of the metadata log.
    Image { broker: BrokerId, position: OffsetAndEpoch, digest: u64 },
}

/// Checks each observation of the cluster against the earlier ones.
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
