//! Records the last pass of each part of `cargo xtask long`, so that a short run can take the parts that passed longest
//! ago. The record is a file of the repository with one line for each part.
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::tiers::Part;
use crate::{command, output_of};

pub const FILE: &str = "xtask/long-passes.txt";
const HEADER: &str = "\
# The last pass of each part of `cargo xtask long`, which writes this file: the part, the time in UTC, the commit, and
# the seconds that it took. A `+` after the commit stands for uncommitted changes. A part that has failed since
# has the word `due`.
";
const DUE: &str = " due";
/// The first seed of a part that has never passed. The other tiers use seeds below it.
const FIRST_SEED: u64 = 1_000_000;
/// No part runs more seeds in a second, so two passes of a part share no seed.
const SEEDS_PER_SECOND_MAX: u64 = 100;
/// The form of a time, with a zero for each digit. Such texts sort in the order of their times.
const TIME_FORM: &str = "0000-00-00T00:00:00Z";

pub struct PartHistory {
    file: PathBuf,
    passes: BTreeMap<String, Pass>,
}

pub struct Pass {
    at: String,
    commit: String,
    seconds: u64,
    is_due: bool,
}

impl Pass {
    pub fn now(root: &Path, commit: &str, seconds: u64) -> Result<Self, String> {
        let at = output_of(command(root, "date").args(["-u", "+%Y-%m-%dT%H:%M:%SZ"]))?;
        Ok(Self { at: at.trim().to_owned(), commit: commit.to_owned(), seconds, is_due: false })
    }
}

impl PartHistory {
    /// Reads the record, and leaves out the lines of parts that no longer exist.
    pub fn open(root: &Path, parts: &[Part]) -> Result<Self, String> {
        let file = root.join(FILE);
        let text = fs::read_to_string(&file).map_err(|error| format!("{FILE}: {error}"))?;

        let mut passes = BTreeMap::new();
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let refusal = || format!("{FILE}: `{line}` is not `PART TIME COMMIT SECONDS`; remove the line");
            let (name, pass) = parse_line(line).ok_or_else(refusal)?;
            if parts.iter().any(|part| part.name() == name) {
                passes.insert(name.to_owned(), pass);
            }
        }
        Ok(Self { file, passes })
    }

    /// Sorts the parts that have failed to the front, then those that have never passed, and the others by their last pass.
    pub fn sort_by_age(&self, parts: &mut [&Part]) {
        parts.sort_by_key(|part| {
            let pass = self.passes.get(part.name());
            (!pass.is_some_and(|pass| pass.is_due), pass.map(|pass| &pass.at))
        });
    }

    pub fn expected_seconds(&self, part: &Part) -> u64 {
        self.passes.get(part.name()).map_or(part.minutes() * 60, |pass| pass.seconds)
    }

    /// The first seed follows from the last pass. So a part that fails gets the same seeds again, since new ones would
    /// hide its failure.
    pub fn first_seed(&self, part: &Part) -> u64 {
        let Some(pass) = self.passes.get(part.name()) else { return FIRST_SEED };
        let digits: String = pass.at.chars().filter(char::is_ascii_digit).collect();
        let time: u64 = digits.parse().expect("a time has 14 digits");

        // The addend varies the remainders of the seed, by which some tests choose their cases.
        time * SEEDS_PER_SECOND_MAX + time % SEEDS_PER_SECOND_MAX
    }

    pub fn record(&mut self, part: &Part, pass: Pass) -> Result<(), String> {
        self.passes.insert(part.name().to_owned(), pass);
        self.save()
    }

    /// Lets the next run begin with this part. Its last pass stays, and with it its seeds.
    pub fn mark_due(&mut self, part: &str) -> Result<(), String> {
        if let Some(pass) = self.passes.get_mut(part) {
            pass.is_due = true;
        }
        self.save()
    }

    fn save(&self) -> Result<(), String> {
        let mut text = HEADER.to_owned();
        for (name, Pass { at, commit, seconds, is_due }) in &self.passes {
            text += &format!("{name} {at} {commit} {seconds}{}\n", if *is_due { DUE } else { "" });
        }

        let temporary = self.file.with_extension("tmp");
        let written = fs::write(&temporary, text).and_then(|()| fs::rename(&temporary, &self.file));
        written.map_err(|error| format!("{FILE}: {error}"))
    }

    pub fn describe(&self, part: &Part) -> String {
        match self.passes.get(part.name()) {
            Some(Pass { at, commit, is_due: true, .. }) => format!("due after a failure; last passed {at} at {commit}"),
            Some(Pass { at, commit, seconds, .. }) => format!("last passed {at} at {commit}, in {seconds} s"),
            None => format!("no pass is recorded; its budget is {} min", part.minutes()),
        }
    }
}

