//! Answers the queries about groups: their lag, its history and their rebalances. As for OffsetFetch, the caller needs
//! Describe on a group, and sees only the topics on which it has Describe.
use std::collections::BTreeSet;

use broker_services::group_lag::{self, local_logs};
use broker_services::required_acl_permissions::On;
use coordinator::group::GroupSummary;
use data_plane::request_context::Call;
use env::collections::Collect;
use private_api::groups::{
    CoordinatedGroups, DescribeGroupLag, GroupKind, GroupLag, GroupLagDetail, LagHistories, LagSeries, ListGroupLag,
    ReadLagHistory, ReadLogBounds, ReadRecordTimes, RecordTime,
};
use private_api::rebalances::{ListRebalances, Rebalances};
use protocol::ApiKey;
use record::TopicId;

use super::refusal::Refusal;

/// The most groups that get a series of their own in one query. It is the size of the API's largest page.
const SERIES_MAX: usize = 1000;
/// A query lets the other tasks of its thread run after this many groups.
const GROUPS_PER_TURN: usize = 64;

fn may_describe(call: &Call, on: On<'_>) -> bool {
    call.may_as(ApiKey::OffsetFetch, on)
}

pub(super) async fn list(call: &Call, query: ListGroupLag) -> Result<CoordinatedGroups, Refusal> {
    let is_loading = call.broker.groups.is_loading();
    let snapshot = group_lag::snapshot(&call.broker).await;
    let is_wanted = |topic: &str| query.topic.as_deref().is_none_or(|wanted| wanted == topic);
    let mut groups: Vec<GroupLag> = Vec::new();
    for chunk in snapshot.groups.chunks(GROUPS_PER_TURN) {
        let visible = chunk.iter().filter(|group| may_describe(call, On::Group(&group.group)));
        let restricted = visible.cloned().map(|group| restrict(call, group, &is_wanted));
        groups.extend(restricted.filter(|group| query.topic.is_none() || !group.topics.is_empty()));
        env::yield_now().await;
    }
    if query.topic.is_some() {
        // Whoever asks about one topic gets the lag in it, also of a group that no longer reads it.
        for group in &mut groups {
            (group.lag, group.lag_ms) = group.topics.first().map_or((None, None), |topic| (topic.lag, topic.lag_ms));
        }
    }
    Ok(CoordinatedGroups { groups, is_loading })
}

pub(super) async fn describe(call: &Call, query: DescribeGroupLag) -> Result<GroupLagDetail, Refusal> {
    call.check_as(ApiKey::OffsetFetch, On::Group(&query.group))?;
    let GroupLagDetail { group, coordinator_since_ms, mut partitions } =
        group_lag::describe(&call.broker, &query.group).await?;
    let group = restrict(call, group, &|_| true);
    partitions.retain(|partition| group.topics.binary_search_by(|topic| topic.topic.cmp(&partition.topic)).is_ok());
    Ok(GroupLagDetail { group, coordinator_since_ms, partitions })
}

/// Keeps the wanted topics that the caller may describe. The trend is that of all topics, and so needs them all.
fn restrict(call: &Call, mut group: GroupLag, is_wanted: &dyn Fn(&str) -> bool) -> GroupLag {
    if group.retain_topics(&mut |topic| is_wanted(topic) && may_describe(call, On::Topic(topic))) {
        group.trend = group_lag::trend(&call.broker, &group);
    }
    group
}

pub(super) async fn history(call: &Call, query: ReadLagHistory) -> Result<LagHistories, Refusal> {
    if query.groups.len() > SERIES_MAX {
        return Err(Refusal::invalid(format!(
            "the query names {} groups; the limit is {SERIES_MAX}",
            query.groups.len()
        )));
    }
    let snapshot = group_lag::snapshot(&call.broker).await;
    let groups: Vec<&GroupLag> = match query.groups.is_empty() {
        true => snapshot.groups.iter().collect(),
        false => query.groups.iter().filter_map(|group| snapshot.find(group)).collect(),
    };
    let (mut histories, mut active) = (LagHistories::default(), LagSeries::default());
    for (index, group) in groups.into_iter().enumerate() {
        if index % GROUPS_PER_TURN == 0 {
            env::yield_now().await;
        }
        let is_visible = may_describe(call, On::Group(&group.group))
            && group.topics.iter().all(|topic| may_describe(call, On::Topic(&topic.topic)));
        if !is_visible {
            continue;
        }
        let history = call.broker.activity.lag_history(&group.group, query.range);
        let series = group_lag::series(&history, query.range);
        histories.truncated |= history.truncated;
        histories.total.merge(&series);
        if !group.is_abandoned_for(query.range) {
            active.merge(&series);
        }
        if !query.groups.is_empty() {
            histories.groups.insert(group.group.clone(), series);
        }
    }
    Ok(LagHistories { active: Some(active), ..histories })
}

pub(super) async fn rebalances(call: &Call, query: ListRebalances) -> Result<Rebalances, Refusal> {
    call.check_as(ApiKey::DescribeGroups, On::Group(&query.group))?;
    let mut listed = call.broker.groups.rebalances(&query.group, call.broker.env.clock.now())?;
    let hides_members = call.has_authorizer() && hides_members(call, &call.broker.groups.summary(&query.group)?);
    for cause in listed.rebalances.iter_mut().flat_map(|rebalance| &mut rebalance.causes) {
        cause.topic.take_if(|topic| !may_describe(call, On::Topic(topic)));
        if cause.member.take_if(|_| hides_members).is_some() {
            cause.reason = None;
        }
    }
    Ok(listed)
}

/// Kafka describes the members of a group that is not classic only to a caller who may describe all its topics.
fn hides_members(call: &Call, group: &GroupSummary) -> bool {
    let image = call.broker.image();
    let shared = group.share_partitions.keys().filter_map(|id| Some(&*image.topics.by_id(TopicId(id.0))?.name));
    let committed = group.committed.iter().map(|offset| &*offset.topic);
    let topics: BTreeSet<&str> = committed.chain(shared).collect_set();
    group.kind != GroupKind::Classic && !topics.into_iter().all(|topic| may_describe(call, On::Topic(topic)))
}

/// Like a follower's Fetch, the queries of a coordinator need ClusterAction.
pub(super) fn check_is_broker(call: &Call) -> Result<(), Refusal> {
    call.check_as(ApiKey::Fetch, On::Cluster).map_err(|_| protocol::ErrorCode::ClusterAuthorizationFailed.into())
}

pub(super) async fn log_bounds(call: &Call, query: ReadLogBounds) -> Result<Vec<Option<(i64, i64)>>, Refusal> {
    check_is_broker(call)?;
    Ok(local_logs::log_bounds(&call.broker, &query))
}

pub(super) async fn record_times(call: &Call, query: ReadRecordTimes) -> Result<Vec<Option<RecordTime>>, Refusal> {
    check_is_broker(call)?;
    Ok(local_logs::record_times(&call.broker, &query).await)
}
