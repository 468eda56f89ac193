//! `ottla link create`, `alter`, `pause`, `resume` and `delete`.
use clap::Args;
use client::Session;
use client::admin::balancing::Refusal;
use client::admin::links::{self, check};
use private_api::health_codes::Severity;
use private_api::links::{LinkChange, LinkSettings, Phase, SourceCluster};

use super::settings_args::{self, CreationArgs, SettingsArgs};
use super::{ChangeDialog, LinkArgs};
use crate::command_error::Failure;

#[derive(Args, Debug)]
pub struct Create {
    #[command(flatten)]
    creation: CreationArgs,

    #[command(flatten)]
    pub(super) link: LinkArgs,
}

#[derive(Args, Debug)]
pub struct Alter {
    #[command(flatten)]
    settings: SettingsArgs,

    /// Stop copying ACLs; those that were copied stay
    #[arg(long, conflicts_with = "acls")]
    no_acls: bool,

    /// Remove the limit of --rate
    #[arg(long, conflicts_with = "rate")]
    no_rate: bool,

    /// Delete the mirrors that the new patterns leave out, with their records
    #[arg(long)]
    delete_mirrors: bool,

    #[command(flatten)]
    pub(super) link: LinkArgs,
}

#[derive(Args, Debug)]
pub struct Delete {
    /// Also delete the topics that are not promoted, with their records
    #[arg(long)]
    delete_mirrors: bool,

    #[command(flatten)]
    pub(super) link: LinkArgs,
}

impl Create {
    pub(super) async fn run(&self, session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
        let (name, settings) = (dialog.name, self.creation.settings.applied_to(None));
        let source = check_source(session, &settings, dialog).await?;
        dialog.note(format!("The link {name} mirrors {}.", settings_args::describe(&settings, false)))?;

        // The copy of ACLs deletes the local ones that the source lacks.
        let change = self.creation.change(settings, source);
        dialog.preview(session, &change).await?;
        if dialog.approve(&format!("create the link {name}"), self.creation.settings.acls).await? {
            dialog.make(session, &change).await?;
            dialog.console.say(&format!("the link {name} is created; `ottla link status {name}` shows its progress"));
        }
        Ok(())
    }
}

/// Shows what `ottla link check` finds, and fails if that is an error.
async fn check_source(
    session: &Session,
    settings: &LinkSettings,
    dialog: &mut ChangeDialog<'_>,
) -> Result<SourceCluster, Failure> {
    let found = check::check(session, dialog.name, Some(settings)).await?;
    super::check::summary(&found).into_iter().try_for_each(|summary| dialog.note(summary))?;
    for (severity, text) in &found.findings {
        match severity {
            Severity::Error => {}
            Severity::Warning => dialog.warn([text.clone()]),
            Severity::Info => dialog.note(text)?,
        }
    }

    let reasons = check::errors(&found);
    found.source.filter(|_| reasons.is_empty()).ok_or_else(|| Refusal { reasons, is_retriable: false }.into())
}

impl Alter {
    pub(super) async fn run(&self, session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
        let name = dialog.name;
        let link = links::stored(session, name).await?.ok_or_else(|| links::no_such_link(name))?.link;
        let starts_acls = self.settings.acls && !link.settings.copies_acls && !link.has_promoted;

        let mut settings = self.settings.applied_to(Some(link.settings));
        settings.copies_acls &= !self.no_acls;
        settings.bytes_per_second_max = settings.bytes_per_second_max.filter(|_| !self.no_rate);
        if starts_acls {
            check_source(session, &settings, dialog).await?;
        }
        dialog.note(format!("The link {name} mirrors {}.", settings_args::describe(&settings, link.has_promoted)))?;

        let change = LinkChange::Alter { settings, deletes_mirrors: self.delete_mirrors };
        let has_warnings = dialog.preview(session, &change).await?;
        if dialog.approve(&format!("alter the link {name}"), has_warnings || starts_acls).await? {
            dialog.make(session, &change).await?;
            dialog.console.say(&format!("the link {name} is altered"));
        }
        Ok(())
    }
}

pub(super) async fn set_paused(
    is_paused: bool,
    session: &Session,
    dialog: &mut ChangeDialog<'_>,
) -> Result<(), Failure> {
    let name = dialog.name;
    let (change, outcome) = match is_paused {
        true => (LinkChange::Pause, "is paused; the source's retention goes on, and may overtake its mirrors"),
        false => (LinkChange::Resume, "fetches from its source"),
    };

    links::stored(session, name).await?.ok_or_else(|| links::no_such_link(name))?;
    dialog.preview(session, &change).await?;
    if dialog.approve(&format!("{} the link {name}", change.verb()), false).await? {
        dialog.make(session, &change).await?;
        dialog.console.say(&format!("the link {name} {outcome}"));
    }
    Ok(())
}

impl Delete {
    pub(super) async fn run(&self, session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
        let (name, change) = (dialog.name, LinkChange::Delete { deletes_mirrors: self.delete_mirrors });
        links::stored(session, name).await?.ok_or_else(|| links::no_such_link(name))?;
        dialog.preview(session, &change).await?;

        let status = links::find(session, name).await.ok().filter(|status| status.link.phase == Phase::Promoted);
        dialog.warn(status.into_iter().flat_map(|status| status.problems));

        dialog.note("Promoted topics and groups stay. Writes at the source are no longer noticed.")?;
        if dialog.approve(&format!("delete the link {name}"), true).await? {
            dialog.make(session, &change).await?;
            dialog.console.say(&format!("the link {name} is deleted"));
        }
        Ok(())
    }
}
