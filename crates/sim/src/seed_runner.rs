//! Runs seeds on all cores, and prints their results.
pub mod cluster_seeds;
pub mod maintenance_seeds;

use std::cell::RefCell;
use std::io::{ErrorKind, Write as _};
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use env::sim::{Report, Settings};
use env::{Disk, Next, Worker};
use sim::planted_bugs::{self, Bug};
use sim::single_broker::aggregated_seed_results::Progress;
use sim::single_broker::run_statistics::Summary;
use sim::single_broker::{Plan, world_settings};
use sim_cluster::simulate;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{Layer, Registry};

thread_local! {
    /// The message of the last panic of this thread.
    static PANIC_MESSAGE: RefCell<String> = const { RefCell::new(String::new()) };
    /// The simulation event that this thread is currently processing.
    static CURRENT_EVENT: RefCell<String> = const { RefCell::new(String::new()) };
}

/// The summary of a seed, or why it has failed.
type Outcome = Result<(Summary, Report), String>;

fn outcome(plan: Plan, settings: Settings) -> Outcome {
    let (summary, report) = caught(|| simulate(settings, |world| sim::single_broker::run(world, plan)))?;
    check_minimums(plan, summary, report)
}

/// Fails a run that has had too few operations or faults to be meaningful, even if it found no error.
fn check_minimums(plan: Plan, summary: Summary, report: Report) -> Outcome {
    match &summary.missed_minimums(&plan)[..] {
        [] => Ok((summary, report)),
        short => Err(format!("too little was done: {}\n{summary:#?}", short.join("; "))),
    }
}

/// Keeps the message of a panic instead of printing it.
pub fn capture_panic_messages() {
    sim_cluster::set_panic_hook(Box::new(|panic| PANIC_MESSAGE.with(|said| *said.borrow_mut() = panic.to_string())));
}

fn command(plan: Plan) -> String {
    let bug = plan.bug.map(|bug| format!(" --bug {}", bug.name())).unwrap_or_default();
    let acknowledged = match plan.acknowledged_min {
        20_000 => String::new(),
        other => format!(" --acknowledged {other}"),
    };
    format!("cargo run --profile sim -p sim -- seed {}{bug}{acknowledged}", plan.seed)
}

/// Enables printing of the simulation's events, the brokers' logs, or both.
pub fn show(settings: &mut Settings, trace: bool, log: bool) {
    if log {
        tracing_subscriber::registry().with(log_layer()).init();
    }
    if trace || log {
        // Output is line-buffered, so that no line is lost in a panic.
        let mut out = std::io::LineWriter::new(std::io::stdout());
        settings.trace = Some(Box::new(move |line| {
            if trace {
                writeln!(out, "{line}").expect("somebody reads the trace");
            }
            CURRENT_EVENT.with(|happens| line.clone_into(&mut happens.borrow_mut()));
        }));
    }
}

/// Returns a tracing layer that prints the nodes' logs to stderr.
pub fn log_layer() -> impl Layer<Registry> {
    let format = tracing_subscriber::fmt::layer().with_timer(EventTimestamp).with_writer(std::io::stderr);
    format.with_filter(LevelFilter::DEBUG)
}

/// Prefixes each log line with the current simulation event: its time, thread and host.
struct EventTimestamp;

impl FormatTime for EventTimestamp {
    fn format_time(&self, writer: &mut Writer<'_>) -> std::fmt::Result {
        CURRENT_EVENT.with(|happens| writer.write_str(&happens.borrow()))
    }
}

pub fn one(plan: Plan, trace: bool, log: bool) -> bool {
    let mut settings = world_settings(plan.seed);
    show(&mut settings, trace, log);
    capture_panic_messages();
    match outcome(plan, settings) {
        Ok((summary, report)) => {
            println!("seed {} passed: {report:?}\n{summary:#?}", plan.seed);
            true
        }
        Err(why) => {
            println!("seed {} failed: {why}", plan.seed);
            false
        }
    }
}

