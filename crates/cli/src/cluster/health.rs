//! `ottla cluster health` prints the problems of brokers, controllers and replicas, each with its remedy.
use clap::Args;
use client::admin::health::{self, HealthReport};
use client::admin::health_problems::{self, elect_command};
use client::admin::move_health::MoveHealth;
use client::admin::takeover;
use env::Env;
use replication::health_decoders::DECODERS;
use serde_json::json;

use crate::command_error::{Exit, Failure};
use crate::connection_args::ConnectionArgs;
use crate::operation::remaining_and_blocked;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, counted, printable, to_json};

#[derive(Args, Debug)]
pub struct Health {
    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Health {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let report = health::check(&self.connect.session(&env, console)?, DECODERS).await?;
        match self.output {
            Output::Json => {
                let mut json = to_json(&report);
                if let Some(waiting) = &report.elections_waiting {
                    json["elections_waiting"]["command"] = json!(elect_command(waiting));
                }
                console.print(&json.to_string())?;
            }
            Output::Table if report.healthy => {
                let HealthReport { broker_count, voters, partition_count, .. } = &report;
                let voters = voters.as_ref().map(|ids| format!(", {} controllers", ids.len())).unwrap_or_default();
                let counts = format!("{broker_count} brokers{voters}, {partition_count} partitions");
                console.print(&format!("healthy: {counts}, all replicas in sync"))?;
            }
            Output::Table => print(&report, console)?,
        }
        let advice = health_problems::advice(&report);
        if self.output == Output::Table && !advice.is_empty() {
            console.print(&format!("\n{}", printable_lines(&advice.join("\n"))))?;
        }
        if let Some(moves) = report.moves.as_ref().filter(|_| self.output == Output::Table) {
            print_moves(moves, console)?;
        }
        if let Some(state) = report.takeover.filter(|_| self.output == Output::Table) {
            console.print(&format!("\n{} See `ottla takeover status`.", takeover::sentence(state)))?;
        }
        console.flush()?;
        // The failure is silent because the output has already named the problems.
        let failure = Failure { exit: Exit::Unhealthy, silent: true, ..Failure::new("the cluster is not healthy") };
        if report.healthy { Ok(()) } else { Err(failure) }
    }
}

fn print(report: &HealthReport, console: &mut Console) -> Result<(), Failure> {
    let problems = health_problems::list(report);
    Table::of(&["COUNT", "PROBLEM=title", "WHICH"], &problems).print(Output::Table, console)?;
    problems
        .into_iter()
        .filter_map(|it| it.remedy)
        .try_for_each(|remedy| console.print(&format!("\n{}", printable_lines(&remedy))))
}

/// Notices contain names that clients have chosen, such as principals.
fn printable_lines(text: &str) -> String {
    text.lines().map(printable).collect::<Vec<_>>().join("\n")
}

/// Prints what moves, and why something does not. A cluster at rest has no such lines.
fn print_moves(moves: &MoveHealth, console: &mut Console) -> Result<(), Failure> {
    let mut lines: Vec<String> =
        moves.brokers.iter().map(|it| format!("broker {}: {}", it.id, it.operations.join(", "))).collect();
    if moves.moving > 0 {
        let partitions = counted(moves.moving as u64, "partition");
        lines.push(format!("moving: {partitions}, which `ottla partition list --moving` shows"));
    }
    lines.extend(remaining_and_blocked(&moves.remaining, &moves.blocked));
    if lines.is_empty() { Ok(()) } else { console.print(&format!("\n{}", lines.join("\n"))) }
}
