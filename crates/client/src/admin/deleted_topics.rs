//! Lists the deleted topics that the bucket still has, and plans and observes their restore or purge. The operations go
//! to the controller by [`balancing::preview`] and [`balancing::run`].
use std::collections::BTreeMap;

use private_api::admin_messages::{Operation, Request, Response};
use private_api::deleted_topics::TopicOperation;
pub use private_api::deleted_topics::{DeletedState, DeletedTopic, DeletedTopics, Omissions};
use record::TopicId;

use super::balancing;
use super::configs::ResourceKind;
use super::operation_progress::Progress;
use super::{config_units, topics};
use crate::{Error, Session};

const SEE_LIST: &str = "`ottla topic restore` lists what the bucket still has";

/// Lists the deleted and stray topics that have records, or may still get some.
pub async fn list(session: &Session) -> Result<DeletedTopics, Error> {
    ask(session, None, None).await
}

/// Names the deleted namesakes and the unfinished copies of a topic, which its purge leaves in the bucket.
pub async fn left_by_purge(session: &Session, name: &str, id: &str) -> Result<Vec<String>, Error> {
    let others = list(session).await?.topics.into_iter().filter(|it| it.id != id && it.state != DeletedState::Purging);
    let left = others.filter(|it| it.topic == name || it.source_id.as_deref() == Some(id)).map(|it| {
        let what = if it.source_id.is_some() { "An unfinished copy" } else { "Another topic of this name" };
        format!("{what} stays in the bucket. `ottla tier purge {} --id {}` purges it.", it.topic, it.id)
    });
    Ok(left.collect())
}

async fn ask(session: &Session, topic: Option<&str>, id: Option<&str>) -> Result<DeletedTopics, Error> {
    let request = Request::DeletedTopics { topic: topic.map(str::to_owned), id: id.map(str::to_owned) };
    match balancing::send(session, &request).await? {
        Some(Response::DeletedTopics(topics)) => Ok(topics),
        Some(Response::Refused { reasons, .. }) => Err(Error::new(reasons.join(" "))),
        _ => Err(balancing::unsupported()),
    }
}

/// Finds the one deleted topic with this name and id. Without an id, it is `None` if no deleted topic has the name.
pub async fn find(session: &Session, name: &str, id: Option<&str>) -> Result<Option<DeletedTopic>, Error> {
    if let Some(id) = id.filter(|id| id.parse::<TopicId>().is_err()) {
        return Err(Error::invalid_argument(format!("{id:.50} is not a topic id")).hint(SEE_LIST));
    }
    let mut found = ask(session, Some(name), id).await?.topics;
    found.retain(|topic| topic.topic == name || topic.topic.is_empty());

    match (&found[..], id) {
        ([], None) => Ok(None),
        ([], Some(id)) => Err(Error::not_found(format!("no deleted topic {name} has the id {id}")).hint(SEE_LIST)),
        ([only], _) if id.is_some() || only.state != DeletedState::Stray => {
            Ok(Some(DeletedTopic { topic: name.to_owned(), ..only.clone() }))
        }
        _ => {
            let ids = Vec::from_iter(found.iter().map(|topic| &*topic.id)).join(", ");
            let what = format!("the bucket has deleted or stray topics called {name}, the last deletion first: {ids}");
            Err(Error::invalid_argument(what).hint("choose one with --id; `ottla topic restore` shows their sizes"))
        }
    }
}

/// The error for a name that [`find`] has not found.
pub fn not_found(name: &str) -> Error {
    Error::not_found(format!("the bucket has no records of a deleted topic {name}")).hint(SEE_LIST)
}

/// Finds the copy that the running restore of an existing topic makes.
pub async fn find_copy(session: &Session, topic: &str, name: &str) -> Result<DeletedTopic, Error> {
    let source_id = session.topics(&[topic.to_owned()]).await?.topic(topic).map(|source| source.id.to_string());
    let mut found = ask(session, Some(name), None).await?.topics.into_iter();
    found.find(|copy| copy.has_running_restore && copy.source_id == source_id).ok_or_else(|| not_found(name))
}

