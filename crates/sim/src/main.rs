//! The simulator's command line: runs many seeds on all cores, one seed with its trace, or the planted bugs. A failing
//! seed is printed with the command that repeats it.
mod seed_runner;

use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Args, CommandFactory, Parser, Subcommand, ValueEnum};
use coordinator::Mutant;
use sim::operator::balancing::Scenario;
use sim::operator::tiering::{self, Fault};
use sim::operator::{Incidents, ScriptedIncident, features, links, mistakes};
use sim::planted_bugs::{self, Bug, ClusterBug};
use sim::shape::Shape;
use sim::single_broker::Plan;

use self::seed_runner::cluster_seeds;
use self::seed_runner::maintenance_seeds::{self, Mode};

/// Simulations allocate heavily, and this allocator is faster than the system's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(about = "Deterministic simulation of Ottla", arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// How many batches each single-broker seed must get acknowledged.
    #[arg(long, global = true, default_value_t = 20_000)]
    acknowledged: u64,
}

#[derive(Subcommand)]
enum Command {
    /// Runs many seeds of a single broker on all cores.
    Seeds {
        #[arg(long, default_value_t = 200)]
        count: u64,
        #[arg(long, default_value_t = 1)]
        from: u64,
        #[arg(long, value_parser = parse_bug)]
        bug: Option<Bug>,
        /// Saves the progress in this file, and resumes from it after an interruption.
        #[arg(long)]
        progress: Option<PathBuf>,
    },
    /// Runs one seed of a single broker.
    Seed {
        seed: u64,
        /// Prints every event.
        #[arg(long)]
        trace: bool,
        /// Prints what the broker logs.
        #[arg(long)]
        log: bool,
        #[arg(long, value_parser = parse_bug)]
        bug: Option<Bug>,
    },
    /// Runs many seeds of a whole cluster.
    Clusters {
        #[arg(long, default_value_t = 100)]
        count: u64,
        #[arg(long, default_value_t = 1)]
        from: u64,
        #[command(flatten)]
        options: cluster_seeds::Options,
    },
    /// Runs one seed of a whole cluster, for example to reproduce a failure.
    Cluster {
        seed: u64,
        /// Prints every event.
        #[arg(long)]
        trace: bool,
        /// Prints what the brokers log.
        #[arg(long)]
        log: bool,
        #[command(flatten)]
        options: cluster_seeds::Options,
    },
    /// Runs many seeds of a cluster in which a simulated administrator stops nodes, swaps their disks and moves them.
    Operators {
        #[arg(long, default_value_t = 100)]
        count: u64,
        #[arg(long, default_value_t = 1)]
        from: u64,
        #[arg(long, value_parser = parse_cluster_bug)]
        bug: Option<ClusterBug>,
        #[command(flatten)]
        incidents: IncidentOptions,
        #[command(flatten)]
        shape: ShapeOption,
    },
    /// Runs one seed of a cluster with a simulated administrator, and prints what the administrator did.
    Operator {
        seed: u64,
        /// Prints every event.
        #[arg(long)]
        trace: bool,
        /// Prints what the nodes log.
        #[arg(long)]
        log: bool,
        #[arg(long, value_parser = parse_cluster_bug)]
        bug: Option<ClusterBug>,
        #[command(flatten)]
        incidents: IncidentOptions,
        #[command(flatten)]
        shape: ShapeOption,
    },
    /// Runs many seeds of each scenario in which a cluster grows, shrinks or heals itself.
    Balancing {
        #[arg(long, default_value_t = 4)]
        count: u64,
        #[arg(long, default_value_t = 1)]
        from: u64,
        /// Runs only these scenarios, which are separated by commas.
        #[arg(long, value_delimiter = ',')]
        scenario: Vec<Scenario>,
        #[arg(long, value_parser = parse_cluster_bug)]
        bug: Option<ClusterBug>,
        #[command(flatten)]
        shape: ShapeOption,
    },
    /// Runs one seed of such a scenario, and prints its faults, commands and moves.
    BalancingSeed {
        seed: u64,
        #[arg(long)]
        scenario: Scenario,
        /// Prints every event.
        #[arg(long)]
        trace: bool,
        /// Prints what the nodes log.
        #[arg(long)]
        log: bool,
        #[arg(long, value_parser = parse_cluster_bug)]
        bug: Option<ClusterBug>,
        #[command(flatten)]
        shape: ShapeOption,
    },
    /// Runs many seeds of a cluster with tiered storage, a faulty object store and an administrator.
    Tiering {
        #[arg(long, default_value_t = 32)]
        count: u64,
        #[arg(long, default_value_t = 1)]
        from: u64,
        #[command(flatten)]
        options: TieringOptions,
    },
    /// Runs one seed of such a cluster, and prints its faults and commands.
    TieringSeed {
        seed: u64,
        /// Prints every event.
        #[arg(long)]
        trace: bool,
        /// Prints what the nodes log, and the errors that the clients get.
        #[arg(long)]
        log: bool,
        #[command(flatten)]
        options: TieringOptions,
    },
    /// Runs many seeds of a cluster whose administrator deletes records by mistake, and restores them from the bucket.
    Mistakes {
        #[arg(long, default_value_t = 32)]
        count: u64,
        #[arg(long, default_value_t = 1)]
        from: u64,
        #[command(flatten)]
        options: MistakeOptions,
    },
    /// Runs one seed of such a cluster, and prints its faults and commands.
    MistakesSeed {
        seed: u64,
        /// Prints every event.
        #[arg(long)]
        trace: bool,
        /// Prints what the nodes log, and the errors that the clients get.
        #[arg(long)]
        log: bool,
        #[command(flatten)]
        options: MistakeOptions,
    },
    /// Runs many seeds of a cluster in which each seed switches on a subset of all features.
    Features {
        #[arg(long, default_value_t = 16)]
        count: u64,
        #[arg(long, default_value_t = 1)]
        from: u64,
        #[command(flatten)]
        options: FeatureOptions,
    },
    /// Runs one seed of such a cluster, and prints its features, faults and commands.
    FeaturesSeed {
        seed: u64,
        /// Prints every event.
        #[arg(long)]
        trace: bool,
        /// Prints what the nodes log, and the errors that the clients get.
        #[arg(long)]
        log: bool,
        #[command(flatten)]
        options: FeatureOptions,
    },
    /// Runs many seeds of two clusters with a link, whose administrator runs drills and changes sides.
    Links {
        #[arg(long, default_value_t = 16)]
        count: u64,
        #[arg(long, default_value_t = 1)]
        from: u64,
        #[command(flatten)]
        options: LinkOptions,
    },
    /// Runs one seed of two such clusters, and prints its features, faults and commands.
    LinksSeed {
        seed: u64,
        /// Prints every event.
        #[arg(long)]
        trace: bool,
        /// Prints what the nodes log, and the errors that the clients get.
        #[arg(long)]
        log: bool,
        #[command(flatten)]
        options: LinkOptions,
    },
    /// Plants each bug in turn and counts the seeds that find it.
    Bugs {
        #[arg(long, default_value_t = 10)]
        count: u64,
        #[arg(long, default_value_t = 1)]
        from: u64,
    },
}

