//! `ottla transaction describe` shows the state of transactional ids, and where their transactions start.
use clap::Args;
use client::admin::open_transactions::{self, TransactionDescription};
use client::admin::transactions::{self, Transaction};
use env::Env;

use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, to_json};

#[derive(Args, Debug)]
pub struct Describe {
    /// Transactional ids to show
    #[arg(required = true, value_name = "ID", add = crate::completions::transactional_ids())]
    ids: Vec<String>,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Describe {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let mut described = Vec::new();
        let mut failures = Vec::new();
        for (index, id) in self.ids.iter().enumerate() {
            let transaction = match transactions::describe(&session, id).await {
                Ok(transaction) => transaction,
                Err(failure) => {
                    failures.push(failure);
                    continue;
                }
            };
            let (description, errors) = open_transactions::with_start_offsets(&session, transaction).await?;
            failures.extend(errors);
            match self.output {
                Output::Json => described.push(description),
                Output::Table => print(&description, index == 0, console)?,
            }
        }
        if self.output == Output::Json {
            console.print(&to_json(described).to_string())?;
        }
        console.end(failures)
    }
}

fn print(description: &TransactionDescription, is_first: bool, console: &mut Console) -> Result<(), Failure> {
    if !is_first {
        console.print("")?;
    }
    let Transaction { age_ms, id, coordinator, state, producer_id, producer_epoch, timeout_ms, .. } =
        &description.transaction;
    let age = age_ms.map(|ms| format!(" for {} s", ms / 1000)).unwrap_or_default();
    console.print(&format!(
        "{id}  {state}{age}  timeout {} s  producer {producer_id}  epoch {producer_epoch}  coordinator {coordinator}",
        timeout_ms / 1000
    ))?;
    if description.partitions.is_empty() {
        return Ok(());
    }
    Table::of(&["TOPIC", "PARTITION", "START_OFFSET"], &description.partitions).print(Output::Table, console)
}
