//! `ottla topic replicate` changes the replication factor of topics. Replicas that remain do not move.

use clap::Args;
use client::ErrorKind;
use client::admin::{change_risks, reassignments};
use env::Env;

use crate::command_error::Failure;
use crate::operation::{Plan, PlanArgs};
use crate::standard_streams::Console;
use crate::table_output::{Table, counted};

#[derive(Args, Debug)]
pub struct Replicate {
    /// Topics to change
    #[arg(required = true, add = crate::completions::topics())]
    topics: Vec<String>,

    /// New replication factor
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    replicas: u16,

    /// Change it in spite of warnings, such as fewer replicas than min.insync.replicas or a nearly full disk
    #[arg(long)]
    force: bool,

    #[command(flatten)]
    plan: PlanArgs,
}

impl Replicate {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let PlanArgs { dry_run, yes, output, connect } = &self.plan;
        let session = connect.session(&env, console)?;
        let (plan, mut failures) = reassignments::plan(&session, &self.topics, self.replicas.into()).await?;
        Table::of(&["TOPIC", "PARTITION", "OLD", "NEW"], &plan).print(*output, console)?;
        console.flush()?;
        if plan.is_empty() {
            return console.end(failures);
        }
        let preview = match reassignments::preview(&session, &plan, self.force).await {
            Err(error) if *dry_run && error.kind == ErrorKind::NotAuthorized => {
                console.warn_once(format!("the cluster has not checked the change: {}", error.message));
                return console.end(failures);
            }
            verdict => verdict??,
        };
        let action =
            format!("give {} {}", counted(plan.len() as u64, "partition"), counted(self.replicas.into(), "replica"));
        Plan::new(action.clone(), Ok(preview)).say(console);
        for moved in &plan {
            if let Some(risk) = change_risks::of_replicas(Some(moved.old.len()), moved.new.len()) {
                console.warn_once(format!("topic {}: {risk}", moved.topic));
            }
        }
        if !dry_run {
            if !yes && console.input_is_terminal {
                console.confirm(&env, false, &format!("{action}?"), "nothing was changed").await?;
                // The cluster may have changed during the prompt.
                reassignments::preview(&session, &plan, self.force).await??;
            }
            failures.extend(reassignments::start(&session, &plan).await?);
            if failures.is_empty() {
                console.say("the reassignment has started; `ottla partition list --moving` shows its progress");
            }
        }
        console.end(failures)
    }
}
