//! `ottla topic replicate` changes the replication factor of topics. Replicas that remain do not move.

use clap::Args;
use client::admin::reassignments;
use env::Env;

use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table};

#[derive(Args, Debug)]
pub struct Replicate {
    /// Topics to change
    #[arg(required = true, add = crate::completions::topics())]
    topics: Vec<String>,

    /// New replication factor
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    replicas: u16,

    /// Only show what would change
    #[arg(short = 'd', long)]
    dry_run: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Replicate {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let (plan, mut failures) = reassignments::plan(&session, &self.topics, self.replicas.into()).await?;
        Table::of(&["TOPIC", "PARTITION", "OLD", "NEW"], &plan).print(self.output, console)?;
        console.flush()?;
        if !plan.is_empty() && !self.dry_run {
            failures.extend(reassignments::start(&session, &plan).await?);
            if failures.is_empty() {
                console.say("the reassignment has started; `ottla partition list --moving` shows its progress");
            }
        }
        console.end(failures)
    }
}
