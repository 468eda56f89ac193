//! `ottla link repair` shows what a stopped mirror must set aside, asks, and lets it follow its source again.
use clap::Args;
use client::Session;
use client::admin::links::truncation_plan::TruncationPlan;
use client::admin::links::{self, repair};
use private_api::links::{LinkStatus, TopicState, TopicStatus};

use super::{ChangeDialog, LinkArgs};
use crate::command_error::Failure;
use crate::table_output::counted;

#[derive(Args, Debug)]
pub struct Repair {
    #[command(flatten)]
    pub(super) link: LinkArgs,

    /// Mirror that has stopped
    #[arg(add = crate::completions::topics())]
    topic: String,

    /// Set all its records aside, and copy the topic again
    #[arg(long)]
    copy_again: bool,
}

impl Repair {
    pub(super) async fn run(&self, session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
        let (name, topic) = (dialog.name, &self.topic);
        let status = links::stored(session, name).await?.ok_or_else(|| links::no_such_link(name))?;
        let plan = repair::plan(session, &status, topic, self.copy_again).await?;

        dialog.preview(session, &plan.change).await?;
        show_plan(&plan, dialog)?;
        if dialog.approve(&format!("repair the mirror {topic}"), true).await? {
            dialog.make(session, &plan.change).await?;
            let is_done = |status: &LinkStatus| !status.topics.iter().any(|it| it.name == *topic && is_truncating(it));
            dialog.wait(session, "the repair", session.timeout(), is_done).await?;
            dialog.console.say(&format!("the topic {topic} is mirrored again"));
        }
        Ok(())
    }
}

pub(super) fn is_truncating(topic: &TopicStatus) -> bool {
    matches!(topic.linked.state, TopicState::Truncating(_))
}

pub(super) fn show_plan(plan: &TruncationPlan, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
    let records = counted(plan.set_aside.iter().map(|it| it.records).sum(), "record");
    let partitions = counted(plan.set_aside.len() as u64, "partition");
    match plan.set_aside.is_empty() {
        true => dialog.note("No record is set aside.")?,
        false => dialog.note(format!(
            "The brokers move {records} of {partitions} to set-aside/ in their log directories. A compacted partition \
             may be set aside whole, and copied again."
        ))?,
    }
    dialog.table("set_aside", &["TOPIC", "PARTITION", "FROM", "END", "RECORDS"], &plan.set_aside)?;
    dialog.warn(plan.warnings.iter().cloned());
    Ok(())
}
