//! `ottla takeover`. It lives here and not among the client commands, because some of it reads a node's configuration.
use clap::Subcommand;
use cli::{Console, Failure};
use env::Env;

#[derive(Debug, Subcommand)]
pub enum TakeoverCommand {}

pub async fn run(command: TakeoverCommand, _env: Env, _console: &mut Console) -> Result<(), Failure> {
    match command {}
}
