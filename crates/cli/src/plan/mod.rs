//! `ottla plan`, `ottla apply` and `ottla export` keep topics, configs, ACLs, quotas and subjects in YAML files.
//! `file_reader` and `cluster_state` read the two sides, `planner` compares them, and
//! `execution` sends the requests.
mod change;
mod cluster_state;
mod desired_state;
mod execution;
mod export;
mod file_reader;
mod lockout;
mod plan_output;
mod planner;
mod prune_scope;
mod retention;
mod risks;
mod saved_plan;
mod subject_entries;
mod subject_planner;
#[cfg(test)]
mod tests;
mod yaml;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use env::Env;
use env::collections::Collect;
use serde::{Deserialize, Serialize};

use crate::command_error::{Exit, Failure};
use crate::registry_args::{Connections, RegistryArgs};
use crate::standard_streams::Console;
use crate::table_output::{Output, counted, printable};
use cluster_state::ClusterState;
use desired_state::{DesiredState, Prune, Section};
use execution::Status;
use planner::Plan;
use saved_plan::SavedPlan;

const FILE_BYTES_MAX: u64 = 64 << 20;

#[derive(Args, Debug)]
pub struct PlanCommand {
    /// YAML files with topics, configs, ACLs, quotas and subjects; - is stdin
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,

    /// Also delete what the files own but lack, of these kinds, separated by commas
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KIND")]
    prune: Vec<Prune>,

    /// Save the plan in this file, for `ottla apply --plan`
    #[arg(long, value_name = "PLAN")]
    save: Option<PathBuf>,

    /// Accept the risks of a new replication factor or of a lock-out, as `ottla apply --force` does
    #[arg(long)]
    force: bool,

    /// Exit with 10 if there is a change
    #[arg(long)]
    check: bool,

    /// Output format: a diff (table) or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: RegistryArgs,
}

#[derive(Args, Debug)]
pub struct ApplyCommand {
    /// YAML files with topics, configs, ACLs, quotas and subjects; - is stdin
    #[arg(required_unless_present = "plan", value_name = "FILE")]
    files: Vec<PathBuf>,

    /// Also delete what the files own but lack, of these kinds, separated by commas
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KIND")]
    prune: Vec<Prune>,

    /// Apply a plan that `ottla plan --save` has saved, unless the cluster has changed since
    #[arg(long, value_name = "PLAN", conflicts_with_all = ["files", "prune"])]
    plan: Option<PathBuf>,

    /// Go on in spite of risks: fewer replicas than min.insync.replicas, or pruned ACLs that you may need yourself
    #[arg(long)]
    force: bool,

    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,

    /// Output format: a diff (table) or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: RegistryArgs,
}

#[derive(Args, Debug)]
pub struct ExportCommand {
    /// Sections to write, separated by commas [default: all but subjects]
    #[arg(long, value_enum, value_delimiter = ',', value_name = "SECTION")]
    only: Vec<Section>,

    #[command(flatten)]
    connect: RegistryArgs,
}

/// The name and the text of a file.
#[derive(Deserialize, Serialize)]
struct Source {
    name: String,
    text: String,
}

impl PlanCommand {
    pub(crate) async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let files = read_files(&self.files, FILE_BYTES_MAX, &env, console).await?;
        let mut desired = desired_state(&files, &self.prune)?;
        let schema_files = subject_entries::load_files(&mut desired, &|path| crate::schema::file::read(&env, path))?;
        let cluster = self.connect.open(&env, console)?;
        let mut plan = make_plan(&cluster, &desired, &self.prune).await?;
        execution::validate(&cluster.session, &desired, &mut plan, true, self.force).await?;
        show(&plan, self.output, console)?;
        if self.output == Output::Json {
            console.print(&plan_output::json(&plan, &[]))?;
        }
        refuse(&plan, console)?;
        if let Some(path) = &self.save {
            SavedPlan::of(&plan, files, schema_files, self.prune).write(&env, path)?;
            let path = client::shell_words::quoted(&path.to_string_lossy());
            console.say(&format!("saved; `ottla apply --plan {path}` applies it"));
        }
        match self.check && !plan.changes.is_empty() {
            true => Err(Failure { exit: Exit::Unhealthy, ..Failure::new("the cluster differs from the file") }),
            false => Ok(()),
        }
    }
}

