//! Runs the steps of a tier in order, goes on after a failure, and ends with a summary whose last line has the totals.
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant, SystemTime};

use crate::part_history::PartHistory;
use crate::python_steps::{self, Prefetch};
use crate::rust_tests::{self, Test};
use crate::simulation_steps::{self, FAILED_SEEDS};
use crate::test_results::Outcome;
use crate::tiers::{Action, Step, Suites, Tier};
use crate::{USAGE, command, execute, target_directory};

/// How often a step says that it is still running.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);
/// The first seed of a resumable run, which must be the same each time. The other tiers use the seeds below it.
const RESUMABLE_FROM: u64 = 1001;
const SEEDS: u64 = 1000;
/// A part of `long` should take at most this long on two cores.
const PART_SECONDS_MAX: u64 = 1800;

#[derive(Default)]
struct Options {
    list: bool,
    complete: bool,
    restart: bool,
    only: Vec<String>,
    tests: Vec<String>,
    suites: Option<String>,
    seeds: u64,
    from: u64,
    /// Whether `from` comes from the clock, and not from the command line.
    has_new_seeds: bool,
    progress: Option<String>,
}

impl Options {
    /// Whether each step runs as the tier defines it. No other run is recorded or resumed.
    fn are_steps_whole(&self) -> bool {
        self.tests.is_empty() && self.suites.is_none() && self.seeds >= SEEDS && self.has_new_seeds
    }

    fn steps(&self, tier: Tier) -> Vec<&'static Step> {
        let is_chosen = |step: &&Step| self.only.is_empty() || self.only.iter().any(|name| step.is_named(name));
        let mut steps: Vec<&Step> = tier.steps().iter().filter(is_chosen).collect();
        // The named suites replace those of all parts of a step, and run once.
        if self.suites.is_some() {
            steps
                .dedup_by(|next, first| next.family() == first.family() && matches!(next.2, [Action::SomeClients(..)]));
        }
        steps
    }
}

pub fn run(root: &Path, tier: Tier, arguments: &[String]) -> ExitCode {
    let options = match parse(tier, arguments) {
        Ok(options) => options,
        Err(problem) => {
            eprint!("cargo xtask {}: {problem}\n\n{USAGE}", tier.name());
            return ExitCode::from(2);
        }
    };
    match run_steps(root, tier, &options) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(problem) => {
            eprintln!("cargo xtask {}: {problem}", tier.name());
            ExitCode::FAILURE
        }
    }
}

/// Returns whether all steps have passed.
fn run_steps(root: &Path, tier: Tier, options: &Options) -> Result<bool, String> {
    let mut steps = options.steps(tier);
    let width = steps.iter().map(|step| step.0.len()).max().unwrap_or(0).max(13);
    let history = (tier == Tier::Long).then(|| PartHistory::open(root)).transpose()?;
    if options.list {
        for Step(name, description, _) in steps {
            println!("{name:<width$} {description}");
            history.iter().for_each(|history| println!("{:<width$}   {}", "", history.describe(name)));
        }
        return Ok(true);
    }

    let (mut total, mut table, mut problems) = (Outcome::default(), String::new(), String::new());
    let mut history = history.filter(|_| options.are_steps_whole());
    if let Some(history) = history.as_mut().filter(|_| options.only.is_empty()) {
        if options.restart || steps.iter().all(|step| history.is_done(step.0)) {
            history.begin_run();
        }
        for Step(name, ..) in steps.extract_if(.., |step| history.is_done(step.0)) {
            table += &format!("{name:<width$} {}\n", history.describe(name));
        }
    }
    let began = Instant::now();
    let prefetch = if options.only.is_empty() { Prefetch::start(root, tier) } else { None };
    let (from, tests, passed_without_bug) = (options.from, OnceCell::new(), BTreeSet::new());
    let mut runner = Runner { root, tier, options, from, prefetch, tests, passed_without_bug };
    for Step(name, description, actions) in steps {
        println!("\n==> {name}: {description}");
        if let Some(history) = &mut history {
            runner.from = history.begin(name, options.from)?;
        }
        let (seconds, mut outcome) = timed(name, || runner.step(actions));
        println!("<== {name}: {} in {seconds} s", outcome.totals());
        table += &format!("{name:<width$} {seconds:>5} s  {}\n", outcome.totals());
        if let Some(history) = &mut history {
            if outcome.failed.is_empty() && outcome.skipped.is_empty() {
                history.pass(name, seconds)?;
            }
            if seconds > PART_SECONDS_MAX {
                problems += &format!("SLOW {name}: it took over 30 minutes; divide it in xtask/src/tiers.rs\n");
            }
        }
        outcome.times.sort_by(|one, other| other.cmp(one));
        table.extend(outcome.times.iter().map(|(seconds, what)| format!("{seconds:>0$} s    {what}\n", width + 6)));
        problems.extend(outcome.skipped.iter().map(|what| format!("SKIPPED {name}: {what}\n")));
        problems.extend(outcome.failed.iter().map(|what| format!("FAILED {name}: {}\n", what.trim())));
        if !outcome.failed.is_empty() {
            let seeds = if tier == Tier::Long { format!(" --from {}", runner.from) } else { String::new() };
            let seeds = if history.is_some() { "" } else { &seeds };
            problems += &format!("  again: cargo xtask {} --only {name}{seeds}\n", tier.name());
        }
        total.add(outcome);
    }
    let seconds = began.elapsed().as_secs();
    println!("\n==> summary of `cargo xtask {}`\n{table}{:<width$} {seconds:>5} s", tier.name(), "all");
    println!("\n{problems}{}", total.totals());
    Ok(total.failed.is_empty() && (total.skipped.is_empty() || !options.complete))
}

