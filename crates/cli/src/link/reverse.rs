//! `ottla link reverse` demotes the former source, shows what it must set aside, asks, and makes it a mirror.
use std::time::Duration;

use clap::Args;
use client::Session;
use client::admin::links::reversal::{self, Demotion};
use client::admin::links::{self, changes};
use private_api::links::{LinkChange, LinkSettings, LinkStatus, Phase, TopicRepair};

use super::repair::{is_truncating, show_plan};
use super::{ChangeDialog, LinkArgs, some_names};
use crate::command_error::Failure;

/// A cluster that has just returned cannot truncate its bucket before it has confirmed that it owns it, which takes 90 s.
const TRUNCATION_WAIT: Duration = Duration::from_secs(110);

#[derive(Args, Debug)]
pub struct Reverse {
    /// Go on although the other cluster has failed over before a verification, so it may lack records or have deleted keys
    #[arg(long)]
    accept_unverified: bool,

    /// Set all records of this topic aside, and copy it whole; repeatable
    #[arg(long, value_name = "TOPIC")]
    copy_again: Vec<String>,

    #[command(flatten)]
    pub(super) link: LinkArgs,
}

/// What the operator has agreed to.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Consent {
    /// The command asks before it truncates.
    None,
    /// The command asks, but does not insist on a verification.
    Unverified,
    /// The reversal ends a switchover that was just approved.
    Switchover,
}

impl Reverse {
    pub(super) async fn run(&self, session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
        let consent = if self.accept_unverified { Consent::Unverified } else { Consent::None };
        if reverse(session, consent, &self.copy_again, dialog).await? {
            let name = dialog.name;
            dialog
                .console
                .say(&format!("this cluster mirrors the promoted one; `ottla link status {name}` shows its lag"));
        }
        Ok(())
    }
}

/// Reverses the link of the session's cluster. Returns whether that is done, which it is not in a dry run.
pub(super) async fn reverse(
    session: &Session,
    consent: Consent,
    copied_again: &[String],
    dialog: &mut ChangeDialog<'_>,
) -> Result<bool, Failure> {
    let name = dialog.name;
    let mut side = reversal::describe_promoted_side(session, name).await?;
    for wanted in copied_again {
        let topic = side.topics.iter_mut().find(|topic| topic.name == *wanted);
        let unknown = || {
            Failure::new(format!("the other cluster has not promoted the topic {wanted}, so it cannot be copied again"))
        };
        topic.ok_or_else(unknown)?.needs_new_copy = true;
    }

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
    let plan = reversal::plan(session, local.as_ref(), &side, demotion).await?;
    show_plan(&plan, dialog)?;
    check_verified(&plan.change, consent, dialog)?;

    let undo = format!("the former source stays demoted; `ottla link demote {name} --undo` opens it again");
    let approval = dialog.approve(&format!("reverse the link {name}"), consent != Consent::Switchover).await;
    if !approval.map_err(|failure| Failure { what: "the link was not reversed".to_owned(), ..failure }.remedy(undo))? {
        return Ok(false);
    }
    dialog.make(session, &plan.change).await?;
    await_truncations(session, dialog).await.map(|()| true)
}

/// A reversal may copy a compacted partition whole, after which nothing shows the keys that the other cluster has wrong.
fn check_verified(change: &LinkChange, consent: Consent, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
    let LinkChange::Reverse { topics, .. } = change else { unreachable!("the plan is that of a reversal") };
    let is_unverified = |repair: &&TopicRepair| repair.promotion.as_ref().is_some_and(|it| it.is_unverified);
    let topics = some_names(topics.iter().filter(is_unverified).map(|repair| repair.topic.name.as_str()));
    if topics.is_empty() {
        return Ok(());
    }

    let cause =
        format!("has failed {topics} over before a verification, so it may lack records or still have deleted keys");
    if consent == Consent::Unverified {
        dialog.warn([format!("The other cluster {cause}.")]);
        return Ok(());
    }

    let name = dialog.name;
    Err(Failure::new(format!("the link was not reversed, because the other cluster {cause}")).remedy(format!(
        "run `ottla link verify {name} --deep` there first, and correct what it finds; to give up the copy that shows this, \
         run `ottla link reverse {name} --accept-unverified`"
    )))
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
