//! The space in a broker's log directories while replicas are copied. A replica takes space at both ends of its move.

use env::disk::is_ample;
use planted_bugs::planted;

use crate::cluster_model::{Broker, Directory, Partition};

/// A slow rate of copying, from which the time is estimated in which a moving partition grows.
const COPY_BYTES_PER_SECOND: u64 = 16 << 20;
/// Beyond this time, retention is assumed to delete as much as producers write.
const GROWTH_SECONDS_MAX: u64 = 3600;
/// How far the limits for incoming replicas are from the use at which a directory is relieved.
const MARGIN_PERCENT: u8 = 5;
/// Free bytes that differ by at most this part of the smaller directory may be the other way round when a move begins.
const TIE_DIVISOR: u64 = 100;

/// The use to which a move may fill a directory, and to which a directory is relieved.
pub fn fill_percent_max(disk_percent_max: u8) -> u8 {
    if disk_percent_max >= 100 { 100 } else { disk_percent_max.saturating_sub(MARGIN_PERCENT) }
}

pub fn heal_percent_max(disk_percent_max: u8) -> u8 {
    disk_percent_max.saturating_add(MARGIN_PERCENT).min(100)
}

/// The space that a new replica still needs, with what producers write while it is copied.
pub fn bytes_needed(partition: &Partition, copied_bytes: u64) -> u64 {
    let missing = partition.size_bytes.saturating_sub(copied_bytes);
    let seconds = missing.div_ceil(COPY_BYTES_PER_SECOND).min(GROWTH_SECONDS_MAX);
    // A write rate above the rate of copying is a burst, or else the copy is faster too.
    missing.saturating_add(partition.write_rate.min(COPY_BYTES_PER_SECOND).saturating_mul(seconds))
}

#[derive(Clone, Copy)]
pub struct DirectorySpace {
    reported: Directory,
    incoming_bytes: u64,
    outgoing_bytes: u64,
}

impl DirectorySpace {
    pub fn capacity(&self) -> u64 {
        self.reported.used_bytes.saturating_add(self.reported.free_bytes)
    }

    /// The bytes by which the directory is above `percent` once all moves have ended.
    pub fn bytes_above(&self, percent: u8) -> u64 {
        self.peak_bytes().saturating_sub(self.outgoing_bytes).saturating_sub(self.bytes_at(percent))
    }

    pub fn permille(&self) -> u64 {
        (u128::from(self.peak_bytes()) * 1000 / u128::from(self.capacity().max(1))) as u64
    }

    fn has_room(&self, bytes: u64, percent: u8) -> bool {
        self.reported.is_target && self.peak_bytes().saturating_add(bytes) <= self.bytes_at(percent)
    }

    fn peak_bytes(&self) -> u64 {
        self.reported.used_bytes.saturating_add(self.incoming_bytes)
    }

    fn bytes_at(&self, percent: u8) -> u64 {
        (u128::from(self.capacity()) * u128::from(percent.min(100)) / 100) as u64
    }
}

#[derive(Default)]
pub struct BrokerSpace {
    pub directories: Vec<DirectorySpace>,
    /// Whether replicas arrive one after the other. Those that arrive together are all counted in the directory that
    /// is the emptiest now.
    is_sequential: bool,
    /// What all incoming replicas need, if there is any.
    incoming_bytes: Option<u64>,
    /// The size of the replicas that the broker has now.
    pub replica_bytes: u64,
}

impl BrokerSpace {
    pub fn new(broker: &Broker, is_sequential: bool) -> Self {
        let space = |&reported| DirectorySpace { reported, incoming_bytes: 0, outgoing_bytes: 0 };
        Self {
            directories: broker.directories.iter().map(space).collect(),
            is_sequential,
            incoming_bytes: None,
            replica_bytes: 0,
        }
    }

    pub fn capacity(&self) -> u64 {
        self.directories.iter().fold(0, |sum, directory| sum.saturating_add(directory.capacity()))
    }

    /// The directory into which the broker puts its next replica.
    pub fn next_directory(&self) -> Option<usize> {
        let targets = self.directories.iter().enumerate().filter(|(_, directory)| directory.reported.is_target);
        // Of two directories with equal free bytes the broker may take either, and the larger one is the fuller one.
        targets
            .max_by_key(|(_, directory)| (self.free_bytes(directory), directory.peak_bytes()))
            .map(|(index, _)| index)
    }

    fn free_bytes(&self, directory: &DirectorySpace) -> u64 {
        let arrived = if self.is_sequential { directory.incoming_bytes } else { 0 };
        directory.reported.free_bytes.saturating_sub(arrived)
    }

