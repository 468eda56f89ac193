//! Runs a tier: all steps of `test` or `ci` at once, or the parts of `long` in the order of their last passes. A run goes
//! on after a failure, and ends with a summary whose last line has the totals.
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

use crate::USAGE;
use crate::job::Job;
use crate::job_costs::JobCosts;
use crate::options::Options;
use crate::part_history::{self, PartHistory, Pass};
use crate::python_steps::Prefetch;
use crate::scheduler::{self, Finished};
use crate::step_jobs::StepJobs;
use crate::test_results::Outcome;
use crate::tiers::{Action, LONG, Part, Step, Tier};

const NAME_WIDTH: usize = 28;

pub fn run(root: &Path, tier: Tier, arguments: &[String]) -> ExitCode {
    let options = match Options::parse(tier, arguments) {
        Ok(options) => options,
        Err(problem) => {
            eprint!("cargo xtask {}: {problem}\n\n{USAGE}", tier.name());
            return ExitCode::from(2);
        }
    };

    let began = Instant::now();
    let summary = if tier == Tier::Long { run_parts(root, &options) } else { run_steps(root, tier, &options) };
    match summary {
        Ok(_) if options.list => ExitCode::SUCCESS,
        Ok(Summary { table, problems, total }) => {
            println!("\n==> summary of `cargo xtask {}`, which took {} s", tier.name(), began.elapsed().as_secs());
            println!("{table}\n{problems}{}", total.totals());
            let has_passed = total.failed.is_empty() && (total.skipped.is_empty() || !options.complete);
            ExitCode::from(u8::from(!has_passed))
        }
        Err(problem) => {
            eprintln!("cargo xtask {}: {problem}", tier.name());
            ExitCode::FAILURE
        }
    }
}

fn run_steps(root: &Path, tier: Tier, options: &Options) -> Result<Summary, String> {
    let steps = options.steps(tier);
    let mut summary = Summary::default();
    if options.list {
        steps.iter().for_each(|Step(name, description, _)| println!("{name:<NAME_WIDTH$} {description}"));
        return Ok(summary);
    }

    let mut costs = JobCosts::read(root)?;
    let _prefetch = options.only.is_empty().then(|| Prefetch::start(root, tier));
    let began = Instant::now();
    let step_jobs = StepJobs::new(root, tier, options);
    let jobs: Vec<Job> = steps.iter().flat_map(|step| step_jobs.of(step, 0)).collect();
    println!("\n==> the build took {} s; {} jobs follow", began.elapsed().as_secs(), jobs.len());

    let mut finished = schedule(root, tier, &costs, jobs)?;
    if options.record_costs {
        costs.replace(tier.name(), finished.iter().map(|job| (job.name.as_str(), job.cost)));
        costs.write(root)?;
    }

    for Step(name, ..) in steps {
        let again = format!("{} --only {name}", tier.name());
        summary.add(name, finished.extract_if(.., |job| job.step == *name).collect(), &again);
    }
    assert!(finished.is_empty(), "a job belongs to no step");
    Ok(summary)
}

