//! A job is the unit that the scheduler runs: one test, suite, linter or command of the simulator. Its commands write to
//! a log file of its own, so that jobs can run side by side, and their CPU time is added up.
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use crate::test_results::Outcome;
use crate::{command, command_line};

/// A command that takes longer is taken to hang. It is killed, and fails.
const TIMEOUT: Duration = Duration::from_secs(2400);
/// A command with a low priority may get little of the cores until the jobs on the real clock are done.
const LOW_PRIORITY_TIMEOUT: Duration = Duration::from_secs(7200);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(2);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(200);
/// The unit of the times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

pub struct Job<'a> {
    /// The step of the tier under which the result is reported.
    pub step: &'static str,
    pub name: String,
    pub kind: Kind,
    pub work: Work<'a>,
}

pub type Work<'a> = Box<dyn FnOnce(&mut JobShell) -> Result<Outcome, String> + Send + 'a>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// The job runs Cargo, which locks the target directory. It has a low priority.
    Cargo,
    /// The job only computes, so it runs at a low priority on whatever the other jobs leave of the cores.
    Computing,
    /// The job runs nodes or clients on the real clock, and waits for much of its time.
    RealTime,
}

/// Runs the commands of one job.
pub struct JobShell {
    pub root: PathBuf,
    pub log: PathBuf,
    /// The CPU time of the commands that have ended, with their children. It stays 0 on a system without `/proc`.
    pub cpu_seconds: f64,
    kind: Kind,
    timeout: Duration,
}

impl JobShell {
    pub fn new(root: &Path, log: PathBuf, kind: Kind) -> Self {
        let _ = fs::remove_file(&log); // Only an earlier failure has left one.
        let timeout = if kind == Kind::RealTime { TIMEOUT } else { LOW_PRIORITY_TIMEOUT };
        Self { root: root.to_owned(), log, cpu_seconds: 0.0, kind, timeout }
    }

    /// Lets commands run for as long as they take. This is for those whose length the user has chosen.
    pub fn lift_timeout(&mut self) {
        self.timeout = Duration::MAX;
    }

    /// A command with the priority of this job.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        if self.kind == Kind::RealTime {
            return command(&self.root, program);
        }

        let mut nice = command(&self.root, "nice");
        nice.arg(program);
        nice
    }

    /// Runs the command, and returns its output unless it fails.
    pub fn run(&mut self, command: &mut Command) -> Result<String, String> {
        match self.status_and_output(command)? {
            (status, output) if status.success() => Ok(output),
            (status, _) => Err(format!("{}: {status}", command_line(command))),
        }
    }

    /// Runs the command. The output has both its standard output and its standard error.
    pub fn status_and_output(&mut self, command: &mut Command) -> Result<(ExitStatus, String), String> {
        self.execute(command).map_err(|error| format!("{}: {error}", command_line(command)))
    }

    fn execute(&mut self, command: &mut Command) -> io::Result<(ExitStatus, String)> {
        let mut log = File::options().create(true).append(true).open(&self.log)?;
        writeln!(log, "$ {}", command_line(command))?;
        let output_start = log.metadata()?.len() as usize;

        let child = command.stdout(log.try_clone()?).stderr(log).spawn()?;
        let status = self.wait(child)?;

        let logged = fs::read(&self.log)?;
        Ok((status, String::from_utf8_lossy(logged.get(output_start..).unwrap_or_default()).into_owned()))
    }

    fn wait(&mut self, mut child: Child) -> io::Result<ExitStatus> {
        let began = Instant::now();
        while began.elapsed() < self.timeout {
            // The times of a process can be read only until it is reaped.
            let stat = fs::read_to_string(format!("/proc/{}/stat", child.id()));
            let cpu_seconds = stat.map_or(Some(0.0), |stat| cpu_seconds_if_ended(&stat));
            if let Some(cpu_seconds) = cpu_seconds
                && let Some(status) = child.try_wait()?
            {
                self.cpu_seconds += cpu_seconds;
                return Ok(status);
            }
            std::thread::sleep((began.elapsed() / 20).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX));
        }

        child.kill()?;
        child.wait()?;
        Err(io::Error::other(format!("killed after {} s", self.timeout.as_secs())))
    }
}

/// Adds up the user and system times of a zombie and of its children, which are the fields 14 to 17 of its `stat`.
fn cpu_seconds_if_ended(stat: &str) -> Option<f64> {
    let from_fourth_field = stat.rsplit_once(") ")?.1.strip_prefix("Z ")?;
    let ticks = from_fourth_field.split(' ').skip(10).take(4).filter_map(|field| field.parse::<f64>().ok());
    Some(ticks.sum::<f64>() / TICKS_PER_SECOND)
}

/// Calls `test` with a shell whose root is a new directory.
#[cfg(test)]
pub fn with_test_shell<T>(name: &str, test: impl FnOnce(&mut JobShell) -> T) -> T {
    let root = std::env::temp_dir().join(format!("ottla-xtask-{name}-{}", std::process::id()));
    fs::create_dir_all(root.join("xtask")).unwrap();
    let result = test(&mut JobShell::new(&root, root.join("job.log"), Kind::Computing));
    fs::remove_dir_all(root).unwrap();
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_returns_its_own_output_and_one_that_hangs_is_killed() {
        with_test_shell("commands", |shell| {
            assert_eq!(shell.run(shell.command("echo").arg("one")).unwrap(), "one\n");
            assert_eq!(shell.run(shell.command("sh").args(["-c", "echo two >&2"])).unwrap(), "two\n");
            assert!(shell.run(&mut shell.command("false")).unwrap_err().ends_with("exit status: 1"));

            shell.timeout = Duration::from_millis(10);
            assert!(shell.run(shell.command("sleep").arg("9999")).unwrap_err().contains("killed after"));
        });
    }

    #[test]
    fn cpu_time_includes_the_children() {
        let stat = |state: &str| format!("7 (a) b) {state} 1 7 7 0 -1 4 9 9 9 9 100 20 300 30 20 0");
        assert_eq!(cpu_seconds_if_ended(&stat("Z")), Some(4.5));
        assert_eq!(cpu_seconds_if_ended(&stat("R")), None);
    }
}
