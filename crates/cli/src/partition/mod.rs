//! `ottla partition` has the commands that act on single partitions.
mod leader_election;

use clap::Subcommand;
use env::Env;

use crate::command_error::Failure;
use crate::standard_streams::Console;

#[derive(Debug, Subcommand)]
pub enum PartitionCommand {
    /// Run a preferred leader election, or an unclean election for partitions without a leader
    Elect(leader_election::Elect),
}

pub async fn run(command: PartitionCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        PartitionCommand::Elect(elect) => elect.run(env, console).await,
    }
}
