//! `ottla takeover finish` shows the feature levels that will rise, asks, and ends the way back to Kafka.
use clap::Args;
use client::admin::takeover::TakeoverState;
use client::admin::takeover::finish::{self, FinishPlan, Outcome};
use env::Env;

use crate::command_error::Failure;
use crate::operation::PlanArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, listed, to_json};

const REPEAT: &str = "`ottla takeover finish` can be repeated, and goes on where it has stopped";
const TIERED_STORAGE: &str = "to resume uploads and local deletion, set remote.log.copy.disable=false and the former \
                              local.retention.* on each tiered topic\n\
                              Ottla needs neither the objects of Kafka's plugin nor the topic __remote_log_metadata";

#[derive(Args, Debug)]
pub struct Finish {
    /// Remove the registrations of these brokers or controllers, which are gone for good
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    unregister: Vec<i32>,

    #[command(flatten)]
    plan: PlanArgs,
}

impl Finish {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.plan.connect.session(&env, console)?;
        let plan = finish::plan(&session, &self.unregister).await?;
        if self.plan.output == Output::Json {
            console.print(&to_json(&plan).to_string())?;
        }
        if let Some(refusal) = plan.refusal() {
            return Err(refusal.into());
        }
        if !plan.has_work() {
            console.say(match plan.state {
                TakeoverState::Finished => "the takeover has been finished already",
                _ => "no takeover is open, and no feature level is left to raise",
            });
            return Ok(());
        }
        if self.plan.output == Output::Table {
            print(&plan, console)?;
        }
        console.flush()?;
        console.say("This ends the way back: no node can be given back to Kafka afterwards.");
        if self.plan.dry_run {
            console.say("nothing was changed, as this is a dry run");
            return Ok(());
        }
        // Other commands go on without a terminal, but a script must not end the way back by accident.
        if !self.plan.yes && !console.input_is_terminal {
            return Err(Failure::usage("nothing was changed, as there is no terminal to ask on").remedy("add --yes"));
        }
        console.confirm(&env, self.plan.yes, "finish the takeover?", "nothing was changed").await?;
        match finish::execute(&session, &plan).await.map_err(|error| Failure::from(error).remedy(REPEAT))? {
            Outcome::Refused(refusal) => Err(refusal.into()),
            Outcome::Unconfirmed(reasons) => {
                let what = "the way back has ended, but no level was raised, because a node has not confirmed that";
                Err(Failure::unfinished(what).remedy(format!("{}\n  {REPEAT}", reasons.join("\n  "))))
            }
            Outcome::Finished => {
                console.say(
                    "the takeover is finished, and ottla.takeover can be removed from the nodes' configuration\n\
                     healing is no longer held; automatic balancing needs ottla.balance.after.ms to be set",
                );
                if plan.has_tiered_storage {
                    console.say(TIERED_STORAGE);
                }
                Ok(())
            }
        }
    }
}

fn print(plan: &FinishPlan, console: &mut Console) -> Result<(), Failure> {
    match plan.levels.is_empty() {
        true => console.print("The feature levels are those of a new cluster already.")?,
        false => Table::of(&["FEATURE", "FROM=level", "TO=target"], &plan.levels).print(Output::Table, console)?,
    }
    if let Some(min_isr) = plan.min_insync_replicas {
        console.print(&format!(
            "The brokers' min.insync.replicas={min_isr} is kept as a dynamic default of the cluster, which eligible leader \
             replicas need."
        ))?;
    }
    if !plan.unregister.is_empty() {
        console.print(&format!("The dead registrations of node {} are removed.", listed(&plan.unregister)))?;
    }
    Ok(())
}
