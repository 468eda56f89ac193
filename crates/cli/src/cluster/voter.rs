//! `ottla cluster voter` changes the voters of the metadata quorum, one at a time (KIP-853).
use clap::{Args, Subcommand};
use client::Address;
use client::admin::quorum;
use env::Env;

use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::listed;

#[derive(Debug, Subcommand)]
pub enum VoterCommand {
    /// Add a running controller to the quorum's voters
    Add(Add),
    /// Remove a voter; it stays removed until it is added again
    Remove(Remove),
}

#[derive(Args, Debug)]
pub struct Add {
    /// The controller's node.id
    id: i32,

    /// Address of the new voter's controller listener
    #[arg(value_name = "HOST:PORT", value_parser = address)]
    address: Address,

    /// Name of the new voter's controller listener [default: that of the current voters]
    #[arg(long, value_name = "NAME")]
    listener: Option<String>,

    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Args, Debug)]
pub struct Remove {
    /// The voter's node.id
    id: i32,

    #[command(flatten)]
    connect: ConnectionArgs,
}

pub async fn run(command: VoterCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        VoterCommand::Add(add) => add.run(env, console).await,
        VoterCommand::Remove(remove) => remove.run(env, console).await,
    }
}

impl Add {
    async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let (session, id) = (self.connect.session(&env, console)?, self.id);
        console.say(&match quorum::add_voter(&session, id, self.address, self.listener).await? {
            Some(voters) => format!("added node {id}; the voters are {}", listed(&voters)),
            None => format!("node {id} is a voter already"),
        });
        Ok(())
    }
}

impl Remove {
    async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let (session, id) = (self.connect.session(&env, console)?, self.id);
        let voters = quorum::remove_voter(&session, id).await?;
        console.say(&format!("removed node {id}; the voters are {}", listed(&voters)));
        Ok(())
    }
}

fn address(text: &str) -> Result<Address, String> {
    let parsed =
        text.rsplit_once(':').and_then(|(host, port)| Some((host.trim_matches(['[', ']']), port.parse().ok()?)));
    let parsed = parsed.filter(|(host, _)| !host.is_empty()).map(|(host, port)| Address::new(host, port));
    parsed.ok_or_else(|| format!("`{text}` is not an address such as kafka-4:9093"))
}
