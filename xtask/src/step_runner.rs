//! Runs the steps of a tier in order, goes on after a failure, and ends with a summary whose last line has the totals.
use std::cell::OnceCell;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant, SystemTime};

use crate::python_steps::{self, Prefetch};
use crate::rust_tests::{self, Test};
use crate::test_results::Outcome;
use crate::tiers::{Action, Step, Tier};
use crate::{USAGE, command, command_line, execute, target_directory};

/// How often a step says that it is still running.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);
/// The first seed of a resumable run, which must be the same each time. The other tiers use the seeds below it.
const RESUMABLE_FROM: u64 = 1001;

#[derive(Default)]
struct Options {
    list: bool,
    complete: bool,
    only: Vec<String>,
    tests: Vec<String>,
    suites: Option<String>,
    seeds: u64,
    from: u64,
    progress: Option<String>,
}

pub fn run(root: &Path, tier: Tier, arguments: &[String]) -> ExitCode {
    let options = match parse(tier, arguments) {
        Ok(options) => options,
        Err(problem) => {
            eprint!("cargo xtask {}: {problem}\n\n{USAGE}", tier.name());
            return ExitCode::from(2);
        }
    };
    let is_chosen = |step: &&Step| options.only.is_empty() || options.only.iter().any(|name| name == step.0);
    let steps: Vec<&Step> = tier.steps().iter().filter(is_chosen).collect();
    if options.list {
        steps.iter().for_each(|Step(name, description, _)| println!("{name:<13} {description}"));
        return ExitCode::SUCCESS;
    }

    let began = Instant::now();
    let prefetch = if options.only.is_empty() { Prefetch::start(root, tier) } else { None };
    let mut runner = Runner { root, tier, options: &options, prefetch, tests: OnceCell::new() };
    let (mut total, mut table, mut problems) = (Outcome::default(), String::new(), String::new());
    for Step(name, description, actions) in steps {
        println!("\n==> {name}: {description}");
        let (seconds, mut outcome) = timed(name, || runner.step(actions));
        println!("<== {name}: {} in {seconds} s", outcome.totals());
        table += &format!("{name:<13} {seconds:>5} s  {}\n", outcome.totals());
        outcome.times.sort_by(|one, other| other.cmp(one));
        table.extend(outcome.times.iter().map(|(seconds, what)| format!("{seconds:>19} s    {what}\n")));
        problems.extend(outcome.skipped.iter().map(|what| format!("SKIPPED {name}: {what}\n")));
        problems.extend(outcome.failed.iter().map(|what| format!("FAILED {name}: {}\n", what.trim())));
        if !outcome.failed.is_empty() {
            problems += &format!("  again: cargo xtask {} --only {name}\n", tier.name());
        }
        total.add(outcome);
    }
    println!("\n==> summary of `cargo xtask {}`\n{table}{:<13} {:>5} s", tier.name(), "all", began.elapsed().as_secs());
    println!("\n{problems}{}", total.totals());
    let is_success = total.failed.is_empty() && (total.skipped.is_empty() || !options.complete);
    if is_success { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn parse(tier: Tier, arguments: &[String]) -> Result<Options, String> {
    let complete = std::env::var("OTTLA_TEST_COMPLETE").as_deref() == Ok("1");
    let (mut options, mut from) = (Options { complete, seeds: 1000, ..Options::default() }, None);
    let mut rest = arguments.iter();
    while let Some(option) = rest.next() {
        let mut value = || rest.next().cloned().ok_or_else(|| format!("{option} needs a value"));
        let list = |text: String| text.split(',').map(str::to_owned).collect();
        let number = |text: String| text.parse::<u64>().map_err(|_| format!("{option} needs a number, not {text}"));
        match option.as_str() {
            "--list" => options.list = true,
            "--complete" => options.complete = true,
            "--only" => options.only = list(value()?),
            "--tests" => options.tests = list(value()?),
            "--suites" => options.suites = Some(value()?),
            "--seeds" if tier == Tier::Long => options.seeds = number(value()?)?,
            "--from" if tier == Tier::Long => from = Some(number(value()?)?),
            "--progress" if tier == Tier::Long => options.progress = Some(value()?),
            other => return Err(format!("there is no option {other}")),
        }
    }
    let names: Vec<&str> = tier.steps().iter().map(|step| step.0).collect();
    if let Some(unknown) = options.only.iter().find(|name| !names.contains(&name.as_str())) {
        return Err(format!("there is no step {unknown}; the steps are {}", names.join(", ")));
    }
    // The clock gives the first seed. A seed takes longer than a millisecond, so no two runs share a seed.
    let new_seed = || SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    options.from = from.unwrap_or_else(|| if options.progress.is_some() { RESUMABLE_FROM } else { new_seed() });
    Ok(options)
}

/// Runs `work` with a periodic progress line, and returns the seconds that it took.
fn timed(name: &str, work: impl FnOnce() -> Outcome) -> (u64, Outcome) {
    let began = Instant::now();
    std::thread::scope(|scope| {
        let (_running, ended) = channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                println!("... {name} has been running for {} s", began.elapsed().as_secs());
            }
        });
        let outcome = work();
        (began.elapsed().as_secs(), outcome)
    })
}

