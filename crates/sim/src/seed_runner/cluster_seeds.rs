//! Runs seeds of whole clusters on all cores, and prints their results.
use std::collections::BTreeMap;
use std::ops::Range;

use std::time::Duration;

use clap::Args;
use coordinator::Mutant;
use env::sim::Report;
use sim::clients::{share_groups, streams_groups, transactions};
use sim::cluster::scenario::{self, ClusterPlan, ClusterSummary, ExtraClients};
use sim::planted_bugs::ClusterBug;
use sim_cluster::simulate;

use crate::ShapeOption;
use crate::seed_runner::{capture_panic_messages, caught, on_all_cores, show};

const BROKERS: u64 = 3;
const STRIKES: usize = 20;

#[derive(Args, Clone)]
pub struct Options {
    /// With more than five brokers the topics grow too, and faults hit the active controller and many brokers at once.
    #[arg(long, default_value_t = BROKERS, value_parser = clap::value_parser!(u64).range(1..=200))]
    brokers: u64,
    /// How many faults are injected.
    #[arg(long, default_value_t = STRIKES)]
    strikes: usize,
    /// Concentrates on leader and ISR changes, with a light load, short timeouts and an extra broker as the controller.
    #[arg(long)]
    failovers: bool,
    /// Adds partitions that get records only after the faults, and checks their replication and their ISR.
    #[arg(long)]
    idle_partitions: bool,
    /// Adds clients of the schema registry.
    #[arg(long)]
    registry: bool,
    /// Adds share group members to the clients.
    #[arg(long)]
    share_groups: bool,
    /// Adds streams group members to the clients.
    #[arg(long)]
    streams_groups: bool,
    /// Adds transactional producers to the clients.
    #[arg(long)]
    transactions: bool,
    #[command(flatten)]
    shape: ShapeOption,

    /// Plants a bug of share groups or of streams groups.
    #[arg(long, value_parser = crate::parse_group_bug)]
    group_bug: Option<Mutant>,
    /// Plants a bug in replication, the controller or the schema registry.
    #[arg(long, value_parser = crate::parse_cluster_bug)]
    bug: Option<ClusterBug>,
}

type Outcome = Result<(ClusterSummary, Report), String>;

impl Options {
    fn command(&self, seed: u64) -> String {
        let Options { brokers, strikes, failovers, share_groups, streams_groups, transactions, group_bug, bug, .. } =
            self;
        let mut options = format!("--brokers {brokers} --strikes {strikes} --shape {}", self.plan(seed).shape);
        for (is_set, option) in [
            (*failovers, " --failovers"),
            (self.idle_partitions, " --idle-partitions"),
            (self.registry, " --registry"),
            (*share_groups, " --share-groups"),
            (*streams_groups, " --streams-groups"),
            (*transactions, " --transactions"),
        ] {
            options += if is_set { option } else { "" };
        }
        options += &group_bug.map(|bug| format!(" --group-bug {bug:?}")).unwrap_or_default();
        options += &bug.map(|bug| format!(" --bug {}", bug.name())).unwrap_or_default();
        format!("cargo run --profile sim -p sim -- cluster {seed} {options}")
    }

    fn plan(&self, seed: u64) -> ClusterPlan {
        let Options { idle_partitions, share_groups, streams_groups, transactions, strikes, failovers, .. } = *self;
        let extra_clients =
            ExtraClients { idle_partitions, registry: self.registry, share_groups, streams_groups, transactions };
        let (brokers, shape) = (self.brokers as usize, self.shape.of_seed(seed));
        ClusterPlan { seed, brokers, strikes, failovers, extra_clients, shape }.with_possible_shape()
    }

    fn outcome(&self, settings: env::sim::Settings) -> Outcome {
        let plan = self.plan(settings.seed);
        ClusterBug::plant(self.bug);
        if self.group_bug.is_some() {
            coordinator::plant(self.group_bug);
        }
        caught(|| simulate(settings, |world| scenario::run(world, plan)))
    }
}

pub fn one(seed: u64, options: &Options, trace: bool, log: bool) -> bool {
    let mut settings = scenario::world_settings(seed);
    show(&mut settings, trace, log);
    capture_panic_messages();
    println!("shape: {}", options.plan(seed).shape);
    let outcome = options.outcome(settings);
    match &outcome {
        Ok((done, report)) => println!("seed {seed} passed: {report:?}\n{done:#?}"),
        Err(why) => println!("seed {seed} failed: {why}"),
    }
    outcome.is_ok()
}

const FAILURES_SHOWN_MAX: usize = 10;

pub fn many(seeds: Range<u64>, options: &Options) -> bool {
    let env = env::real::Runtime::new(1).expect("threads").env();
    let began = env.clock.now();
    let outcomes = on_all_cores(
        seeds.map(|seed| (seed, options.clone())).collect(),
        |(seed, options)| options.outcome(scenario::world_settings(*seed)),
        // The search for a planted bug ends with the first seed that finds it.
        |(_, options), outcome| outcome.is_err() && (options.bug.is_some() || options.group_bug.is_some()),
    );
    let took = env.clock.now() - began;
    let (mut failed, mut strikes, mut shapes) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    let (mut acknowledged, mut elections, mut events, mut idle_removals) = (0, 0, 0, 0);
    let mut registry = BTreeMap::new();
    let mut share_groups = share_groups::ShareGroupCounts::default();
    let mut streams_groups = streams_groups::StreamsGroupCounts::default();
    let mut transactions = transactions::TransactionCounts::default();
    let (mut simulated, mut healed_in, mut granted) = (Duration::ZERO, Duration::ZERO, Duration::ZERO);
    for ((seed, _), outcome) in &outcomes {
        options.plan(*seed).shape.words().into_iter().for_each(|word| *shapes.entry(word).or_insert(0) += 1);
        match outcome {
            Ok((done, report)) => {
                done.strikes.iter().for_each(|(strike, times)| *strikes.entry(*strike).or_insert(0) += times);
                acknowledged += done.counts.acknowledged + done.counts.acknowledged_relaxed;
                elections += done.elections;
                idle_removals += done.idle_removals;
                events += report.events;
                done.registry.iter().for_each(|(what, times)| *registry.entry(*what).or_insert(0) += times);
                share_groups += done.share_groups;
                streams_groups += done.streams_groups;
                transactions += done.transactions;
                simulated += done.simulated;
                granted += done.granted_to_catch_up;
                healed_in = healed_in.max(done.healed_in);
            }
            Err(why) => {
                failed.push(*seed);
                if failed.len() <= FAILURES_SHOWN_MAX {
                    println!("seed {seed} failed: {why}\n  again: {}", options.command(*seed));
                }
            }
        }
    }
    println!("shapes: {shapes:?}");
    println!("strikes: {strikes:?}");
    println!("{acknowledged} batches acknowledged, {elections} elections, {events} events, {simulated:?} simulated");
    if options.idle_partitions {
        println!("{idle_removals} followers were cut off and left the ISR of an idle partition");
    }
    if options.registry {
        println!("registry: {registry:?}");
    }
    if options.share_groups {
        println!("share groups: {share_groups:?}");
    }
    if options.streams_groups {
        println!("streams groups: {streams_groups:?}");
    }
    if options.transactions {
        println!("transactions: {transactions:?}");
    }
    println!("in sync again after {healed_in:?} at most; paced catch-up was granted {granted:?} in all");
    let passed = outcomes.len() - failed.len();
    println!("{passed} of {} clusters passed in {:.1} s", outcomes.len(), took.as_secs_f64());
    if !failed.is_empty() {
        println!("failed: {failed:?}");
    }
    failed.is_empty()
}
