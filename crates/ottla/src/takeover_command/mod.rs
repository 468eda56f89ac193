//! `ottla takeover`. It lives here and not among the client commands, because some of it reads a node's configuration.
use clap::Subcommand;
use cli::{Console, Failure};
use env::Env;

#[derive(Debug, Subcommand)]
pub enum TakeoverCommand {
    #[command(flatten)]
    Progress(cli::TakeoverProgressCommand),
}

pub async fn run(command: TakeoverCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        TakeoverCommand::Progress(command) => command.run(env, console).await,
    }
}
