//! `ottla link failover` shows what the loss of the source costs, asks, and opens all mirrors and groups.
use std::time::Duration;

use clap::Args;
use client::Session;
use client::admin::links;
use private_api::links::{LinkChange, LinkStatus, Phase};
use serde_json::{Value, json};

use super::status::topics_outside_point;
use super::{ChangeDialog, LinkArgs, drill, registry_claim, some_names};
use crate::command_error::Failure;
use crate::connection_args::duration;
use crate::table_output::time_span;

#[derive(Args, Debug)]
pub struct Failover {
    /// Keep all mirrored records, also those beyond the recovery point; transactions may tear
    #[arg(long)]
    latest: bool,

    /// Longest wait for the failover's end; it goes on after that
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration)]
    wait: Duration,

    #[command(flatten)]
    pub(super) link: LinkArgs,
}

impl Failover {
    pub(super) async fn run(&self, session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
        let (name, change) = (dialog.name, LinkChange::FailOver { keeps_latest: self.latest });
        let status = links::find(session, name).await?;
        let is_in_drill = matches!(status.link.phase, Phase::StartingDrill | Phase::Drill | Phase::StoppingDrill);

        dialog.preview(session, if is_in_drill { &LinkChange::StopDrill } else { &change }).await?;
        if is_in_drill {
            dialog.note("The drill is stopped first, which removes the records and offsets of its clients.")?;
        }
        let is_new = is_in_drill || status.link.phase == Phase::Mirroring;
        if is_new {
            show_cost(&status, self.latest, dialog)?;
        }
        let asks = is_new || self.latest && status.link.phase == Phase::FailingOver;
        if !dialog.approve(&format!("fail the link {name} over"), asks).await? {
            return Ok(());
        }

        if is_in_drill {
            drill::stop_and_wait(session, self.wait, dialog).await?;
        }
        dialog.make(session, &change).await?;
        dialog.wait(session, "the failover", self.wait, |status| status.link.phase == Phase::Promoted).await?;

        registry_claim::after_promotion(session, &[], dialog).await?;
        show_promotion_offsets(session, dialog).await?;
        let reversal = format!(", and run `ottla link reverse {name}` on the former source when it returns");
        let reversal = if status.link.is_atomic() { &reversal } else { "" };
        dialog.console.say(&format!("the link {name} has failed over; move the clients here{reversal}"));
        Ok(())
    }
}

/// Shows what a failover or a drill would lose or tear.
pub(super) fn show_cost(status: &LinkStatus, keeps_latest: bool, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
    match status.recovery_point_age_ms.map(|age_ms| time_span(Duration::from_millis(age_ms))) {
        Some(age) => {
            dialog.note(format!("The recovery point is {age} old. Groups go on from their offsets of that time."))?
        }
        None if status.is_measured => dialog.warn(["The link has no recovery point.".to_owned()]),
        None => dialog.warn(["The link's coordinator has not responded, so the recovery point is unknown.".to_owned()]),
    }

    // They name what the link leaves out, which nobody reports after the failover.
    dialog.warn(status.problems.iter().cloned());

    let outside = some_names(topics_outside_point(status).map(|topic| topic.name.as_str()));
    if status.is_measured && !outside.is_empty() {
        dialog
            .warn([format!("These topics are outside of the recovery point, and may lack output for which the groups have offsets: {outside}.")]);
    }

    let tearing = "all mirrored records are kept. Transactions may tear, and may be ahead of the groups' offsets.";
    match (keeps_latest, status.link.is_atomic()) {
        (true, _) => dialog.warn([format!("With --latest {tearing}")]),
        (false, false) => dialog.warn([format!("The source takes no atomic recovery points, so {tearing}")]),
        (false, true) if status.is_measured && status.recovery_point_age_ms.is_none() => {
            dialog.warn([format!("Without a recovery point {tearing}")]);
        }
        (false, true) => dialog.note("Transactions that were not committed at the recovery point are aborted.")?,
    }
    Ok(())
}

async fn show_promotion_offsets(session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
    let status = links::find_with_promotion_offsets(session, dialog.name).await?;
    let mut rows: Vec<Value> = Vec::new();
    for topic in &status.topics {
        let row =
            |index| json!({"topic": topic.name, "partition": index, "offset": topic.promotion_offsets.get(&index)});
        rows.extend((0..topic.partitions as i32).map(row));
    }
    dialog.note("This cluster's own records begin at these offsets. Move positions outside of groups back to them.")?;
    dialog.table("promotion_offsets", &["TOPIC", "PARTITION", "PROMOTION_OFFSET=offset"], &rows)
}
