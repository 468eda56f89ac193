//! Runs the simulations with a human administrator (the operator) on all cores. Prints their failures, and how often
//! each fault, command and permitted data loss occurred.
use std::collections::BTreeMap;
use std::ops::Range;

use env::BoxFuture;
use env::sim::{Report, Settings, simulate};
use sim::cluster::scenario::world_settings;
use sim::operator::balancing::{self, Scenario};
use sim::operator::tiering::{self, MessageCounts};
use sim::operator::{self, EventLog, Failure, Incidents, features, links, mistakes};
use sim::planted_bugs::ClusterBug;
use sim_cluster::Teardown;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

use crate::ShapeOption;
use crate::seed_runner::{capture_panic_messages, caught, log_layer, on_all_cores, show};

const FAILURES_SHOWN_MAX: usize = 10;

/// One seed of one of the simulations with an operator.
#[derive(Clone)]
pub struct Plan {
    pub mode: Mode,
    pub seed: u64,
    pub bug: Option<ClusterBug>,
}

#[derive(Clone)]
pub enum Mode {
    Incidents { incidents: Incidents, registry: bool, shape: ShapeOption },
    Balancing(Scenario, ShapeOption),
    Features(features::Options, ShapeOption),
    Links(links::Options, ShapeOption),
    Mistakes(mistakes::Options, ShapeOption),
    Tiering(tiering::Plan, ShapeOption),
}

impl Plan {
    fn world_settings(&self) -> Settings {
        match self.mode {
            Mode::Incidents { .. } | Mode::Links(..) | Mode::Mistakes(..) | Mode::Tiering(..) => {
                world_settings(self.seed)
            }
            Mode::Balancing(scenario, _) => scenario.world_settings(self.seed),
            Mode::Features(ref options, _) => features_plan(options, self.seed).world_settings(self.seed),
        }
    }

    fn name(&self) -> String {
        match self.mode {
            Mode::Incidents { .. } | Mode::Features(..) | Mode::Links(..) | Mode::Mistakes(..) | Mode::Tiering(..) => {
                self.seed.to_string()
            }
            Mode::Balancing(scenario, _) => format!("{} of {scenario}", self.seed),
        }
    }

    fn command(&self) -> String {
        let Plan { mode, seed, bug } = self.clone();
        let arguments = match mode {
            Mode::Incidents { incidents, registry, shape } => {
                let option = match incidents {
                    Incidents::Random => String::new(),
                    Incidents::RandomWithMoves => " --moves".to_owned(),
                    Incidents::Scripted(incident) => format!(" --incident {incident}"),
                };
                let registry = if registry { " --registry" } else { "" };
                format!("operator {seed}{option}{registry} --shape {}", shape.of_seed(seed))
            }
            Mode::Balancing(scenario, shape) => {
                format!("balancing-seed {seed} --scenario {scenario} --shape {}", shape.of_seed(seed))
            }
            Mode::Features(options, shape) => {
                format!("features-seed {seed} {} --shape {}", features_plan(&options, seed), shape.of_seed(seed))
            }
            Mode::Links(options, shape) => format!("links-seed {seed} {options} --shape {}", shape.of_seed(seed)),
            Mode::Mistakes(options, shape) => format!("mistakes-seed {seed} {options} --shape {}", shape.of_seed(seed)),
            Mode::Tiering(plan, shape) => format!("tiering-seed {seed} {plan} --shape {}", shape.of_seed(seed)),
        };
        let option = bug.map(|bug| format!(" --bug {}", bug.name())).unwrap_or_default();
        format!("cargo run --profile sim -p sim -- {arguments}{option}")
    }
}

fn features_plan(options: &features::Options, seed: u64) -> features::Plan {
    options.plan(seed).expect("the command line has checked the options")
}