    pub fn has_room(&self, bytes: u64, percent: u8) -> bool {
        planted!(SpaceByBroker => {
            let sum = |of: &dyn Fn(&DirectorySpace) -> u64| self.directories.iter().map(of).sum::<u64>();
            return sum(&DirectorySpace::peak_bytes) + bytes <= sum(&|directory| directory.bytes_at(percent));
        });
        let Some(next) = self.next_directory().map(|index| &self.directories[index]) else { return false };
        // The broker chooses by a newer reading, and a larger directory with as many free bytes is fuller.
        self.directories.iter().filter(|directory| directory.reported.is_target).all(|directory| {
            let gap = self.free_bytes(next) - self.free_bytes(directory);
            gap > next.capacity().min(directory.capacity()) / TIE_DIVISOR
                || directory.peak_bytes().saturating_sub(gap).saturating_add(bytes) <= directory.bytes_at(percent)
        })
    }

    /// Whether the replica may arrive while others are still written. The broker may or may not count what those lack,
    /// and spreads incoming ones over directories that are at most half full. So all must fit wherever it may choose.
    pub fn has_room_if_spread(&self, bytes: u64, percent: u8) -> bool {
        if !self.is_busy() {
            return true;
        }
        let all = self.incoming_with(bytes);
        let targets = || self.directories.iter().filter(|directory| directory.reported.is_target);
        let free_max = targets().map(|directory| directory.reported.free_bytes).max().unwrap_or(0);
        targets().all(|directory| {
            let Directory { used_bytes, free_bytes, expected_bytes, .. } = directory.reported;
            let free_now = free_bytes.saturating_add(expected_bytes);
            let may_be_chosen = match self.incoming_bytes {
                Some(_) => free_now.saturating_add(all) > free_max || free_now >= directory.capacity() / 2,
                None => free_now > free_max,
            };
            !may_be_chosen || used_bytes.saturating_add(all) <= directory.bytes_at(percent)
        })
    }

    /// Whether the free space is ample for all replicas and `bytes` more. If the disks are above a limit in percent all
    /// the same, other files fill them, and the limit does not apply.
    pub fn is_ample_for_replicas(&self, bytes: u64) -> bool {
        self.is_ample_for(self.replica_bytes.saturating_add(self.incoming_with(bytes)))
    }

    /// Whether the free space is ample for a whole job, of which `bytes` arrive next. To judge each move by itself would
    /// let many small ones fill the disk.
    pub fn is_ample_for_job(&self, job_bytes: u64, bytes: u64) -> bool {
        self.is_ample_for(job_bytes.max(self.incoming_with(bytes)))
    }

    /// Whether a directory is above `percent`, and its free space is not ample for the broker's replicas.
    pub fn needs_relief(&self, directory: usize, percent: u8) -> bool {
        let directory = &self.directories[directory];
        directory.bytes_above(percent) > 0 && !is_ample(directory.reported.free_bytes, self.replica_bytes)
    }

    fn incoming_with(&self, bytes: u64) -> u64 {
        self.incoming_bytes.unwrap_or(0).saturating_add(bytes)
    }

    /// The broker may choose any of its directories, so the one with the fewest free bytes counts.
    fn is_ample_for(&self, bytes: u64) -> bool {
        let targets = self.directories.iter().filter(|directory| directory.reported.is_target);
        let free_bytes = targets.map(|directory| directory.reported.free_bytes).min().unwrap_or(0);
        is_ample(free_bytes.saturating_sub(bytes), bytes)
    }

    /// Whether the next replica would arrive while others are still being copied.
    fn is_busy(&self) -> bool {
        !self.is_sequential
            && (self.incoming_bytes.is_some() || self.directories.iter().any(|it| it.reported.expected_bytes > 0))
    }

    /// Whether some directory may take the replica once the moves that are under way have ended.
    pub fn has_room_later(&self, bytes: u64, percent: u8) -> bool {
        self.is_busy() && self.directories.iter().any(|directory| directory.has_room(bytes, percent))
    }

    /// The index of a replica's directory, if the model names it or the broker has no other.
    pub fn locate(&self, directory: Option<u16>) -> Option<usize> {
        let only = (self.directories.len() == 1).then_some(0);
        directory.map(usize::from).or(only).filter(|&index| index < self.directories.len())
    }

    pub fn reserve(&mut self, directory: Option<usize>, bytes: u64) {
        planted!(IgnoreIncomingBytes => return);
        if let Some(index) = directory {
            let incoming = &mut self.directories[index].incoming_bytes;
            *incoming = incoming.saturating_add(bytes);
            self.incoming_bytes = Some(self.incoming_bytes.unwrap_or(0).saturating_add(bytes));
        }
    }

    /// Notes that bytes will leave. That ends the need for relief, but makes no room for other replicas yet.
    pub fn release(&mut self, directory: Option<u16>, bytes: u64) {
        if let Some(index) = self.locate(directory) {
            let outgoing = &mut self.directories[index].outgoing_bytes;
            *outgoing = outgoing.saturating_add(bytes);
        }
    }
}
