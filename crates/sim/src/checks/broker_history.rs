//! What the ledger knows of the brokers themselves: on which disks they run, how often they have started, and when a
//! loss of power may have taken relaxed records. It asks the simulated disks, and no broker.
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use env::sim::Disk;
use protocol::Uuid;
use record::BrokerId;

use crate::cluster::id_of;

/// Returns the ISR of a partition, or `None` if the partition does not exist.
pub type IsrLookup = Arc<dyn Fn((Uuid, usize)) -> Option<Vec<BrokerId>> + Send + Sync>;

/// Power losses that are no further apart may together take records that each of them alone would leave.
const TOGETHER_MAX: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct BrokerHistory {
    brokers: Vec<BrokerState>,
    /// When so many brokers had lost their power or a log directory that relaxed records may be lost everywhere.
    losses: Vec<Instant>,
    lost_last: Vec<Option<Instant>>,
    /// At least this many brokers have every acknowledged record.
    min_in_sync: usize,
    isr_of: Option<IsrLookup>,
}

#[derive(Clone, Default)]
struct BrokerState {
    /// `None` before the first boot, and in a copy that judges other disks.
    disk: Option<Disk>,
    boots: u64,
    /// Whether the broker runs with all its log directories.
    is_well: bool,
    /// Partitions whose in-sync sets the broker has left since its disk was exchanged. The disk need not have any
    /// others.
    has_other_disk: Option<BTreeSet<(Uuid, usize)>>,
}

impl BrokerHistory {
    /// Nobody has booted yet.
    pub fn new(brokers: usize, min_in_sync: usize, isr_of: Option<IsrLookup>) -> Self {
        Self {
            brokers: vec![BrokerState::default(); brokers],
            losses: Vec::new(),
            lost_last: vec![None; brokers],
            min_in_sync,
            isr_of,
        }
    }

    /// A copy that judges other disks, as if all brokers lost their power now.
    pub fn without_power(&self, now: Instant) -> Self {
        let mut copy = self.clone();
        copy.brokers.iter_mut().for_each(|generation| generation.disk = None);
        copy.losses.push(now);
        copy
    }

    pub fn booted(&mut self, broker: usize, disk: Disk) {
        assert!(!self.are_several() || self.isr_of.is_some(), "a cluster of several brokers needs an ISR lookup");
        let generation = &mut self.brokers[broker];
        generation.boots += 1;
        generation.is_well = true;
        generation.disk = Some(disk);
    }

    pub fn went_down(&mut self, broker: usize, power_lost_at: Option<Instant>) {
        self.brokers[broker].is_well = false;
        if let Some(at) = power_lost_at {
            self.lost(broker, at);
        }
    }

    /// A log directory is offline. Its relaxed logs may lose their last records when the process ends.
    pub fn log_dir_failed(&mut self, broker: usize, now: Instant) {
        self.brokers[broker].is_well = false;
        self.lost(broker, now);
    }

    pub fn is_impaired(&mut self, broker: usize) {
        self.brokers[broker].is_well = false;
    }

    /// The machine has another disk now, or an older image of its own.
    pub fn has_other_disk(&mut self, broker: usize) {
        self.brokers[broker].has_other_disk = Some(BTreeSet::new());
    }

    fn lost(&mut self, broker: usize, at: Instant) {
        self.lost_last[broker] = Some(at);
        let together = self.lost_last.iter().flatten().filter(|last| **last + TOGETHER_MAX >= at).count();
        if together >= self.min_in_sync {
            self.losses.push(at);
        }
    }

    /// The number of losses so far.
    pub fn generation(&self) -> usize {
        self.losses.len()
    }

    /// When this life ended by a loss. `None` for the present life.
    pub fn loss(&self, generation: usize) -> Option<Instant> {
        self.losses.get(generation).copied()
    }

    /// Changes whenever any broker begins anew.
    pub fn boots(&self) -> u64 {
        self.brokers.iter().map(|generation| generation.boots).sum()
    }

    pub fn are_all_well(&self) -> bool {
        self.brokers.iter().all(|generation| generation.is_well)
    }

    pub fn are_several(&self) -> bool {
        self.brokers.len() > 1
    }

    /// Whether there are disks to ask. A copy that judges other disks has none.
    pub fn sees_disks(&self) -> bool {
        self.brokers.iter().any(|generation| generation.disk.is_some())
    }

    /// A broker that is in sync with this partition, although this mark is not durable on its disk.
    pub fn lacks(&mut self, place: (Uuid, usize), mark: u64) -> Option<usize> {
        let isr = match &self.isr_of {
            Some(isr_of) => Some(isr_of(place)?),
            None => None,
        };
        for (broker, generation) in self.brokers.iter_mut().enumerate() {
            if isr.as_ref().is_some_and(|isr| !isr.contains(&id_of(broker))) {
                if let Some(left) = &mut generation.has_other_disk {
                    left.insert(place);
                }
                continue;
            }
            let is_asked = generation.has_other_disk.as_ref().is_none_or(|left| left.contains(&place));
            if is_asked && generation.disk.as_ref().is_some_and(|disk| !disk.is_mark_durable(mark)) {
                return Some(broker);
            }
        }
        None
    }
}
