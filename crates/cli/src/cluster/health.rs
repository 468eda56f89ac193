//! `ottla cluster health` prints the problems of brokers, controllers and replicas, each with its remedy.
use clap::Args;
use client::admin::health::{self, HealthReport};
use client::admin::health_problems::{self, elect_command};
use client::admin::move_health::MoveHealth;
use client::admin::takeover;
use env::Env;
use private_api::moves::Cause;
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
        let report = health::check(&self.connect.session(&env, console)?).await?;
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
        let entries = repair_entries(&report);
        if self.output == Output::Table && !entries.is_empty() {
            console.print(&format!("\nThe manual says what to do:\n  {}", entries.join("\n  ")))?;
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

/// Returns the manual's entries for all that the report names. The heading of a problem's entry is its title.
fn repair_entries(report: &HealthReport) -> Vec<String> {
    let problems = if report.healthy { Vec::new() } else { health_problems::list(report) };
    let mut titles: Vec<&str> = problems.iter().map(|problem| problem.title).collect();
    let mut blocked = report.moves.iter().flat_map(|moves| &moves.blocked);
    titles.extend(blocked.any(|it| it.cause != Cause::Stalled).then_some("moves that are blocked"));
    titles.extend((!report.nodes.node_advice.is_empty()).then_some("advice from a node"));
    titles.into_iter().map(|title| format!("docs/repair.md#{}", title.replace(' ', "-"))).collect()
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

#[cfg(test)]
mod tests {
    use client::admin::health::{FailingDisk, WaitingElections};
    use client::admin::node_health::{FaultyReplicaRange, NodeFindings, NodeNotice, UnreachableNode};
    use private_api::health::FaultyRange;
    use private_api::late_transactions::LateTransaction;
    use private_api::moves::{Blocked, Reason};
    use record::TopicPartition;

    use super::*;

    /// The report names each of its fields, so that a new kind of finding does not compile until it is added here.
    fn report_with_every_problem() -> HealthReport {
        let notice = || NodeNotice { node: 1, text: String::new() };
        let range = FaultyRange { topic: "t".to_owned(), ..FaultyRange::default() };
        let blocked =
            |cause| Blocked { reason: Reason::Heal, broker: None, cause, partitions: 1, message: String::new() };
        let mut nodes = NodeFindings::default();
        nodes.nodes_unreachable.push(UnreachableNode {
            node: 1,
            role: "broker",
            address: String::new(),
            cause: String::new(),
        });
        nodes.node_problems.push(notice());
        nodes.node_advice.push(notice());
        nodes.faulty_ranges.push(FaultyReplicaRange { broker: 1, range });
        HealthReport {
            healthy: false,
            majority_missing: true,
            brokers_away: vec![1],
            controllers_away: vec![1],
            disks_failing: vec![FailingDisk {
                broker: 1,
                directory: String::new(),
                problem: String::new(),
                demoted: true,
            }],
            partitions_leaderless: vec!["t-0".to_owned()],
            partitions_out_of_sync: vec!["t-0".to_owned()],
            brokers_with_records_set_aside: vec![1],
            replicas_unelectable: vec!["t-0@1".to_owned()],
            elections_waiting: Some(WaitingElections {
                partitions: 1,
                brokers: [1].into(),
                first: TopicPartition::new("t", 0),
            }),
            nodes,
            moves: Some(MoveHealth {
                moving: 1,
                remaining: Vec::new(),
                blocked: vec![blocked(Cause::Stalled), blocked(Cause::NoSpace)],
                brokers: Vec::new(),
                former_brokers: Vec::new(),
            }),
            takeover: None,
            transactions_hanging: vec![LateTransaction {
                topic: "t".to_owned(),
                partition: 0,
                start_offset: 0,
                producer: 0,
            }],
            transactions_unchecked: None,
            set_aside_notices: Vec::new(),
            voters: None,
            broker_count: 1,
            partition_count: 1,
        }
    }

    #[test]
    fn the_manual_has_an_entry_for_each_kind_of_problem_and_for_no_other() {
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/repair.md")).unwrap();
        let headings = page.lines().filter_map(|line| line.strip_prefix("### "));
        let mut in_manual: Vec<String> =
            headings.map(|heading| format!("docs/repair.md#{}", heading.to_lowercase().replace(' ', "-"))).collect();
        let mut printed = repair_entries(&report_with_every_problem());
        in_manual.sort();
        printed.sort();
        assert_eq!(printed, in_manual);
    }
}
