//! `ottla group rebalances` shows a group's recent rebalances with their causes.
use std::time::Duration;

use clap::Args;
use client::admin::group_lag::{self, Rebalance};
use env::Env;
use serde_json::{Value, json};

use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, time_span, to_json};

#[derive(Args, Debug)]
pub struct Rebalances {
    /// Group whose rebalances to show
    #[arg(add = crate::completions::groups())]
    group: String,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Rebalances {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let listed = group_lag::rebalances(&self.connect.session(&env, console)?, &self.group).await?;
        if self.output == Output::Json {
            return console.print(&to_json(&listed.rebalances).to_string());
        }
        let ago =
            |then_ms: i64| time_span(Duration::from_millis(env.clock.wall_ms().saturating_sub(then_ms).max(0) as u64));
        let mut table = Table::new(&["AGO", "EPOCH", "DURATION_MS", "MEMBERS", "MOVED", "CAUSE"]);
        for Rebalance { started_ms, duration_ms, outcome, partitions_moved, causes, causes_omitted } in
            &listed.rebalances
        {
            let epoch = outcome.map_or(json!("under way"), |outcome| json!(outcome.epoch));
            let members = outcome.map(|outcome| outcome.members);
            let mut cells =
                vec![json!(ago(*started_ms)), epoch, json!(duration_ms), json!(members), json!(partitions_moved)];
            let omitted = (*causes_omitted > 0).then(|| format!("and {causes_omitted} more"));
            for cause in causes.iter().map(|cause| cause.describe()).chain(omitted) {
                // Further causes have a line of their own, in which the other columns are empty.
                table.row([std::mem::replace(&mut cells, vec![Value::Null; 5]), vec![json!(cause)]].concat());
            }
        }
        table.print(Output::Table, console)?;
        console.flush()?;
        console.say(&format!(
            "the group's coordinator has taken over {} ago, and keeps only the latest rebalances since then",
            ago(listed.since_ms)
        ));
        Ok(())
    }
}
