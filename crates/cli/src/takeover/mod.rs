//! The commands of `ottla takeover` that need only a connection to the cluster: `status`, `wait` and `finish`.
mod finish;
mod status;
mod wait;

use clap::Subcommand;
use env::Env;

use crate::command_error::Failure;
use crate::standard_streams::Console;

#[derive(Debug, Subcommand)]
pub enum TakeoverProgressCommand {
    /// Show which nodes run Kafka and which Ottla, which is next, and whether the way back is open
    Status(status::Status),
    /// Wait until a node may be stopped: all nodes are up, all ISRs are full, and all voters have caught up
    Wait(wait::Wait),
    /// Raise the feature levels once every node runs Ottla; this ends the way back to Kafka
    Finish(finish::Finish),
}

impl TakeoverProgressCommand {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        match self {
            TakeoverProgressCommand::Status(status) => Box::pin(status.run(env, console)).await,
            TakeoverProgressCommand::Wait(wait) => Box::pin(wait.run(env, console)).await,
            TakeoverProgressCommand::Finish(finish) => Box::pin(finish.run(env, console)).await,
        }
    }
}
