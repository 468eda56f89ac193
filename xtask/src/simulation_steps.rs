//! The jobs that run the simulator: new seeds, the search for a planted bug, and the seeds that have failed before.
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use crate::cores;
use crate::job::JobShell;
use crate::tiers::Tier;

const FAILED_SEEDS: &str = "xtask/failed-seeds.txt";
/// A batch has at most this many times the seeds that have run before it, since a few seeds predict little.
const BATCH_GROWTH_MAX: f64 = 5.0;

pub struct Simulator {
    binary: PathBuf,
    /// Whether these arguments pass. Many planted bugs are found by the same seed, which runs only once without a bug.
    control_runs: Mutex<BTreeMap<String, Arc<OnceLock<bool>>>>,
}

impl Simulator {
    pub fn new(binary: PathBuf) -> Self {
        Self { binary, control_runs: Mutex::default() }
    }

    pub fn run(&self, shell: &mut JobShell, arguments: &str) -> Result<String, String> {
        shell.run(&mut self.command(shell, arguments))
    }

    fn command(&self, shell: &JobShell, arguments: &str) -> Command {
        let mut simulator = shell.command(&self.binary);
        // The simulator soon needs again the memory that it frees. Returning it to the system would cost 8 % of the time.
        simulator.args(arguments.split(' ')).env("MIMALLOC_PURGE_DELAY", "-1");
        simulator
    }

    /// Runs batches of seeds until the time is over, or one has failed.
    pub fn run_new_seeds_for(
        &self,
        shell: &mut JobShell,
        arguments: &str,
        from: u64,
        time: Duration,
    ) -> Result<(), String> {
        let began = Instant::now();
        let batch_min = cores() as u64;

        let mut batch = from..from + batch_min;
        while batch.end - batch.start >= batch_min {
            self.run_new_seeds(shell, arguments, batch.clone(), None)?;
            batch = batch.end..batch.end + next_batch_size(batch.end - from, began.elapsed(), time);
        }

        println!("{} seeds of `sim {arguments}` have passed", batch.start - from);
        Ok(())
    }

    /// Runs seeds, prints what they have reached, and adds those that fail to [`FAILED_SEEDS`].
    pub fn run_new_seeds(
        &self,
        shell: &mut JobShell,
        arguments: &str,
        seeds: Range<u64>,
        progress: Option<&str>,
    ) -> Result<(), String> {
        let arguments = format!("{arguments} --from {} --count {}", seeds.start, seeds.end - seeds.start);
        let mut simulator = self.command(shell, &arguments);
        simulator.args(progress.into_iter().flat_map(|file| ["--progress", file]));

        let (status, output) = shell.status_and_output(&mut simulator)?;
        print!("$ sim {arguments}\n{output}");
        if status.success() {
            return Ok(());
        }

        keep_failed_seeds(&shell.root, &arguments, &output).map_err(|error| format!("{FAILED_SEEDS}: {error}"))?;
        Err(format!(
            "sim {arguments}: {status}. The failed seeds are now in {FAILED_SEEDS}; say there what they have found."
        ))
    }

    /// Tries the seeds of a simulation with a planted bug in turn, until one fails with the bug and passes without it.
    pub fn find_bug(&self, shell: &mut JobShell, arguments: &str) -> Result<u64, String> {
        let from = number_after(arguments, "--from").unwrap_or(1);
        let count = number_after(arguments, "--count").ok_or_else(|| format!("sim {arguments}: --count is missing"))?;

        let mut failing_anyway = Vec::new();
        for seed in from..from + count {
            let with_bug = format!("{} --from {seed} --count 1", without(arguments, &["--from", "--count"]));
            let (status, output) = shell.status_and_output(&mut self.command(shell, &with_bug))?;
            if status.success() {
                continue;
            }
            if !output.lines().any(|line| line.starts_with("failed: [")) {
                return Err(format!("sim {with_bug}: {status}, and no seed has failed"));
            }

            if self.passes(shell, without(&with_bug, &["--bug", "--group-bug"])) {
                println!("seed {seed} finds the bug of `sim {arguments}`");
                return Ok(seed);
            }
            failing_anyway.push(seed);
        }

        match failing_anyway.is_empty() {
            true => Err(format!("sim {arguments}: no seed has found the bug")),
            false => Err(format!("sim {arguments}: the seeds {failing_anyway:?} fail without the bug too")),
        }
    }

    fn passes(&self, shell: &mut JobShell, arguments: String) -> bool {
        let result = self.control_runs.lock().expect("no holder panics").entry(arguments.clone()).or_default().clone();
        *result.get_or_init(|| self.run(shell, &arguments).is_ok())
    }
}

/// How many more seeds fit into `time`, if `done` of them have taken `elapsed`.
fn next_batch_size(done: u64, elapsed: Duration, time: Duration) -> u64 {
    let growth = time.saturating_sub(elapsed).div_duration_f64(elapsed);
    (done as f64 * growth.min(BATCH_GROWTH_MAX)) as u64
}

