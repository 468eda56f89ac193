//! The list of groups, with a sparkline for each group of the page.
use client::admin::group_lag::{self, GroupLag, ListGroupLag};
use inspection::groups::{GroupKind, LagTrend, ReadLagHistory};
use inspection::history::Range;
use serde::{Deserialize, Serialize};

use super::{seconds, unknown_lag};
use crate::{ApiError, Caller, Int64, Order, Page, Paging};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct GroupFilter {
    /// Only the groups with offsets in this topic, and only their lag in it.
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
    /// The number of topics in which the group has offsets.
    topics: usize,
    /// The number of records that the group has not committed.
    lag: Option<Int64>,
    /// The age of the oldest of these records, by its timestamp.
    lag_seconds: Option<f64>,
    trend: Option<LagTrend>,
    /// The lag in records in the last five minutes, in steps of ten seconds. Only the list without `topic` has it.
    sparkline: Vec<Option<f64>>,
}

impl From<GroupLag> for GroupRow {
    fn from(GroupLag { group, kind, state, coordinator, members, lag, lag_ms, trend, topics }: GroupLag) -> GroupRow {
        let (topics, lag, lag_seconds) = (topics.len(), lag.map(Int64::from), seconds(lag_ms));
        GroupRow { group, kind, state, coordinator, members, topics, lag, lag_seconds, trend, sparkline: Vec::new() }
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

pub(super) async fn list(caller: Caller, filter: GroupFilter, paging: Paging) -> Result<Page<GroupRow>, ApiError> {
    let query = ListGroupLag { topic: filter.topic };
    let mut listed = group_lag::list(&caller.session, &query).await?;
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
