//! Runs jobs side by side, the longest first. Jobs on the real clock are admitted while they leave a part of the cores
//! free, and computing jobs fill the rest at a low priority, so that no core is idle while a test waits.
use std::collections::BTreeMap;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use crate::job::{Job, JobShell, Kind};
use crate::job_costs::Cost;
use crate::test_results::Outcome;
use crate::{cores, target_directory};

/// The share of the cores that the jobs on the real clock may take on average. They need the rest for their bursts.
const REAL_TIME_SHARE_MAX: f64 = 0.55;
const REAL_TIME_JOBS_PER_CORE_MAX: usize = 4;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);
/// A job that takes at least this long is named when it ends.
const SLOW_SECONDS: f64 = 10.0;
const OUTPUT_LINES_MAX: usize = 60;
const LOG_NAME_LENGTH_MAX: usize = 200;

pub struct Finished {
    pub step: &'static str,
    pub name: String,
    pub cost: Cost,
    pub outcome: Outcome,
}

/// Runs each job once. The cost beside a job is the expected one.
pub fn run(root: &Path, mut queue: Vec<(Job, Cost)>) -> Result<Vec<Finished>, String> {
    let logs = &target_directory(root).join("test-logs");
    fs::create_dir_all(logs).map_err(|error| format!("{}: {error}", logs.display()))?;
    queue.sort_by(|(_, one), (_, other)| other.seconds.total_cmp(&one.seconds));

    let count = queue.len();
    let cores = cores();
    let began = Instant::now();
    let mut progress_at = began + PROGRESS_INTERVAL;
    let mut running = BTreeMap::new();
    let mut finished = Vec::new();
    let (sender, results) = channel();

    std::thread::scope(|scope| {
        while finished.len() < count {
            for kind in [Kind::Cargo, Kind::RealTime, Kind::Computing] {
                // Only the longest job of a kind may start, or light jobs would keep a heavy one waiting until the end.
                while let Some(index) = queue.iter().position(|(job, _)| job.kind == kind)
                    && admits(running.values().map(|(_, load)| *load), (kind, queue[index].1), cores)
                {
                    let (job, cost) = queue.remove(index);
                    let number = count - queue.len();
                    let sender = sender.clone();
                    running.insert(number, (job.name.clone(), (kind, cost)));
                    scope.spawn(move || sender.send((number, run_job(root, logs, number, job))).is_ok());
                }
            }
            assert!(!running.is_empty(), "jobs are left, and none was admitted");

            if let Ok((number, result)) = results.recv_timeout(progress_at.saturating_duration_since(Instant::now())) {
                running.remove(&number);
                finished.push(result);
                continue;
            }

            let names: Vec<&str> = running.values().map(|(name, _)| name.as_str()).collect();
            let seconds = began.elapsed().as_secs();
            println!(
                "... {} of {count} jobs are done after {seconds} s; running: {}",
                finished.len(),
                names.join(", ")
            );
            progress_at += PROGRESS_INTERVAL;
        }
    });
    Ok(finished)
}

/// Whether a job of this kind and cost may start beside the running ones.
fn admits(running: impl Iterator<Item = (Kind, Cost)>, (kind, cost): (Kind, Cost), cores: usize) -> bool {
    let alike: Vec<Cost> = running.filter(|(other, _)| *other == kind).map(|(_, cost)| cost).collect();
    match kind {
        _ if alike.is_empty() => true,
        Kind::Cargo => false,
        // One more job than cores fills the moments in which another waits for the disk or is being reaped.
        Kind::Computing => alike.len() <= cores,
        Kind::RealTime => {
            let load = cost.cores() + alike.iter().map(|cost| cost.cores()).sum::<f64>();
            load <= REAL_TIME_SHARE_MAX * cores as f64 && alike.len() < REAL_TIME_JOBS_PER_CORE_MAX * cores
        }
    }
}

