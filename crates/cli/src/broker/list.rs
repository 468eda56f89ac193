//! `ottla broker list` shows each broker's state and load.
use clap::Args;
use client::admin::brokers;
use env::Env;
use serde_json::json;

use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, to_json};

#[derive(Args, Debug)]
pub struct List {
    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

const COLUMNS: &[&str] = &[
    "BROKER=id",
    "ADDRESS",
    "RACK",
    "STATE",
    "VOTER",
    "REPLICAS",
    "LEADERS",
    "BYTES=replica_bytes",
    "FREE=free_bytes",
    "DISK%=disk_percent",
];

impl List {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let (brokers, error) = brokers::list(&self.connect.session(&env, console)?).await?;
        if let Some(error) = error {
            console.warn_once(format!(
                "the list lacks voters, drains and maintenance, which the controller knows: {error}"
            ));
        }
        if self.output == Output::Json {
            return console.print(&to_json(brokers).to_string());
        }
        let rows = brokers.iter().map(|broker| {
            let mut row = to_json(broker);
            row["state"] = json!([&[broker.state][..], &broker.operations].concat());
            row["voter"] = json!(broker.voter.map(|is_voter| if is_voter { "yes" } else { "no" }));
            row
        });
        Table::of(COLUMNS, rows).with_sizes().print(Output::Table, console)
    }
}