#[derive(Args, Clone, Copy)]
struct IncidentOptions {
    /// Adds a fourth broker, and lets replicas move and heal during the faults.
    #[arg(long)]
    moves: bool,
    /// Runs this incident instead of random ones. It decides where the controllers run, whatever the shape says.
    #[arg(long, conflicts_with = "moves")]
    incident: Option<ScriptedIncident>,
    /// Adds clients of the schema registry.
    #[arg(long)]
    registry: bool,
}

impl IncidentOptions {
    fn incidents(self) -> Incidents {
        let random = if self.moves { Incidents::RandomWithMoves } else { Incidents::Random };
        self.incident.map_or(random, Incidents::Scripted)
    }
}

#[derive(Args)]
struct TieringOptions {
    /// How many incidents each seed has. Fewer end the same run earlier, unless a copied cluster or a zombie is among
    /// the others.
    #[arg(long, default_value_t = 3)]
    incidents: usize,
    /// Draws only these faults, which are separated by commas.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Fault>,
    /// Skips these faults, and keeps the seed's other incidents.
    #[arg(long, value_delimiter = ',', hide_possible_values = true)]
    without: Vec<Fault>,
    /// Makes two topics Iceberg tables, and checks those. Only `--only` then draws `rollback` and `conflict`.
    #[arg(long)]
    tables: bool,
    #[arg(long, value_parser = parse_cluster_bug)]
    bug: Option<ClusterBug>,
    #[command(flatten)]
    shape: ShapeOption,
}

impl TieringOptions {
    fn mode(&self) -> Mode {
        Mode::Tiering(
            tiering::Plan::new(self.incidents, &self.only, &self.without).with_tables(self.tables),
            self.shape,
        )
    }
}

#[derive(Args)]
struct MistakeOptions {
    #[command(flatten)]
    plan: mistakes::Options,
    #[arg(long, value_parser = parse_cluster_bug)]
    bug: Option<ClusterBug>,
    #[command(flatten)]
    shape: ShapeOption,
}

impl MistakeOptions {
    fn mode(&self) -> Mode {
        Mode::Mistakes(self.plan.clone(), self.shape)
    }
}

#[derive(Args)]
struct FeatureOptions {
    #[command(flatten)]
    features: features::Options,
    #[arg(long, value_parser = parse_cluster_bug)]
    bug: Option<ClusterBug>,
    #[command(flatten)]
    shape: ShapeOption,
}

impl FeatureOptions {
    /// Ends the process if the faults exclude each other, which does not depend on the seed.
    fn mode(&self) -> Mode {
        if let Err(why) = self.features.plan(0) {
            Arguments::command().error(ErrorKind::ArgumentConflict, why).exit();
        }
        Mode::Features(self.features.clone(), self.shape)
    }
}

#[derive(Args)]
struct LinkOptions {
    #[command(flatten)]
    plan: links::Options,
    #[arg(long, value_parser = parse_cluster_bug)]
    bug: Option<ClusterBug>,
    #[command(flatten)]
    shape: ShapeOption,
}

