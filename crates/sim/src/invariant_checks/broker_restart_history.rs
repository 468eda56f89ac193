//! The history of the simulated brokers: their disks, their restarts, and the power losses that may have destroyed
//! unsynced records of topics with `durability=relaxed`.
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

/// Power losses of different brokers within this time count as simultaneous, and may destroy all copies of an unsynced
/// record.
const TOGETHER_MAX: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct BrokerHistory {
    brokers: Vec<BrokerState>,
    /// The times at which so many brokers had lost power or a log directory that all copies of unsynced records may be
    /// gone.
    losses: Vec<Instant>,
    lost_last: Vec<Option<Instant>>,
    /// At least this many brokers have every acknowledged record.
    min_in_sync: usize,
    isr_of: Option<IsrLookup>,
}

#[derive(Clone, Default)]
struct BrokerState {
    /// The broker's disk. `None` before the first boot, and while a test recovers a broker from a copy of the disk.
    disk: Option<Disk>,
    boots: u64,
    /// Whether the broker runs with all its log directories.
    is_well: bool,
    /// Set once the broker's disk was replaced: the partitions whose ISR the broker has left since then. Only their
    /// records are looked for on the new disk.
    has_other_disk: Option<BTreeSet<(Uuid, usize)>>,
}

impl BrokerHistory {
    /// Creates the history of brokers that have not booted yet.
    pub fn new(brokers: usize, min_in_sync: usize, isr_of: Option<IsrLookup>) -> Self {
        Self {
            brokers: vec![BrokerState::default(); brokers],
            losses: Vec::new(),
            lost_last: vec![None; brokers],
            min_in_sync,
            isr_of,
        }
    }

    /// Returns a copy of this history in which all brokers lose power at `now`.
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

    /// Records a log directory failure, which may lose the unsynced records of topics with `durability=relaxed`.
    pub fn log_dir_failed(&mut self, broker: usize, now: Instant) {
        self.brokers[broker].is_well = false;
        self.lost(broker, now);
    }

    pub fn is_impaired(&mut self, broker: usize) {
        self.brokers[broker].is_well = false;
    }

    /// Records that the broker's disk was replaced by an empty one or an older copy.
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

    /// The current generation: the number of events so far, such as power losses, that may have destroyed unsynced
    /// records.
    pub fn generation(&self) -> usize {
        self.losses.len()
    }

    /// The time of the next event that may have destroyed unsynced records after `generation` such events, if there is
    /// one.
    pub fn loss(&self, generation: usize) -> Option<Instant> {
        self.losses.get(generation).copied()
    }

    /// The total number of broker starts, which changes whenever any broker restarts.
    pub fn boots(&self) -> u64 {
        self.brokers.iter().map(|generation| generation.boots).sum()
    }

    pub fn are_all_well(&self) -> bool {
        self.brokers.iter().all(|generation| generation.is_well)
    }

    pub fn are_several(&self) -> bool {
        self.brokers.len() > 1
    }

    /// Whether the brokers' disks can be inspected. They cannot while a test recovers a broker from a copy of its disk.
    pub fn sees_disks(&self) -> bool {
        self.brokers.iter().any(|generation| generation.disk.is_some())
    }

    /// Returns an ISR member on whose disk the record with this serial number is not durable, if there is one.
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