fn run_job(root: &Path, logs: &Path, number: usize, Job { step, name, kind, work }: Job) -> Finished {
    let mut log_name = name.replace(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_', "-");
    log_name.truncate(LOG_NAME_LENGTH_MAX);
    let mut shell = JobShell::new(root, logs.join(format!("{log_name}-{number}.log")), kind);

    let began = Instant::now();
    let result = catch_unwind(AssertUnwindSafe(|| work(&mut shell)));
    let outcome = result.unwrap_or_else(|_| Err(format!("{name}: xtask has panicked"))).unwrap_or_else(Outcome::failed);

    // The elapsed time of a job with a low priority says more about the other jobs than about this one.
    let cpu_seconds = shell.cpu_seconds;
    let is_timed_by_cpu = kind != Kind::RealTime && cpu_seconds > 0.0;
    let seconds = if is_timed_by_cpu { cpu_seconds } else { began.elapsed().as_secs_f64() };
    if seconds >= SLOW_SECONDS {
        println!("{seconds:>5.0} s {cpu_seconds:>5.0} CPU s  {name}");
    }

    if outcome.failed.is_empty() {
        let _ = fs::remove_file(&shell.log); // A job without a command has no log.
    } else {
        println!("FAILED {}{}", outcome.failed.join("\nFAILED ").trim_end(), end_of(&shell.log));
    }
    Finished { step, name, cost: Cost { seconds, cpu_seconds }, outcome }
}

fn end_of(log: &Path) -> String {
    let Ok(bytes) = fs::read(log) else { return String::new() };
    let output = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = output.lines().collect();
    let end = lines[lines.len().saturating_sub(OUTPUT_LINES_MAX)..].join("\n  | ");
    format!("\n  | {end}\n  Its whole output is in {}.", log.display())
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;
    use crate::job::{Work, with_test_shell};

    fn job<'a>(name: &str, kind: Kind, seconds: f64, work: Work<'a>) -> (Job<'a>, Cost) {
        (Job { step: "step", name: name.to_owned(), kind, work }, Cost { seconds, cpu_seconds: 0.0 })
    }

    #[test]
    fn jobs_on_the_real_clock_leave_a_part_of_the_cores_free() {
        let with_load = |cores: f64| (Kind::RealTime, Cost { seconds: 1.0, cpu_seconds: cores });
        let fits = |running: &[f64], next: f64| admits(running.iter().copied().map(with_load), with_load(next), 2);
        assert!(fits(&[], 5.0), "a job that needs more than the machine has runs alone");
        assert!(fits(&[0.8, 0.1], 0.1));
        assert!(!fits(&[1.0], 1.0));
        assert!(!fits(&[0.0; 2 * REAL_TIME_JOBS_PER_CORE_MAX], 0.0));
    }

    #[test]
    fn waiting_and_computing_jobs_run_at_once() {
        let all_running = &Barrier::new(3);
        let meet = move |_: &mut JobShell| {
            all_running.wait();
            Ok(Outcome::passed())
        };
        let jobs = [Kind::Cargo, Kind::Computing, Kind::RealTime].map(|kind| job("meets", kind, 1.0, Box::new(meet)));
        assert_eq!(with_test_shell("at-once", |shell| run(&shell.root, jobs.into())).unwrap().len(), 3);
    }

    #[test]
    fn the_longest_job_starts_first_and_a_failure_stops_no_other() {
        let jobs = vec![
            job("passes", Kind::Cargo, 1.0, Box::new(|_| Ok(Outcome::passed()))),
            job("panics", Kind::Cargo, 9.0, Box::new(|_| panic!("on purpose"))),
            job("fails", Kind::Cargo, 5.0, Box::new(|_| Err("on purpose".to_owned()))),
        ];
        let finished = with_test_shell("order", |shell| run(&shell.root, jobs)).unwrap();
        let failures: Vec<_> = finished.iter().map(|job| (job.name.as_str(), job.outcome.failed.len())).collect();
        assert_eq!(failures, [("panics", 1), ("fails", 1), ("passes", 0)]);
    }
}