/// After this many seeds their results are added up, and the progress is saved.
const SEEDS_AT_ONCE: u64 = 200;
/// The size limit for reading a progress file, which normally has a few kilobytes.
const PROGRESS_BYTES_MAX: u64 = 16 << 20;
const FAILURES_SHOWN_MAX: usize = 10;

/// Runs these seeds. With a progress file `kept`, only seeds that have failed or have not run yet are run.
pub fn seeds(seeds: Range<u64>, acknowledged_min: u64, bug: Option<Bug>, kept: Option<&Path>) -> bool {
    let env = env::real::Runtime::new(1).expect("threads").env();
    let began = env.clock.now();
    let mut progress = match kept.map(|path| read(&*env.disk, path, &seeds)) {
        None => Progress::from(seeds.start),
        Some(Ok(progress)) => progress,
        Some(Err(why)) => {
            println!("{why}");
            return false;
        }
    };
    let again: Vec<u64> = std::mem::take(&mut progress.failed).into_iter().collect();
    let mut shown = 0;
    let mut run = |progress: &mut Progress, seeds: &[u64]| {
        let plans = seeds.iter().map(|&seed| Plan { seed, acknowledged_min, bug }).collect();
        for (plan, outcome) in run_all(plans) {
            match outcome {
                Ok((summary, report)) => progress.add(&summary, &report),
                Err(why) => {
                    progress.failed.insert(plan.seed);
                    shown += 1;
                    if shown <= FAILURES_SHOWN_MAX {
                        println!("seed {} failed: {why}\n  again: {}", plan.seed, command(plan));
                    }
                }
            }
        }
    };
    if !again.is_empty() {
        println!("seeds that have failed before are tried again: {again:?}");
        run(&mut progress, &again);
    }
    while progress.seeds.end < seeds.end {
        let next: Vec<u64> = (progress.seeds.end..seeds.end).take(SEEDS_AT_ONCE as usize).collect();
        run(&mut progress, &next);
        progress.seeds.end += next.len() as u64;
        if let Some(path) = kept {
            let path = &Path::new(".").join(path);
            env::disk::replace_file(&*env.disk, path, progress.to_string().as_bytes())
                .expect("the progress file can be written");
        }
    }
    progress.print();
    let took = env.clock.now() - began;
    let Progress { seeds, failed, .. } = &progress;
    println!("{} of {} seeds passed in {:.1} s", progress.passed(), seeds.end - seeds.start, took.as_secs_f64());
    if !failed.is_empty() {
        println!("failed: {failed:?}");
    }
    failed.is_empty()
}

/// Reads the progress file of these seeds. A missing file means that none has run yet.
fn read(disk: &dyn Disk, path: &Path, seeds: &Range<u64>) -> Result<Progress, String> {
    let progress: Progress = match env::disk::read_file(disk, path, PROGRESS_BYTES_MAX) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).parse().map_err(|why| format!("{}: {why}", path.display()))?,
        Err(error) if error.kind() == ErrorKind::NotFound => Progress::from(seeds.start),
        Err(error) => return Err(format!("{}: {error}", path.display())),
    };
    match progress.seeds.start == seeds.start {
        true => Ok(progress),
        false => Err(format!(
            "{} has the progress of seeds from {}, not from {}",
            path.display(),
            progress.seeds.start,
            seeds.start
        )),
    }
}

/// The maximum number of seeds that are tried for one planted bug.
const SEEDS_PER_BUG_MAX: u64 = 120;