fn run_parts(root: &Path, options: &Options) -> Result<Summary, String> {
    let steps = options.steps(Tier::Long);
    let mut history = PartHistory::open(root, LONG)?;
    let mut parts: Vec<&Part> = LONG.iter().filter(|part| steps.iter().any(|step| step.0 == part.name())).collect();
    history.sort_by_age(&mut parts);

    let variable = variable_that_changes_tests();
    if let Some(name) = &variable {
        println!("No pass is recorded, since {name} is set and may change what the tests do.");
    }

    let costs = JobCosts::read(root)?;
    let commit = part_history::checked_out_commit(root);
    let step_jobs = StepJobs::new(root, Tier::Long, options);
    let mut summary = Summary::default();
    let mut spent_seconds = 0;
    let mut is_first = true;

    for part @ Part(minutes, step @ Step(name, description, _)) in parts {
        // The first part always runs, or short runs would never reach a long one.
        if !is_first && !fits(options.minutes, spent_seconds, history.expected_seconds(part)) {
            continue;
        }
        if options.list {
            println!("{name:<NAME_WIDTH$} {description}\n{:<NAME_WIDTH$}   {}", "", history.describe(part));
            is_first = false;
            spent_seconds += history.expected_seconds(part);
            continue;
        }

        println!("\n==> {name}: {description}");
        let jobs = step_jobs.of(step, options.from.unwrap_or_else(|| history.first_seed(part)));
        let began = Instant::now();
        let finished = schedule(root, Tier::Long, &costs, jobs)?;
        let seconds = began.elapsed().as_secs();
        // A part that this machine cannot run stays the oldest, and must not use up the turn of the next.
        let is_skipped = finished.iter().any(|job| !job.outcome.skipped.is_empty());
        let has_failed = finished.iter().any(|job| !job.outcome.failed.is_empty());
        is_first &= is_skipped;
        spent_seconds += seconds;
        println!("<== {name} took {seconds} s, and its budget is {} s", minutes * 60);

        let from = options.from.map(|from| format!(" --from {from}")).unwrap_or_default();
        let has_passed = summary.add(name, finished, &format!("long --only {name}{from}"));
        if has_passed && options.are_steps_whole() && variable.is_none() {
            history.record(part, Pass::now(root, &commit, seconds)?)?;
            println!("The pass is recorded in {}; commit that file.", part_history::FILE);
        }

        if has_failed {
            history.mark_due(name)?;
        }
        // A slower run of this part may end before the seed that has failed, so the part that repeats it becomes due.
        if has_failed && step.2.iter().any(|action| matches!(action, Action::NewSeeds(..))) {
            history.mark_due("failed-seeds")?;
        }
    }
    Ok(summary)
}

/// The variables `OTTLA_TEST_*` describe the machine. Any other of ours may shorten a test, or plant a bug.
fn variable_that_changes_tests() -> Option<String> {
    let mut names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    names.find(|name| name.starts_with("OTTLA_") && !name.starts_with("OTTLA_TEST_"))
}

/// Whether a part still fits into `--minutes`.
fn fits(minutes: Option<u64>, spent_seconds: u64, part_seconds: u64) -> bool {
    minutes.is_none_or(|minutes| spent_seconds + part_seconds <= minutes.saturating_mul(60))
}

fn schedule(root: &Path, tier: Tier, costs: &JobCosts, jobs: Vec<Job>) -> Result<Vec<Finished>, String> {
    let expected: Vec<_> = jobs.iter().map(|job| costs.of(tier.name(), &job.name)).collect();
    scheduler::run(root, jobs.into_iter().zip(expected).collect())
}

#[derive(Default)]
struct Summary {
    table: String,
    problems: String,
    total: Outcome,
}

impl Summary {
    /// Adds the jobs of a step, and returns whether all have run and passed. `again` are the arguments that repeat it.
    fn add(&mut self, step: &str, jobs: Vec<Finished>, again: &str) -> bool {
        assert!(!jobs.is_empty(), "the step {step} has no job");
        let cpu_seconds: f64 = jobs.iter().map(|job| job.cost.cpu_seconds).sum();
        let mut outcome = Outcome::default();
        jobs.into_iter().for_each(|job| outcome.add(job.outcome));

        self.table += &format!("{step:<NAME_WIDTH$} {cpu_seconds:>5.0} CPU s  {}\n", outcome.totals());
        self.problems.extend(outcome.skipped.iter().map(|what| format!("SKIPPED {step}: {what}\n")));
        self.problems.extend(outcome.failed.iter().map(|what| format!("FAILED {step}: {}\n", what.trim())));
        if !outcome.failed.is_empty() {
            self.problems += &format!("  again: cargo xtask {again}\n");
        }

        let has_passed = outcome.failed.is_empty() && outcome.skipped.is_empty();
        self.total.add(outcome);
        has_passed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_run_takes_the_parts_that_fit() {
        assert!(fits(Some(5), 200, 100));
        assert!(!fits(Some(5), 200, 101));
        assert!(fits(None, 20_000, 1200));
    }
}
