//! `ottla group delete-offsets` deletes the offsets that a group has left behind in a topic, also while it has members.
use clap::Args;
use client::admin::committed_offsets;
use env::Env;
use serde_json::json;

use crate::change_args::ChangeArgs;
use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::Table;

#[derive(Args, Debug)]
pub struct DeleteOffsets {
    /// Group whose offsets to delete
    #[arg(add = crate::completions::groups())]
    group: String,

    /// Topic that the group no longer reads
    #[arg(long, add = crate::completions::topics())]
    topic: String,

    #[command(flatten)]
    change: ChangeArgs,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl DeleteOffsets {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let offsets = committed_offsets::of_unread_topic(&session, &self.group, &self.topic).await?;
        let mut table = Table::new(&["TOPIC", "PARTITION", "COMMITTED"]);
        for (partition, offset) in &offsets {
            table.row(vec![json!(self.topic), json!(partition.partition), json!(offset)]);
        }
        table.print(self.change.output, console)?;
        console.flush()?;
        console.warn_once(committed_offsets::DELETION_WARNING.to_owned());
        if self.change.dry_run {
            console.say("nothing was deleted");
            return Ok(());
        }
        console.confirm(&env, self.change.yes, "delete these offsets?", "nothing was deleted").await?;
        committed_offsets::delete(&session, &self.group, &Vec::from_iter(offsets.into_keys())).await?;
        console.say(&format!("deleted the offsets of {} in {}", self.group, self.topic));
        Ok(())
    }
}