impl ApplyCommand {
    pub(crate) async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let will_ask = !self.yes && console.input_is_terminal;
        if will_ask && self.files.iter().chain(&self.plan).any(|path| path == Path::new("-")) {
            return Err(Failure::usage("the file comes from stdin, so there can be no confirmation prompt; add -y"));
        }
        let cluster = self.connect.open(&env, console)?;
        let (desired, mut plan, agreed) = self.prepare(&cluster, &env, console).await?;
        execution::validate(&cluster.session, &desired, &mut plan, false, self.force).await?;
        show(&plan, self.output, console)?;
        let mut statuses = vec![Status::NotAttempted; plan.changes.len()];
        let mut done = refuse(&plan, console);
        if done.is_ok() && !plan.changes.is_empty() {
            if will_ask && self.output == Output::Json {
                plan_output::diff(&plan).iter().for_each(|line| console.say(line));
            }
            console.confirm(&env, self.yes, "apply these changes?", "nothing was changed").await?;
            // The validation and the prompt have taken time.
            let current = make_plan(&cluster, &desired, &agreed.prune).await?;
            agreed.check_against(&current)?;
            refuse(&current, console)?;
            let failures;
            (statuses, failures) = execution::apply(&cluster.session, &plan.changes, self.force, console).await;
            done = conclude(&statuses, failures, console);
            if done.is_ok() {
                await_visible(&cluster, &desired, &agreed.prune, console).await;
            }
        }
        if self.output == Output::Json {
            done = done.and(console.print(&plan_output::json(&plan, &statuses)));
        }
        done
    }

    /// Makes the plan from the files or from a saved plan. Also returns what the cluster must still match later.
    async fn prepare(
        &self,
        cluster: &Connections,
        env: &Env,
        console: &mut Console,
    ) -> Result<(DesiredState, Plan, SavedPlan), Failure> {
        let Some(path) = &self.plan else {
            let files = read_files(&self.files, FILE_BYTES_MAX, env, console).await?;
            let mut desired = desired_state(&files, &self.prune)?;
            let schema_files = subject_entries::load_files(&mut desired, &|path| crate::schema::file::read(env, path))?;
            let plan = make_plan(cluster, &desired, &self.prune).await?;
            let agreed = SavedPlan::of(&plan, files, schema_files, self.prune.clone());
            return Ok((desired, plan, agreed));
        };
        let saved =
            SavedPlan::parse(&read_files(std::slice::from_ref(path), saved_plan::BYTES_MAX, env, console).await?[0])?;
        let mut desired = desired_state(&saved.files, &saved.prune)?;
        let lacking = || Failure::new("the saved plan lacks the file of this schema");
        subject_entries::load_files(&mut desired, &|path| saved.schema_files.get(path).cloned().ok_or_else(lacking))?;
        let plan = make_plan(cluster, &desired, &saved.prune).await?;
        saved.check_against(&plan)?;
        Ok((desired, plan, saved))
    }
}

impl ExportCommand {
    pub(crate) async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        // A file with subjects fits neither a cluster without a registry nor an older release.
        let sections: BTreeSet<Section> = Section::ALL
            .into_iter()
            .filter(|section| self.only.contains(section) || self.only.is_empty() && *section != Section::Subjects)
            .collect_set();
        let cluster = self.connect.open(&env, console)?;
        let state = ClusterState::read_all(&cluster.session, &sections).await;
        let mut state = state.map_err(|failure| match failure.exit {
            Exit::NotAuthorized => failure.remedy("--only names the sections to export"),
            _ => failure,
        })?;
        if sections.contains(&Section::Subjects) {
            state.subjects = subject_entries::fetch_all(&cluster.registry.clone()?).await?;
        }
        if let Some((section, reason)) = state.unavailable.iter().find(|(section, _)| self.only.contains(section)) {
            return Err(Failure::new(format!("{} cannot be exported, because {reason}", section.name())));
        }
        export::lines(&state, &sections).iter().try_for_each(|line| console.print(line))
    }
}

async fn read_files(
    paths: &[PathBuf],
    bytes_max: u64,
    env: &Env,
    console: &mut Console,
) -> Result<Vec<Source>, Failure> {
    if paths.iter().filter(|path| *path == Path::new("-")).count() > 1 {
        return Err(Failure::usage("- is given twice, but stdin can be read only once"));
    }
    let mut sources = Vec::new();
    for path in paths {
        sources.push(if path == Path::new("-") {
            Source { name: "stdin".to_owned(), text: console.all_input(env, bytes_max as usize).await? }
        } else {
            let name = path.display().to_string();
            let bytes = env::disk::read_file(&*env.disk, path, bytes_max);
            let bytes = bytes.map_err(|error| Failure::new(format!("{name}: {error}")))?;
            Source { text: crate::text_encoding::decode(&bytes, &name)?, name }
        });
    }
    Ok(sources)
}