fn outcome(Plan { mode, seed, bug }: Plan, settings: Settings, log: bool) -> (EventLog, Result<Report, Failure>) {
    ClusterBug::plant(bug);
    let event_log = EventLog::default();
    let errors = event_log.clone().with_filter(LevelFilter::ERROR);
    let counts = matches!(mode, Mode::Features(..) | Mode::Tiering(..))
        .then(|| MessageCounts(event_log.clone()).with_filter(LevelFilter::INFO));
    let _log = tracing_subscriber::registry().with(log.then(log_layer)).with(errors).with(counts).set_default();
    let run = |world| match mode {
        Mode::Incidents { incidents, registry, shape } => {
            Box::pin(operator::run(world, seed, shape.of_seed(seed), incidents, registry, event_log.clone()))
        }
        Mode::Balancing(scenario, shape) => {
            balancing::run(world, scenario, seed, shape.of_seed(seed), event_log.clone())
        }
        Mode::Features(options, shape) => {
            features::run(world, seed, shape.of_seed(seed), features_plan(&options, seed), event_log.clone())
        }
        Mode::Links(options, shape) => links::run(world, seed, shape.of_seed(seed), options, event_log.clone()),
        Mode::Mistakes(options, shape) => mistakes::run(world, seed, shape.of_seed(seed), options, event_log.clone()),
        Mode::Tiering(plan, shape) => tiering::run(world, seed, shape.of_seed(seed), plan, event_log.clone()),
    };
    let teardown = Teardown::begin();
    let result = match caught(|| teardown.watch(|| simulate(settings, |world| -> BoxFuture<_> { run(world) }))) {
        Ok((result, report)) => {
            result.and(teardown.check().map_err(|why| Failure::new("teardown", why))).map(|()| report)
        }
        Err(message) => Err(Failure::new("panic", message)),
    };
    (event_log, result)
}

pub fn one(plan: Plan, trace: bool, log: bool) -> bool {
    let mut settings = plan.world_settings();
    show(&mut settings, trace, log);
    capture_panic_messages();
    let (event_log, result) = outcome(plan.clone(), settings, log);
    event_log.lines().iter().for_each(|line| println!("{line}"));
    match &result {
        Ok(report) => println!("seed {} passed: {report:?}", plan.name()),
        Err(failure) => println!("seed {} failed: {failure}", plan.name()),
    }
    result.is_ok()
}

/// Runs each seed in each of the modes. The search for a planted bug ends with the first run that finds it.
pub fn many(seeds: Range<u64>, modes: &[Mode], bug: Option<ClusterBug>) -> bool {
    let env = env::real::Runtime::new(1).expect("threads").env();
    let began = env.clock.now();
    let outcomes = on_all_cores(
        seeds.flat_map(|seed| modes.iter().map(move |mode| Plan { mode: mode.clone(), seed, bug })).collect(),
        |plan| outcome(plan.clone(), plan.world_settings(), false),
        |plan, (_, result)| plan.bug.is_some() && result.is_err(),
    );
    let took = env.clock.now() - began;
    // For each kind of event: how often it occurred, and in how many seeds.
    let mut counts: BTreeMap<String, (u64, u64)> = BTreeMap::new();
    let mut failed: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    let (mut failures, mut events) = (0, 0);
    for (plan, (event_log, result)) in &outcomes {
        for (what, times) in event_log.counts() {
            let count = counts.entry(what).or_default();
            *count = (count.0 + times, count.1 + 1);
        }
        match result {
            Ok(report) => events += report.events,
            Err(Failure { kind, details }) => {
                failed.entry(kind).or_default().push(plan.name());
                failures += 1;
                if failures <= FAILURES_SHOWN_MAX {
                    println!("seed {} failed: {kind}: {}", plan.name(), details.trim_end());
                    println!("  again: {}", plan.command());
                }
            }
        }
    }
    println!("{:>8} {:>6}", "times", "seeds");
    counts.iter().for_each(|(what, (times, seeds))| println!("{times:>8} {seeds:>6}  {what}"));
    failed.iter().for_each(|(kind, seeds)| println!("failed: [{}] ({kind})", seeds.join(", ")));
    let (all, seconds) = (outcomes.len(), took.as_secs_f64());
    println!("{} of {all} operator seeds passed in {seconds:.1} s, with {events} events", all - failures);
    failed.is_empty()
}
