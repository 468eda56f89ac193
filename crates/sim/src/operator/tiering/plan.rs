//! The classes of faults of the simulation of tiered storage, and which of them a seed has.
use std::fmt;

use clap::ValueEnum;
use env::sim::SeededRng;

#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Fault {
    /// One node or all of them are killed, or lose power.
    Crash,
    /// All disks are lost, and `ottla cluster restore` follows.
    Restore,
    /// A broker returns with an empty disk or an old copy, and becomes the leader.
    ReplacedDisk,
    /// All disks return from yesterday, and the operator claims the bucket.
    Rollback,
    /// A leader's machine is cut off from the other nodes.
    Partition,
    /// The store hangs or refuses for longer than tombstones stay. It also hangs during some crashes, moves and new disks.
    StoreOutage,
    /// Replicas move to a new broker, and between log directories.
    Move,
    /// Tiered storage is switched off and on for a topic.
    SwitchOff,
    /// A copy of all disks starts beside the cluster.
    CopiedCluster,
    /// A topic is deleted, and created again.
    DeletedTopic,
    /// The clock of one machine is wrong.
    WrongClock,
    /// A second cluster is restored with `--read-only`.
    ReadOnlyRestore,
    /// The store loses an object whose records are still local.
    LostObject,
    /// All disks return from yesterday while the store is down, and the operator resolves the conflicts.
    Conflict,
    /// A leader is cut off while the store delays its requests, and they proceed after another broker has replaced it.
    Zombie,
    /// The store loses or damages about half of its responses, so that the outcomes of writes stay unknown.
    LostResponses,
    /// The only replica of the schema registry's topic is down. This needs `--tables`.
    RegistryOutage,
    /// Requests to the store fail, stall, land late or return damaged bytes. This accompanies the incidents.
    StoreErrors,
}

/// The faults that the command line has chosen.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    incident_count: usize,
    /// Each of these sets has one bit for each fault.
    only: u32,
    without: u32,
    pub(super) has_tables: bool,
}

impl Plan {
    /// An empty `only` stands for all faults.
    pub fn new(incident_count: usize, only: &[Fault], without: &[Fault]) -> Self {
        let bits = |faults: &[Fault]| faults.iter().fold(0, |bits, fault| bits | fault.bit());
        Self { incident_count, only: bits(only), without: bits(without), has_tables: false }
    }

    pub fn with_tables(self, has_tables: bool) -> Self {
        Self { has_tables, ..self }
    }

    fn draws(self, fault: Fault) -> bool {
        let is_usual = match fault {
            // A table tells two histories of a log apart by their leader epochs, which a rollback of all disks uses again.
            Fault::Conflict | Fault::Rollback => !self.has_tables,
            Fault::RegistryOutage => self.has_tables,
            _ => true,
        };
        self.only == 0 && is_usual || self.only & fault.bit() != 0
    }

    pub(super) fn allows(self, fault: Fault) -> bool {
        self.draws(fault) && self.without & fault.bit() == 0
    }

    /// Consecutive seeds begin with each incident in turn. The list includes those that are switched off, so that the
    /// others stay the same.
    pub(super) fn incidents(self, seed: u64) -> Vec<Fault> {
        let mut drawn = Fault::value_variants().to_vec();
        drawn.retain(|fault| self.draws(*fault) && *fault != Fault::StoreErrors);
        if drawn.is_empty() {
            drawn.push(Fault::StoreErrors);
        }
        let (first, mut chance) =
            (drawn[seed.wrapping_sub(1) as usize % drawn.len()], SeededRng::new(seed ^ 0x5eed_0009));
        (0..self.incident_count).map(|index| if index == 0 { first } else { *chance.pick(&drawn) }).collect()
    }
}

/// Writes the options that give this plan.
impl fmt::Display for Plan {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "--incidents {}", self.incident_count)?;
        formatter.write_str(if self.has_tables { " --tables" } else { "" })?;
        for (option, bits) in [("only", self.only), ("without", self.without)].into_iter().filter(|it| it.1 != 0) {
            let faults = Fault::value_variants().iter().filter(|fault| bits & fault.bit() != 0);
            write!(formatter, " --{option} {}", faults.map(Fault::to_string).collect::<Vec<_>>().join(","))?;
        }
        Ok(())
    }
}

impl Fault {
    fn bit(self) -> u32 {
        1 << self as u32
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.to_possible_value().expect("no fault is hidden").get_name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn switching_a_fault_off_keeps_the_other_incidents() {
        let (all, fewer) = (Plan::new(3, &[], &[]), Plan::new(3, &[], &[Fault::Crash, Fault::StoreErrors]));
        assert_eq!(all.incidents(1), fewer.incidents(1));
        assert!(all.allows(Fault::Crash) && !fewer.allows(Fault::Crash) && fewer.allows(Fault::Restore));
        assert_eq!(fewer.to_string(), "--incidents 3 --without crash,store-errors");
        assert_eq!(Plan::new(2, &[Fault::Restore, Fault::StoreErrors], &[]).incidents(7), [Fault::Restore; 2]);
    }
}