fn desired_state(files: &[Source], prune: &[Prune]) -> Result<DesiredState, Failure> {
    let desired = file_reader::read(files)?;
    let has_section = |kind: &&Prune| match kind {
        Prune::Configs => desired.sections.iter().any(|section| section.resource_kind().is_some()),
        _ => desired.sections.iter().any(|section| section.name() == kind.name()),
    };
    match prune.iter().find(|kind| !has_section(kind)).map(|kind| kind.name()) {
        Some("configs") => {
            Err(Failure::usage("--prune configs needs a file with topics, brokers, groups or client-metrics"))
        }
        Some(kind) => Err(Failure::usage(format!("--prune {kind} needs a file that lists {kind}"))
            .remedy(format!("to delete all of them, write `{kind}: []`"))),
        None => Ok(desired),
    }
}

async fn make_plan(cluster: &Connections, desired: &DesiredState, prune: &[Prune]) -> Result<Plan, Failure> {
    let state = Box::pin(ClusterState::read_for(&cluster.session, desired, prune.contains(&Prune::Configs))).await?;
    let mut plan = planner::plan(desired, &state, prune);
    if desired.sections.contains(&Section::Subjects) {
        let (registry, prunes) = (cluster.registry.clone()?, prune.contains(&Prune::Subjects));
        match Box::pin(subject_planner::add(&registry, desired, prunes, &mut plan)).await {
            // `subjects: []` fits a cluster without a registry too.
            Err(error) if error.is_unsupported() && desired.subjects.is_empty() => {}
            added => added?,
        }
    }
    Ok(plan)
}

/// Prints the diff unless the output is JSON, and the warnings.
fn show(plan: &Plan, output: Output, console: &mut Console) -> Result<(), Failure> {
    let lines = if output == Output::Table { plan_output::diff(plan) } else { Vec::new() };
    let printed = lines.iter().try_for_each(|line| console.print(line)).and_then(|()| console.flush());
    // A closed pipe counts as success elsewhere, but here the work has not been done yet.
    printed.map_err(|failure| Failure::new(format!("{}; nothing was changed", failure.what)))?;
    plan.warnings.iter().for_each(|warning| console.say(&format!("warning: {}", printable(warning))));
    plan_output::kept(plan).iter().for_each(|kept| console.say(kept));
    Ok(())
}

/// Fails if the plan has refusals, after printing them.
fn refuse(plan: &Plan, console: &mut Console) -> Result<(), Failure> {
    let Some(first) = plan.refusals.first() else { return Ok(()) };
    plan.refusals.iter().for_each(|refusal| console.report(refusal));
    let problems = counted(plan.refusals.len() as u64, "problem");
    Err(Failure { exit: first.exit, ..Failure::new(format!("the plan has {problems}; nothing was changed")) })
}

/// Sums up an attempt to apply a plan.
fn conclude(statuses: &[Status], failures: Vec<Failure>, console: &mut Console) -> Result<(), Failure> {
    let count = |wanted: Status| statuses.iter().filter(|status| **status == wanted).count() as u64;
    let (applied, unknown, all) =
        (count(Status::Applied), count(Status::Unknown), counted(statuses.len() as u64, "change"));
    let Some(first) = failures.first() else {
        console.say(&format!("applied {all}"));
        return Ok(());
    };
    failures.iter().for_each(|failure| console.report(failure));
    let exit = if applied + unknown == 0 || first.exit == Exit::Interrupted { first.exit } else { Exit::Unfinished };
    let perhaps = if unknown == 0 { String::new() } else { format!(", and perhaps {unknown} more") };
    let failure = Failure { exit, ..Failure::new(format!("applied only {applied} of {all}{perhaps}")) };
    Err(failure.remedy("nothing was undone; `ottla plan` shows what is left"))
}

/// Waits for a few seconds until a broker shows the changes, so that a plan right afterwards is empty.
async fn await_visible(cluster: &Connections, desired: &DesiredState, prune: &[Prune], console: &mut Console) {
    let deadline = cluster.session.propagation_deadline();
    loop {
        let warning = match make_plan(cluster, desired, prune).await.map(|plan| plan.changes.into_iter().next()) {
            Ok(None) => return,
            Ok(Some(_)) if cluster.session.backoff(deadline).await => continue,
            Ok(Some(change)) => format!("a new plan would still {change}"),
            Err(failure) => format!("the result cannot be read: {}", failure.what),
        };
        return console.warn_once(printable(&warning));
    }
}
