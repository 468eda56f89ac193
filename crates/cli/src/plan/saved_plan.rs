//! A plan as `ottla plan --save` writes it: the files, the state that it was made for, and its changes. Applying it makes
//! the plan again, and goes on only if state and changes are the same.
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use env::Env;
use env::collections::Collect;
use env::disk::{OpenOptions, read_file};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Source;
use super::change::Change;
use super::desired_state::Prune;
use super::planner::Plan;
use crate::command_error::Failure;
use crate::table_output::printable;

pub const FORMAT_KEY: &str = "ottla_plan";
const FORMAT: u32 = 1;
pub const BYTES_MAX: u64 = 512 << 20;
/// The most differences that an error lists.
const DIFFERENCES_MAX: usize = 10;

#[derive(Deserialize, Serialize)]
pub struct SavedPlan {
    ottla_plan: u32,
    cluster_id: String,
    pub prune: Vec<Prune>,
    changes: Vec<Value>,
    state: BTreeMap<String, String>,
    pub files: Vec<Source>,
    /// The texts of the schemas that `files` name by their paths.
    #[serde(default)]
    pub schema_files: BTreeMap<PathBuf, String>,
}

impl SavedPlan {
    pub fn of(
        plan: &Plan,
        files: Vec<Source>,
        schema_files: BTreeMap<PathBuf, String>,
        prune: Vec<Prune>,
    ) -> SavedPlan {
        let (cluster_id, state) = (plan.cluster_id.clone(), plan.basis.clone());
        SavedPlan {
            ottla_plan: FORMAT,
            cluster_id,
            prune,
            changes: plan.changes.iter().map(Change::json).collect(),
            state,
            files,
            schema_files,
        }
    }

    pub fn parse(source: &Source) -> Result<SavedPlan, Failure> {
        let parsed = serde_json::from_str::<SavedPlan>(&source.text).map_err(|error| error.to_string());
        let known = |it: SavedPlan| {
            if it.ottla_plan == FORMAT { Ok(it) } else { Err(format!("its format is {}", it.ottla_plan)) }
        };
        parsed.and_then(known).map_err(|reason| {
            Failure::new(format!("{} is not a plan that this release has saved: {reason}", source.name))
                .remedy("`ottla plan FILE --save PLAN` saves one")
        })
    }

    /// Writes the plan. It replaces only an earlier plan or an empty file, so that a slip cannot destroy the YAML file.
    pub fn write(&self, env: &Env, path: &Path) -> Result<(), Failure> {
        let json = serde_json::to_string_pretty(self).expect("a plan has only strings as keys") + "\n";
        let write = || {
            let file = match read_file(&*env.disk, path, BYTES_MAX) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    env.disk.open(path, OpenOptions::CREATE_NEW)?
                }
                Ok(old) if old.is_empty() || old.starts_with(format!("{{\n  \"{FORMAT_KEY}\"").as_bytes()) => {
                    env.disk.open(path, OpenOptions::WRITE)?
                }
                old => return Err(old.err().unwrap_or_else(|| io::Error::other("it exists, and is not a saved plan"))),
            };
            file.set_len(0)?;
            file.write_all_at(&[IoSlice::new(json.as_bytes())], 0)
        };
        write().map_err(|error| Failure::new(format!("cannot save the plan as {}: {error}", path.display())))
    }

    /// Fails unless `current`, which was made just now from the same files, is the same plan for the same state.
    pub fn check_against(&self, current: &Plan) -> Result<(), Failure> {
        if self.cluster_id != current.cluster_id {
            let (planned, reached) = (&self.cluster_id, &current.cluster_id);
            return Err(Failure::new(format!(
                "the plan is for the cluster {planned}, but this is {reached}; nothing was changed"
            )));
        }
        let subjects: BTreeSet<&String> = self.state.keys().chain(current.basis.keys()).collect_set();
        let difference = |subject: &String| match (self.state.get(subject), current.basis.get(subject)) {
            (Some(old), Some(new)) => (old != new).then(|| format!("{subject} was {old}, and is now {new}")),
            (Some(_), None) => Some(format!("{subject} is gone")),
            (None, _) => Some(format!("{subject} is new")),
        };
        let mut differences: Vec<String> =
            subjects.into_iter().filter_map(difference).map(|it| printable(&it)).collect();
        if differences.len() > DIFFERENCES_MAX {
            let more = differences.split_off(DIFFERENCES_MAX).len();
            differences.push(format!("and {more} more"));
        }
        let what = match differences.is_empty() {
            false => format!("the cluster has changed since the plan was made:\n    {}", differences.join("\n    ")),
            // Its refusals say more than a comparison of the changes would.
            true if !current.refusals.is_empty() => return Ok(()),
            true if current.changes.iter().map(Change::json).eq(self.changes.iter().cloned()) => return Ok(()),
            true => {
                "the plan's changes do not follow from its files; it was edited, or saved by another release".to_owned()
            }
        };
        Err(Failure::new(what).remedy("nothing was changed; make the plan again"))
    }
}
