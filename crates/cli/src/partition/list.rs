//! `ottla partition list` shows where partitions are, or with `--moving` how far their reassignments have come.
use clap::Args;
use client::admin::{partitions, topics};
use env::Env;
use private_api::admin_messages::Status;

use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::operation::remaining_and_blocked;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table};

#[derive(Args, Debug)]
pub struct List {
    /// Topics whose partitions are listed [default: all]
    #[arg(add = crate::completions::topics())]
    topics: Vec<String>,

    /// List only the reassignments that are under way, whoever has started them, with their progress
    #[arg(short, long)]
    moving: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl List {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        if !self.moving {
            let columns = &["TOPIC", "PARTITION", "LEADER", "REPLICAS", "ISR", "BYTES", "MOVING_TO"];
            let partitions = partitions::list(&session, &self.topics).await?;
            return Table::of(columns, partitions).with_sizes().print(self.output, console);
        }
        topics::check_exist(&session, &self.topics).await?;
        let (mut moving, status) = partitions::moving(&session).await?;
        moving.retain(|it| self.topics.is_empty() || self.topics.contains(&it.planned.topic));
        let columns =
            &["TOPIC", "PARTITION", "OLD=old_replicas", "NEW=new_replicas", "COPIED=copied_bytes", "BYTES", "REASON"];
        Table::of(columns, &moving).with_sizes().print(self.output, console)?;
        console.flush()?;
        if moving.is_empty() {
            console.say("no partition is moving");
        }
        if let Some(Status { remaining, blocked, .. }) = status.filter(|_| self.topics.is_empty()) {
            remaining_and_blocked(&remaining, &blocked).iter().for_each(|line| console.say(line));
        }
        Ok(())
    }
}
