//! The list of groups, with a sparkline for each group of the page.
use std::collections::BTreeSet;

use client::Error;
use client::admin::group_lag::{self, GroupLag, ListGroupLag};
use client::admin::groups;
use env::collections::Collect;
use private_api::groups::{GroupKind, LagTrend, ReadLagHistory, TopicLag};
use private_api::history::Range;
use serde::{Deserialize, Serialize};

use super::assignment::{partitions_of, visible_topics};
use super::{read_session, seconds, unknown_lag};
use crate::{ApiError, Caller, Int64, Order, Page, Paging};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct GroupFilter {
    /// Only the groups with offsets in this topic, and only their lag in it. A group without any offsets is listed if
    /// the topic is assigned to it.
    topic: Option<String>,
    kind: Option<GroupKind>,
    /// Only the groups in this state, such as `Stable` or `Empty`.
    state: Option<String>,
}

/// A group with its lag in the topics that the caller may describe.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct GroupRow {
    group: String,
    kind: Option<GroupKind>,
    state: String,
    /// The id of the broker that coordinates the group.
    coordinator: i32,
    members: Option<u32>,
    /// The number of topics in which the group has offsets, or which are assigned to it before its first commit.
    topics: usize,
    /// How many of these topics a running group no longer reads. The lag leaves them out, unless `topic` names one.
    topics_unassigned: usize,
    /// The number of records that the group has not committed.
    lag: Option<Int64>,
    /// The age of the oldest of these records, by its timestamp.
    lag_seconds: Option<f64>,
    /// The lag in records in the topics that the group no longer reads.
    lag_unassigned: Option<Int64>,
    trend: Option<LagTrend>,
    /// The lag in records in the last five minutes, in steps of ten seconds. Only the list without `topic` has it.
    sparkline: Vec<Option<f64>>,
}

impl From<GroupLag> for GroupRow {
    fn from(lag: GroupLag) -> GroupRow {
        GroupRow {
            topics: lag.topics.len(),
            topics_unassigned: lag.topics.len() - lag.read_topics().count(),
            lag_unassigned: lag.lag_unassigned().map(Int64::from),
            group: lag.group,
            kind: lag.kind,
            state: lag.state,
            coordinator: lag.coordinator,
            members: lag.members,
            lag: lag.lag.map(Int64::from),
            lag_seconds: seconds(lag.lag_ms),
            trend: lag.trend,
            sparkline: Vec::new(),
        }
    }
}

const ORDERS: &[Order<GroupLag>] = &[
    ("group", |a, b| a.group.cmp(&b.group)),
    ("kind", |a, b| a.kind.map(GroupKind::name).cmp(&b.kind.map(GroupKind::name))),
    ("state", |a, b| a.state.cmp(&b.state)),
    ("members", |a, b| a.members.cmp(&b.members)),
    ("topics", |a, b| a.topics.len().cmp(&b.topics.len())),
    ("lag", |a, b| a.lag.cmp(&b.lag)),
    ("lag_seconds", |a, b| a.lag_ms.cmp(&b.lag_ms)),
];

const SPARKLINE_POINTS: usize = 30;
/// Each running group without offsets costs a request for its assignment, so a list asks for at most this many.
const ASSIGNMENTS_MAX: usize = 50;

/// The lag of a topic that is assigned, but has no offsets.
pub(super) fn without_offsets(topic: &str) -> TopicLag {
    TopicLag::of(topic, &mut std::iter::empty())
}

/// Gives the running groups that have committed in none of their topics the topics that are assigned to them.
async fn add_assigned_topics(caller: &Caller, all: &mut [GroupLag]) -> Result<(), Error> {
    let has_no_offsets =
        |group: &&mut GroupLag| group.read_topics().next().is_none() && group.members.is_some_and(|count| count > 0);
    let uncommitted: Vec<&mut GroupLag> = all.iter_mut().filter(has_no_offsets).take(ASSIGNMENTS_MAX).collect();
    if uncommitted.is_empty() {
        return Ok(());
    }
    let session = read_session(caller);
    let (visible, deadline) = (visible_topics(&session).await?, caller.env.clock.now() + super::READ_TIMEOUT);
    for group in uncommitted {
        if caller.env.clock.now() >= deadline {
            break;
        }
        // The group may be gone, or read a topic that hides its members from the caller.
        let Ok(described) = groups::describe(&session, &group.group).await else { continue };
        let assigned = partitions_of(&described.members);
        let topics: BTreeSet<&str> =
            assigned.iter().filter(|it| visible.contains(&*it.topic)).map(|it| &*it.topic).collect_set();
        group.topics.extend(topics.into_iter().map(without_offsets));
    }
    Ok(())
}

/// The groups that have never committed, and to which this topic is assigned.
async fn uncommitted_readers(caller: &Caller, topic: &str) -> Result<Vec<GroupLag>, Error> {
    let mut all = group_lag::list(&caller.session, &ListGroupLag::default()).await?.groups;
    all.retain(|group| group.read_topics().next().is_none());
    add_assigned_topics(caller, &mut all).await?;
    all.retain_mut(|group| {
        group.topics.retain(|lag| lag.topic == topic && !lag.is_unassigned);
        !group.topics.is_empty()
    });
    Ok(all)
}

pub(super) async fn list(caller: Caller, filter: GroupFilter, paging: Paging) -> Result<Page<GroupRow>, ApiError> {
    let query = ListGroupLag { topic: filter.topic };
    let mut listed = group_lag::list(&caller.session, &query).await?;
    // A broker that hangs has cost its timeout once already, and assignments are not worth a second one.
    match &query.topic {
        _ if !listed.failures.is_empty() => {}
        Some(topic) => listed.groups.extend(Box::pin(uncommitted_readers(&caller, topic)).await?),
        None => Box::pin(add_assigned_topics(&caller, &mut listed.groups)).await?,
    }
    listed.groups.retain(|group| {
        paging.matches(&group.group)
            && filter.kind.is_none_or(|kind| group.kind == Some(kind))
            && filter.state.as_ref().is_none_or(|state| state.eq_ignore_ascii_case(&group.state))
    });
    let unknown = listed.groups.iter().flat_map(|group| &group.topics).map(|topic| topic.partitions_unknown).sum();
    let mut page = paging.page(listed.groups, ORDERS)?.map(GroupRow::from);
    // A broker that hangs has cost its timeout once already, and the sparklines are not worth a second one.
    let is_slow = unknown > 0 || listed.failures.values().any(|error| error.kind == client::ErrorKind::Unreachable);
    let groups: Vec<String> = page.items.iter().filter(|row| row.lag.is_some()).map(|row| row.group.clone()).collect();
    if query.topic.is_none() && !groups.is_empty() && !is_slow {
        let (histories, _) =
            group_lag::history(&caller.session, &ReadLagHistory { groups, range: Range::Minutes }).await?;
        for row in &mut page.items {
            let records = histories.groups.get(&row.group).map_or(&[][..], |series| &series.records);
            let chunks = records.chunks(records.len().div_ceil(SPARKLINE_POINTS).max(1));
            row.sparkline = chunks.map(|chunk| chunk.iter().rev().find_map(|value| *value)).collect();
        }
    }
    Ok(page.problems(listed.failures.into_values()).problems(unknown_lag(unknown)))
}
