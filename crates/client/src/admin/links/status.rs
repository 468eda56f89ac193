//! Reads the status of links: their metadata from any broker, and their lag and problems from their coordinators.
use std::time::Duration;

use private_api::Query;
use private_api::links::{DescribeLinks, LinkStatus};

use crate::{Error, Session, Topics, inspect};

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

/// Sends a query to any broker, and repeats it while brokers restart.
pub(super) async fn ask_any<Q: Query>(session: &Session, query: &Q) -> Result<Q::Result, Error> {
    if session.client.cluster().brokers.is_empty() {
        session.metadata(Topics::None).await?;
    }
    let attempt = || async { inspect::ask_on(&session.client.any().await?, -1, query, session.timeout).await };
    let result = session.across_restarts(attempt).await;
    result.map_err(|error| Error { message: error.message.replace("broker -1", "a broker"), ..error })
}