struct Runner<'a> {
    root: &'a Path,
    tier: Tier,
    options: &'a Options,
    prefetch: Option<Prefetch>,
    tests: OnceCell<Result<Vec<Test>, String>>,
}

impl Runner<'_> {
    fn step(&mut self, actions: &[Action]) -> Outcome {
        let mut outcome = Outcome::default();
        for action in actions {
            outcome.add(self.action(action).unwrap_or_else(|problem| {
                println!("FAILED {}", problem.trim_end());
                Outcome::failed(problem)
            }));
        }
        outcome
    }

    fn action(&mut self, action: &Action) -> Result<Outcome, String> {
        match action {
            Action::Check(check) => println!("{}", check(self.root)?),
            Action::Cargo(arguments) => self.cargo(arguments)?,
            Action::Build => println!("{}", rust_tests::check_groups(self.tests()?)?),
            Action::RustTests(group) => return self.rust_tests(|test| test.group == *group, None),
            Action::LongerRustTests(words, variable) => {
                return self.rust_tests(|test| words.iter().any(|word| test.name.contains(word)), Some(*variable));
            }
            Action::Simulate(arguments) => execute(&mut self.simulator(arguments)?)?,
            Action::FindBug(arguments) => find_bug(&mut self.simulator(arguments)?)?,
            Action::Clients(arguments) => {
                let broker = self.broker()?;
                self.prefetch.take().into_iter().for_each(Prefetch::wait);
                return python_steps::clients(self.root, arguments, self.options.suites.as_deref(), &broker);
            }
            Action::Instructions => {
                self.broker()?;
                // Without valgrind the program fails, instead of passing without a measurement.
                execute(command(self.root, "python3").arg("bench/instructions.py").env("OTTLA_TEST_COMPLETE", "1"))?;
            }
            Action::IdleInstructions => {
                let mut count = command(self.root, "python3");
                count.args(["bench/idle_instructions.py", "--ottla-binary"]).arg(self.broker()?);
                execute(count.env("OTTLA_TEST_COMPLETE", "1"))?;
            }
        }
        Ok(Outcome::passed())
    }

    fn cargo(&self, arguments: &str) -> Result<(), String> {
        execute(command(self.root, "cargo").args(arguments.split(' ')))
    }

    /// Builds the tests once. Cargo builds `ottla` and `sim` with them, because their tests run them.
    fn tests(&self) -> Result<&[Test], String> {
        self.tests.get_or_init(|| rust_tests::build(self.root)).as_deref().map_err(String::clone)
    }

    fn rust_tests(&self, is_due: impl Fn(&Test) -> bool, variable: Option<(&str, &str)>) -> Result<Outcome, String> {
        let words = &self.options.tests;
        let is_asked_for = |test: &Test| words.is_empty() || words.iter().any(|word| test.name.contains(word));
        let tests: Vec<&Test> = self.tests()?.iter().filter(|test| is_due(test) && is_asked_for(test)).collect();
        if tests.is_empty() {
            return Err(format!("this step has no Rust test whose name contains one of {words:?}"));
        }
        rust_tests::run(self.root, &tests, variable)
    }

    fn broker(&self) -> Result<PathBuf, String> {
        // The broker and the load generator are built by one command, or their common crates would be built twice.
        self.binary("ottla", "release", "build --release --package ottla --package bench")
    }

    /// Builds a binary if needed, and returns its path. Only the tier `long` uses the optimised profile and build
    /// command.
    fn binary(&self, name: &str, optimised_profile: &str, optimised_build: &str) -> Result<PathBuf, String> {
        let profile = if self.tier == Tier::Long {
            self.cargo(optimised_build).map(|()| optimised_profile)?
        } else {
            self.tests().map(|_| rust_tests::PROFILE)?
        };
        Ok(target_directory(self.root).join(profile).join(name))
    }

    fn simulator(&self, arguments: &str) -> Result<Command, String> {
        let mut simulator = command(self.root, self.binary("sim", "sim", "build --profile sim --package sim")?);
        let Options { seeds, from, progress, .. } = self.options;
        for word in arguments.split(' ') {
            match word {
                "{seeds}" => simulator.arg(seeds.to_string()),
                "{clusters}" => simulator.arg(seeds.div_ceil(5).to_string()),
                "{from}" => simulator.arg(from.to_string()),
                "{progress}" => simulator.args(progress.iter().flat_map(|file| ["--progress", file])),
                word => simulator.arg(word),
            };
        }
        // The simulator soon needs again the memory that it frees. Returning it to the system would cost 8 % of the time.
        simulator.env("MIMALLOC_PURGE_DELAY", "-1");
        Ok(simulator)
    }
}

