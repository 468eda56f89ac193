//! `ottla link drill start` opens the mirrors as a failover does, and `stop` undoes that and all that clients have done.
use std::time::Duration;

use clap::Subcommand;
use client::Session;
use client::admin::links;
use private_api::links::{LinkChange, LinkStatus, Phase};

use super::{ChangeDialog, LinkArgs, failover};
use crate::command_error::Failure;

#[derive(Debug, Subcommand)]
pub enum DrillCommand {
    /// Open the mirrors and groups as a failover does; nothing is mirrored until the drill stops
    Start(LinkArgs),
    /// Remove the drill's records, restore the groups' offsets, and mirror again
    Stop(LinkArgs),
}

pub(super) async fn start(session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
    let name = dialog.name;
    let status = links::find(session, name).await?;
    dialog.preview(session, &LinkChange::StartDrill).await?;

    failover::show_cost(&status, false, dialog)?;
    dialog.note("Nothing is mirrored during the drill, so the recovery point grows older.")?;
    if dialog.approve(&format!("start a drill of the link {name}"), true).await? {
        dialog.make(session, &LinkChange::StartDrill).await?;
        dialog.wait(session, "the start of the drill", session.timeout(), |it| it.link.phase == Phase::Drill).await?;
        dialog.console.say(&format!("the drill has started; `ottla link drill stop {name}` undoes it"));
    }
    Ok(())
}

pub(super) async fn stop(session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
    let name = dialog.name;
    let status = links::stored(session, name).await?.ok_or_else(|| links::no_such_link(name))?;
    if status.link.phase == Phase::Mirroring {
        return dialog.note(format!("The link {name} is in no drill."));
    }
    dialog.preview(session, &LinkChange::StopDrill).await?;

    dialog.note("The records and offsets that clients have written in the drill are deleted, and not set aside.")?;
    if dialog.approve(&format!("stop the drill of the link {name}"), true).await? {
        stop_and_wait(session, session.timeout(), dialog).await?;
        let is_clean = |status: &LinkStatus| !status.topics.iter().any(|it| it.linked.state.has_records_of_drill());
        dialog.wait(session, "the removal of the drill's records", session.timeout(), is_clean).await?;
        dialog.console.say(&format!("the drill has stopped, and the link {name} mirrors again"));
    }
    Ok(())
}

pub(super) async fn stop_and_wait(
    session: &Session,
    time_max: Duration,
    dialog: &mut ChangeDialog<'_>,
) -> Result<(), Failure> {
    dialog.make(session, &LinkChange::StopDrill).await?;
    dialog.wait(session, "the stop of the drill", time_max, |status| status.link.phase == Phase::Mirroring).await
}
