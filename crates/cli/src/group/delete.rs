//! `ottla group delete` deletes empty groups together with their committed offsets.
use clap::Args;
use client::admin::groups;
use env::Env;
use protocol::ErrorCode;

use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;

#[derive(Args, Debug)]
pub struct Delete {
    /// Groups to delete
    #[arg(required = true, add = crate::completions::groups())]
    groups: Vec<String>,

    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,

    /// Do not fail if a group does not exist
    #[arg(long)]
    if_exists: bool,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Delete {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let question = format!("delete {} and all committed offsets?", self.groups.join(", "));
        console.confirm(&env, self.yes, &question, "nothing was deleted").await?;
        let mut failures = Vec::new();
        for group in &self.groups {
            match groups::delete(&session, group).await? {
                Ok(()) => console.say(&format!("deleted {group}")),
                Err(error) if self.if_exists && error.code == Some(ErrorCode::GroupIdNotFound) => {
                    console.say(&format!("{group} does not exist"));
                }
                Err(error) => failures.push(error),
            }
        }
        console.end(failures)
    }
}
