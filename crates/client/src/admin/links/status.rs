//! Reads the status of links: their metadata from any broker, and their lag and problems from their coordinators.
use std::time::Duration;

use private_api::links::{DescribeLinks, LinkStatus, TopicStatus};

use super::query_routing::ask_any;
use crate::{Error, Session, inspect};

/// How long a coordinator may take, so that one that hangs does not hide the metadata.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns all links, or the one of this name if it exists. A link whose coordinator does not respond is returned without
/// [`LinkStatus::is_measured`].
pub async fn describe(session: &Session, name: Option<&str>) -> Result<Vec<LinkStatus>, Error> {
    let mut statuses = ask_any(session, &DescribeLinks { name: name.map(str::to_owned) }).await?;

    for status in statuses.iter_mut().filter(|status| !status.is_measured) {
        let Some(coordinator) = status.coordinator else { continue };
        let query = DescribeLinks { name: Some(status.name.clone()) };
        let responses = inspect::ask(&session.with_timeout_max(COORDINATOR_TIMEOUT), coordinator, &query).await;

        // The coordinator's metadata may be older than that of the first broker.
        let is_current = |measured: &LinkStatus| measured.is_measured && measured.link.version >= status.link.version;
        if let Some(measured) = responses.into_iter().flatten().find(is_current) {
            *status = measured;
        }
    }
    Ok(statuses)
}

/// Like [`describe`], for a link that must exist.
pub async fn find(session: &Session, name: &str) -> Result<LinkStatus, Error> {
    describe(session, Some(name)).await?.pop().ok_or_else(|| no_such_link(name))
}

/// Like [`find`], but waits for some seconds at most until the leaders of all open topics have told their promotion offsets.
pub async fn find_with_promotion_offsets(session: &Session, name: &str) -> Result<LinkStatus, Error> {
    let lacks_offsets = |it: &TopicStatus| it.linked.state.is_open() && it.promotion_offsets.len() < it.partitions;
    let deadline = session.propagation_deadline();
    loop {
        let status = find(session, name).await?;
        if !status.topics.iter().any(lacks_offsets) || !session.backoff(deadline).await {
            return Ok(status);
        }
    }
}

/// Returns what the metadata has about a link, without a request to its coordinator.
pub async fn stored(session: &Session, name: &str) -> Result<Option<LinkStatus>, Error> {
    Ok(ask_any(session, &DescribeLinks { name: Some(name.to_owned()) }).await?.pop())
}

pub fn no_such_link(name: &str) -> Error {
    Error::not_found(format!("there is no link {name}")).hint("`ottla link status` lists the links")
}
