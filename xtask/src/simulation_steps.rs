//! The steps that judge runs of the simulator: the search for a planted bug, and the seeds that have failed before.
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use crate::command_line;
use crate::test_results::Outcome;
use crate::tiers::Tier;

pub const FAILED_SEEDS: &str = "xtask/failed-seeds.txt";
const OUTPUT_LINES_MAX: usize = 40;

/// Makes the command that runs the simulator with these arguments.
pub type Simulator<'a> = &'a dyn Fn(&str) -> Command;

/// Runs a simulation with a planted bug. Some seed must fail with the bug and pass without it. `passed` has the arguments
/// that have passed already, since many bugs are found by the same seed.
pub fn find_bug(simulator: Simulator, arguments: &str, passed: &mut BTreeSet<String>) -> Result<(), String> {
    let (_, output) = run(&mut simulator(arguments))?;
    let seeds = failed_seeds(&output);
    for seed in &seeds {
        let control = without_bug(arguments, *seed);
        if passed.contains(&control) || check(&mut simulator(&control)).is_ok() {
            passed.insert(control);
            println!("found by seed {seed}, which passes without the bug");
            return Ok(());
        }
    }
    match seeds.is_empty() {
        true => Err(format!("sim {arguments}: no seed has found the bug")),
        false => Err(format!("sim {arguments}: the seeds {seeds:?} fail without the bug too")),
    }
}

/// Reads lines such as `failed: [3, 5]` and `failed: [3 of late-return] (does not settle)`.
fn failed_seeds(output: &str) -> BTreeSet<u64> {
    let lists = output.lines().filter_map(|line| line.strip_prefix("failed: [")?.split(']').next());
    lists.flat_map(|list| list.split(", ")).filter_map(|name| name.split(' ').next()?.parse().ok()).collect()
}

fn without_bug(arguments: &str, seed: u64) -> String {
    let (mut words, mut kept) = (arguments.split(' '), Vec::new());
    while let Some(word) = words.next() {
        match word {
            "--bug" | "--group-bug" | "--count" | "--from" => _ = words.next(),
            _ => kept.push(word),
        }
    }
    format!("{} --from {seed} --count 1", kept.join(" "))
}

/// Repeats the seeds that [`FAILED_SEEDS`] lists for this tier.
pub fn repeat_failed_seeds(root: &Path, tier: Tier, simulator: Simulator) -> Result<Outcome, String> {
    let text = fs::read_to_string(root.join(FAILED_SEEDS)).map_err(|error| format!("{FAILED_SEEDS}: {error}"))?;
    let mut outcome = Outcome::default();
    for arguments in listed_seeds(&text, tier)? {
        outcome.add(check(&mut simulator(arguments)).map_or_else(Outcome::failed, |()| Outcome::passed()));
    }
    Ok(outcome)
}

fn listed_seeds(text: &str, tier: Tier) -> Result<Vec<&str>, String> {
    let mut listed = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.split_once(' ') {
            Some((name @ ("ci" | "long"), arguments)) => listed.extend((name == tier.name()).then_some(arguments)),
            _ => return Err(format!("{FAILED_SEEDS}: `{line}` must begin with `ci` or `long`")),
        }
    }
    Ok(listed)
}

/// Runs the simulator, and shows the end of its output only if it fails.
fn check(simulator: &mut Command) -> Result<(), String> {
    let (is_success, output) = run(simulator)?;
    if is_success {
        return Ok(());
    }
    let lines: Vec<&str> = output.lines().collect();
    println!("{}", lines[lines.len().saturating_sub(OUTPUT_LINES_MAX)..].join("\n"));
    Err(command_line(simulator))
}

fn run(simulator: &mut Command) -> Result<(bool, String), String> {
    let line = command_line(simulator);
    println!("$ {line}");
    let output =
        simulator.stderr(std::process::Stdio::inherit()).output().map_err(|error| format!("{line}: {error}"))?;
    Ok((output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches with a simulator that prints `with_bug`, and without the bug passes only seed 5.
    fn search(with_bug: &str) -> Result<(), String> {
        let simulator = |arguments: &str| {
            let script = match arguments {
                "clusters --count 9 --failovers --bug Any" => format!("echo '{with_bug}'; exit 1"),
                "clusters --failovers --from 5 --count 1" => "exit 0".to_owned(),
                _ => "exit 1".to_owned(),
            };
            let mut shell = Command::new("sh");
            shell.args(["-c", &script]);
            shell
        };
        find_bug(&simulator, "clusters --count 9 --failovers --bug Any", &mut BTreeSet::new())
    }

    #[test]
    fn a_planted_bug_counts_as_found_only_if_a_seed_fails_with_it_and_passes_without_it() {
        assert_eq!(search("failed: [3, 5]"), Ok(()));
        assert_eq!(search("failed: [5 of late-return] (does not settle)"), Ok(()));
        assert!(search("failed: [3]").unwrap_err().ends_with("fail without the bug too"));
        assert!(search("9 of 9 clusters passed").unwrap_err().ends_with("no seed has found the bug"));
    }

    #[test]
    fn every_line_of_the_failed_seeds_has_a_tier_that_runs_it() {
        let text = fs::read_to_string(crate::root().join(FAILED_SEEDS)).unwrap();
        assert!([Tier::Ci, Tier::Long].iter().all(|tier| !listed_seeds(&text, *tier).unwrap().is_empty()));
        assert_eq!(listed_seeds("# Why.\nci seed 1\n\nlong seed 2", Tier::Long), Ok(vec!["seed 2"]));
        assert!(listed_seeds("seed 1", Tier::Ci).is_err());
    }
}
