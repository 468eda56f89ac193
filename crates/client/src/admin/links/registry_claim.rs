//! Gives a promoted topic of schemas to the brokers' registry, which only reads it while it is a mirror.
use private_api::admin_messages::{Operation, RegistryOperation};
use private_api::links::{LinkStatus, TopicStatus};
use private_api::registry::RegistryTopic;

use crate::admin::{balancing, schema_registry};
use crate::{Error, Session};

/// Returns the registry's topic, if it is one of the link's topics that `is_wanted` selects.
pub async fn find_topic<'a>(
    session: &Session,
    status: &'a LinkStatus,
    is_wanted: &(dyn Fn(&TopicStatus) -> bool + Sync),
) -> Result<Option<&'a TopicStatus>, Error> {
    // The query makes a broker load the schemas, and the registry's topic has one partition.
    let candidates: Vec<&TopicStatus> = status.topics.iter().filter(|it| it.partitions == 1 && is_wanted(it)).collect();
    if candidates.is_empty() {
        return Ok(None);
    }

    let described = describe(session).await?;
    Ok(candidates.into_iter().find(|topic| topic.name == described.name))
}

/// Whether the brokers' registry owns a topic. Only then does the controller warn about a release.
pub async fn is_claimed(session: &Session) -> Result<bool, Error> {
    let verdict = balancing::preview(session, &Operation::Registry(RegistryOperation::Release)).await?;
    Ok(verdict.is_ok_and(|preview| !preview.warnings.is_empty()))
}

/// Claims the registry's topic. After a failover, the controller skips the ids that the source may have given out.
pub async fn claim(session: &Session) -> Result<(), Error> {
    let RegistryTopic { name, highest_ids, .. } = describe(session).await?;
    let operation = Operation::Registry(RegistryOperation::Claim { topic: name, marks: highest_ids });
    let verdict = balancing::run(session, &operation).await?;
    verdict.map(drop).map_err(|refusal| Error::new(refusal.reasons.join(" ")))
}

/// The topic has just got a new leader epoch, so the registry may be unable to read it for a moment.
async fn describe(session: &Session) -> Result<RegistryTopic, Error> {
    let deadline = session.propagation_deadline();
    loop {
        let described = schema_registry::describe_topic(session).await;
        let is_retriable = described.as_ref().is_err_and(|error| error.code.is_some_and(|code| code.is_retriable()));
        if !is_retriable || !session.backoff(deadline).await {
            return described;
        }
    }
}
