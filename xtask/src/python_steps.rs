//! The steps that need Python: the client suites of `tests-clients/run.py`, the linters, and packaging.
use std::fs;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};

use serde_json::Value;

use crate::job::JobShell;
use crate::test_results::Outcome;
use crate::tiers::Tier;
use crate::{command, output_of};

/// Mypy needs pytest for the types in the wheel's plugin, and confluent-kafka for those in the examples.
const LINTERS: [&str; 4] = ["ruff==0.17.9", "mypy==2.5.0", "pytest==9.2.0", "confluent-kafka==2.16.2"];

fn harness(root: &Path) -> Command {
    let mut harness = command(root, "python3");
    harness.arg("tests-clients/run.py");
    harness
}

/// Downloads what a tier's client suites need during the build. It prints nothing: a suite fetches what is
/// still missing itself, and reports the error.
pub struct Prefetch(Child);

impl Prefetch {
    pub fn start(root: &Path, tier: Tier) -> Option<Self> {
        let mut harness = harness(root);
        harness.args(["--broker", "ottla", "--tier", tier.name(), "--prepare"]);
        harness.stdout(Stdio::null()).stderr(Stdio::null()).spawn().ok().map(Self)
    }
}

impl Drop for Prefetch {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub fn check_tiers(root: &Path) -> Result<String, String> {
    let output = output_of(harness(root).arg("--list"));
    let list = output.map_err(|problem| format!("{problem}The client suites need Python 3.14 or later, with venv."))?;
    Ok(format!("{} client suites, each in one tier", list.lines().count()))
}

/// The tier and the name of each client suite.
pub fn suites(root: &Path) -> Result<Vec<(String, String)>, String> {
    let list = output_of(harness(root).arg("--list"))?;
    let names = list.lines().filter_map(|line| line.split(':').next()?.split_once(' '));
    Ok(names.map(|(tier, name)| (tier.to_owned(), name.trim().to_owned())).collect())
}

/// Runs `tests-clients/run.py` with these arguments. `command_tests` is the program with the tests of `cli`, if it is
/// built. The suite that runs it would otherwise ask Cargo, and wait for the lock that another job holds.
pub fn clients(
    shell: &mut JobShell,
    arguments: &str,
    broker: &Path,
    command_tests: Option<&Path>,
) -> Result<Outcome, String> {
    let file = shell.log.with_extension(format!("{}.json", std::process::id()));
    let mut harness = harness(&shell.root);
    harness.args(arguments.split(' ')).arg("--ottla-binary").arg(broker).arg("--summary").arg(&file);
    harness.envs(command_tests.map(|program| ("OTTLA_COMMAND_TESTS", program)));
    // The harness has a timeout for each suite, and stops the suite's nodes when it expires.
    shell.lift_timeout();
    let ended = shell.run(&mut harness);

    let summary: Value = fs::read(&file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
    let _ = fs::remove_file(&file); // The summary file is missing if the harness has crashed.

    let outcome = outcome_of(&summary);
    match ended {
        Err(problem) if outcome.failed.is_empty() => Err(problem),
        _ if summary["suites"][0].is_null() => Err(format!("tests-clients/run.py {arguments} has run no suite")),
        _ => Ok(outcome),
    }
}

fn outcome_of(summary: &Value) -> Outcome {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut outcome = Outcome::default();
    for suite in summary["suites"].as_array().into_iter().flatten() {
        let name = text(&suite["name"]);
        if suite["not run"] != "" {
            outcome.skipped.push(format!("{name}: {}", text(&suite["not run"])));
        }
        for check in suite["checks"].as_array().into_iter().flatten() {
            let described = || format!("{name}/{}: {}", text(&check["name"]), text(&check["reason"]));
            match check["outcome"].as_str() {
                Some("passed") => outcome.passed += 1,
                Some("not applicable") => {}
                Some("not run") => outcome.skipped.push(described()),
                _ => outcome.failed.push(described()),
            }
        }
    }
    outcome
}

/// Runs `packaging/package.py` in the caller's directory, where the paths among the arguments begin.
pub fn package(root: &Path, arguments: &[String]) -> ExitCode {
    let mut program = command(Path::new("."), "python3");
    match program.arg(root.join("packaging/package.py")).args(arguments).status() {
        Ok(status) => ExitCode::from(status.code().unwrap_or(1) as u8),
        Err(error) => {
            eprintln!("cargo xtask package needs Python 3.14 or later, and python3 cannot be run: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs ruff on the files that `ruff.toml` does not exclude, and mypy on those of them that are not tests.
pub fn lint(shell: &mut JobShell) -> Result<String, String> {
    let environment = shell.root.join("target/cache/linters");
    let [pip, ruff, mypy] = ["pip", "ruff", "mypy"].map(|name| environment.join("bin").join(name));
    if !pip.exists() {
        shell.run(shell.command("python3").args(["-m", "venv"]).arg(&environment))?;
    }
    shell.run(
        shell.command(pip).args(["install", "--quiet", "--disable-pip-version-check", "--no-compile"]).args(LINTERS),
    )?;

    shell.run(shell.command(&ruff).args(["check", "--no-cache"]))?;

    let listed = shell.run(shell.command(&ruff).args(["check", "--show-files"]))?;
    let sources = listed.lines().filter(|file| file.ends_with(".py") && !file.contains("/tests-clients/"));
    let options = ["--strict", "--python-version=3.14", "--follow-imports=silent", "--allow-untyped-calls"];
    let variables = [("MYPYPATH", "tests-clients"), ("MYPY_CACHE_DIR", "target/mypy")];
    shell.run(shell.command(mypy).envs(variables).args(options).args(sources))
}

pub fn lint_javascript(shell: &mut JobShell) -> Result<String, String> {
    shell.run(shell.command("python3").arg("tests-clients/console/lint.py"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_package_passes_on_its_arguments_and_its_exit_code() {
        let exit_code = |argument: &str| package(&crate::root(), &[argument.to_owned()]);
        assert_eq!(exit_code("--help"), ExitCode::SUCCESS);
        assert_eq!(exit_code("--only=floppy"), ExitCode::from(2));
    }

    #[test]
    fn failed_and_skipped_checks_are_named_with_their_suite() {
        let check = |outcome: &str| serde_json::json!({"name": "acks", "outcome": outcome, "reason": "why"});
        let outcome = outcome_of(&serde_json::json!({"broker": "ottla", "suites": [
            {"name": "java", "not run": "no java", "seconds": 0.0, "checks": []},
            {"name": "kcat", "not run": "", "seconds": 2.6,
             "checks": [check("passed"), check("failed"), check("not applicable"), check("not run")]},
        ]}));
        assert_eq!(outcome.passed, 1);
        assert_eq!(outcome.failed, ["kcat/acks: why"]);
        assert_eq!(outcome.skipped, ["java: no java", "kcat/acks: why"]);
    }
}