/// Plants each bug in turn, and tries seeds until one fails with the bug and passes without it.
pub fn bugs(seeds: Range<u64>, acknowledged_min: u64) -> bool {
    let mut passed = true;
    for bug in planted_bugs::ALL {
        if let Some((why, test)) = bug.out_of_reach() {
            println!("{:>30}: out of reach of one broker, {why}: crates/storage/tests/{test} finds it", bug.name());
            continue;
        }
        let mut tried = seeds.start..seeds.start;
        let mut found = Vec::new();
        while found.is_empty() && tried.end - tried.start < SEEDS_PER_BUG_MAX {
            let next = tried.end..tried.end + (seeds.end - seeds.start);
            let plans = next.clone().map(|seed| Plan { seed, acknowledged_min, bug: Some(bug) });
            found = run_all(plans.collect())
                .into_iter()
                .filter_map(|(plan, outcome)| Some((plan, outcome.err()?)))
                .collect();
            tried.end = next.end;
        }
        println!("{:>30}: found by {} of {} seeds", bug.name(), found.len(), tried.end - tried.start);
        passed &= !found.is_empty();
        if let Some((plan, why)) = found.first() {
            let words: Vec<&str> = why.lines().skip(1).take(2).collect();
            println!("{:>30}  seed {}: {:.150}", "", plan.seed, words.join(" "));
            // The seed must pass without the bug.
            if let Err(why) = &run_all(vec![Plan { bug: None, ..*plan }])[0].1 {
                println!("{:>30}  and without it: {why}", "");
                passed = false;
            }
        }
    }
    passed
}

struct SeedWorker<P, T> {
    plans: Arc<Vec<P>>,
    run: fn(&P) -> T,
    is_last: fn(&P, &T) -> bool,
    next: Arc<AtomicU64>,
    outcomes: Arc<Mutex<Vec<(u64, T)>>>,
}

impl<P: Send + Sync, T: Send> Worker for SeedWorker<P, T> {
    fn step(&mut self) -> Next {
        let index = self.next.fetch_add(1, Ordering::Relaxed);
        let Some(plan) = self.plans.get(index as usize) else { return Next::Stop };
        let outcome = (self.run)(plan);
        if (self.is_last)(plan, &outcome) {
            self.next.store(self.plans.len() as u64, Ordering::Relaxed);
        }
        self.outcomes.lock().unwrap_or_else(PoisonError::into_inner).push((index, outcome));
        Next::Again
    }
}

fn run_all(plans: Vec<Plan>) -> Vec<(Plan, Outcome)> {
    on_all_cores(plans, |plan| outcome(*plan, world_settings(plan.seed)), |_, _| false)
}

/// Runs all plans, one at a time on each core, and returns the results in the order of the plans. No further plan is
/// started after a result for which `is_last` holds.
pub fn on_all_cores<P, T>(plans: Vec<P>, run: fn(&P) -> T, is_last: fn(&P, &T) -> bool) -> Vec<(P, T)>
where
    P: Send + Sync + 'static,
    T: Send + 'static,
{
    capture_panic_messages();
    let plans = Arc::new(plans);
    let (next, outcomes) = (Arc::<AtomicU64>::default(), Arc::<Mutex<Vec<(u64, T)>>>::default());
    let runtime = env::real::Runtime::new(1).expect("threads");
    let env = runtime.env();
    let threads: Vec<_> = (0..env::real::cores())
        .map(|_| {
            let runs =
                SeedWorker { plans: plans.clone(), run, is_last, next: next.clone(), outcomes: outcomes.clone() };
            env.spawn.worker("seeds", Box::new(runs))
        })
        .collect();
    runtime.block_on(async {
        for thread in &threads {
            thread.stopped().await;
        }
    });
    let mut outcomes = std::mem::take(&mut *outcomes.lock().unwrap_or_else(PoisonError::into_inner));
    outcomes.sort_by_key(|(index, _)| *index);
    let plans = Arc::into_inner(plans).expect("all threads have ended");
    plans.into_iter().zip(outcomes.into_iter().map(|(_, outcome)| outcome)).collect()
}

/// Calls `run`. If it panics, returns the message.
pub fn caught<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|_| PANIC_MESSAGE.with(RefCell::take))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_below_a_minimum_fails() {
        let plan = Plan { seed: 1, acknowledged_min: 20_000, bug: None };
        let report = Report { events: 1, now: env::Instant(0), digest: 0 };
        let why = check_minimums(plan, Summary::default(), report).expect_err("it did nothing");
        assert!(why.starts_with("too little was done: acknowledged batches: 0, fewer than 20000"), "{why}");
    }
}