fn parse(tier: Tier, arguments: &[String]) -> Result<Options, String> {
    let complete = std::env::var("OTTLA_TEST_COMPLETE").as_deref() == Ok("1");
    let (mut options, mut from) = (Options { complete, seeds: SEEDS, ..Options::default() }, None);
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
            "--restart" if tier == Tier::Long => options.restart = true,
            other => return Err(format!("there is no option {other}")),
        }
    }
    let names: Vec<&str> = tier.steps().iter().map(|step| step.0).collect();
    if let Some(unknown) = options.only.iter().find(|name| !tier.steps().iter().any(|step| step.is_named(name))) {
        return Err(format!("there is no step {unknown}; the steps are {}", names.join(", ")));
    }
    // The clock gives the first seed. A seed takes longer than a millisecond, so no two runs share a seed.
    let new_seed = || SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    options.has_new_seeds = from.is_none() && options.progress.is_none();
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
    /// The first seed of the present step.
    from: u64,
    prefetch: Option<Prefetch>,
    tests: OnceCell<Result<Vec<Test>, String>>,
    passed_without_bug: BTreeSet<String>,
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
            Action::BuildBroker => _ = self.broker()?,
            Action::BuildSimulator => _ = self.simulator()?,
            Action::RustTests(group) => return self.rust_tests(|test| test.group == *group, &[]),
            Action::LongerRustTests(word, variables) => {
                let variables: Vec<_> = variables.iter().map(|(name, value)| (*name, self.expand(value))).collect();
                println!("the tests named `{word}`, with {variables:?}");
                return self.rust_tests(|test| test.name.contains(word), &variables);
            }
            Action::Simulate(arguments) => execute(&mut self.simulator()?(&self.expand(arguments))).map_err(|problem| {
                format!("{problem}\n  Keep each failed seed: add `long` and the arguments of its `again:` line to {FAILED_SEEDS}.")
            })?,
            Action::FindBug(arguments) => {
                simulation_steps::find_bug(&self.simulator()?, arguments, &mut self.passed_without_bug)?;
            }
            Action::FailedSeeds => return simulation_steps::repeat_failed_seeds(self.root, self.tier, &self.simulator()?),
            Action::Clients(arguments) => return self.clients(arguments),
            Action::SomeClients(suites, prefixes) => {
                let names = suites.of_part(prefixes, &python_steps::suites(self.root)?).join(",");
                if names.is_empty() {
                    return Err(format!("no suite is left for {prefixes:?}; correct xtask/src/tiers.rs"));
                }
                let option = if *suites == Suites::FullOperations { " --full" } else { "" };
                return self.clients(&format!("--broker ottla --only {names}{option}"));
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

    fn rust_tests(&self, is_due: impl Fn(&Test) -> bool, variables: &[(&str, String)]) -> Result<Outcome, String> {
        let words = &self.options.tests;
        let is_asked_for = |test: &Test| words.is_empty() || words.iter().any(|word| test.name.contains(word));
        let tests: Vec<&Test> = self.tests()?.iter().filter(|test| is_due(test) && is_asked_for(test)).collect();
        if tests.is_empty() {
            return Err(format!("this step has no Rust test whose name contains one of {words:?}"));
        }
        rust_tests::run(self.root, &tests, variables)
    }

    fn broker(&self) -> Result<PathBuf, String> {
        self.binary("ottla", "release", "build --release --package ottla")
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

    /// Builds the simulator, and returns what makes its commands.
    fn simulator(&self) -> Result<impl Fn(&str) -> Command + use<>, String> {
        let (root, binary) = (self.root.to_owned(), self.binary("sim", "sim", "build --profile sim --package sim")?);
        let progress = self.options.progress.clone();
        Ok(move |arguments: &str| {
            let mut simulator = command(&root, &binary);
            for word in arguments.split(' ') {
                match word {
                    "{progress}" => simulator.args(progress.iter().flat_map(|file| ["--progress", file])),
                    word => simulator.arg(word),
                };
            }
            // The simulator soon needs again the memory that it frees. Returning it to the system would cost 8 % of the time.
            simulator.env("MIMALLOC_PURGE_DELAY", "-1");
            simulator
        })
    }

    /// Replaces the placeholders of `tiers.rs` that stand for numbers.
    fn expand(&self, text: &str) -> String {
        let (seeds, from) = (self.options.seeds, self.from);
        let values =
            [("{seeds}", seeds), ("{clusters}", seeds.div_ceil(5)), ("{from}", from), ("{eighth}", from % 8 + 1)];
        values.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, &value.to_string()))
    }

    fn clients(&mut self, arguments: &str) -> Result<Outcome, String> {
        let broker = self.broker()?;
        self.prefetch.take().into_iter().for_each(Prefetch::wait);
        python_steps::clients(self.root, arguments, self.options.suites.as_deref(), &broker)
    }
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
    fn the_name_of_a_step_stands_for_all_its_parts() {
        let names = |line: &str| -> Vec<&str> {
            parsed(Tier::Long, line).unwrap().steps(Tier::Long).iter().map(|step| step.0).collect()
        };
        assert_eq!(names("--only operators"), ["operators/incidents", "operators/moves"]);
        assert_eq!(names("--only balancing,operators/moves"), ["operators/moves", "balancing"]);
        assert_eq!(names("--only clients --suites flink").len(), 1);
    }

    #[test]
    fn a_shortened_or_repeated_run_is_not_recorded() {
        let is_recorded = |line: &str| parsed(Tier::Long, line).unwrap().are_steps_whole();
        assert!(is_recorded("") && is_recorded("--only seeds"));
        assert!(!["--seeds 5", "--from 7", "--tests tls", "--suites flink"].into_iter().any(is_recorded));
    }
}
