//! Bugs planted in the broker on purpose. Some seeds must find each of them, or the simulation has a blind spot.
use std::fmt::Debug;

use storage::Mutant;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Bug {
    Storage(Mutant),
    HighWatermarkOverReceived,
}

pub const ALL: [Bug; 26] = [
    Bug::Storage(Mutant::AcknowledgeBeforeSync),
    Bug::Storage(Mutant::AcknowledgePastGroup),
    Bug::Storage(Mutant::AcknowledgeRelaxedBeforeWrite),
    Bug::Storage(Mutant::AnswerDuplicateEarly),
    Bug::Storage(Mutant::CheckpointBeforeDirectorySync),
    Bug::Storage(Mutant::CheckpointBeforeSegmentSync),
    Bug::Storage(Mutant::CutAcknowledgedGroup),
    Bug::Storage(Mutant::DirectWithoutSync),
    Bug::Storage(Mutant::ForgetProducersInRecovery),
    Bug::Storage(Mutant::ForgetTombstonesEarly),
    Bug::Storage(Mutant::HeaderAheadOfSync),
    Bug::Storage(Mutant::IgnoreCreateInReplay),
    Bug::Storage(Mutant::IgnoreDeleteInReplay),
    Bug::Storage(Mutant::IgnoreReplaceInReplay),
    Bug::Storage(Mutant::IgnoreTruncateInReplay),
    Bug::Storage(Mutant::NoDirectorySyncOnDirectPath),
    Bug::Storage(Mutant::PublishUnsyncedAfterRecovery),
    Bug::Storage(Mutant::RecycleAfterOneCheckpoint),
    Bug::Storage(Mutant::RecycleBeforeCheckpoint),
    Bug::Storage(Mutant::RemoveReplacedEarly),
    Bug::Storage(Mutant::ReplaceBeforeDirectorySync),
    Bug::Storage(Mutant::ReplayDiscardedGroup),
    Bug::Storage(Mutant::RetrySyncAfterError),
    Bug::Storage(Mutant::SwitchWithoutSync),
    Bug::Storage(Mutant::UseSnapshotBeyondEnd),
    Bug::HighWatermarkOverReceived,
];

impl Bug {
    pub fn name(self) -> String {
        match self {
            Bug::Storage(mutant) => format!("{mutant:?}"),
            Bug::HighWatermarkOverReceived => "HighWatermarkOverReceived".to_owned(),
        }
    }

    /// If the single-broker simulation cannot trigger this bug, returns the reason and the test file that finds it
    /// instead.
    pub fn out_of_reach(self) -> Option<(&'static str, &'static str)> {
        let (why, test) = match self {
            Bug::Storage(Mutant::IgnoreTruncateInReplay) => ("only followers truncate", "mutants.rs"),
            Bug::Storage(Mutant::UseSnapshotBeyondEnd) => {
                ("only a truncation leaves a snapshot beyond the end", "mutants.rs")
            }
            Bug::Storage(Mutant::RecycleAfterOneCheckpoint) => {
                ("the journal has free space, so a recycled file is not overwritten at once", "checkpoints.rs")
            }
            _ => return None,
        };
        Some((why, test))
    }

    pub fn by_name(name: &str) -> Option<Bug> {
        ALL.into_iter().find(|bug| bug.name() == name)
    }

    pub fn mutant(self) -> Option<Mutant> {
        match self {
            Bug::Storage(mutant) => Some(mutant),
            Bug::HighWatermarkOverReceived => None,
        }
    }
}

/// A bug that only a cluster can reveal.
#[derive(Clone, Copy, Debug)]
pub enum ClusterBug {
    Balancer(balancer::Mutant),
    Controller(controller::Mutant),
    Node(node::Mutant),
    Replication(replication::Mutant),
}

impl ClusterBug {
    pub fn all() -> impl Iterator<Item = Self> {
        let of_controller = controller::Mutant::ALL.iter().copied().map(Self::Controller);
        let of_node = node::Mutant::ALL.iter().copied().map(Self::Node);
        let of_balancer = balancer::Mutant::ALL.iter().copied().map(Self::Balancer);
        of_balancer
            .chain(of_controller)
            .chain(of_node)
            .chain(replication::Mutant::ALL.iter().copied().map(Self::Replication))
    }

    pub fn name(self) -> String {
        match self {
            Self::Balancer(mutant) => format!("{mutant:?}"),
            Self::Controller(mutant) => format!("{mutant:?}"),
            Self::Node(mutant) => format!("{mutant:?}"),
            Self::Replication(mutant) => format!("{mutant:?}"),
        }
    }

    /// Plants the bug in all simulated nodes of this thread, in place of any earlier one. A bug that two crates guard
    /// against has the same name in both.
    pub fn plant(bug: Option<Self>) {
        fn among<M: Copy + Debug>(mutants: &[M], bug: Option<ClusterBug>) -> Option<M> {
            let name = bug?.name();
            mutants.iter().copied().find(|mutant| format!("{mutant:?}") == name)
        }
        balancer::plant(among(balancer::Mutant::ALL, bug));
        controller::plant(among(controller::Mutant::ALL, bug));
        node::plant(among(node::Mutant::ALL, bug));
        replication::plant(among(replication::Mutant::ALL, bug));
    }
}