fn parse_line(line: &str) -> Option<(&str, Pass)> {
    let is_due = line.ends_with(DUE);
    let [name, at, commit, seconds] = line.trim_end_matches(DUE).split(' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let pass = Pass { at: at.to_owned(), commit: commit.to_owned(), seconds: seconds.parse().ok()?, is_due };
    (at.replace(|letter: char| letter.is_ascii_digit(), "0") == TIME_FORM).then_some((name, pass))
}

pub fn checked_out_commit(root: &Path) -> String {
    let git = |arguments: &str| output_of(command(root, "git").args(arguments.split(' ')));
    match (git("rev-parse --short=8 HEAD"), git(&format!("status --porcelain -- . :!{FILE}"))) {
        (Ok(commit), Ok(changes)) if changes.is_empty() => commit.trim().to_owned(),
        (Ok(commit), Ok(_)) => format!("{}+", commit.trim()),
        _ => "unknown".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::with_test_shell;
    use crate::tiers::Step;

    const PARTS: &[Part] =
        &[Part(1, Step("newer", "", &[])), Part(2, Step("older", "", &[])), Part(3, Step("never", "", &[]))];

    fn order(history: &PartHistory) -> Vec<&'static str> {
        let mut parts: Vec<&Part> = PARTS.iter().collect();
        history.sort_by_age(&mut parts);
        parts.iter().map(|part| part.name()).collect()
    }

    #[test]
    fn a_pass_moves_its_part_to_the_end_and_gives_it_new_seeds_whatever_the_commit() {
        with_test_shell("history", |shell| {
            let root = &shell.root;
            let lines = "newer 2020-02-01T00:00:00Z a 5\nolder 2020-01-31T23:00:00Z b 7\ngone 2020-01-01T00:00:00Z c 1";
            fs::write(root.join(FILE), lines).unwrap();
            let mut history = PartHistory::open(root, PARTS).unwrap();
            assert_eq!(order(&history), ["never", "older", "newer"]);
            assert!(PARTS.iter().map(|part| history.expected_seconds(part)).eq([5, 7, 180]));

            let seeds = [0, 1].map(|index| history.first_seed(&PARTS[index]));
            history.record(&PARTS[1], Pass::now(root, "d", 9).unwrap()).unwrap();

            let history = PartHistory::open(root, PARTS).unwrap();
            assert_eq!(order(&history), ["never", "newer", "older"]);
            assert_eq!(history.first_seed(&PARTS[0]), seeds[0]);
            assert!(history.first_seed(&PARTS[1]) > seeds[1]);
            let text = fs::read_to_string(root.join(FILE)).unwrap();
            assert_eq!(text.lines().filter(|line| !line.starts_with('#')).count(), 2, "{text}");
        });
    }

    #[test]
    fn a_part_that_has_failed_comes_first_with_the_same_seeds_until_it_passes() {
        with_test_shell("due", |shell| {
            let root = &shell.root;
            fs::write(root.join(FILE), "newer 2020-02-01T00:00:00Z a 5\nolder 2020-01-31T23:00:00Z b 7").unwrap();
            let mut history = PartHistory::open(root, PARTS).unwrap();
            let seed = history.first_seed(&PARTS[0]);
            history.mark_due("newer").unwrap();

            let mut history = PartHistory::open(root, PARTS).unwrap();
            assert_eq!(order(&history), ["newer", "never", "older"]);
            assert_eq!(history.first_seed(&PARTS[0]), seed);

            history.record(&PARTS[0], Pass::now(root, "d", 9).unwrap()).unwrap();
            assert_eq!(order(&history), ["never", "older", "newer"]);
        });
    }

    #[test]
    fn a_damaged_line_is_refused_and_the_tracked_record_has_none() {
        assert!(parse_line("seeds yesterday a 5").is_none());
        assert!(parse_line("=======").is_none());
        PartHistory::open(&crate::root(), crate::tiers::LONG).unwrap();
    }
}