/// Runs a simulation with a planted bug. Only its list of failed seeds is shown, and there must be one.
fn find_bug(simulator: &mut Command) -> Result<(), String> {
    let line = command_line(simulator);
    println!("$ {line}");
    let mut child = simulator.stdout(Stdio::piped()).spawn().map_err(|error| format!("{line}: {error}"))?;
    let output = BufReader::new(child.stdout.take().expect("piped")).lines().map_while(Result::ok);
    let seeds = output.filter_map(|line| line.strip_prefix("failed: ").map(str::to_owned)).last();
    let status = child.wait().map_err(|error| format!("{line}: {error}"))?;
    let seeds = seeds.ok_or_else(|| format!("{line}: no seed has found the bug ({status})"))?;
    println!("found by the seeds {seeds}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(tier: Tier, line: &str) -> Result<Options, String> {
        parse(tier, &line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn an_unknown_step_is_refused_with_the_names_of_the_steps() {
        assert!(
            parsed(Tier::Test, "--only unit,clippy").err().unwrap().contains("no step clippy; the steps are format")
        );
        assert_eq!(parsed(Tier::Ci, "--only oracle,clippy").unwrap().only, ["oracle", "clippy"]);
    }

    #[test]
    fn seeds_are_new_unless_a_run_is_to_be_resumed() {
        assert!(parsed(Tier::Long, "").unwrap().from > 1 << 40);
        assert_eq!(parsed(Tier::Long, "--progress file").unwrap().from, RESUMABLE_FROM);
        assert_eq!(parsed(Tier::Long, "--progress file --from 7").unwrap().from, 7);
    }

    #[test]
    fn a_planted_bug_counts_as_found_only_if_a_seed_has_failed() {
        let simulator = |script: &str| find_bug(Command::new("sh").args(["-c", script]));
        assert!(simulator("echo 'failed: [3]'; exit 1").is_ok());
        assert!(simulator("echo '40 of 40 clusters passed'").is_err());
        assert!(simulator("exit 2").is_err());
    }
}
