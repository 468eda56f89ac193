//! Chooses the random faults of one incident, which the simulated administrator then repairs. They are always
//! survivable: at most one machine has a wrong clock and one node a faulty disk, and one controller keeps its disk.
use std::time::Duration;

use env::sim::SeededRng;

use super::hosts::{Hosts, Layout};

pub struct Incident {
    /// A node with a wrong clock, and how many milliseconds that clock is ahead.
    pub wrong_clock: Option<(i32, i64)>,
    pub disk_fault: Option<(i32, DiskFault)>,
    pub outage: Option<Outage>,
    /// Whether replicas begin to move between log directories just before the outage.
    pub moves_directories: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum DiskFault {
    Frozen,
    Full,
    Slow,
    /// One of several log directories, which does not have the metadata log.
    FrozenDirectory(&'static str),
    FailedDirectory(&'static str),
}

#[derive(Default)]
pub struct Outage {
    /// The nodes that stop, in the order in which they do.
    pub absences: Vec<NodeOutage>,
    /// The stopped nodes that come back at other addresses.
    pub moved: Vec<i32>,
    /// Whether the moved nodes take each other's addresses instead of new ones.
    pub swaps_addresses: bool,
    /// How much longer than usual all of these nodes stay down.
    pub extra_time: Duration,
    /// Whether a config is changed as soon as the first nodes are back.
    pub changes_config: bool,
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
const STOP_METHODS: [StopMethod; 3] = [StopMethod::Kill, StopMethod::PowerLoss, StopMethod::Sigterm];
pub const DAY_MS: i64 = 86_400_000;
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
        let mut incident = Self {
            wrong_clock: has_wrong_clock.then(|| (*chance.pick(&nodes), *chance.pick(&CLOCK_ERRORS_MS))),
            disk_fault: has_disk_fault.then(|| (*chance.pick(&nodes), *chance.pick(&faults))),
            outage: has_outage.then(|| Outage::random(hosts, chance)),
            moves_directories: false,
        };
        if !hosts.shape.is_plain() {
            incident.add_faults_of_shape(hosts, chance);
        }
        incident
    }

    fn add_faults_of_shape(&mut self, hosts: &Hosts, chance: &mut SeededRng) {
        let (broker, log_dirs) = (*chance.pick(&hosts.brokers()), hosts.shape.log_dirs());
        if chance.happens(if hosts.layout == Layout::Colocated { 0.25 } else { 0.05 }) {
            // The machine with the wrong clock is the only one that runs.
            let others = hosts.all().into_iter().filter(|node| !hosts.on_machine_of(broker).contains(node));
            let absences = others.map(|node| NodeOutage::restart(node, *chance.pick(&STOP_METHODS))).collect();
            let extra_time = Duration::from_millis(chance.in_range(8_000..16_000));
            self.outage = Some(Outage { absences, extra_time, ..Outage::default() });
            (self.wrong_clock, self.disk_fault) = (Some((broker, 30 * DAY_MS)), None);
        } else if log_dirs.len() > 1 && chance.happens(0.35) {
            let path = *chance.pick(&log_dirs[1..]);
            let fault = *chance.pick(&[DiskFault::FrozenDirectory(path), DiskFault::FailedDirectory(path)]);
            self.disk_fault = Some((broker, fault));
            self.outage.take_if(|_| chance.happens(0.5));
            if let DiskFault::FailedDirectory(_) = fault {
                self.outage.get_or_insert_default().include(broker, *chance.pick(&STOP_METHODS));
            }
        }
        self.moves_directories = log_dirs.len() > 1 && chance.happens(0.6);
        if let Some(outage) = &mut self.outage {
            outage.changes_config = chance.happens(0.3);
            if hosts.layout == Layout::Colocated {
                outage.share_machines(hosts);
            }
        }
    }
}

impl NodeOutage {
    /// A stop after which the node returns at once, with its own disk.
    pub fn restart(node: i32, stop: StopMethod) -> Self {
        let (pause_after_stop, starts_after) = (Duration::ZERO, Duration::ZERO);
        Self { node, stop, pause_after_stop, disk: ReturnDisk::Own, is_late: false, starts_after }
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
                stop: *chance.pick(&STOP_METHODS),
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
            let running = hosts.all().into_iter().filter(|node| !nodes.contains(node));
            absences.extend(running.map(|node| NodeOutage::restart(node, StopMethod::Sigterm)));
        }
        let mut outage = Self { absences, moved, swaps_addresses, ..Self::default() };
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

    /// Restarts this node too. No address changes then, since the quorum may no longer be running.
    fn include(&mut self, node: i32, stop: StopMethod) {
        if !self.absences.iter().any(|absence| absence.node == node) {
            self.absences.push(NodeOutage::restart(node, stop));
            self.moved.clear();
        }
    }

    /// Lets the nodes of one machine lose power at the same moment, and keep their common address.
    fn share_machines(&mut self, hosts: &Hosts) {
        self.moved.clear();
        let without_power = self.absences.iter().filter(|absence| absence.stop == StopMethod::PowerLoss);
        let without_power: Vec<i32> = without_power.flat_map(|absence| hosts.on_machine_of(absence.node)).collect();
        without_power.iter().for_each(|node| self.include(*node, StopMethod::PowerLoss));
        let mut others = std::mem::take(&mut self.absences);
        while !others.is_empty() {
            let mut next = others.remove(0);
            if without_power.contains(&next.node) {
                next.stop = StopMethod::PowerLoss;
                let neighbours = others.extract_if(.., |other| hosts.on_machine_of(next.node).contains(&other.node));
                self.absences.extend(neighbours.map(|it| NodeOutage {
                    stop: next.stop,
                    pause_after_stop: Duration::ZERO,
                    ..it
                }));
            }
            self.absences.push(next);
        }
    }

    pub fn disk_of(&self, node: i32) -> ReturnDisk {
        self.absences.iter().find(|absence| absence.node == node).map_or(ReturnDisk::Own, |absence| absence.disk)
    }
}
