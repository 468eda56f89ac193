//! `ottla broker` lists brokers, empties and removes them, and prepares their restart.
mod drain;
mod list;
mod maintenance;

use clap::Subcommand;
use env::Env;

use crate::command_error::Failure;
use crate::standard_streams::Console;

#[derive(Debug, Subcommand)]
pub enum BrokerCommand {
    /// List the brokers with their state, replicas, leaderships and disk use
    List(list::List),
    /// Move all replicas off brokers, and give them no new ones until the drain is cancelled
    Drain(drain::Drain),
    /// Drain brokers, take them out of the metadata quorum, and unregister them once their processes have stopped
    Remove(drain::Drain),
    /// Prepare the restart of a broker; the exit code is 0 only if it may be stopped now
    Maintenance(maintenance::Maintenance),
}

pub async fn run(command: BrokerCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        BrokerCommand::List(list) => list.run(env, console).await,
        BrokerCommand::Drain(drain) => drain.run(false, env, console).await,
        BrokerCommand::Remove(drain) => drain.run(true, env, console).await,
        BrokerCommand::Maintenance(maintenance) => maintenance.run(env, console).await,
    }
}
