//! `ottla partition` has the commands that act on single partitions.
mod leader_election;
mod list;
mod reassignment;
mod reassignment_file;

use clap::Subcommand;
use env::Env;

use crate::command_error::Failure;
use crate::standard_streams::Console;

#[derive(Debug, Subcommand)]
pub enum PartitionCommand {
    /// List partitions with their replicas and sizes, or the moves that are under way
    List(list::List),
    /// Move partitions to other brokers, and pin them there
    Move(reassignment::Move),
    /// Run a preferred leader election, or an unclean election for partitions without a leader
    Elect(leader_election::Elect),
}

pub async fn run(command: PartitionCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        PartitionCommand::List(list) => list.run(env, console).await,
        PartitionCommand::Move(moves) => moves.run(env, console).await,
        PartitionCommand::Elect(elect) => elect.run(env, console).await,
    }
}
