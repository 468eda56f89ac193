//! The routes of cluster links, with what `ottla link status` prints. Only the commands change a link.
use std::collections::BTreeMap;

use client::admin::links;
use private_api::Int64;
use private_api::links::{LinkStatus, TopicState, TopicStatus};
use serde::{Deserialize, Serialize};

use crate::{ApiError, Caller, NoArguments, Order, Page, Paging, Routes};

pub fn routes(api: &mut Routes) {
    api.list("/links", "List the cluster links, with the age of their recovery points and their problems", list);
    api.list("/links/topics", "List the topics of cluster links, with their state and lag", list_topics);
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct LinkRow {
    name: String,
    /// It is mirroring, failing-over, starting-drill, drill, stopping-drill, promoted or demoted.
    phase: &'static str,
    is_paused: bool,
    /// It is null in a demoted cluster that has never mirrored.
    source_cluster_id: Option<String>,
    /// Whether the source takes recovery points that tear no transaction.
    is_atomic: bool,
    /// The broker that coordinates the link.
    coordinator: Option<i32>,
    /// Whether the coordinator has responded. Only it knows the recovery point, the lag and the problems.
    is_measured: bool,
    recovery_point_age_ms: Option<Int64>,
    lag_records: Option<Int64>,
    /// How long the lag lasts at its present rate. It is null unless the lag falls.
    time_left_ms: Option<Int64>,
    /// How many of the topics that the caller may describe are in each state.
    topics_by_state: BTreeMap<&'static str, usize>,
    held_groups: usize,
    open_groups: usize,
    /// Each is a sentence with the remedy.
    problems: Vec<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct LinkedTopicsArguments {
    /// Lists only the topics of this link.
    link: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct LinkedTopicRow {
    topic: String,
    link: String,
    /// It is copying, mirror, stopped, truncating, drill, promoted or demoted.
    state: &'static str,
    /// Why the mirror has stopped.
    stop_reason: Option<String>,
    partitions: usize,
    lag_records: Option<Int64>,
    /// Whether the last recovery point has the topic. It is null if the coordinator has not responded.
    is_in_recovery_point: Option<bool>,
}

const LINK_ORDERS: &[Order<LinkRow>] = &[("name", |a, b| a.name.cmp(&b.name))];

const TOPIC_ORDERS: &[Order<LinkedTopicRow>] = &[
    ("topic", |a, b| a.topic.cmp(&b.topic)),
    ("link", |a, b| a.link.cmp(&b.link)),
    ("partitions", |a, b| a.partitions.cmp(&b.partitions)),
    ("lag_records", |a, b| a.lag_records.cmp(&b.lag_records)),
    // Stopped mirrors come first, since they wait for an operator.
    ("state", |a, b| (a.stop_reason.is_none(), a.state).cmp(&(b.stop_reason.is_none(), b.state))),
];

async fn list(caller: Caller, _: NoArguments, paging: Paging) -> Result<Page<LinkRow>, ApiError> {
    let links = Box::pin(links::describe(&caller.session, None)).await?;
    let rows = links.into_iter().filter(|status| paging.matches(&status.name)).map(LinkRow::of);
    paging.page(rows.collect(), LINK_ORDERS)
}

async fn list_topics(
    caller: Caller,
    arguments: LinkedTopicsArguments,
    paging: Paging,
) -> Result<Page<LinkedTopicRow>, ApiError> {
    let mut rows = Vec::new();
    for status in Box::pin(links::describe(&caller.session, arguments.link.as_deref())).await? {
        let matching = status.topics.into_iter().filter(|topic| paging.matches(&topic.name));
        rows.extend(matching.map(|topic| LinkedTopicRow::of(topic, status.is_measured)));
    }
    paging.page(rows, TOPIC_ORDERS)
}

impl LinkRow {
    fn of(status: LinkStatus) -> LinkRow {
        let mut topics_by_state = BTreeMap::new();
        for topic in &status.topics {
            *topics_by_state.entry(topic.linked.state.name()).or_default() += 1;
        }

        LinkRow {
            name: status.name,
            phase: status.link.phase.name(),
            is_paused: status.link.is_paused,
            is_atomic: status.link.is_atomic(),
            source_cluster_id: status.link.source.map(|source| source.id),
            coordinator: status.coordinator,
            is_measured: status.is_measured,
            recovery_point_age_ms: status.recovery_point_age_ms.map(Int64::from),
            lag_records: status.lag_records.map(Int64::from),
            time_left_ms: status.time_left_ms.map(Int64::from),
            topics_by_state,
            held_groups: status.held_groups,
            open_groups: status.open_groups,
            problems: status.problems,
        }
    }
}

impl LinkedTopicRow {
    fn of(status: TopicStatus, is_measured: bool) -> LinkedTopicRow {
        let state = status.linked.state.name();
        let stop_reason = match status.linked.state {
            TopicState::Stopped(reason) => Some(reason.text),
            _ => None,
        };

        LinkedTopicRow {
            topic: status.name,
            link: status.linked.link,
            state,
            stop_reason,
            partitions: status.partitions,
            lag_records: status.lag_records.map(Int64::from),
            is_in_recovery_point: is_measured.then_some(status.is_in_point),
        }
    }
}