/// The values of `configs` may have units. A tail that has not come in time is skipped, which the preview says.
pub fn restore_operation(
    deleted: &DeletedTopic,
    name: &str,
    configs: &[(String, String)],
    omissions: Omissions,
) -> Result<Operation, Error> {
    let mut plain = BTreeMap::new();
    for (key, text) in configs {
        super::check_name("a config", &format!("{key}={text}"))?;
        plain.insert(key.clone(), config_units::without_unit(ResourceKind::Topic, key, text)?);
    }

    let skips_tail = omissions.skips_tail || deleted.state == DeletedState::TailMissing;
    Ok(Operation::Topic(TopicOperation::Restore {
        id: deleted.id.clone(),
        topic: deleted.topic.clone(),
        name: name.to_owned(),
        configs: plain,
        omissions: Omissions { skips_tail, ..omissions },
    }))
}

pub fn purge_operation(deleted: &DeletedTopic) -> Operation {
    Operation::Topic(TopicOperation::Purge { id: deleted.id.clone(), topic: deleted.topic.clone() })
}

/// Observes the upload of a tail or of a copy.
pub async fn upload_progress(session: &Session, id: &str) -> Result<Progress, Error> {
    let waits = [DeletedState::Copying, DeletedState::Unknown, DeletedState::UploadingTail];
    let waiting = ask(session, None, Some(id)).await?.topics.pop().filter(|topic| waits.contains(&topic.state));
    Ok(waiting.map_or(Progress::Done, |topic| Progress::waiting(topic.note.into_iter().collect())))
}

/// Observes a restored topic until each partition has a leader.
pub async fn restore_progress(session: &Session, name: &str) -> Result<Progress, Error> {
    let names = [name.to_owned()];
    topics::await_created(session, &[(name.to_owned(), 1)]).await?;
    let cluster = session.topics(&names).await?;
    let Some(topic) = cluster.topic(name).filter(|topic| !topic.partitions.is_empty()) else {
        return Ok(Progress::Unfinished(format!("the topic {name} was restored, but the broker does not list it")));
    };

    Ok(match topic.partitions.iter().filter(|partition| partition.leader < 0).count() {
        0 => Progress::Done,
        count => Progress::waiting(vec![format!(
            "{count} of {} partitions are being read from the bucket. `ottla cluster health` says if that fails.",
            topic.partitions.len()
        )]),
    })
}

/// Observes a purge until the bucket lists no object of the topic.
pub async fn purge_progress(session: &Session, id: &str) -> Result<Progress, Error> {
    let left = ask(session, None, Some(id)).await?.topics.pop().filter(|topic| topic.size_bytes != Some(0));
    Ok(left.map_or(Progress::Done, |topic| Progress::waiting(topic.note.into_iter().collect())))
}

/// Says how a deletion of a topic or of its records, which the sentence calls `what`, can be undone, if it can. With
/// `ends_uploads`, the change that deletes them also stops the topic's uploads.
pub(super) async fn way_back(session: &Session, topic: &str, what: &str, ends_uploads: bool) -> Option<String> {
    let Ok((mut described, _)) = topics::describe(session, &[topic.to_owned()], true).await else {
        return Some("The topic's configs cannot be read, so it is unknown whether that can be undone.".to_owned());
    };
    let described = described.pop()?;
    let has = |key: &str, text: &str| {
        described.configs.iter().any(|(name, value)| name == key && value.as_ref().is_some_and(|it| it.contains(text)))
    };
    let is_backed_up = has("cleanup.policy", "compact") && !has("ottla.backup", "false");
    if !is_backed_up && !has("remote.storage.enable", "true") {
        return None;
    }

    // The controller does not ask the store about the id of a topic that exists.
    let DeletedTopics { delete_delay_ms, obstacle, .. } = match ask(session, None, Some(&described.id)).await {
        Err(error) if error.code.is_some() || error.kind == crate::ErrorKind::Unreachable => {
            return Some(
                "If the cluster has a bucket, `ottla topic restore` can undo that for a limited time.".to_owned(),
            );
        }
        listed => listed.ok()?,
    };
    let delay = delete_delay_ms.to_string();
    let key = config_units::definition(ResourceKind::Broker, "ottla.tier.delete.delay.ms");
    let delay = key.and_then(|key| config_units::with_unit(key, &delay)).unwrap_or(format!("{delay}ms"));

    let command = format!("For {delay}, `ottla topic restore {topic}` brings {what} back");
    Some(match obstacle {
        Some(obstacle) => format!("Only records that are in the bucket already may be restored later. {obstacle}"),
        None if ends_uploads || has("remote.log.copy.disable", "true") => {
            format!("{command}, without the records that only the disks have.")
        }
        None => format!("{command}; the newest records only if the store works now and the disks have room."),
    })
}