fn number_after(arguments: &str, option: &str) -> Option<u64> {
    arguments.split(' ').skip_while(|word| *word != option).nth(1)?.parse().ok()
}

/// Removes these options with their values.
fn without(arguments: &str, options: &[&str]) -> String {
    let mut words = arguments.split(' ');
    let mut kept = Vec::new();
    while let Some(word) = words.next() {
        if options.contains(&word) {
            words.next();
        } else {
            kept.push(word);
        }
    }
    kept.join(" ")
}

/// Appends the arguments of each `again:` line of the simulator to [`FAILED_SEEDS`], unless they are there. A simulator
/// that has aborted prints no such line, and then its whole `batch` is kept.
fn keep_failed_seeds(root: &Path, batch: &str, output: &str) -> std::io::Result<()> {
    let kept = fs::read_to_string(root.join(FAILED_SEEDS))?;
    let commands = output.lines().filter_map(|line| line.trim().strip_prefix("again: ")?.split_once(" -- "));
    let mut failed: Vec<&str> = commands.map(|(_, arguments)| arguments).collect();
    if failed.is_empty() {
        failed.push(batch);
    }

    let lines = failed.iter().map(|arguments| format!("long {arguments}\n"));
    let new: String = lines.filter(|line| !kept.contains(line)).collect();
    File::options().append(true).open(root.join(FAILED_SEEDS))?.write_all(new.as_bytes())
}

/// The arguments of the seeds that [`FAILED_SEEDS`] lists for this tier.
pub fn failed_seeds(root: &Path, tier: Tier) -> Result<Vec<String>, String> {
    let text = fs::read_to_string(root.join(FAILED_SEEDS)).map_err(|error| format!("{FAILED_SEEDS}: {error}"))?;
    let mut listed = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.split_once(' ') {
            Some((name @ ("ci" | "long"), arguments)) => {
                listed.extend((name == tier.name()).then(|| arguments.to_owned()))
            }
            _ => return Err(format!("{FAILED_SEEDS}: `{line}` must begin with `ci` or `long`")),
        }
    }
    Ok(listed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::with_test_shell;

    /// A simulator whose command `clusters` is this shell script.
    fn scripted(shell: &JobShell, script: &str) -> Simulator {
        fs::write(shell.root.join("clusters"), script).unwrap();
        Simulator::new("sh".into())
    }

    /// Searches with a simulator in which these seeds fail with the bug and print this. Without it only seed 3 fails.
    fn search(seeds: &str, output: &str) -> Result<u64, String> {
        let with_bug = format!("'--bug Any --from '[{seeds}]' --count 1') echo '{output}'; exit 1");
        let script = format!("case \"$*\" in {with_bug};; '--from 3 --count 1') exit 1;; esac");
        with_test_shell("search", |shell| scripted(shell, &script).find_bug(shell, "clusters --count 6 --bug Any"))
    }

    #[test]
    fn a_bug_counts_as_found_only_if_a_seed_fails_with_it_and_passes_without_it() {
        assert_eq!(search("35", "failed: [5 of late-return] (does not settle)"), Ok(5));
        assert!(search("3", "failed: [3]").unwrap_err().ends_with("fail without the bug too"));
        assert!(search("7", "failed: [7]").unwrap_err().ends_with("no seed has found the bug"));
        assert!(search("1", "error: no such bug").unwrap_err().ends_with("no seed has failed"));
    }

    #[test]
    fn a_new_seed_that_fails_is_kept_once() {
        with_test_shell("new-seeds", |shell| {
            fs::write(shell.root.join(FAILED_SEEDS), "# Why.\nci seed 1\n\nlong seed 2\n").unwrap();
            let simulator = scripted(shell, "echo \"  again: cargo run -- cluster $2\"; exit 1");
            for _ in 0..2 {
                assert!(simulator.run_new_seeds_for(shell, "clusters", 7, Duration::MAX).is_err());
            }
            assert_eq!(failed_seeds(&shell.root, Tier::Long).unwrap(), ["seed 2", "cluster 7"]);

            fs::write(shell.root.join(FAILED_SEEDS), "seed 1").unwrap();
            assert!(failed_seeds(&shell.root, Tier::Ci).is_err());
        });
    }

    #[test]
    fn batches_of_seeds_grow_until_the_time_is_over() {
        let size = |done, seconds| next_batch_size(done, Duration::from_secs(seconds), Duration::from_secs(60));
        assert_eq!([size(2, 1), size(80, 40), size(120, 61)], [10, 40, 0]);
    }

    #[test]
    fn every_line_of_the_failed_seeds_has_a_tier_that_runs_it() {
        assert!([Tier::Ci, Tier::Long].iter().all(|tier| !failed_seeds(&crate::root(), *tier).unwrap().is_empty()));
    }
}
