//! `ottla takeover`. It lives here and not among the client commands, because some of it reads a node's configuration.
mod check;
mod copy_tier;
mod give_back;
mod root_user;

use clap::Subcommand;
use cli::{Console, Failure};
use env::Env;

pub use root_user::refuse_adoption_by_root;

#[derive(Debug, Subcommand)]
pub enum TakeoverCommand {
    /// Show what blocks a takeover, what will differ, and what cannot be seen; changes nothing
    ///
    /// The exit code is 10 if something blocks. Run it once for the cluster, and with --config on each node.
    Check(check::Check),
    /// Copy the records that Kafka has moved to its tiered storage into Ottla's bucket, while Kafka runs
    ///
    /// The configuration names the bucket with ottla.tier.url. The command continues where it has stopped. Run it once
    /// more after remote.log.copy.disable is set on all tiered topics.
    CopyTier(copy_tier::CopyTier),
    #[command(flatten)]
    Progress(cli::TakeoverProgressCommand),
    /// Make the directories of this stopped node Kafka's again, with all that was written since
    ///
    /// Start Kafka on them afterwards. The command also undoes an interrupted adoption, and may be repeated. The way
    /// back is open until `ottla takeover finish`.
    GiveBack(give_back::GiveBack),
}

pub async fn run(command: TakeoverCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        TakeoverCommand::Check(check) => Box::pin(check.run(env, console)).await,
        TakeoverCommand::CopyTier(copy) => Box::pin(copy.run(env, console)).await,
        TakeoverCommand::Progress(command) => command.run(env, console).await,
        TakeoverCommand::GiveBack(give_back) => give_back.run(&env, console),
    }
}
