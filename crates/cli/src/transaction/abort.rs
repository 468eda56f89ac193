//! `ottla transaction abort` shows an open transaction, and then aborts it on one partition by writing an abort marker.
use clap::Args;
use client::admin::{change_risks, open_transactions, topics};
use client::partition_name;
use env::Env;

use super::print_open;
use crate::change_args::ChangeArgs;
use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;

#[derive(Args, Debug)]
#[command(mut_arg("dry_run", |arg| arg.help("Only show what would be aborted")))]
pub struct Abort {
    /// Topic on which the transaction is open
    #[arg(short, long, add = crate::completions::topics())]
    topic: String,

    /// Partition on which to abort the transaction; its other partitions are not affected
    #[arg(short, long)]
    partition: i32,

    /// Offset at which the transaction starts in that partition; `list --hanging` and `describe` show it
    #[arg(short, long, value_name = "OFFSET")]
    start_offset: i64,

    #[command(flatten)]
    change: ChangeArgs,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Abort {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let partition = topics::select_partitions(&session, &[self.topic], &[self.partition]).await?.remove(0);
        let open = open_transactions::find(&session, &partition, self.start_offset).await?;
        print_open(std::slice::from_ref(&open), self.change.output, console)?;
        match open_transactions::transactional_id(&session, &open).await {
            Ok(None) => {}
            Ok(Some(id)) => {
                console.say(&format!(
                    "it is not hanging: {id} has it in progress, and may still commit its other partitions"
                ));
            }
            // Continue despite the error, since a broken coordinator may be the reason why the user runs this command.
            Err(error) => console.say(&format!("cannot tell whether it is hanging: {error}")),
        }
        console.warn_once(change_risks::of_abort(&session, &open).await);
        if self.change.dry_run {
            console.say("nothing was aborted");
            return Ok(());
        }
        let question = format!("abort it on {} permanently?", partition_name(&partition));
        console.confirm(&env, self.change.yes, &question, "nothing was aborted").await?;
        open_transactions::abort(&session, &open).await?;
        console.say(&format!("aborted on {}", partition_name(&partition)));
        Ok(())
    }
}
