//! `ottla cluster health` prints the problems of brokers, controllers and replicas, each with its remedy.
use clap::Args;
use client::admin::health::{self, FailingDisk, HealthReport, TaggedFieldDecoders, WaitingElections};
use client::admin::move_health::MoveHealth;
use env::Env;
use protocol::TaggedField;
use serde_json::json;

use crate::command_error::{Exit, Failure};
use crate::connection_args::ConnectionArgs;
use crate::operation::remaining_and_blocked;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, counted, to_json};

#[derive(Args, Debug)]
pub struct Health {
    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

/// A row of the health table names at most this many brokers or partitions, but counts all of them.
const NAMED_MAX: usize = 5;

impl Health {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let decoders = TaggedFieldDecoders { failing_disks, set_aside: replication::log_dirs_tagged_field::read };
        let report = health::check(&self.connect.session(&env, console)?, decoders).await?;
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
        if let Some(moves) = report.moves.as_ref().filter(|_| self.output == Output::Table) {
            print_moves(moves, console)?;
        }
        console.flush()?;
        // The failure is silent because the output has already named the problems.
        let failure = Failure { exit: Exit::Unhealthy, silent: true, ..Failure::new("the cluster is not healthy") };
        if report.healthy { Ok(()) } else { Err(failure) }
    }
}

fn failing_disks(fields: &[TaggedField]) -> Vec<FailingDisk> {
    let disks = metadata::disk_health::FailingDisk::from_fields(fields).into_iter().map(|disk| {
        let problem = disk.problem().to_owned();
        FailingDisk { broker: disk.broker.0, directory: disk.path, problem, demoted: disk.is_demoted }
    });
    disks.collect()
}

/// One kind of health problem, which is a row of the table unless `count` is 0.
#[derive(serde::Serialize)]
struct Problem {
    count: usize,
    title: &'static str,
    which: String,
    /// Advice for the operator, which is printed below the table.
    remedy: Option<String>,
}

impl Problem {
    /// Builds a problem from the list of affected brokers, disks or partitions.
    fn list(title: &'static str, items: &[impl ToString], remedy: Option<&str>) -> Problem {
        let more = if items.len() > NAMED_MAX { " …" } else { "" };
        let which = items.iter().take(NAMED_MAX).map(ToString::to_string).collect::<Vec<_>>().join(" ") + more;
        Problem { count: items.len(), title, which, remedy: remedy.map(str::to_owned) }
    }
}

fn print(report: &HealthReport, console: &mut Console) -> Result<(), Failure> {
    let disks: Vec<_> =
        report.disks_failing.iter().map(|it| format!("{}:{}({})", it.broker, it.directory, it.problem)).collect();
    let disks_remedy = "The log and /health/ready of that broker say what to do about its disk.";
    let set_aside = &report.brokers_with_records_set_aside;
    let notices = set_aside.iter().zip(&report.set_aside_notices).map(|(id, it)| format!("On broker {id}, {it}."));
    let unelectable_remedy = "A replica (PARTITION@BROKER) cannot be elected while it may lack acknowledged records, or while its log \
         directory is offline or being refilled. It becomes electable when it has caught up with a leader.";
    let mut problems = Vec::new();
    problems.extend(report.majority_missing.then(|| missing_majority(report.voters.as_deref().unwrap_or_default())));
    problems.extend([
        Problem::list("brokers away", &report.brokers_away, None),
        Problem::list("controllers away", &report.controllers_away, None),
        Problem::list("failing disks", &disks, Some(disks_remedy)),
        Problem::list("partitions without a leader", &report.partitions_leaderless, None),
        Problem::list("partitions with a replica out of sync", &report.partitions_out_of_sync, None),
        Problem::list("brokers with records set aside", set_aside, Some(&notices.collect::<Vec<_>>().join("\n"))),
        Problem::list("replicas that cannot be elected", &report.replicas_unelectable, Some(unelectable_remedy)),
    ]);
    problems.extend(report.elections_waiting.as_ref().map(waiting_elections));
    let stalled = || report.moves.iter().flat_map(MoveHealth::stalled);
    let count = stalled().map(|it| it.partitions.max(1) as usize).sum();
    let brokers: Vec<String> = stalled().filter_map(|it| Some(format!("broker:{}", it.broker?))).collect();
    problems.push(Problem { count, ..Problem::list("moves that make no progress", &brokers, None) });
    problems.retain(|problem| problem.count > 0);
    Table::of(&["COUNT", "PROBLEM=title", "WHICH"], &problems).print(Output::Table, console)?;
    problems.into_iter().filter_map(|it| it.remedy).try_for_each(|remedy| console.print(&format!("\n{remedy}")))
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

fn missing_majority(voters: &[i32]) -> Problem {
    let needed = match voters.len() {
        0 => "a majority".to_owned(),
        count => format!("{} of {count}", count / 2 + 1),
    };
    let remedy = format!(
        "No controller is active, so no leader is elected and nothing can be changed. Start the controllers that are \
         down: {needed} must run, and reach each other and the brokers. If a majority is lost for good, see \
         `ottla quorum recover --help`."
    );
    Problem { count: voters.len().max(1), ..Problem::list("controllers without a majority", voters, Some(&remedy)) }
}

fn waiting_elections(waiting: &WaitingElections) -> Problem {
    let command = elect_command(waiting);
    let brokers = waiting.brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
    let remedy = match brokers.is_empty() {
        true => format!("If no leader is elected within seconds:\n  {command}"),
        false => format!(
            "The election waits for the replicas on broker {brokers}. A running replica that has every acknowledged \
             record is elected after ottla.leader.election.wait.ms (15 s). If there is none, bring those replicas \
             back, or give up the records that only they have:\n  {command}"
        ),
    };
    let title = "elections that wait for brokers";
    Problem { count: waiting.partitions, title, which: brokers, remedy: Some(remedy) }
}

fn elect_command(WaitingElections { partitions, first, .. }: &WaitingElections) -> String {
    match partitions {
        1 => format!("ottla partition elect {} --partition {} --unclean", first.topic, first.partition),
        _ => "ottla partition elect --all --unclean".to_owned(),
    }
}
