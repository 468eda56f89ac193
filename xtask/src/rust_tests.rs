//! Builds the Rust tests of the workspace, and runs each in a process of its own, so that the tests of all crates share the
//! cores. The output of a test goes to a file, and is shown only if the test fails.
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::test_results::Outcome;
use crate::tiers::{GROUPS, Group};
use crate::{command, output_of, target_directory};

pub const PROFILE: &str = "ci";
/// A test that takes longer is killed, and fails.
const TIMEOUT: Duration = Duration::from_secs(900);
/// The same for a test that variables have made longer.
const LONGER_TIMEOUT: Duration = Duration::from_secs(1800);
/// The summary names the tests that take at least this long.
const SLOW_SECONDS: u64 = 10;
const TESTS_PER_PROGRESS_LINE: usize = 100;
const OUTPUT_LINES_MAX: usize = 60;

pub struct Test {
    /// The test's name in the form `CRATE MODULE::FUNCTION`.
    pub name: String,
    pub group: Group,
    program: PathBuf,
    crate_directory: PathBuf,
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
    // `storage` has the longest tests. If they began last, one core would finish them alone.
    tests.sort_by_key(|test| (!test.name.starts_with("storage "), test.name.clone()));
    Ok(tests)
}

/// Fails if a word of `GROUPS` matches no test, as after a rename that has moved tests into `Unit`.
pub fn check_groups(tests: &[Test]) -> Result<String, String> {
    match GROUPS.iter().find(|(word, _)| !tests.iter().any(|test| test.name.contains(word))) {
        Some((word, _)) => Err(format!("no test has `{word}` in its name; correct GROUPS in xtask/src/tiers.rs")),
        None => Ok(format!("{} tests, each in one group", tests.len())),
    }
}

pub fn run(root: &Path, tests: &[&Test], variables: &[(&str, String)]) -> Result<Outcome, String> {
    let logs = target_directory(root).join("test-logs");
    fs::create_dir_all(&logs).map_err(|error| format!("{}: {error}", logs.display()))?;
    let (queue, finished) = (Mutex::new(tests.iter()), Mutex::new((0, Outcome::default())));
    let next = || queue.lock().expect("no worker panics").next();
    let work = || {
        while let Some(test) = next() {
            let log = logs.join(format!("{}.log", test.name.replace("::", "-").replace(' ', "-")));
            let outcome = run_one(test, variables, &log);
            let (count, total) = &mut *finished.lock().expect("no worker panics");
            total.add(outcome);
            *count += 1;
            if *count % TESTS_PER_PROGRESS_LINE == 0 {
                println!("{count} of {} tests: {}", tests.len(), total.totals());
            }
        }
    };
    // Many tests wait for processes or for the disk, so there are more workers than cores.
    let workers = (std::thread::available_parallelism().map_or(1, usize::from) * 3).div_ceil(2);
    std::thread::scope(|scope| (0..workers).for_each(|_| drop(scope.spawn(work))));
    Ok(finished.into_inner().expect("no worker panics").1)
}

fn run_one(test: &Test, variables: &[(&str, String)], log: &Path) -> Outcome {
    let began = Instant::now();
    let status = execute(test, variables, log).map_err(|error| error.to_string());
    let output = String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).into_owned();
    let mut outcome = judge(&test.name, status, &output);
    if let [failure] = &outcome.failed[..] {
        let lines: Vec<&str> = output.lines().collect();
        let end = lines[lines.len().saturating_sub(OUTPUT_LINES_MAX)..].join("\n    ");
        println!("FAILED {failure}\n    {end}\n  Its whole output is in {}.", log.display());
    } else {
        let _ = fs::remove_file(log); // Failing to remove the log of a passed test does no harm.
    }
    let seconds = began.elapsed().as_secs();
    if seconds >= SLOW_SECONDS {
        println!("{seconds:>4} s  {}", test.name);
        outcome.times.push((seconds, test.name.clone()));
    }
    outcome
}

fn execute(test: &Test, variables: &[(&str, String)], log: &Path) -> std::io::Result<ExitStatus> {
    let (_, function) = test.name.split_once(' ').expect("the name begins with the crate");
    let log = File::create(log)?;
    let mut command = command(&test.crate_directory, &test.program);
    command.args(["--exact", function, "--nocapture"]).stdout(log.try_clone()?).stderr(log);
    // Planted bugs panic thousands of times, and this build has no line numbers for a backtrace.
    command.env("RUST_BACKTRACE", "0").env("CARGO_MANIFEST_DIR", &test.crate_directory).envs(variables.iter().cloned());
    let timeout = if variables.is_empty() { TIMEOUT } else { LONGER_TIMEOUT };
    let (mut child, began) = (command.spawn()?, Instant::now());
    while began.elapsed() < timeout {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    child.kill()?;
    child.wait()?;
    Err(std::io::Error::other(format!("killed after {} s", timeout.as_secs())))
}

/// A test that lacks a program prints `not run: REASON` and returns.
fn judge(name: &str, status: Result<ExitStatus, String>, output: &str) -> Outcome {
    match status {
        Err(error) => Outcome::failed(format!("{name}: {error}")),
        Ok(status) if !status.success() => Outcome::failed(format!("{name}: {status}")),
        Ok(_) if !output.contains("test result: ok. 1 passed") => {
            Outcome::failed(format!("{name}: did not run; give it a group in xtask/src/tiers.rs instead of #[ignore]"))
        }
        Ok(_) => match output.lines().find_map(|line| line.split_once("not run: ")) {
            Some((_, reason)) => Outcome::skipped(format!("{name}: {reason}")),
            None => Outcome::passed(),
        },
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn only_a_test_that_has_run_to_its_end_has_passed() {
        let totals = |status, output| judge("a b", Ok(ExitStatus::from_raw(status)), output).totals();
        assert_eq!(totals(0, "test result: ok. 1 passed; 0 failed"), "1 passed, 0 failed, 0 skipped");
        assert_eq!(totals(0, "not run: no java\ntest result: ok. 1 passed"), "0 passed, 0 failed, 1 skipped");
        assert_eq!(totals(0, "test result: ok. 0 passed; 0 failed; 1 ignored"), "0 passed, 1 failed, 0 skipped");
        assert_eq!(totals(6, "test result: ok. 1 passed"), "0 passed, 1 failed, 0 skipped");
    }
}
