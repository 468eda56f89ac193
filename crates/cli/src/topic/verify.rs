//! `ottla topic verify` has the brokers verify all replicas of topics on their disks, and compares the replicas.
use clap::Args;
use client::admin::verification::{self, ReplicaReport};
use client::admin::{topic_status, topics};
use env::Env;
use serde_json::json;

use crate::command_error::{Exit, Failure};
use crate::connection_args::ConnectionArgs;
use crate::operation::progress_bar::ProgressBar;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, counted, size, to_json};

#[derive(Args, Debug)]
pub struct Verify {
    /// Topics to verify
    #[arg(required_unless_present = "all", add = crate::completions::topics())]
    topics: Vec<String>,

    /// Verify all topics that you may describe, also the internal ones
    #[arg(short, long, conflicts_with_all = ["topics", "partition"])]
    all: bool,

    /// Only these partitions, separated by commas
    #[arg(short, long, value_delimiter = ',')]
    partition: Vec<i32>,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Verify {
    pub async fn run(mut self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        if self.all {
            self.topics = topic_status::all(&session).await?.into_iter().map(|topic| topic.name).collect();
        }
        let partitions = topics::select_partitions(&session, &self.topics, &self.partition).await?;

        let mut bar = ProgressBar::new("partition", 0, 0);
        let mut show = |left, bytes_left| bar.show(env.clock.now(), left, bytes_left, console);
        let reports = Box::pin(verification::verify(&session, &partitions, &mut show)).await;
        console.end_progress();
        let reports = reports?;

        match self.output {
            Output::Json => console.print(&to_json(&reports).to_string())?,
            Output::Table => print(&reports, partitions.len(), console)?,
        }
        console.flush()?;
        console.end(failures(&reports))
    }
}

fn print(reports: &[ReplicaReport], partitions: usize, console: &mut Console) -> Result<(), Failure> {
    let mut table = Table::new(&["TOPIC", "PARTITION", "BROKER", "PROBLEM"]);
    let mut is_sound = true;
    for report in reports {
        for problem in problems(report) {
            is_sound = false;
            table.row(vec![json!(report.topic), json!(report.partition), json!(report.broker), json!(problem)]);
        }
    }
    if !is_sound {
        table.print(Output::Table, console)?;
    }

    let bytes = size(reports.iter().map(|report| report.verified_bytes).sum());
    let replicas = counted(reports.iter().filter(|report| report.error.is_none()).count() as u64, "replica");
    let verdict = if is_sound && partitions > 0 { ": no damage, and the in-sync replicas agree" } else { "" };
    console.print(&format!("verified {bytes} in {replicas} of {}{verdict}", counted(partitions as u64, "partition")))
}

fn problems(report: &ReplicaReport) -> Vec<String> {
    let offsets = |start: i64, end: i64| match end {
        i64::MAX => format!("offsets from {start} on"),
        end => format!("offsets {start} to {}", end - 1),
    };
    let damaged = report.faulty_ranges.iter().map(|range| format!("{} are damaged", offsets(range.start, range.end)));
    let different = report
        .differences
        .iter()
        .map(|it| format!("differs from broker {} at {}", it.broker, offsets(it.start, it.end)));
    damaged.chain(different).chain(report.error.iter().map(|error| format!("not verified: {error}"))).collect()
}

/// The first one decides the exit code.
fn failures(reports: &[ReplicaReport]) -> Vec<Failure> {
    let unhealthy = |what: &str| Failure { exit: Exit::Unhealthy, ..Failure::new(what) };
    let mut failures = Vec::new();
    if reports.iter().any(|report| !report.faulty_ranges.is_empty()) {
        let remedy =
            "the brokers repair what another replica or the bucket has; `ottla cluster health` shows what is left";
        failures.push(unhealthy("records are damaged").remedy(remedy));
    }
    if reports.iter().any(|report| !report.differences.is_empty()) {
        let remedy =
            "no checksum tells which is right, so nothing is repaired; `ottla log dump` shows the records of each";
        failures.push(unhealthy("in-sync replicas have different records").remedy(remedy));
    }
    if reports.iter().any(|report| report.error.is_some()) {
        let remedy = "run the command again once `ottla cluster health` passes";
        failures.push(Failure::unfinished("not all replicas were verified").remedy(remedy));
    }
    failures
}
