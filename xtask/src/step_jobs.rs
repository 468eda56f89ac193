//! Turns the actions of a step into jobs for the scheduler, and first builds the programs that those run.
use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::job::{Job, JobShell, Kind};
use crate::options::Options;
use crate::rust_tests::{self, Test};
use crate::simulation_steps::{self, Simulator};
use crate::test_results::Outcome;
use crate::tiers::{self, Action, Step, Tier};
use crate::{command, execute, python_steps, target_directory};

pub struct StepJobs<'a> {
    root: &'a Path,
    tier: Tier,
    options: &'a Options,
    tests: OnceCell<Result<Vec<Test>, String>>,
    broker: OnceCell<Result<PathBuf, String>>,
    simulator: OnceCell<Result<Simulator, String>>,
}

/// The jobs of one step, while they are collected.
struct Jobs<'a> {
    step: &'static str,
    list: Vec<Job<'a>>,
}

impl<'a> Jobs<'a> {
    fn add(&mut self, name: &str, kind: Kind, work: impl FnOnce(&mut JobShell) -> Result<Outcome, String> + Send + 'a) {
        self.list.push(Job { step: self.step, name: name.to_owned(), kind, work: Box::new(work) });
    }

    /// Adds a job that counts as one test.
    fn add_check<T>(
        &mut self,
        name: &str,
        kind: Kind,
        check: impl FnOnce(&mut JobShell) -> Result<T, String> + Send + 'a,
    ) {
        self.add(name, kind, |shell| check(shell).map(|_| Outcome::passed()));
    }
}

impl<'a> StepJobs<'a> {
    pub fn new(root: &'a Path, tier: Tier, options: &'a Options) -> Self {
        Self { root, tier, options, tests: OnceCell::new(), broker: OnceCell::new(), simulator: OnceCell::new() }
    }

