//! `ottla transaction list` lists transactional ids, or hanging transactions.
use std::time::Duration;

use clap::Args;
use client::admin::{open_transactions, transactions};
use coordinator::transaction::TransactionState;
use env::Env;

use super::print_open;
use crate::command_error::Failure;
use crate::connection_args::{ConnectionArgs, duration, one_of};
use crate::standard_streams::Console;
use crate::table_output::{Output, Table};

#[derive(Args, Debug)]
pub struct List {
    /// Only hanging transactions, which are open on a partition although no coordinator will end them
    #[arg(long, conflicts_with = "states")]
    hanging: bool,

    /// Only transactions in progress for longer than this; with --hanging, idle for longer [default: transaction.max.timeout.ms]
    #[arg(short, long, value_name = "TIME", value_parser = duration)]
    longer_than: Option<Duration>,

    /// Only transactional ids in these states
    #[arg(
        short, long = "state", value_name = "STATE", value_delimiter = ',', ignore_case = true,
        value_parser = one_of(TransactionState::ALL, TransactionState::name)
    )]
    states: Vec<TransactionState>,

    /// Only transactions that include partitions of these topics
    #[arg(short, long = "topic", value_name = "TOPIC", value_delimiter = ',', add = crate::completions::topics())]
    topics: Vec<String>,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

/// Kafka's default `transaction.max.timeout.ms`, which is assumed if no broker tells its own.
const HANGING_AFTER: Duration = Duration::from_secs(15 * 60);

impl List {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        if !self.hanging {
            let states: Vec<&str> = self.states.iter().map(|state| state.name()).collect();
            let listings = transactions::list(&session, &states, &self.topics, self.longer_than).await?;
            let columns = &["TRANSACTIONAL_ID", "STATE", "PRODUCER", "EPOCH", "AGE_S", "PARTITIONS"];
            return Table::of(columns, listings).print(self.output, console);
        }
        let idle = match self.longer_than {
            Some(idle) => idle,
            None => open_transactions::timeout_max(&session).await.unwrap_or(HANGING_AFTER),
        };
        let (found, failures) = open_transactions::find_hanging(&session, &self.topics, idle).await?;
        print_open(&found, self.output, console)?;
        if !found.is_empty() {
            console.say("`ottla transaction abort` ends them, one at a time");
        }
        console.end(failures)
    }
}
