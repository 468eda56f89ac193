//! Remembers when and at which commit each part of `cargo xtask long` last passed, so that a stopped run can go on. The
//! history is a JSON file in the target directory.
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::{command, output_of, target_directory};

pub struct PartHistory {
    file: PathBuf,
    /// The checked-out commit, followed by a digest of the uncommitted changes if there are any.
    commit: String,
    /// `run` numbers the whole runs. `parts` has `passed` for each part, and `first_seed` while it has begun and not passed.
    state: Value,
}

impl PartHistory {
    pub fn open(root: &Path) -> Result<Self, String> {
        Self::read(target_directory(root).join("long-history.json"), checked_out_commit(root))
    }

    fn read(file: PathBuf, commit: String) -> Result<Self, String> {
        let state = match fs::read(&file) {
            Ok(bytes) => serde_json::from_slice(&bytes).ok().filter(|state: &Value| state["parts"].is_object()),
            Err(_) => Some(json!({"run": 1, "parts": {}})),
        };
        let state = state.ok_or_else(|| format!("{} is damaged; remove it to run all parts again", file.display()))?;
        Ok(Self { file, commit, state })
    }

    /// Whether the part has passed in the present run, with the code that is checked out.
    pub fn is_done(&self, part: &str) -> bool {
        let Value::Object(entry) = &self.state["parts"][part] else { return false };
        let is_current = |passed: &Value| passed["run"] == self.state["run"] && passed["commit"] == self.commit;
        entry.get("passed").is_some_and(is_current) && !entry.contains_key("first_seed")
    }

    /// Begins a run in which no part has passed yet.
    pub fn begin_run(&mut self) {
        self.state["run"] = json!(self.state["run"].as_u64().unwrap_or_default() + 1);
    }

    /// Returns the first seed of a part. One that has failed or was stopped gets the same seeds again, since new ones
    /// would hide its failure.
    pub fn begin(&mut self, part: &str, new_seed: u64) -> Result<u64, String> {
        let first_seed = self.state["parts"][part]["first_seed"].as_u64().unwrap_or(new_seed);
        self.state["parts"][part]["first_seed"] = json!(first_seed);
        self.save().map(|()| first_seed)
    }

    pub fn pass(&mut self, part: &str, seconds: u64) -> Result<(), String> {
        let date = output_of(command(Path::new("."), "date").args(["-u", "+%Y-%m-%d %H:%M UTC"]))?;
        let passed = json!({"at": date.trim(), "commit": self.commit, "run": self.state["run"], "seconds": seconds});
        self.state["parts"][part] = json!({"passed": passed});
        self.save()
    }

    pub fn describe(&self, part: &str) -> String {
        let entry = &self.state["parts"][part];
        let mut text = match (entry["passed"]["at"].as_str(), entry["passed"]["commit"].as_str()) {
            (Some(at), Some(commit)) => format!("last passed {at} at {commit}, in {} s", entry["passed"]["seconds"]),
            _ => "never passed here".to_owned(),
        };
        if entry["first_seed"].is_u64() {
            text += "; its last run has failed or was stopped";
        }
        text
    }

    fn save(&self) -> Result<(), String> {
        let temporary = self.file.with_extension("tmp");
        fs::create_dir_all(self.file.parent().expect("the file is in the target directory"))
            .and_then(|()| fs::write(&temporary, format!("{:#}\n", self.state)))
            .and_then(|()| fs::rename(&temporary, &self.file))
            .map_err(|error| format!("{}: {error}", self.file.display()))
    }
}

fn checked_out_commit(root: &Path) -> String {
    let git = |arguments: &str| output_of(command(root, "git").args(arguments.split(' ')));
    match (git("rev-parse --short=8 HEAD"), git("diff HEAD")) {
        (Ok(commit), Ok(changes)) if changes.is_empty() => commit.trim().to_owned(),
        (Ok(commit), Ok(changes)) => {
            let digest: String = Sha256::digest(changes)[..4].iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}+changes-{digest}", commit.trim())
        }
        _ => "an unknown commit".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopped_run_goes_on_with_its_missing_parts_and_their_seeds() {
        let file = std::env::temp_dir().join(format!("ottla-long-history-{}.json", std::process::id()));
        let at = |commit: &str| PartHistory::read(file.clone(), commit.to_owned()).unwrap();
        let mut stopped = at("a");
        assert_eq!(stopped.begin("one", 7), Ok(7));
        stopped.pass("one", 12).unwrap();
        assert_eq!(stopped.begin("two", 7), Ok(7));

        let mut resumed = at("a");
        assert_eq!(["one", "two", "three"].map(|part| resumed.is_done(part)), [true, false, false]);
        assert!(resumed.describe("one").ends_with("UTC at a, in 12 s"));
        assert!(!at("b").is_done("one"), "the part has not seen this code");
        assert_eq!(resumed.begin("two", 9), Ok(7));
        resumed.pass("two", 1).unwrap();
        assert_eq!(resumed.begin("two", 9), Ok(9));
        assert!(!resumed.is_done("two"), "a later failure outweighs an earlier success");
        resumed.begin_run();
        assert!(!resumed.is_done("one"));
        fs::remove_file(&file).unwrap();
    }
}
