//! `ottla takeover give-back`: its arguments, and what it prints.
use std::path::PathBuf;

use clap::Args;
use cli::{Console, Failure, Output, counted, printable};
use env::Env;
use serde_json::json;
use takeover::conversion::{self, DamagedRecords, GiveBackOptions, GiveBackOutcome, GiveBackReport};

use super::root_user::refuse_give_back_by_root;
use crate::quorum_command::NodeConfig;

#[derive(Args, Debug)]
pub struct GiveBack {
    #[command(flatten)]
    node: NodeConfig,
    /// Move the records that Ottla has set aside to this directory, since Kafka does not start beside them
    #[arg(long, value_name = "DIRECTORY")]
    set_aside: Option<PathBuf>,
    /// Give logs with damaged records back as they are, and name the offsets
    #[arg(long)]
    keep_damaged: bool,
    /// Check that the directories can be given back, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Output format: text or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl GiveBack {
    pub fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let options =
            GiveBackOptions { is_dry_run: self.dry_run, set_aside: self.set_aside, keeps_damaged: self.keep_damaged };
        let has_file = self.node.has_file();
        let config = self.node.load_of_takeover()?;
        // Variables and overrides can stand in for the file.
        if !has_file && !config.settings.iter().any(|setting| setting.source.is_written()) {
            return Err(Failure::new("no configuration was given; name the node's server.properties with --config"));
        }
        refuse_give_back_by_root(&config).map_err(Failure::new)?;
        match (conversion::give_back(env, &config, &options), self.output) {
            (Ok(report), Output::Json) => console.print(&json!(report).to_string()),
            (Ok(report), Output::Table) => {
                describe(&report).iter().try_for_each(|line| console.print(&printable(line)))
            }
            (Err(refusals), output) => {
                if output == Output::Json {
                    console.print(&json!({"outcome": "refused", "refusals": refusals.0}).to_string())?;
                }
                refusals.to_string().lines().for_each(|line| console.say(line));
                Err(Failure::new("the give-back is not done"))
            }
        }
    }
}

fn describe(report: &GiveBackReport) -> Vec<String> {
    let GiveBackReport { node_id, dry_run, .. } = report;
    let paths: Vec<String> = report.directories.iter().map(|path| path.display().to_string()).collect();
    let subject = format!("The directories of node {node_id} ({})", paths.join(", "));
    let size = report.size.map_or(String::new(), |size| {
        format!(", with {} in {}", counted(size.partitions, "partition"), counted(size.segments, "segment"))
    });
    let mut lines = vec![match (report.outcome, dry_run) {
        (GiveBackOutcome::AlreadyKafkas, _) => format!("{subject} are Kafka's already; there is nothing to do."),
        (GiveBackOutcome::AdoptionUndone, false) => {
            format!("{subject} are as Kafka left them; the adoption is undone.")
        }
        (GiveBackOutcome::AdoptionUndone, true) => {
            format!("{subject} have an unfinished adoption, which can be undone.")
        }
        (GiveBackOutcome::GivenBack, false) => format!("{subject} are Kafka's now{size}."),
        (GiveBackOutcome::GivenBack, true) => format!("{subject} can be given back{size}."),
    }];
    let moved = if *dry_run { "would be moved" } else { "was moved" };
    lines.extend(report.set_aside.iter().map(|it| format!("{} {moved} to {}.", it.from.display(), it.to.display())));
    for DamagedRecords { topic, partition, first_offset, last_offset } in &report.damaged {
        lines.push(format!(
            "The records of {topic}-{partition} at offsets {first_offset} to {last_offset} are damaged or lost. On Kafka, \
             consumers fail there or skip them."
        ));
    }
    if !report.levels.is_empty() {
        let levels: Vec<String> = report.levels.iter().map(|(name, level)| format!("{name}={level}")).collect();
        let release = report
            .kafka_release
            .map_or("a newer Kafka than this build knows".to_owned(), |release| format!("Kafka {release} or later"));
        lines.push(format!("The feature levels need {release}: {}.", levels.join(", ")));
    }
    if let Some(id) = &report.stale_voter_directory_id {
        lines.push(format!(
            "This node is a voter under the directory id {id}, which Kafka will not have. Once Kafka runs, remove that \
             voter and add the node again with kafka-metadata-quorum.sh."
        ));
    }
    if *dry_run {
        lines.push("Nothing was changed.".to_owned());
    }
    lines
}
