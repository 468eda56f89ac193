//! `ottla partition elect` runs a preferred or an unclean leader election. It shows the partitions first, and asks for
//! confirmation before an unclean election, which may lose records.

use clap::{ArgGroup, Args};
use client::admin::{change_risks, elections};
use env::Env;

use crate::change_args::ChangeArgs;
use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::operation::ProgressBar;
use crate::standard_streams::Console;
use crate::table_output::{Table, counted};

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("which").args(["topics", "all"]).required(true))]
#[command(mut_arg("dry_run", |arg| arg.help("Only show which partitions would get an election")))]
pub struct Elect {
    /// Topics whose partitions get a leader election
    #[arg(add = crate::completions::topics())]
    topics: Vec<String>,

    /// Elect leaders in all topics
    #[arg(long)]
    all: bool,

    /// Only this partition of the topics; may be repeated
    #[arg(short, long = "partition", value_name = "NUMBER", conflicts_with = "all")]
    partitions: Vec<i32>,

    /// For each leaderless partition, elect the running replica with the most records, even if it lacks acknowledged
    /// records. Replicas that return later truncate those records and save them in separate files
    #[arg(long)]
    unclean: bool,

    #[command(flatten)]
    change: ChangeArgs,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Elect {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let due = elections::plan(&session, &self.topics, &self.partitions, self.unclean).await?;
        Table::of(&["TOPIC", "PARTITION", "LEADER", "RUNNING", "AWAY", "NEW_LEADER"], &due)
            .print(self.change.output, console)?;
        console.flush()?;
        if due.is_empty() {
            console.say(if self.unclean {
                "every partition has a leader"
            } else {
                "every partition has its preferred leader"
            });
        }
        if !due.is_empty() {
            let risk = match self.unclean {
                true => "acknowledged records that no running replica has are lost",
                false => "no record is at risk",
            };
            console.say(&format!("{}: nothing is copied, and {risk}", counted(due.len() as u64, "election")));
        }
        if self.unclean && !due.is_empty() {
            for risk in change_risks::of_unclean_elections(&session, &due).await {
                console.warn_once(risk);
            }
        }
        if due.is_empty() || self.change.dry_run {
            return Ok(());
        }
        if self.unclean {
            let partitions = counted(due.len() as u64, "partition");
            let question = format!("give up the records of {partitions} that no running replica has?");
            console.confirm(&env, self.change.yes, &question, "no leader was elected").await?;
        }
        let (mut interrupted, mut failures) = (console.interrupted(), Vec::new());
        let (mut left, mut bar) = (due.len() as u64, ProgressBar::new("election", due.len() as u64, 0));
        for chunk in due.chunks(elections::PARTITIONS_PER_REQUEST_MAX) {
            bar.show(env.clock.now(), left, 0, console);
            let outcome = tokio::select! { biased;
                () = &mut interrupted => {
                    Err(Failure::interrupted().remedy("elected leaders stay; the same command elects the others"))
                }
                errors = elections::execute(&session, chunk, self.unclean) => errors.map_err(Failure::from),
            };
            console.end_progress();
            failures.extend(outcome?);
            left -= chunk.len() as u64;
        }
        if failures.len() < due.len() {
            console
                .say(&format!("elected the leader of {}", counted((due.len() - failures.len()) as u64, "partition")));
        }
        console.end(failures)
    }
}
