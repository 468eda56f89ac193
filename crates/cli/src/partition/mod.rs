//! `ottla partition` acts on single partitions.
mod elect;

use clap::Subcommand;
use env::Env;

use crate::console::Console;
use crate::failure::Failure;

#[derive(Debug, Subcommand)]
pub enum PartitionCommand {
    /// Give partitions back to their preferred leaders, or give a leader to partitions that have none
    Elect(elect::Elect),
}

pub async fn run(command: PartitionCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        PartitionCommand::Elect(elect) => elect.run(env, console).await,
    }
}
