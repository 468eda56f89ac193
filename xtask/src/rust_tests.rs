//! Builds the Rust tests of the workspace, and runs each in a process of its own, so that the tests of all crates share the
//! cores.
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use crate::job::{JobShell, Kind};
use crate::test_results::Outcome;
use crate::tiers::{GROUPS, Group, ON_THE_REAL_CLOCK};
use crate::{command, output_of};

pub const PROFILE: &str = "ci";

pub struct Test {
    /// The test's name in the form `CRATE MODULE::FUNCTION`.
    pub name: String,
    pub group: Group,
    program: PathBuf,
    crate_directory: PathBuf,
}

impl Test {
    pub fn kind(&self) -> Kind {
        let is_listed = ON_THE_REAL_CLOCK.iter().any(|start| self.name.starts_with(start));
        if is_listed && !self.name.contains("simulated::") { Kind::RealTime } else { Kind::Computing }
    }

    pub fn run(&self, shell: &mut JobShell, variables: &[(&str, String)]) -> Outcome {
        let (_, function) = self.name.split_once(' ').expect("the name begins with the crate");
        let mut command = shell.command(&self.program);
        command.args(["--exact", function, "--nocapture"]).envs(variables.iter().cloned());
        command.current_dir(&self.crate_directory).env("CARGO_MANIFEST_DIR", &self.crate_directory);
        // Planted bugs panic thousands of times, and this build has no line numbers for a backtrace.
        command.env("RUST_BACKTRACE", "0");
        // Maven only fetches the jars of the oracles, and ends before Java's optimising compiler would pay off.
        let maven_options = std::env::var("MAVEN_OPTS").unwrap_or_default();
        command.env("MAVEN_OPTS", format!("-XX:TieredStopAtLevel=1 {maven_options}"));

        match shell.status_and_output(&mut command) {
            Ok((status, output)) => judge(&self.name, status, &output),
            Err(problem) => Outcome::failed(problem),
        }
    }
}

/// Builds and lists all tests. There are no doctests, since `tidy` forbids them.
pub fn build(root: &Path) -> Result<Vec<Test>, String> {
    let arguments = ["test", "--no-run", "--profile", PROFILE, "--workspace", "--tests"];
    println!("$ cargo {}", arguments.join(" "));
    let messages = output_of(command(root, "cargo").args(arguments).arg("--message-format=json-render-diagnostics"))?;
    let mut tests = Vec::new();
    for message in messages.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok()) {
        let (Some(program), Some(manifest), Some(true)) =
            (message["executable"].as_str(), message["manifest_path"].as_str(), message["profile"]["test"].as_bool())
        else {
            continue;
        };
        let crate_directory = Path::new(manifest).parent().expect("a manifest is in a directory");
        let crate_name = crate_directory.file_name().unwrap_or_default().to_string_lossy();
        let listed = output_of(command(root, program).args(["--list", "--format=terse"]))?;
        for function in listed.lines().filter_map(|line| line.strip_suffix(": test")) {
            let name = format!("{crate_name} {function}");
            let group = GROUPS.iter().find(|(word, _)| name.contains(word)).map_or(Group::Unit, |(_, group)| *group);
            tests.push(Test { name, group, program: program.into(), crate_directory: crate_directory.into() });
        }
    }
    tests.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(tests)
}

/// Fails if a word of `GROUPS` or `ON_THE_REAL_CLOCK` matches no test, as after a rename that has moved tests into `Unit`.
pub fn check_groups(tests: &[Test]) -> Result<(), String> {
    let mut words = GROUPS.iter().map(|(word, _)| word).chain(ON_THE_REAL_CLOCK);
    match words.find(|word| !tests.iter().any(|test| test.name.contains(**word))) {
        Some(word) => Err(format!("no test has `{word}` in its name; correct xtask/src/tiers.rs")),
        None => Ok(()),
    }
}

/// The program of the test target with this name.
pub fn program<'a>(tests: &'a [Test], target: &str) -> Option<&'a Path> {
    let prefix = format!("{target}-");
    let mut programs = tests.iter().map(|test| test.program.as_path());
    programs.find(|program| program.file_name().is_some_and(|name| name.to_string_lossy().starts_with(&prefix)))
}

/// A test that lacks a program prints `not run: REASON` and returns.
fn judge(name: &str, status: ExitStatus, output: &str) -> Outcome {
    if !status.success() {
        return Outcome::failed(format!("{name}: {status}"));
    }
    if !output.contains("test result: ok. 1 passed") {
        return Outcome::failed(format!(
            "{name}: did not run; give it a group in xtask/src/tiers.rs instead of #[ignore]"
        ));
    }

    match output.lines().find_map(|line| line.split_once("not run: ")) {
        Some((_, reason)) => Outcome::skipped(format!("{name}: {reason}")),
        None => Outcome::passed(),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn only_a_test_that_has_run_to_its_end_has_passed() {
        let totals = |status, output| judge("a b", ExitStatus::from_raw(status), output).totals();
        assert_eq!(totals(0, "test result: ok. 1 passed; 0 failed"), "1 passed, 0 failed, 0 skipped");
        assert_eq!(totals(0, "not run: no java\ntest result: ok. 1 passed"), "0 passed, 0 failed, 1 skipped");
        assert_eq!(totals(0, "test result: ok. 0 passed; 0 failed; 1 ignored"), "0 passed, 1 failed, 0 skipped");
        assert_eq!(totals(6, "test result: ok. 1 passed"), "0 passed, 1 failed, 0 skipped");
    }
}