    /// Returns the jobs of a step whose new seeds begin with `from`. An action whose build fails gives a job that fails.
    pub fn of(&'a self, Step(step, _, actions): &'static Step, from: u64) -> Vec<Job<'a>> {
        let mut jobs = Jobs { step, list: Vec::new() };
        for action in *actions {
            if let Err(problem) = self.add_action(&mut jobs, action, from) {
                jobs.add(step, Kind::Computing, |_| Err(problem));
            }
        }
        jobs.list
    }

    fn add_action(&'a self, jobs: &mut Jobs<'a>, action: &'static Action, from: u64) -> Result<(), String> {
        match action {
            Action::Check(check) => jobs.add_check(jobs.step, Kind::Computing, check),
            Action::Cargo(arguments) => jobs.add_check(&format!("cargo {arguments}"), Kind::Cargo, |shell| {
                shell.run(shell.command("cargo").args(arguments.split(' ')))
            }),
            Action::Build => {
                let tests = self.tests()?;
                jobs.add_check("groups of tests", Kind::Computing, |_| rust_tests::check_groups(tests));
            }
            Action::RustTests(group) => self.add_rust_tests(jobs, |test| test.group == *group, &[])?,
            Action::LongerRustTests(word, variables) => {
                let variables: Vec<_> = variables.iter().map(|(name, value)| (*name, expand(value, from))).collect();
                println!("the tests named `{word}`, with {variables:?}");
                self.add_rust_tests(jobs, |test| test.name.contains(word), &variables)?;
            }
            Action::Simulate(arguments) => self.add_simulation(jobs, (*arguments).to_owned())?,
            Action::NewSeeds(seconds, arguments) => self.add_new_seeds(jobs, arguments, from, *seconds)?,
            Action::FindBug(arguments) => {
                let simulator = self.simulator()?;
                jobs.add_check(&format!("sim {arguments}"), Kind::Computing, |shell| {
                    simulator.find_bug(shell, arguments)
                });
            }
            Action::FailedSeeds => {
                for arguments in simulation_steps::failed_seeds(self.root, self.tier)? {
                    self.add_simulation(jobs, arguments)?;
                }
            }
            Action::Clients => {
                let all = python_steps::suites(self.root)?;
                let of_tier = all.iter().filter(|(tier, _)| tier == self.tier.name()).map(|(_, name)| name.as_str());
                for suite in self.chosen_suites(of_tier.collect())? {
                    self.add_clients(jobs, format!("--broker ottla --only {suite}"))?;
                }
            }
            Action::ClientsOfKafka(suite) => {
                for suite in self.chosen_suites(vec![suite])? {
                    self.add_clients(jobs, format!("--broker kafka --only {suite}"))?;
                }
            }
            Action::SomeClients(prefixes) => {
                let all = python_steps::suites(self.root)?;
                let names = self.chosen_suites(tiers::suites_of_part(prefixes, &all))?.join(",");
                self.add_clients(jobs, format!("--broker ottla --only {names}"))?;
            }
            Action::NamedClients(suites) => {
                for suite in self.chosen_suites(suites.to_vec())? {
                    self.add_clients(jobs, format!("--broker ottla --only {suite}"))?;
                }
            }
            Action::FullClients(suites) => {
                let names = self.chosen_suites(suites.to_vec())?.join(",");
                self.add_clients(jobs, format!("--broker ottla --only {names} --full"))?;
            }
            Action::CountInstructions(program) => {
                let broker = self.broker()?;
                jobs.add_check(program, Kind::RealTime, move |shell| {
                    let mut count = shell.command("python3");
                    count.args(program.split(' ')).arg(broker);
                    // Without valgrind the program fails, instead of passing without a measurement.
                    shell.run(count.env("OTTLA_TEST_COMPLETE", "1"))
                });
            }
        }
        Ok(())
    }

    fn add_rust_tests(
        &'a self,
        jobs: &mut Jobs<'a>,
        is_due: impl Fn(&Test) -> bool,
        variables: &[(&'static str, String)],
    ) -> Result<(), String> {
        let words = &self.options.tests;
        let is_asked_for = |test: &Test| words.is_empty() || words.iter().any(|word| test.name.contains(word));
        let tests: Vec<&Test> = self.tests()?.iter().filter(|test| is_due(test) && is_asked_for(test)).collect();
        if tests.is_empty() {
            return Err(format!("this step has no Rust test whose name contains one of {words:?}"));
        }

        for test in tests {
            let variables = variables.to_vec();
            jobs.add(&test.name, test.kind(), move |shell| Ok(test.run(shell, &variables)));
        }
        Ok(())
    }

    fn add_simulation(&'a self, jobs: &mut Jobs<'a>, arguments: String) -> Result<(), String> {
        let simulator = self.simulator()?;
        jobs.add_check(&format!("sim {arguments}"), Kind::Computing, move |shell| simulator.run(shell, &arguments));
        Ok(())
    }

    fn add_new_seeds(&'a self, jobs: &mut Jobs<'a>, arguments: &'a str, from: u64, seconds: u64) -> Result<(), String> {
        let simulator = self.simulator()?;
        let count = self.options.seeds;
        let progress = self.options.progress.as_deref().filter(|_| arguments == "seeds");

        jobs.add_check(&format!("sim {arguments} --from {from}"), Kind::Computing, move |shell| match count {
            Some(count) => {
                shell.lift_timeout();
                simulator.run_new_seeds(shell, arguments, from..from.saturating_add(count), progress)
            }
            None => simulator.run_new_seeds_for(shell, arguments, from, Duration::from_secs(seconds)),
        });
        Ok(())
    }

    /// The suites that `--suites` names, or else those of the step.
    fn chosen_suites<'b>(&'b self, of_step: Vec<&'b str>) -> Result<Vec<&'b str>, String> {
        match &self.options.suites {
            Some(names) => Ok(names.split(',').collect()),
            None if of_step.is_empty() => Err("no suite is left for this step; correct xtask/src/tiers.rs".to_owned()),
            None => Ok(of_step),
        }
    }

    fn add_clients(&'a self, jobs: &mut Jobs<'a>, arguments: String) -> Result<(), String> {
        let broker = self.broker()?;
        let built_tests = self.tests.get().and_then(|tests| tests.as_deref().ok());
        let command_tests = built_tests.and_then(|tests| rust_tests::program(tests, "commands"));

        let name = arguments.replace("--broker ottla ", "").replace("--only", "suite");
        jobs.add(&name, Kind::RealTime, move |shell| python_steps::clients(shell, &arguments, broker, command_tests));
        Ok(())
    }

    /// Builds the tests once. Cargo builds `ottla` and `sim` with them, because their tests run them.
    fn tests(&self) -> Result<&[Test], String> {
        self.tests.get_or_init(|| rust_tests::build(self.root)).as_deref().map_err(String::clone)
    }

    fn broker(&self) -> Result<&Path, String> {
        self.broker.get_or_init(|| self.build("ottla", "release")).as_deref().map_err(String::clone)
    }

    fn simulator(&self) -> Result<&Simulator, String> {
        self.simulator.get_or_init(|| self.build("sim", "sim").map(Simulator::new)).as_ref().map_err(String::clone)
    }

    /// Builds a binary, and returns its path. Only the tier `long` uses the optimised profile.
    fn build(&self, name: &str, optimised_profile: &str) -> Result<PathBuf, String> {
        let profile = if self.tier == Tier::Long {
            execute(command(self.root, "cargo").args(["build", "--profile", optimised_profile, "--package", name]))?;
            optimised_profile
        } else {
            self.tests()?;
            rust_tests::PROFILE
        };
        Ok(target_directory(self.root).join(profile).join(name))
    }
}

/// Replaces the placeholders of `tiers.rs` that stand for numbers.
fn expand(text: &str, from: u64) -> String {
    text.replace("{from}", &from.to_string()).replace("{eighth}", &(from % 8 + 1).to_string())
}