impl LinkOptions {
    fn mode(&self) -> Mode {
        Mode::Links(self.plan.clone(), self.shape)
    }
}

#[derive(Args, Clone, Copy)]
struct ShapeOption {
    /// Forces the shape of the cluster, which each seed otherwise draws.
    ///
    /// The words are separated by commas. The controllers are `combined` with brokers, `separate`, or `colocated` as
    /// processes of their own on the brokers' machines. Brokers have `1-dir`, `2-dirs` or `3-dirs`, and may have `racks`.
    /// With `mixed-configs` the nodes' files differ. `plain` has none of this, and none of the faults that shapes add.
    #[arg(long)]
    shape: Option<Shape>,
}

impl ShapeOption {
    fn of_seed(self, seed: u64) -> Shape {
        self.shape.unwrap_or_else(|| Shape::of_seed(seed))
    }
}

fn parse_bug(name: &str) -> Result<Bug, String> {
    let names = || planted_bugs::ALL.map(Bug::name).join(", ");
    Bug::by_name(name).ok_or_else(|| format!("the bugs are {}", names()))
}

fn parse_cluster_bug(name: &str) -> Result<ClusterBug, String> {
    let names = || ClusterBug::all().map(ClusterBug::name).collect::<Vec<_>>().join(", ");
    ClusterBug::all().find(|bug| bug.name() == name).ok_or_else(|| format!("the bugs of clusters are {}", names()))
}

fn parse_group_bug(name: &str) -> Result<Mutant, String> {
    let bugs = || Mutant::OF_SHARE_GROUPS.into_iter().chain(Mutant::OF_STREAMS_GROUPS);
    let names = || bugs().map(|bug| format!("{bug:?}")).collect::<Vec<_>>().join(", ");
    bugs().find(|bug| format!("{bug:?}") == name).ok_or_else(|| format!("the bugs of groups are {}", names()))
}

fn main() {
    let Arguments { command, acknowledged } = Arguments::parse_from(env::process::arguments());
    let passed = match command {
        Command::Seeds { count, from, bug, progress } => {
            seed_runner::seeds(from..from + count, acknowledged, bug, progress.as_deref())
        }
        Command::Seed { seed, trace, log, bug } => {
            seed_runner::one(Plan { seed, acknowledged_min: acknowledged, bug }, trace, log)
        }
        Command::Clusters { count, from, options } => cluster_seeds::many(from..from + count, &options),
        Command::Cluster { seed, trace, log, options } => cluster_seeds::one(seed, &options, trace, log),
        Command::Operators { count, from, bug, incidents, shape } => maintenance_seeds::many(
            from..from + count,
            &[Mode::Incidents { incidents: incidents.incidents(), registry: incidents.registry, shape }],
            bug,
        ),
        Command::Operator { seed, trace, log, bug, incidents, shape } => {
            let mode = Mode::Incidents { incidents: incidents.incidents(), registry: incidents.registry, shape };
            maintenance_seeds::one(maintenance_seeds::Plan { mode, seed, bug }, trace, log)
        }
        Command::Balancing { count, from, scenario, bug, shape } => {
            let scenarios = if scenario.is_empty() { Scenario::value_variants() } else { &scenario };
            let modes: Vec<Mode> = scenarios.iter().map(|&scenario| Mode::Balancing(scenario, shape)).collect();
            maintenance_seeds::many(from..from + count, &modes, bug)
        }
        Command::BalancingSeed { seed, scenario, trace, log, bug, shape } => maintenance_seeds::one(
            maintenance_seeds::Plan { mode: Mode::Balancing(scenario, shape), seed, bug },
            trace,
            log,
        ),
        Command::Tiering { count, from, options } => {
            maintenance_seeds::many(from..from + count, &[options.mode()], options.bug)
        }
        Command::TieringSeed { seed, trace, log, options } => {
            maintenance_seeds::one(maintenance_seeds::Plan { mode: options.mode(), seed, bug: options.bug }, trace, log)
        }
        Command::Mistakes { count, from, options } => {
            maintenance_seeds::many(from..from + count, &[options.mode()], options.bug)
        }
        Command::MistakesSeed { seed, trace, log, options } => {
            maintenance_seeds::one(maintenance_seeds::Plan { mode: options.mode(), seed, bug: options.bug }, trace, log)
        }
        Command::Features { count, from, options } => {
            maintenance_seeds::many(from..from + count, &[options.mode()], options.bug)
        }
        Command::FeaturesSeed { seed, trace, log, options } => {
            maintenance_seeds::one(maintenance_seeds::Plan { mode: options.mode(), seed, bug: options.bug }, trace, log)
        }
        Command::Links { count, from, options } => {
            maintenance_seeds::many(from..from + count, &[options.mode()], options.bug)
        }
        Command::LinksSeed { seed, trace, log, options } => {
            maintenance_seeds::one(maintenance_seeds::Plan { mode: options.mode(), seed, bug: options.bug }, trace, log)
        }
        Command::Bugs { count, from } => seed_runner::bugs(from..from + count, acknowledged),
    };
    env::process::exit(u8::from(!passed));
}
