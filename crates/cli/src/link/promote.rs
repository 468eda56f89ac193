//! `ottla link promote` waits until nothing would be lost, and then opens mirrors and groups to clients.
use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use client::Session;
use client::admin::balancing::Refusal;
use client::admin::links::promotion::{self, Promotion};
use client::admin::links::{self, changes};
use env::Env;
use private_api::links::{LinkChange, Phase, PlanPromotion};

use super::{ChangeDialog, LinkArgs, registry_claim, some_names};
use crate::command_error::Failure;
use crate::connection_args::duration;
use crate::standard_streams::Console;
use crate::table_output::counted;

/// A dry run waits this long at most, in which the coordinator can see that the source's ends do not move.
const DRY_RUN_WAIT_MAX: Duration = Duration::from_secs(5);
/// Obstacles that end within this time are not worth a message.
const QUIET_TIME: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
pub struct Promote {
    /// Promote this topic instead of the whole link; repeatable
    #[arg(long, add = crate::completions::topics())]
    topic: Vec<String>,

    /// Promote this group instead of the whole link; repeatable
    #[arg(long, add = crate::completions::groups())]
    group: Vec<String>,

    /// Skip the last offsets of a source partition if it has no batch for them
    #[arg(long)]
    accept_gap: bool,

    /// Longest wait for the source's clients to stop and for the mirrors to catch up
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration)]
    wait: Duration,

    #[command(flatten)]
    pub(super) link: LinkArgs,
}

impl Promote {
    pub(super) async fn run(&self, session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
        let name = dialog.name;
        let status = links::stored(session, name).await?.ok_or_else(|| links::no_such_link(name))?;
        if status.link.phase == Phase::Promoted {
            dialog.console.say(&format!("the link {name} is promoted already"));
            return registry_claim::after_promotion(session, &self.topic, dialog).await;
        }

        // The controller accepts an empty promotion exactly if the link's phase allows one.
        dialog.preview(session, &LinkChange::Promote { topics: vec![], groups: vec![], is_whole: false }).await?;
        let query = PlanPromotion {
            name: name.to_owned(),
            topics: self.topic.clone(),
            groups: self.group.clone(),
            accepts_gap: self.accept_gap && !dialog.args.dry_run,
            previews_gap: self.accept_gap && dialog.args.dry_run,
        };
        let subject = match some_names(self.topic.iter().chain(&self.group).map(String::as_str)) {
            names if names.is_empty() => format!("all topics and groups of the link {name}"),
            names => names,
        };
        dialog.note(format!("The promotion opens {subject} to clients, and ends their mirroring."))?;
        if dialog.args.dry_run {
            self.show_plan(session, &query, dialog).await?;
        }
        if !dialog.approve(&format!("promote {subject}"), true).await? {
            return Ok(());
        }

        let change = made(await_promotion(session, &query, self.wait, dialog).await?, dialog)?;
        changes::await_propagation(session, name, &change).await;
        dialog.console.say(&format!("promoted {}", describe(&change)));
        match self.topic.is_empty() && !self.group.is_empty() {
            true => Ok(()),
            false => registry_claim::after_promotion(session, &self.topic, dialog).await,
        }
    }

    async fn show_plan(
        &self,
        session: &Session,
        query: &PlanPromotion,
        dialog: &mut ChangeDialog<'_>,
    ) -> Result<(), Failure> {
        let deadline = dialog.env.clock.now() + self.wait.min(DRY_RUN_WAIT_MAX);
        let plan = promotion::plan(session, query, deadline, &mut |_| {}).await?;
        dialog.warn(plan.warnings);
        if !plan.obstacles.is_empty() {
            return Err(Refusal { reasons: plan.obstacles, is_retriable: true }.into());
        }
        dialog.note(format!("Nothing stands in the way of promoting {}.", describe(&plan.change)))
    }
}

/// Promotes within `time_max`, and says what it waits for. After an error it is unknown whether the promotion was made.
pub(super) async fn await_promotion(
    session: &Session,
    query: &PlanPromotion,
    time_max: Duration,
    dialog: &mut ChangeDialog<'_>,
) -> Result<Promotion, Failure> {
    let deadline = dialog.env.clock.now() + time_max;
    let mut say = obstacle_printer(dialog.env, dialog.console);
    promotion::promote(session, query, deadline, &mut say)
        .await
        .map_err(|error| Failure::from(error).remedy("the promotion may have been made; the same command finishes it"))
}

/// Returns the change of a promotion that was made, and shows its warnings.
pub(super) fn made(promotion: Promotion, dialog: &mut ChangeDialog<'_>) -> Result<LinkChange, Failure> {
    match promotion {
        Promotion::Made { change, warnings } => {
            dialog.warn(warnings);
            Ok(change)
        }
        Promotion::TimedOut(reasons) => Err(Refusal { reasons, is_retriable: true }.into()),
        Promotion::Failed(error) => Err(error.into()),
    }
}

/// Prints each obstacle once, however its figures change.
fn obstacle_printer(env: &Env, console: &mut Console) -> impl FnMut(&[String]) + Send {
    let (quiet_until, mut said) = (env.clock.now() + QUIET_TIME, BTreeSet::new());
    move |obstacles| {
        for obstacle in obstacles.iter().filter(|_| env.clock.now() >= quiet_until) {
            if said.insert(obstacle.replace(|letter: char| letter.is_ascii_digit(), "")) {
                console.say(&format!("waiting: {obstacle}"));
            }
        }
    }
}

fn describe(change: &LinkChange) -> String {
    let (topics, groups) = match change {
        LinkChange::Promote { topics, groups, .. } => (topics.len(), groups.len()),
        _ => (0, 0),
    };
    format!("{} and {}", counted(topics as u64, "topic"), counted(groups as u64, "group"))
}
