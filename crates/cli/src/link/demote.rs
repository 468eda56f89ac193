//! `ottla link demote` closes the source's topics and groups to clients, and `--undo` opens them again.
use clap::Args;
use client::Session;
use client::admin::links::{self, registry_claim};
use private_api::links::{LinkChange, TopicState};

use super::settings_args::{self, PatternArgs};
use super::{ChangeDialog, LinkArgs};
use crate::command_error::Failure;

#[derive(Args, Debug)]
pub struct Demote {
    #[command(flatten)]
    patterns: PatternArgs,

    /// For five minutes, tell clients to resolve their bootstrap servers again
    #[arg(long)]
    rebootstrap: bool,

    /// Open the demoted topics and groups again
    #[arg(long, conflicts_with_all = ["rebootstrap", "topics", "exclude_topics", "groups", "exclude_groups"])]
    undo: bool,

    #[command(flatten)]
    pub(super) link: LinkArgs,
}

impl Demote {
    pub(super) async fn run(&self, session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
        if self.undo {
            return undo(session, dialog).await;
        }

        let name = dialog.name;
        let earlier = links::stored(session, name).await?.map(|status| status.link.settings);
        let settings = self.patterns.is_given().then(|| self.patterns.applied_to(earlier.clone()));
        let change = LinkChange::Demote { settings: settings.clone(), rebootstraps: self.rebootstrap };
        dialog.preview(session, &change).await?;

        let selection = settings.or(earlier).as_ref().map(settings_args::describe_selection).unwrap_or_default();
        dialog.note(format!(
            "The demotion closes {selection}. Producers are refused, open transactions are aborted, and groups are held."
        ))?;
        if dialog.approve(&format!("demote this side of the link {name}"), true).await? {
            dialog.make(session, &change).await?;
            dialog.console.say(&format!("this cluster is demoted; `ottla link demote {name} --undo` opens it again"));
        }
        Ok(())
    }
}

async fn undo(session: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
    let name = dialog.name;
    let status = links::stored(session, name).await?.ok_or_else(|| links::no_such_link(name))?;
    dialog.preview(session, &LinkChange::UndoDemotion).await?;

    dialog.note("The demoted topics and groups open again. If the other cluster is promoted, both accept writes.")?;
    if !dialog.approve(&format!("undo the demotion of the link {name}"), true).await? {
        return Ok(());
    }
    dialog.make(session, &LinkChange::UndoDemotion).await?;
    dialog.console.say("this cluster is no longer demoted");

    if status.link.has_released_registry {
        return Ok(());
    }
    let found = registry_claim::find_topic(session, &status, &|it| it.linked.state == TopicState::Demoted).await;
    found.into_iter().flatten().try_for_each(|topic| {
        dialog.note(format!(
            "The brokers' schema registry only reads the topic {} until `ottla schema claim`.",
            topic.name
        ))
    })
}
