//! `ottla transaction` shows transactional ids and their transactions, and aborts hanging transactions.
mod abort;
mod describe;
mod list;

use clap::Subcommand;
use client::admin::open_transactions::OpenTransaction;
use env::Env;

use crate::command_error::Failure;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table};
use abort::Abort;
use describe::Describe;
use list::List;

#[derive(Debug, Subcommand)]
pub enum TransactionCommand {
    /// Abort a hanging transaction on one partition; shows it, and asks for confirmation
    Abort(Abort),
    /// Show the state of transactional ids, and where their transactions start
    Describe(Describe),
    /// List transactional ids, or hanging transactions
    List(List),
}

pub async fn run(command: TransactionCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        TransactionCommand::Abort(abort) => abort.run(env, console).await,
        TransactionCommand::Describe(describe) => describe.run(env, console).await,
        TransactionCommand::List(list) => list.run(env, console).await,
    }
}

fn print_open(open: &[OpenTransaction], output: Output, console: &mut Console) -> Result<(), Failure> {
    Table::of(&["TOPIC", "PARTITION", "START_OFFSET", "PRODUCER", "EPOCH", "SILENT_S"], open).print(output, console)?;
    console.flush()
}

/// Warns if a result lacks `offsets` of a topic because of an open transaction. `flag` makes the command read them.
pub fn warn_of_held_back(offsets: i64, topic: &str, flag: &str, console: &mut Console) {
    if offsets > 0 {
        let (noun, verb) = if offsets == 1 { ("offset", "waits") } else { ("offsets", "wait") };
        console.say(&format!(
            "warning: {offsets} newer {noun} of {topic} {verb} behind an open transaction; {flag} reads the records, and \
             `ottla transaction list` shows the transactions"
        ));
    }
}
