//! Chooses the random faults of one incident, which the simulated administrator then repairs. They are always
//! survivable: at most one node has a wrong clock and one a faulty disk, and one controller keeps its disk.
use std::time::Duration;

use env::sim::SeededRng;

use super::hosts::Hosts;

pub struct Incident {
    /// A node with a wrong clock, and how many milliseconds that clock is ahead.
    pub wrong_clock: Option<(i32, i64)>,
    pub disk_fault: Option<(i32, DiskFault)>,
    pub outage: Option<Outage>,
}

#[derive(Clone, Copy, Debug)]
pub enum DiskFault {
    Frozen,
    Full,
    Slow,
}

pub struct Outage {
    /// The nodes that stop, in the order in which they do.
    pub absences: Vec<NodeOutage>,
    /// The stopped nodes that come back at other addresses.
    pub moved: Vec<i32>,
    /// Whether the moved nodes take each other's addresses instead of new ones.
    pub swaps_addresses: bool,
}

pub struct NodeOutage {
    pub node: i32,
    pub stop: StopMethod,
    pub pause_after_stop: Duration,
    pub disk: ReturnDisk,
    /// Whether the node returns only after the other nodes have stopped waiting for it. The replacement of a node is
    /// simulated as a late return with an empty disk.
    pub is_late: bool,
    /// The delay of this node's start. The nodes that return in time are started as one group, the late ones as
    /// another.
    pub starts_after: Duration,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum StopMethod {
    Kill,
    PowerLoss,
    Sigterm,
}

/// The disk with which a node comes back.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ReturnDisk {
    Copy(Backup),
    Empty,
    Own,
}

/// When the backup of a disk is taken.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Backup {
    /// The backup was taken during an earlier incident.
    Earlier,
    Running,
    Stopped,
}

/// Nodes that return together start within these times, which are below the timeouts of 10 s for controllers and 15 s
/// for replicas.
const VOTERS_START_WITHIN_MS: u64 = 8_000;
const BROKERS_START_WITHIN_MS: u64 = 13_000;
const DAY_MS: i64 = 86_400_000;
const CLOCK_ERRORS_MS: [i64; 7] = [5_000, -5_000, 40_000, 2 * DAY_MS, 30 * DAY_MS, 30 * DAY_MS, -30 * DAY_MS];

impl Incident {
    pub fn random(hosts: &Hosts, chance: &mut SeededRng) -> Self {
        let nodes = hosts.all();
        let (has_wrong_clock, has_disk_fault, has_outage) = match chance.index(10) {
            0 => (true, false, false),
            1 => (false, true, false),
            _ => (chance.happens(0.2), chance.happens(0.15), true),
        };
        let faults = [DiskFault::Frozen, DiskFault::Full, DiskFault::Slow];
        Self {
            wrong_clock: has_wrong_clock.then(|| (*chance.pick(&nodes), *chance.pick(&CLOCK_ERRORS_MS))),
            disk_fault: has_disk_fault.then(|| (*chance.pick(&nodes), *chance.pick(&faults))),
            outage: has_outage.then(|| Outage::random(hosts, chance)),
        }
    }
}

impl Outage {
    fn random(hosts: &Hosts, chance: &mut SeededRng) -> Self {
        let mut nodes = hosts.all();
        for last in (1..nodes.len()).rev() {
            nodes.swap(last, chance.index(last + 1));
        }
        if chance.happens(0.4) {
            nodes.truncate(1 + chance.index(nodes.len() - 1));
        }
        let voters = hosts.voters();
        let (is_sudden, is_staggered) = (chance.happens(0.3), chance.happens(0.7));
        let mut absences = Vec::new();
        for &node in &nodes {
            let backup = *chance.pick(&[Backup::Running, Backup::Running, Backup::Stopped]);
            let backup = if hosts.has_backup(node) && chance.happens(0.5) { Backup::Earlier } else { backup };
            let pause_max_ms = if is_sudden { 1 } else { *chance.pick(&[300, 3_000, 3_000, 12_000]) };
            let start_max_ms = match (is_staggered, voters.contains(&node)) {
                (false, _) => 100,
                (true, true) => VOTERS_START_WITHIN_MS,
                (true, false) => BROKERS_START_WITHIN_MS,
            };
            absences.push(NodeOutage {
                node,
                stop: *chance.pick(&[StopMethod::Kill, StopMethod::PowerLoss, StopMethod::Sigterm]),
                pause_after_stop: Duration::from_millis(chance.in_range(0..pause_max_ms)),
                disk: match chance.index(20) {
                    0..12 => ReturnDisk::Own,
                    12..15 => ReturnDisk::Empty,
                    _ => ReturnDisk::Copy(backup),
                },
                is_late: chance.happens(0.2),
                starts_after: Duration::from_millis(chance.in_range(0..start_max_ms)),
            });
        }
        let moved = match chance.index(10) {
            0 => nodes.clone(),
            1 => nodes[..=chance.index(nodes.len())].to_vec(),
            _ => Vec::new(),
        };
        let swaps_addresses = moved.len() > 1 && chance.happens(0.4);
        // Without a running quorum, new controller addresses spread only through configuration files, so all nodes must
        // restart.
        let running_voters = voters.iter().filter(|voter| !nodes.contains(voter)).count();
        if running_voters < 2 && moved.iter().any(|node| voters.contains(node)) {
            absences.extend(hosts.all().into_iter().filter(|node| !nodes.contains(node)).map(|node| NodeOutage {
                node,
                stop: StopMethod::Sigterm,
                pause_after_stop: Duration::ZERO,
                disk: ReturnDisk::Own,
                is_late: false,
                starts_after: Duration::ZERO,
            }));
        }
        let mut outage = Self { absences, moved, swaps_addresses };
        outage.keep_one_controller(&voters, chance);
        outage
    }

    /// Ensures that one controller returns in time with its original disk, unless two controllers keep their disks
    /// anyway.
    fn keep_one_controller(&mut self, voters: &[i32], chance: &mut SeededRng) {
        let intact: Vec<i32> = voters.iter().copied().filter(|voter| self.disk_of(*voter) == ReturnDisk::Own).collect();
        if intact.len() < 2 {
            let kept = *intact.first().unwrap_or(chance.pick(voters));
            for absence in self.absences.iter_mut().filter(|absence| absence.node == kept) {
                (absence.disk, absence.is_late) = (ReturnDisk::Own, false);
            }
        }
    }

    pub fn disk_of(&self, node: i32) -> ReturnDisk {
        self.absences.iter().find(|absence| absence.node == node).map_or(ReturnDisk::Own, |absence| absence.disk)
    }
}
