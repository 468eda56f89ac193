//! `ottla link reverse` demotes the former source, shows what it must set aside, asks, and makes it a mirror.
use std::time::Duration;

use client::Session;
use client::admin::links::reversal::{self, Demotion};
use client::admin::links::{self, changes};
use private_api::links::{LinkChange, LinkSettings, LinkStatus, Phase};

use super::ChangeDialog;
use super::repair::{is_truncating, show_plan};
use crate::command_error::Failure;

/// A cluster that has just returned cannot truncate its bucket before it has confirmed that it owns it, which takes 90 s.
const TRUNCATION_WAIT: Duration = Duration::from_secs(110);

pub(super) async fn run(session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
    if reverse(session, true, dialog).await? {
        let name = dialog.name;
        dialog.console.say(&format!("this cluster mirrors the promoted one; `ottla link status {name}` shows its lag"));
    }
    Ok(())
}

/// Reverses the link of the session's cluster. Returns whether that is done, which it is not in a dry run.
pub(super) async fn reverse(session: &Session, asks: bool, dialog: &mut ChangeDialog<'_>) -> Result<bool, Failure> {
    let name = dialog.name;
    let side = reversal::describe_promoted_side(session, name).await?;
    let local = links::stored(session, name).await?;
    let phase = local.as_ref().map(|status| status.link.phase);
    let source_id = local.as_ref().and_then(|status| status.link.source.as_ref()).map(|source| &source.id);

    if phase == Some(Phase::Mirroring) && source_id == Some(&side.source.id) {
        dialog.note(format!("The link {name} is reversed already."))?;
        return await_truncations(session, dialog).await.map(|()| !dialog.args.dry_run);
    }

    let demoted = local.map(|status| status.link).filter(|link| link.phase == Phase::Demoted);
    let demotion = demote(session, demoted.map(|link| link.settings), &side.settings, dialog).await?;

    let local = links::stored(session, name).await?;
    let plan = reversal::plan(session, name, local.as_ref(), &side, demotion).await?;
    show_plan(&plan, dialog)?;

    let undo = format!("the former source stays demoted; `ottla link demote {name} --undo` opens it again");
    let approval = dialog.approve(&format!("reverse the link {name}"), asks).await;
    if !approval.map_err(|failure| Failure { what: "the link was not reversed".to_owned(), ..failure }.remedy(undo))? {
        return Ok(false);
    }
    dialog.make(session, &plan.change).await?;
    await_truncations(session, dialog).await.map(|()| true)
}

/// Gives this side the settings of the `other`. An `earlier` demotion keeps only its own patterns.
async fn demote(
    session: &Session,
    earlier: Option<LinkSettings>,
    other: &LinkSettings,
    dialog: &mut ChangeDialog<'_>,
) -> Result<Demotion, Failure> {
    let LinkSettings { topics, groups, .. } = earlier.as_ref().unwrap_or(other).clone();
    let settings = LinkSettings { topics, groups, ..other.clone() };
    let change_to = |settings| LinkChange::Demote { settings, rebootstraps: false };

    let is_confirmed = match earlier {
        Some(earlier) if earlier == settings || dialog.args.dry_run => {
            changes::await_propagation(session, dialog.name, &change_to(None)).await
        }
        None if dialog.args.dry_run => {
            dialog.preview(session, &change_to(Some(settings))).await?;
            return Ok(Demotion::NotMade);
        }
        _ => {
            let is_confirmed = dialog.make(session, &change_to(Some(settings))).await?;
            dialog.note("The former source is demoted, so its topics refuse records.")?;
            is_confirmed
        }
    };
    Ok(if is_confirmed { Demotion::Confirmed } else { Demotion::Unconfirmed })
}

async fn await_truncations(session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
    let is_done = |status: &LinkStatus| status.link.phase != Phase::Demoted && !status.topics.iter().any(is_truncating);
    dialog.wait(session, "the reversal", session.timeout().max(TRUNCATION_WAIT), is_done).await
}
