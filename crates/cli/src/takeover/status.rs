//! `ottla takeover status` prints what each node runs, which is next, and what that one waits for.
use clap::Args;
use client::admin::takeover::{self, NodeKind, TakeoverNode, TakeoverState, TakeoverStatus};
use env::Env;
use serde_json::json;

use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, listed, printable, to_json};

#[derive(Args, Debug)]
pub struct Status {
    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Status {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let status = takeover::status(&self.connect.session(&env, console)?).await?;
        match self.output {
            Output::Json => console.print(&to_json(status).to_string()),
            Output::Table => lines(&status).iter().try_for_each(|line| console.print(&printable(line))),
        }
    }
}

fn lines(status: &TakeoverStatus) -> Vec<String> {
    let replaced = status.nodes.iter().filter(|node| node.kind == NodeKind::Ottla).count();
    let count = format!("{replaced} of {} nodes run Ottla", status.nodes.len());
    let headline = match status.state {
        TakeoverState::None => format!("no takeover: {count}"),
        TakeoverState::NotStarted => "takeover not started: no node is known to run Ottla".to_owned(),
        TakeoverState::Open => format!("takeover open: {count}, and the way back is open"),
        TakeoverState::Finishing => format!("takeover finishing: {count}, and the way back has ended"),
        TakeoverState::Finished => format!("takeover finished: {count}, and the way back has ended"),
    };
    let quorum = format!("{} quorum, voters {}", status.quorum.kind, listed(&status.quorum.voters));
    let mut lines =
        vec![headline, format!("cluster {}, {quorum}", status.cluster.as_deref().unwrap_or("-")), String::new()];
    lines.extend(nodes(&status.nodes).lines());
    lines.push(String::new());
    lines.extend(Table::of(&["FEATURE", "LEVEL", "AFTER-FINISH=target"], &status.levels).lines());

    let mut advice: Vec<String> = status.next.iter().map(|id| format!("next: node {id}")).collect();
    advice.extend(status.waits_for.iter().map(|obstacle| format!("waiting: {}", obstacle.message)));
    advice.extend(status.notes.iter().map(|note| format!("note: {note}")));
    advice.extend(status.next_command.map(|command| format!("run: {command}")));
    lines.extend((!advice.is_empty()).then(String::new));
    [lines, advice].concat()
}

fn nodes(nodes: &[TakeoverNode]) -> Table {
    let mut table = Table::new(&[
        "NODE",
        "KIND",
        "RELEASE",
        "ROLES",
        "CONTROLLER",
        "STATE",
        "METADATA-LAG",
        "IN-SYNC",
        "LEADERS",
        "PREFERRED",
    ]);
    for node @ TakeoverNode { counts, .. } in nodes {
        let in_sync = format!("{}/{}", counts.replicas - counts.replicas_out_of_sync, counts.replicas);
        table.row(vec![
            json!(node.id),
            json!(node.kind),
            json!(node.release),
            json!((!node.roles.is_empty()).then_some(&node.roles)),
            json!(node.controller),
            json!(node.state),
            json!(node.metadata_lag),
            json!(node.is_broker().then_some(in_sync)),
            json!(node.is_broker().then_some(counts.leaders)),
            json!(node.is_broker().then_some(counts.preferred_leaders)),
        ]);
    }
    table
}
