//! Reads the status of links: their metadata from any broker, and their lag and problems from their coordinators.
use std::time::Duration;

use private_api::Query;
use private_api::links::{DescribeLinks, LinkStatus};

use crate::request_routing::is_coordinator_error;
use crate::{Error, ErrorKind, Session, Topics, inspect};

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

/// Returns what the metadata has about a link, without a request to its coordinator.
pub async fn stored(session: &Session, name: &str) -> Result<Option<LinkStatus>, Error> {
    Ok(ask_any(session, &DescribeLinks { name: Some(name.to_owned()) }).await?.pop())
}

pub fn no_such_link(name: &str) -> Error {
    Error::not_found(format!("there is no link {name}")).hint("`ottla link status` lists the links")
}

/// Sends a query to the link's coordinator, and repeats it while there is none or it moves.
pub(super) async fn ask_coordinator<Q: Query>(session: &Session, name: &str, query: &Q) -> Result<Q::Result, Error> {
    let deadline = session.deadline();
    loop {
        let status = stored(session, name).await?.ok_or_else(|| no_such_link(name))?;
        let error = match status.coordinator {
            None => Error::new(format!("the link {name} has no coordinator")),
            Some(coordinator) => match inspect::ask(session, coordinator, query).await {
                Err(error) if error.code.is_some_and(|code| is_coordinator_error(code.code())) => error,
                Err(error) if error.kind == ErrorKind::Unreachable => error,
                outcome => return outcome,
            },
        };

        if !session.backoff(deadline).await {
            return Err(Error { kind: ErrorKind::Unreachable, ..error }.hint("`ottla cluster health` says why"));
        }
    }
}

/// Sends a query to any broker, and repeats it while brokers restart.
pub(super) async fn ask_any<Q: Query>(session: &Session, query: &Q) -> Result<Q::Result, Error> {
    if session.client.cluster().brokers.is_empty() {
        session.metadata(Topics::None).await?;
    }
    let attempt = || async { inspect::ask_on(&session.client.any().await?, -1, query, session.timeout).await };
    let result = session.across_restarts(attempt).await;
    result.map_err(|error| Error { message: error.message.replace("broker -1", "a broker"), ..error })
}
