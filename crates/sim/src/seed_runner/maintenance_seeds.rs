//! Runs the simulations with a human administrator (the operator) on all cores. Prints their failures, and how often
//! each fault, command and permitted data loss occurred.
use std::collections::BTreeMap;
use std::ops::Range;

use env::sim::{Report, Settings, simulate};
use sim::cluster::scenario::world_settings;
use sim::cluster_maintenance::{self, EventLog, Failure};
use sim::planted_bugs::ClusterBug;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

use crate::seed_runner::{capture_panic_messages, caught, log_layer, on_all_cores, show};

const FAILURES_SHOWN_MAX: usize = 10;

fn outcome(settings: Settings, bug: Option<ClusterBug>, log: bool) -> (EventLog, Result<Report, Failure>) {
    ClusterBug::plant(bug);
    let (event_log, seed) = (EventLog::default(), settings.seed);
    let errors = event_log.clone().with_filter(LevelFilter::ERROR);
    let _log = tracing_subscriber::registry().with(log.then(log_layer)).with(errors).set_default();
    let result = match caught(|| simulate(settings, |world| cluster_maintenance::run(world, seed, event_log.clone()))) {
        Ok((result, report)) => result.map(|()| report),
        Err(message) => Err(Failure::new("panic", message)),
    };
    (event_log, result)
}

pub fn one(seed: u64, bug: Option<ClusterBug>, trace: bool, log: bool) -> bool {
    let mut settings = world_settings(seed);
    show(&mut settings, trace, log);
    capture_panic_messages();
    let (event_log, result) = outcome(settings, bug, log);
    event_log.lines().iter().for_each(|line| println!("{line}"));
    match &result {
        Ok(report) => println!("seed {seed} passed: {report:?}"),
        Err(Failure { kind, details }) => println!("seed {seed} failed: {kind}: {details}"),
    }
    result.is_ok()
}

pub fn many(seeds: Range<u64>, bug: Option<ClusterBug>) -> bool {
    let env = env::real::Runtime::new(1).expect("threads").env();
    let began = env.clock.now();
    let outcomes = on_all_cores(
        seeds.map(|seed| (seed, bug)).collect(),
        |(seed, bug)| outcome(world_settings(*seed), *bug, false),
        |(_, bug), (_, result)| bug.is_some() && result.is_err(),
    );
    let option = bug.map(|bug| format!(" --bug {}", bug.name())).unwrap_or_default();
    let took = env.clock.now() - began;
    // For each kind of event: how often it occurred, and in how many seeds.
    let mut counts: BTreeMap<String, (u64, u64)> = BTreeMap::new();
    let mut failed: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    let (mut failures, mut events) = (0, 0);
    for ((seed, _), (event_log, result)) in &outcomes {
        for (what, times) in event_log.counts() {
            let count = counts.entry(what).or_default();
            *count = (count.0 + times, count.1 + 1);
        }
        match result {
            Ok(report) => events += report.events,
            Err(Failure { kind, details }) => {
                failed.entry(kind).or_default().push(*seed);
                failures += 1;
                if failures <= FAILURES_SHOWN_MAX {
                    println!("seed {seed} failed: {kind}: {}", details.trim_end());
                    println!("  again: cargo run --profile sim -p sim -- operator {seed}{option}");
                }
            }
        }
    }
    println!("{:>8} {:>6}", "times", "seeds");
    counts.iter().for_each(|(what, (times, seeds))| println!("{times:>8} {seeds:>6}  {what}"));
    failed.iter().for_each(|(kind, seeds)| println!("failed: {seeds:?} ({kind})"));
    let (all, seconds) = (outcomes.len(), took.as_secs_f64());
    println!("{} of {all} operator seeds passed in {seconds:.1} s, with {events} events", all - failures);
    failed.is_empty()
}
