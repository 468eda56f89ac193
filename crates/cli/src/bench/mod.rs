//! `ottla bench` measures a cluster's throughput and latency from a single process.
mod consume;
mod produce;
mod report;
mod run;

use clap::Subcommand;
use env::Env;

use crate::command_error::Failure;
use crate::standard_streams::Console;

#[derive(Debug, Subcommand)]
pub enum BenchCommand {
    /// Consume topics, and report throughput and latency
    Consume(consume::Consume),
    /// Produce random records to a topic, and report throughput and latency
    Produce(produce::Produce),
    /// Run a typical load on a topic of its own, to compare clusters; report rates and end-to-end latency
    Run(Box<run::Run>),
}

pub async fn run(command: BenchCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        BenchCommand::Consume(consume) => consume.run(env, console).await,
        BenchCommand::Produce(produce) => produce.run(env, console).await,
        BenchCommand::Run(run) => Box::pin(run.run(env, console)).await,
    }
}
