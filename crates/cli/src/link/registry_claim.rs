//! Lets the brokers' schema registry write to its topic once that is promoted, or says how the operator can.
use client::admin::links::{self, registry_claim};
use client::{Error, Session};
use metadata::schema_registry::RECOVERY_ID_GAP;
use private_api::links::{TopicState, TopicStatus};

use super::ChangeDialog;
use crate::command_error::Failure;

/// `topics` are those that the command has promoted, or none if it has promoted all. A failure is only a warning, since the
/// promotion is made.
pub(super) async fn after_promotion(
    session: &Session,
    topics: &[String],
    dialog: &mut ChangeDialog<'_>,
) -> Result<(), Failure> {
    if dialog.args.dry_run {
        return Ok(());
    }
    match claim(session, dialog.name, topics).await {
        Ok(note) => note.into_iter().try_for_each(|note| dialog.note(note)),
        Err(error) => {
            let remedy =
                "If the link has its topic, it is read-only until the same command or `ottla schema claim` succeeds.";
            dialog.warn([format!("The schema registry has not claimed a topic: {error}. {remedy}")]);
            Ok(())
        }
    }
}

/// Returns what the operator should know.
async fn claim(session: &Session, name: &str, topics: &[String]) -> Result<Option<String>, Error> {
    let status = links::stored(session, name).await?.ok_or_else(|| links::no_such_link(name))?;
    let is_promoted = |topic: &TopicStatus| {
        topic.linked.state == TopicState::Promoted && (topics.is_empty() || topics.contains(&topic.name))
    };
    let Some(topic) = registry_claim::find_topic(session, &status, &is_promoted).await? else { return Ok(None) };
    if registry_claim::is_claimed(session).await? {
        return Ok(None);
    }

    let name = &topic.name;
    let is_failover = topic.linked.promotion.is_some_and(|promotion| promotion.is_failover);
    let skip = format!(" Its claim skips {RECOVERY_ID_GAP} ids, which the source may have given out.");
    let skip = if is_failover { &skip } else { "" };
    if !status.link.is_atomic() {
        return Ok(Some(format!(
            "The brokers' schema registry only reads the topic {name}. Stop the source's registry, and run \
             `ottla schema claim`.{skip}"
        )));
    }

    registry_claim::claim(session).await?;
    Ok(Some(format!("The brokers' schema registry owns the topic {name}.{skip}")))
}
