//! One group: its lag by topic and by partition, and its members.
use std::collections::{BTreeMap, BTreeSet};

use client::Session;
use client::admin::group_lag::{self, GroupLagDetail};
use client::admin::groups::{self, GroupMember};
use env::collections::{ColdSort, Collect};
use private_api::groups::{GroupKind, GroupLag, PartitionLag, TopicLag};
use record::TopicPartition;
use serde::Serialize;

use super::assignment::{Assignment, partitions_of};
use super::list::{GroupRow, without_offsets};
use super::{OneGroup, read_session, seconds, unknown_lag};
use crate::api::transactions::unstable_partitions;
use crate::{ApiError, Caller, Int64, Order, Page, Paging};

/// The most topics that the description of a group lists.
const TOPICS_MAX: usize = 1000;
/// The most members that are named for one partition of a share group.
const ASSIGNEES_MAX: usize = 10;

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct GroupDescription {
    #[serde(flatten)]
    group: GroupRow,
    /// When the coordinator took the group over. Its history and its rebalances begin then.
    coordinator_since_ms: Option<i64>,
    /// The first 1,000 topics in which the group has offsets or assigned partitions.
    topic_lags: Vec<GroupTopic>,
    /// The number of assigned partitions in which the group has no offset. `lag` leaves them out.
    partitions_uncommitted: usize,
    /// The number of records in those partitions. All of them wait if the consumers have started at the earliest offset.
    records_uncommitted: Option<Int64>,
    /// How much of the lag is behind an open transaction that the group has reached, or nearly so.
    offsets_held_back: Int64,
    /// The record that has waited longest for the group. A consumer that is stuck is stuck on it, or on one after it
    /// in the same poll.
    oldest_record: Option<OldestRecord>,
    problems: Vec<ApiError>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct GroupTopic {
    topic: String,
    /// The number of partitions in which the group has an offset.
    partitions: u32,
    lag: Option<Int64>,
    lag_seconds: Option<f64>,
    /// Whether the group runs, but no member reads this topic. Then the group's lag leaves the topic out.
    is_unassigned: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct OldestRecord {
    topic: String,
    partition: i32,
    offset: Int64,
    lag_seconds: Option<f64>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct GroupOffset {
    topic: String,
    partition: i32,
    /// The committed offset, or the start offset of a share group. It is null for a partition that is only assigned.
    committed: Option<Int64>,
    /// The high watermark.
    end: Option<Int64>,
    lag: Option<Int64>,
    lag_seconds: Option<f64>,
    /// Whether the committed offset is outside the log, so that the consumer will apply `auto.offset.reset`.
    is_out_of_range: bool,
    /// Whether the group runs, but no member reads this topic.
    is_unassigned: bool,
    /// The first ten members that the partition is assigned to. Only a share group has several.
    members: Vec<MemberName>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct MemberName {
    id: String,
    pub client_id: String,
    pub host: String,
}

impl From<&GroupMember> for MemberName {
    fn from(member: &GroupMember) -> MemberName {
        let host = member.host.trim_start_matches('/').to_owned();
        MemberName { id: member.id.clone(), client_id: member.client_id.clone(), host }
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct MemberRow {
    #[serde(flatten)]
    member: MemberName,
    /// The number of assigned partitions.
    partitions: usize,
    /// The assigned partitions by topic.
    assignment: BTreeMap<String, Vec<i32>>,
}

/// Measures a group, and returns why a part of its lag is unknown.
async fn measure(session: &Session, name: &str) -> Result<(GroupLagDetail, Vec<ApiError>), ApiError> {
    match group_lag::describe(session, name).await {
        Ok(detail) => {
            let unknown = detail.group.topics.iter().map(|topic| topic.partitions_unknown).sum();
            Ok((detail, unknown_lag(unknown).into_iter().collect()))
        }
        Err(error) if group_lag::is_unsupported(&error) => {
            let message =
                "the group's coordinator runs Kafka or an older release of Ottla, so its lag in seconds is unknown";
            Ok((
                measure_as_client(session, name).await?,
                vec![ApiError { message: message.to_owned(), ..error.into() }],
            ))
        }
        Err(error) => Err(error.into()),
    }
}

/// Measures the lag in records with Kafka's requests alone.
async fn measure_as_client(session: &Session, name: &str) -> Result<GroupLagDetail, client::Error> {
    let progress = groups::progress(session, groups::describe(session, name).await?).await?;
    let partitions = progress.partitions.into_iter().filter_map(|row| {
        let (committed, bounds, lag) = (row.committed?, row.end.map(|end| (0, end)), row.lag.map(|lag| lag as u64));
        Some(PartitionLag { topic: row.topic, partition: row.partition, committed, bounds, lag, lag_ms: None })
    });
    let partitions: Vec<PartitionLag> = partitions.collect();
    let assigned = partitions_of(&progress.group.members);
    let read: BTreeSet<&str> = assigned.iter().map(|partition| &*partition.topic).collect_set();
    // During a rebalance the assignment has gaps. Only in these two kinds does it name all that the group reads.
    let is_whole = progress.group.state == "Stable" && matches!(progress.group.kind, "classic" | "consumer");
    let group = GroupLag {
        group: progress.group.name,
        kind: GroupKind::ALL.into_iter().find(|kind| kind.name() == progress.group.kind),
        state: progress.group.state,
        coordinator: group_lag::coordinator_id(session, name).await?,
        members: Some(progress.group.members.len() as u32),
        ..Default::default()
    };
    let topics = partitions.chunk_by(|left, right| left.topic == right.topic).map(|rows| TopicLag {
        is_unassigned: is_whole && !read.is_empty() && !read.contains(rows[0].topic.as_str()),
        ..TopicLag::of(&rows[0].topic, &mut rows.iter().map(|row| (row.lag, row.lag_ms)))
    });
    Ok(GroupLagDetail { group: group.with_topics(topics.collect()), coordinator_since_ms: None, partitions })
}

fn unassigned_topics(group: &GroupLag) -> BTreeSet<String> {
    group.topics.iter().filter(|lag| lag.is_unassigned).map(|lag| lag.topic.clone()).collect_set()
}

/// Removes the partitions in which most of the lag is behind an open transaction, and returns the sum of that part.
async fn take_held_back(session: &Session, waiting: &mut Vec<PartitionLag>) -> i64 {
    let unstable = unstable_partitions(session).await;
    let unstable: BTreeMap<_, _> = unstable.iter().map(|it| ((it.topic.as_str(), it.partition), it)).collect_map();
    let mut sum = 0;
    waiting.retain(|row| {
        let Some(open) = unstable.get(&(row.topic.as_str(), row.partition)) else { return true };
        let held_back = open.high_watermark - open.last_stable_offset;
        // A group that has committed beyond the last stable offset reads uncommitted records.
        let is_held = (0..=held_back).contains(&open.last_stable_offset.saturating_sub(row.committed));
        sum += if is_held { held_back } else { 0 };
        !is_held
    });
    sum
}

pub(super) async fn describe(caller: Caller, OneGroup { group }: OneGroup) -> Result<GroupDescription, ApiError> {
    let session = read_session(&caller);
    let (detail, problems) = measure(&session, &group).await?;
    // A caller may see the lag in some topics without being allowed to see the members.
    let Assignment { uncommitted, .. } = Box::pin(Assignment::of(&session, &detail)).await.unwrap_or_default();
    let unassigned_topics = unassigned_topics(&detail.group);
    let GroupLagDetail { mut group, coordinator_since_ms, partitions: mut waiting } = detail;
    // A lag of zero seconds with a lag in records means that only transaction markers are left.
    waiting.retain(|row| {
        row.lag.is_some_and(|lag| lag > 0) && row.lag_ms != Some(0) && !unassigned_topics.contains(&row.topic)
    });
    let may_be_held = !waiting.is_empty() && problems.is_empty();
    let offsets_held_back = if may_be_held { take_held_back(&session, &mut waiting).await } else { 0 };
    let oldest_record = waiting.into_iter().rev().max_by_key(|row| (row.lag_ms, row.lag)).map(|row| OldestRecord {
        offset: row.committed.max(row.bounds.map_or(0, |(start, _)| start)).into(),
        topic: row.topic,
        partition: row.partition,
        lag_seconds: seconds(row.lag_ms),
    });
    let mut new_topics: BTreeSet<&str> = uncommitted.keys().map(|partition| &*partition.topic).collect_set();
    for topic in &group.topics {
        new_topics.remove(topic.topic.as_str());
    }
    group.topics.extend(new_topics.into_iter().map(without_offsets));
    let topic_lags = group.topics.iter().take(TOPICS_MAX).map(|topic| GroupTopic {
        topic: topic.topic.clone(),
        partitions: topic.partitions,
        lag: topic.lag.map(Int64::from),
        lag_seconds: seconds(topic.lag_ms),
        is_unassigned: topic.is_unassigned,
    });
    let topic_lags = topic_lags.collect();
    let records_uncommitted: Option<i64> = uncommitted.values().map(|bounds| bounds.map(|it| it.end - it.start)).sum();
    Ok(GroupDescription {
        topic_lags,
        partitions_uncommitted: uncommitted.len(),
        records_uncommitted: records_uncommitted.map(Int64),
        offsets_held_back: offsets_held_back.into(),
        group: group.into(),
        coordinator_since_ms,
        oldest_record,
        problems,
    })
}

const OFFSET_ORDERS: &[Order<GroupOffset>] = &[
    ("topic", |a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition))),
    ("partition", |a, b| a.partition.cmp(&b.partition)),
    ("committed", |a, b| a.committed.cmp(&b.committed)),
    ("end", |a, b| a.end.cmp(&b.end)),
    ("lag", |a, b| a.lag.cmp(&b.lag)),
    ("lag_seconds", |a, b| a.lag_seconds.unwrap_or(-1.0).total_cmp(&b.lag_seconds.unwrap_or(-1.0))),
];

pub(super) async fn offsets(
    caller: Caller,
    OneGroup { group }: OneGroup,
    paging: Paging,
) -> Result<Page<GroupOffset>, ApiError> {
    let session = read_session(&caller);
    let (detail, mut problems) = measure(&session, &group).await?;
    let assignment = Box::pin(Assignment::of(&session, &detail)).await;
    let Assignment { members, uncommitted } =
        assignment.map_err(|error| problems.push(error.into())).unwrap_or_default();
    let unassigned_topics = unassigned_topics(&detail.group);
    let mut assignees = groups::assignees(&members);
    let names = |members: Vec<&GroupMember>| members.into_iter().take(ASSIGNEES_MAX).map(MemberName::from).collect();
    let mut rows = Vec::with_capacity(detail.partitions.len());
    for PartitionLag { topic, partition, committed, bounds, lag, lag_ms } in detail.partitions {
        rows.push(GroupOffset {
            members: assignees.remove(&TopicPartition::new(topic.as_str(), partition)).map(names).unwrap_or_default(),
            is_unassigned: unassigned_topics.contains(&topic),
            topic,
            partition,
            committed: Some(committed.into()),
            end: bounds.map(|(_, end)| end.into()),
            lag: lag.map(Int64::from),
            lag_seconds: seconds(lag_ms),
            is_out_of_range: bounds.is_some_and(|(start, end)| !(start..=end).contains(&committed)),
        });
    }
    rows.extend(assignees.into_iter().map(|(partition, members)| GroupOffset {
        topic: partition.topic.to_string(),
        partition: partition.partition,
        committed: None,
        end: uncommitted.get(partition).copied().flatten().map(|bounds| bounds.end.into()),
        lag: None,
        lag_seconds: None,
        is_out_of_range: false,
        is_unassigned: false,
        members: names(members),
    }));
    rows.retain(|row| paging.matches(&row.topic) || row.members.iter().any(|member| paging.matches(&member.client_id)));
    Ok(paging.page(rows, OFFSET_ORDERS)?.problems(problems))
}

const MEMBER_ORDERS: &[Order<GroupMember>] = &[
    ("client_id", |a, b| (&a.client_id, &a.id).cmp(&(&b.client_id, &b.id))),
    ("host", |a, b| a.host.cmp(&b.host)),
    ("partitions", |a, b| a.partitions.len().cmp(&b.partitions.len())),
];

pub(super) async fn members(
    caller: Caller,
    OneGroup { group }: OneGroup,
    paging: Paging,
) -> Result<Page<MemberRow>, ApiError> {
    let mut members = groups::describe(&read_session(&caller), &group).await?.members;
    members.retain(|member| [&member.client_id, &member.host, &member.id].into_iter().any(|name| paging.matches(name)));
    Ok(paging.page(members, MEMBER_ORDERS)?.map(|member| {
        let mut assignment: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        for partition in &member.partitions {
            assignment.entry(partition.topic.to_string()).or_default().push(partition.partition);
        }
        assignment.values_mut().for_each(|partitions| partitions.cold_sort());
        MemberRow { member: (&member).into(), partitions: member.partitions.len(), assignment }
    }))
}
