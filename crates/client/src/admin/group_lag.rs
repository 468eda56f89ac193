//! Asks coordinators for what Kafka's protocol does not tell of a group: its lag in time, the history of its lag, and
//! its rebalances.
use std::collections::BTreeMap;

use private_api::Query;
use private_api::groups::{DescribeGroupLag, GroupKind, LagHistories, ReadLagHistory};
pub use private_api::groups::{GroupLag, GroupLagDetail, ListGroupLag};
use private_api::rebalances::ListRebalances;
pub use private_api::rebalances::{Rebalance, Rebalances};
use protocol::ErrorCode;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::list_groups_request::ListGroupsRequest;

use crate::inspect::{self, BROKER_TIMEOUT};
use crate::{Error, ErrorKind, Hint, Session};

#[derive(Default)]
pub struct GroupLags {
    /// Sorted by name.
    pub groups: Vec<GroupLag>,
    /// Why groups of a broker, or their lag, are missing.
    pub failures: BTreeMap<i32, Error>,
}

/// The groups that have offsets in a topic.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopicGroups {
    pub groups: u32,
    /// How many of them run, but no longer read the topic.
    pub groups_unassigned: u32,
    /// The highest lag of the other groups.
    pub lag_max: Option<u64>,
    pub lag_ms_max: Option<u64>,
}

impl GroupLags {
    pub fn by_topic(&self) -> BTreeMap<&str, TopicGroups> {
        let mut topics: BTreeMap<&str, TopicGroups> = BTreeMap::new();
        for lag in self.groups.iter().flat_map(|group| &group.topics) {
            let topic = topics.entry(&lag.topic).or_default();
            topic.groups += 1;
            if lag.is_unassigned {
                topic.groups_unassigned += 1;
            } else {
                (topic.lag_max, topic.lag_ms_max) = (topic.lag_max.max(lag.lag), topic.lag_ms_max.max(lag.lag_ms));
            }
        }
        topics
    }
}

/// Whether a query has failed because the broker runs Kafka or an older release.
pub fn is_unsupported(error: &Error) -> bool {
    error.code == Some(ErrorCode::UnsupportedVersion)
}

/// Lists the groups on which the caller has Describe, with their lag. Those of Kafka's brokers have none.
pub async fn list(session: &Session, query: &ListGroupLag) -> Result<GroupLags, Error> {
    let (mut groups, mut failures) = (BTreeMap::new(), BTreeMap::new());
    for (broker, result) in inspect::ask_all(session, query).await? {
        let (listed, failure) = match result {
            Ok(result) => {
                let loading = || {
                    Error::from_code(
                        &format!("broker {broker}"),
                        ErrorCode::CoordinatorLoadInProgress.code(),
                        Some(LOADING),
                    )
                };
                (result.groups, result.is_loading.then(loading))
            }
            Err(error) if is_unsupported(&error) && query.topic.is_none() => match without_lag(session, broker).await {
                Ok(listed) => {
                    let message = format!(
                        "broker {broker} runs Kafka or an older release of Ottla, so its groups have no lag here"
                    );
                    let failure = (!listed.is_empty()).then_some(Error { message, ..error });
                    (listed, failure)
                }
                Err(error) => (Vec::new(), Some(error)),
            },
            Err(error) => (Vec::new(), Some(error)),
        };
        groups.extend(listed.into_iter().map(|group| (group.group.clone(), group)));
        failures.extend(failure.map(|failure| (broker, failure)));
    }
    Ok(GroupLags { groups: groups.into_values().collect(), failures })
}

const LOADING: &str = "it is still loading groups";

async fn without_lag(session: &Session, broker: i32) -> Result<Vec<GroupLag>, Error> {
    let response =
        session.with_timeout_max(BROKER_TIMEOUT).call_broker(broker, &ListGroupsRequest::default(), 0..=5).await?;
    Error::check(&format!("the groups of broker {broker}"), response.error_code, None)?;
    let groups = response.groups.into_iter().map(|group| {
        let kind = GroupKind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(&group.group_type));
        GroupLag { group: group.group_id, kind, state: group.group_state, coordinator: broker, ..Default::default() }
    });
    Ok(groups.collect())
}

/// Measures a group's lag in each partition in which it has an offset.
pub async fn describe(session: &Session, group: &str) -> Result<GroupLagDetail, Error> {
    ask_coordinator(session, group, &DescribeGroupLag { group: group.to_owned() }).await
}

pub async fn rebalances(session: &Session, group: &str) -> Result<Rebalances, Error> {
    ask_coordinator(session, group, &ListRebalances { group: group.to_owned() }).await
}

/// Merges the history of all brokers. Also returns the errors of those that have not responded.
pub async fn history(session: &Session, query: &ReadLagHistory) -> Result<(LagHistories, Vec<Error>), Error> {
    let (mut merged, mut failures) = (LagHistories::default(), Vec::new());
    for result in inspect::ask_all(session, query).await?.into_values() {
        match result {
            Ok(histories) => {
                merged.total.merge(&histories.total);
                merged.active.get_or_insert_default().merge(histories.active.as_ref().unwrap_or(&histories.total));
                merged.groups.extend(histories.groups);
                merged.truncated |= histories.truncated;
            }
            Err(error) => failures.push(error),
        }
    }
    Ok((merged, failures))
}

/// Returns the id of the broker that coordinates a group.
pub async fn coordinator_id(session: &Session, group: &str) -> Result<i32, Error> {
    let request = FindCoordinatorRequest { key: group.to_owned(), ..Default::default() };
    let response = session.call_any(&request, 0..=3).await?;
    Error::check(&format!("group {group}"), response.error_code, None)?;
    if !session.client.cluster().brokers.contains_key(&response.node_id) {
        session.client.metadata(crate::Topics::None).await?;
    }
    Ok(response.node_id)
}

/// Sends a query to the coordinator of a group. Retries while that is unavailable, loading or has moved.
async fn ask_coordinator<Q: Query>(session: &Session, group: &str, query: &Q) -> Result<Q::Result, Error> {
    let deadline = session.deadline();
    loop {
        let error = match async { inspect::ask(session, coordinator_id(session, group).await?, query).await }.await {
            Ok(result) => return Ok(result),
            Err(error) => error,
        };
        if error.code == Some(ErrorCode::GroupIdNotFound) {
            return Err(Error { message: format!("there is no group {group}"), ..error }.hint(Hint::ListGroups));
        }
        // If no broker has ever responded, the bootstrap address is probably wrong.
        let is_down = error.kind == ErrorKind::Unreachable && !session.client.cluster().brokers.is_empty();
        let is_retriable = is_down || error.code.is_some_and(ErrorCode::is_retriable);
        if !is_retriable || !session.backoff(deadline).await {
            return Err(error);
        }
    }
}
