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
            Bug::Storage(Mutant::IgnoreTruncateInReplay) => ("only followers truncate", "mutation_testing.rs"),
            Bug::Storage(Mutant::UseSnapshotBeyondEnd) => {
                ("only a truncation leaves a snapshot beyond the end", "mutation_testing.rs")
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

/// The other bugs of the coordinators are planted with `--group-bug`.
const OF_COORDINATOR: [coordinator::Mutant; 2] =
    [coordinator::Mutant::KeepOffsetsOverRestore, coordinator::Mutant::ServeHeldGroups];

/// A bug that only a cluster can reveal.
#[derive(Clone, Copy, Debug)]
pub enum ClusterBug {
    Balancer(balancer::Mutant),
    BrokerServices(broker_services::Mutant),
    ClusterBucket(cluster_bucket::Mutant),
    Controller(controller::Mutant),
    Coordinator(coordinator::Mutant),
    Link(link::Mutant),
    Node(node::Mutant),
    Registry(registry::Mutant),
    Replication(replication::Mutant),
    TableWriter(table_writer::planted_bugs::Mutant),
    Tier(tier::planted_bugs::Mutant),
}

impl ClusterBug {
    pub fn all() -> impl Iterator<Item = Self> {
        let of_controller = controller::Mutant::ALL.iter().copied().map(Self::Controller);
        let of_node = node::Mutant::ALL.iter().copied().map(Self::Node);
        let of_balancer = balancer::Mutant::ALL.iter().copied().map(Self::Balancer);
        of_balancer
            .chain(broker_services::Mutant::ALL.iter().copied().map(Self::BrokerServices))
            .chain(of_controller)
            .chain(OF_COORDINATOR.map(Self::Coordinator))
            .chain(link::Mutant::ALL.iter().copied().map(Self::Link))
            .chain(of_node)
            .chain(cluster_bucket::Mutant::ALL.iter().copied().map(Self::ClusterBucket))
            .chain(registry::Mutant::ALL.iter().copied().map(Self::Registry))
            .chain(replication::Mutant::ALL.iter().copied().map(Self::Replication))
            .chain(table_writer::planted_bugs::Mutant::ALL.iter().copied().map(Self::TableWriter))
            .chain(tier::planted_bugs::Mutant::ALL.iter().copied().map(Self::Tier))
    }

    pub fn name(self) -> String {
        match self {
            Self::Balancer(mutant) => format!("{mutant:?}"),
            Self::BrokerServices(mutant) => format!("{mutant:?}"),
            Self::ClusterBucket(mutant) => format!("{mutant:?}"),
            Self::Controller(mutant) => format!("{mutant:?}"),
            Self::Coordinator(mutant) => format!("{mutant:?}"),
            Self::Link(mutant) => format!("{mutant:?}"),
            Self::Node(mutant) => format!("{mutant:?}"),
            Self::Registry(mutant) => format!("{mutant:?}"),
            Self::Replication(mutant) => format!("{mutant:?}"),
            Self::TableWriter(mutant) => format!("{mutant:?}"),
            Self::Tier(mutant) => format!("{mutant:?}"),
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
        broker_services::plant(among(broker_services::Mutant::ALL, bug));
        cluster_bucket::plant(among(cluster_bucket::Mutant::ALL, bug));
        controller::plant(among(controller::Mutant::ALL, bug));
        coordinator::plant(among(&OF_COORDINATOR, bug));
        link::plant(among(link::Mutant::ALL, bug));
        node::plant(among(node::Mutant::ALL, bug));
        registry::plant(among(registry::Mutant::ALL, bug));
        replication::plant(among(replication::Mutant::ALL, bug));
        table_writer::planted_bugs::plant(among(table_writer::planted_bugs::Mutant::ALL, bug));
        tier::planted_bugs::plant(among(tier::planted_bugs::Mutant::ALL, bug));
    }
}
