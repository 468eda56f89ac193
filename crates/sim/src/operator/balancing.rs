//! Scenarios in which a cluster with slow disks and links grows, shrinks and heals itself while clients write. The
//! `move_monitor` checks each step of each move. Every scenario ends with these checks:
//!
//! 1. Once the faults are over, everything is replicated within a time limit, and no state entry or log is left over.
//! 2. After that nothing moves.
//! 3. No acknowledged record, offset or transaction is lost.
mod cluster_setup;
mod commands;
mod disk_scenarios;
mod final_checks;
mod growth_scenarios;
mod healing_scenarios;
mod interrupted_moves;
mod latency_scenarios;
mod moves_beside_incidents;
mod quorum_loss;
mod rolling_restarts;

use std::fmt;

use clap::ValueEnum;
use env::BoxFuture;
use env::sim::{SeededRng, Settings, World};

pub(super) use self::cluster_setup::{HEAL_AFTER, VOLUMES};
use self::interrupted_moves::Victim;
use super::hosts::Layout;
use super::{EventLog, Failure, Operator};
use crate::shape::{Controllers, Shape};

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, ValueEnum)]
pub enum Scenario {
    /// Three brokers become five, and then three again.
    GrowAndShrink,
    /// `ottla cluster balance` evens out a cluster that has grown without balancing.
    BalanceCommand,
    /// Explicitly assigned partitions stay when a broker joins, and move when theirs is drained.
    PinnedPartitions,
    /// The source of a move dies at one of its steps.
    SourceDies,
    /// The target of a move dies at one of its steps.
    TargetDies,
    /// The active controller dies at one of the steps of a move.
    ControllerDies,
    /// During a move, both replicas that stay die.
    FollowersDie,
    /// A topic is deleted while it moves.
    DeletedTopic,
    /// A drain is cancelled at one of the steps of a move.
    CancelledDrain,
    /// A broker returns shortly before healing would begin.
    EarlyReturn,
    /// A broker returns shortly after healing has begun.
    LateReturn,
    /// A broker that was healed returns while another one is down.
    StrayLogs,
    /// A broker with a rack dies for good.
    LostBroker,
    /// A whole rack is down.
    RackDown,
    /// Two of five brokers are down.
    LargeOutage,
    /// A broker cannot send to the controllers, but still fetches.
    OneWaySplit,
    /// The clocks jump while brokers are away.
    WrongClock,
    /// A broker returns with an empty disk.
    ReplacedDisk,
    /// One of a broker's two log directories fails.
    OfflineDirectory,
    /// A broker is drained onto nearly full disks of unequal sizes.
    UnequalDisks,
    /// A log directory passes 85 %.
    FullDisk,
    /// One disk stalls during moves.
    DiskStalls,
    /// All disks stall during moves.
    AllDisksStall,
    /// Two scripts restart brokers at the same time, and the controller fails over.
    RollingRestarts,
    /// Two of three voters are lost, and the third lacks the end of the metadata log.
    LostQuorum,
    /// A partition that is large and busy moves between slow disks.
    HugePartition,
    /// A partition moves while the latency of producers is measured.
    SteadyProducers,
    /// A partition moves under Kafka's replication throttles.
    Throttle,
}

impl Scenario {
    pub fn world_settings(self, seed: u64) -> Settings {
        let settings = crate::cluster::scenario::world_settings(seed);
        if !matches!(self, Self::SteadyProducers | Self::Throttle) {
            return settings;
        }
        // Random delays of up to 20 ms would decide the p99, with or without a move.
        Settings { hiccup_probability: 0.0, network_hiccup_probability: 0.0, slow_sync_probability: 0.0, ..settings }
    }

    /// Reduces a shape to what this scenario does not determine itself.
    fn restrict(self, shape: Shape) -> Shape {
        match self {
            // Their bounds on times and rates are those of one disk and equal fetchers.
            Self::HugePartition | Self::SteadyProducers | Self::Throttle => Shape::PLAIN,
            // It has volumes of its own, and one stays offline to the end.
            Self::OfflineDirectory => Shape { log_dir_count: 1, has_racks: false, ..shape },
            // Healing depends on racks, so the scenarios that want some assign them.
            _ => Shape { has_racks: false, ..shape },
        }
    }

    fn layout(self, shape: Shape, chance: &mut SeededRng) -> Layout {
        match self {
            // On combined nodes the quorum would not survive the faults of these scenarios, or would share them.
            Self::AllDisksStall
            | Self::FollowersDie
            | Self::LargeOutage
            | Self::LostQuorum
            | Self::OneWaySplit
            | Self::RollingRestarts
            | Self::StrayLogs => Layout::Separate,
            // These look into the active controller, which they can only reach through a broker.
            Self::HugePartition | Self::SteadyProducers | Self::Throttle => Layout::Combined,
            _ => match shape.controllers {
                Some(Controllers::Colocated) => Layout::Colocated,
                Some(Controllers::Combined) => Layout::Combined,
                Some(Controllers::Separate) => Layout::Separate,
                None => *chance.pick(&[Layout::Combined, Layout::Combined, Layout::Combined, Layout::Separate]),
            },
        }
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.to_possible_value().expect("no scenario is hidden").get_name())
    }
}

/// Runs one seed of a scenario, and writes what happens into `event_log`.
pub fn run(
    world: World,
    scenario: Scenario,
    seed: u64,
    shape: Shape,
    event_log: EventLog,
) -> BoxFuture<Result<(), Failure>> {
    let mut chance = SeededRng::new(seed ^ 0x5eed_0006 ^ (scenario as u64) << 40);
    let shape = scenario.restrict(shape);
    let layout = scenario.layout(shape, &mut chance);
    Box::pin(async move {
        let mut operator = Operator::new(world, layout, shape, chance, event_log);
        let monitor = operator.hosts.monitor.clone();
        monitor.guard(operator.run_scenario(scenario, seed)).await
    })
}

impl Operator {
    async fn run_scenario(&mut self, scenario: Scenario, seed: u64) -> Result<(), Failure> {
        match scenario {
            Scenario::GrowAndShrink => self.grow_and_shrink().await,
            Scenario::BalanceCommand => self.balance_by_command().await,
            Scenario::PinnedPartitions => self.keep_pinned_partitions().await,
            Scenario::SourceDies => self.interrupt_move(Victim::Source, seed).await,
            Scenario::TargetDies => self.interrupt_move(Victim::Target, seed).await,
            Scenario::ControllerDies => self.interrupt_move(Victim::Controller, seed).await,
            Scenario::FollowersDie => self.kill_followers_of_move().await,
            Scenario::DeletedTopic => self.delete_moving_topic(seed).await,
            Scenario::CancelledDrain => self.cancel_drain_in_move(seed).await,
            Scenario::EarlyReturn => self.return_early().await,
            Scenario::LateReturn => self.return_late().await,
            Scenario::StrayLogs => self.return_to_degraded_cluster().await,
            Scenario::LostBroker => self.lose_broker().await,
            Scenario::RackDown => self.lose_rack().await,
            Scenario::LargeOutage => self.lose_two_of_five().await,
            Scenario::OneWaySplit => self.split_one_way().await,
            Scenario::WrongClock => self.jump_clocks(seed).await,
            Scenario::ReplacedDisk => self.replace_disk().await,
            Scenario::OfflineDirectory => self.lose_directory().await,
            Scenario::UnequalDisks => self.drain_onto_unequal_disks().await,
            Scenario::FullDisk => self.relieve_disk().await,
            Scenario::DiskStalls => self.stall_one_disk().await,
            Scenario::AllDisksStall => self.stall_all_disks().await,
            Scenario::RollingRestarts => self.restart_by_two_scripts().await,
            Scenario::LostQuorum => self.lose_quorum().await,
            Scenario::HugePartition => self.move_huge_partition().await,
            Scenario::SteadyProducers => self.move_beside_producers().await,
            Scenario::Throttle => self.move_under_throttle(seed).await,
        }?;
        self.until_settled().await?;
        self.check_at_rest().await?;
        self.check_data().await
    }
}
