//! Lists, describes and deletes groups of all types, and computes their lag.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use env::collections::{ColdSort, Collect};
use protocol::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use protocol::delete_groups_request::DeleteGroupsRequest;
use protocol::delete_groups_response::DeleteGroupsResponse;
use protocol::describe_groups_request::DescribeGroupsRequest;
use protocol::list_groups_request::ListGroupsRequest;
use protocol::{ErrorCode, Request};
use record::TopicPartition;
use serde::Serialize;

use super::{committed_offsets, group_lag, share_groups, streams_groups, topics};
use crate::consumer::group_member::assigned;
use crate::{Error, Hint, Session, Topics, offset_lookup};

#[derive(Serialize)]
pub struct GroupListing {
    pub group: String,
    pub state: Option<String>,
    #[serde(rename = "type")]
    pub kind: Option<String>,
    pub protocol: Option<String>,
}

#[derive(Serialize)]
pub struct Group {
    #[serde(rename = "group")]
    pub name: String,
    pub state: String,
    /// The group's type: `classic`, `consumer`, `share` or `streams`.
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub assignor: String,
    pub members: Vec<GroupMember>,
}

#[derive(Serialize)]
pub struct GroupMember {
    pub id: String,
    #[serde(rename = "client")]
    pub client_id: String,
    pub host: String,
    #[serde(skip)]
    pub partitions: Vec<TopicPartition>,
}

/// A group with its progress in each partition.
#[derive(Serialize)]
pub struct GroupProgress {
    #[serde(flatten)]
    pub group: Group,
    pub partitions: Vec<PartitionProgress>,
}

#[derive(Serialize)]
pub struct PartitionProgress {
    pub topic: String,
    pub partition: i32,
    /// The committed offset, or the start offset of a share group.
    pub committed: Option<i64>,
    pub end: Option<i64>,
    pub lag: Option<i64>,
    /// The age of the first record that the group has not committed. [`add_lag_seconds`] sets it.
    pub lag_seconds: Option<f64>,
    #[serde(flatten)]
    pub assignees: Assignees,
}

/// The ids of the members that a partition is assigned to. Only a share group assigns it to several.
#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Assignees {
    Member(Option<String>),
    Members(Vec<String>),
}

impl Assignees {
    pub fn ids(&self) -> &[String] {
        match self {
            Assignees::Member(id) => id.as_slice(),
            Assignees::Members(ids) => ids,
        }
    }
}

/// Lists the groups of all coordinators, sorted by name.
pub async fn list(session: &Session) -> Result<Vec<GroupListing>, Error> {
    let mut groups = BTreeMap::new();
    for &broker in session.client.metadata(Topics::None).await?.brokers.keys() {
        let deadline = session.deadline();
        let response = loop {
            let response = session.call_broker(broker, &ListGroupsRequest::default(), 0..=5).await?;
            // The error is retriable while the broker loads its partitions of `__consumer_offsets`.
            let is_retriable = ErrorCode::from_code(response.error_code).is_some_and(ErrorCode::is_retriable);
            if !is_retriable || !session.backoff(deadline).await {
                break response;
            }
        };
        Error::check(&format!("the groups of broker {broker}"), response.error_code, None)?;
        for group in response.groups {
            let [state, kind, protocol] = [group.group_state, group.group_type, group.protocol_type]
                .map(|text| (!text.is_empty()).then_some(text));
            groups.insert(group.group_id.clone(), GroupListing { group: group.group_id, state, kind, protocol });
        }
    }
    Ok(groups.into_values().collect())
}

/// Lists the names of the groups that the brokers report at once. Unlike [`list`], it skips a broker that is still loading.
pub async fn names(session: &Session) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    for &broker in session.client.metadata(Topics::None).await?.brokers.keys() {
        let response = session.call_broker(broker, &ListGroupsRequest::default(), 0..=5).await?;
        names.extend(response.groups.into_iter().map(|group| group.group_id));
    }
    names.cold_sort();
    names.dedup();
    Ok(names)
}

/// Deletes a group with its committed offsets. The inner error is the coordinator's refusal.
pub async fn delete(session: &Session, name: &str) -> Result<Result<(), Error>, Error> {
    let request = DeleteGroupsRequest { groups_names: vec![name.to_owned()], ..Default::default() };
    let error_of = |response: &DeleteGroupsResponse| response.results.first().map_or(-1, |result| result.error_code);
    let response = session.call_coordinator(name, &request, 0..=3, error_of).await?;
    let code = error_of(&response);
    if code == ErrorCode::NonEmptyGroup.code() {
        return Ok(Err(Error::from_code(name, code, None).hint(stop_members_hint(session, name).await?)));
    }
    Ok(Error::check(name, code, response.results.first().and_then(|result| result.error_message.as_deref())))
}

/// Builds an error hint that lists the members which must stop before the group can be changed.
pub(super) async fn stop_members_hint(session: &Session, name: &str) -> Result<String, Error> {
    Ok(members_to_stop(&describe(session, name).await?))
}

/// Names the members that must stop before the group can be changed.
pub fn members_to_stop(group: &Group) -> String {
    let mut members: Vec<String> =
        group.members.iter().map(|member| format!("{} at {}", member.client_id, member.host)).collect();
    members.cold_sort();
    members.dedup();
    let rest = members.len().saturating_sub(MEMBERS_SHOWN);
    members.truncate(MEMBERS_SHOWN);
    if rest > 0 {
        members.push(format!("{rest} more"));
    }
    format!("stop these first: {}", members.join(", "))
}

const MEMBERS_SHOWN: usize = 8;

/// Describes a group of any type.
pub async fn describe(session: &Session, name: &str) -> Result<Group, Error> {
    let not_found = || Error::not_found(format!("there is no group {name}"));
    let request = DescribeGroupsRequest { groups: vec![name.to_owned()], ..Default::default() };
    let response =
        session.call_coordinator(name, &request, 0..=6, |it| it.groups.first().map_or(0, |it| it.error_code)).await?;
    let group = response.groups.into_iter().next().ok_or_else(not_found)?;
    match ErrorCode::from_code(group.error_code) {
        Some(ErrorCode::None) if group.group_state != "Dead" => {}
        // The group is not a classic one, or does not exist. Before version 6, a missing group is reported as dead.
        Some(ErrorCode::None | ErrorCode::GroupIdNotFound) => {
            if let Some(group) = describe_consumer(session, name).await? {
                return Ok(group);
            }
            if let Some(group) = share_groups::describe(session, name).await? {
                return Ok(group);
            }
            return streams_groups::describe(session, name).await?.ok_or_else(|| not_found().hint(Hint::ListGroups));
        }
        _ => return Err(Error::from_code(name, group.error_code, group.error_message.as_deref())),
    }
    let mut members = Vec::new();
    for it in group.members {
        let partitions = if group.protocol_type == "consumer" { assigned(&it.member_assignment)? } else { Vec::new() };
        members.push(GroupMember { id: it.member_id, client_id: it.client_id, host: it.client_host, partitions });
    }
    Ok(Group {
        name: group.group_id,
        state: group.group_state,
        kind: "classic",
        assignor: group.protocol_data,
        members,
    })
}

/// Sends the describe request of one group type. `unpack` takes the error code, the error message and the group from the
/// response. Returns `None` if the coordinator does not serve the request, or has no such group of that type.
pub(super) async fn describe_as<R: Request, G>(
    session: &Session,
    name: &str,
    request: &R,
    versions: RangeInclusive<i16>,
    unpack: impl FnOnce(R::Response) -> Option<(i16, Option<String>, G)>,
) -> Result<Option<G>, Error> {
    let coordinator = session.coordinator(name, session.deadline()).await?;
    if coordinator.version_of(R::KEY, versions.clone()).is_err() {
        return Ok(None);
    }
    let response = coordinator.call_within(request, versions, session.timeout).await?;
    let Some((code, message, group)) = unpack(response) else { return Ok(None) };
    match ErrorCode::from_code(code) {
        Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion) => Ok(None),
        _ => Error::check(name, code, message.as_deref()).map(|()| Some(group)),
    }
}

/// Describes a group that uses the `consumer` rebalance protocol (KIP-848).
async fn describe_consumer(session: &Session, name: &str) -> Result<Option<Group>, Error> {
    let request = ConsumerGroupDescribeRequest { group_ids: vec![name.to_owned()], ..Default::default() };
    let group = describe_as(session, name, &request, 0..=1, |response| {
        response.groups.into_iter().next().map(|group| (group.error_code, group.error_message.clone(), group))
    });
    let Some(group) = group.await? else { return Ok(None) };
    let members = group.members.into_iter().map(|it| {
        let topics = it.assignment.topic_partitions.iter();
        let partitions = topics.flat_map(|topic| partitions_of(&topic.topic_name, &topic.partitions)).collect();
        GroupMember { id: it.member_id, client_id: it.client_id, host: it.client_host, partitions }
    });
    let (name, state, assignor) = (group.group_id, group.group_state, group.assignor_name);
    Ok(Some(Group { name, state, kind: "consumer", assignor, members: members.collect() }))
}

pub(super) fn partitions_of(topic: &str, indexes: &[i32]) -> impl Iterator<Item = TopicPartition> {
    indexes.iter().map(move |index| TopicPartition::new(topic, *index))
}

/// Returns the members that each partition is assigned to.
pub fn assignees(members: &[GroupMember]) -> BTreeMap<&TopicPartition, Vec<&GroupMember>> {
    let mut assignees: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for member in members {
        member.partitions.iter().for_each(|partition| assignees.entry(partition).or_default().push(member));
    }
    assignees
}

/// Adds the lag in seconds, unless the coordinator runs Kafka or an older release.
pub async fn add_lag_seconds(session: &Session, progress: &mut GroupProgress) -> Result<(), Error> {
    let measured = match group_lag::describe(session, &progress.group.name).await {
        Err(error) if group_lag::is_unsupported(&error) => return Ok(()),
        result => result?.partitions,
    };
    for row in &mut progress.partitions {
        let found = measured.binary_search_by(|it| (&it.topic, it.partition).cmp(&(&row.topic, row.partition)));
        row.lag_seconds = found.ok().and_then(|index| measured[index].lag_ms).map(|lag_ms| lag_ms as f64 / 1000.0);
    }
    Ok(())
}

/// Fetches a group's offsets and the end offsets of its partitions, and computes its lag.
pub async fn progress(session: &Session, group: Group) -> Result<GroupProgress, Error> {
    let members = assignees(&group.members);
    let row = |partition: &TopicPartition, committed, end, lag| {
        let mut ids = members.get(partition).into_iter().flatten().map(|member| member.id.clone());
        let assignees = match group.kind {
            share_groups::KIND => Assignees::Members(ids.collect()),
            _ => Assignees::Member(ids.next()),
        };
        let (topic, partition) = (partition.topic.to_string(), partition.partition);
        PartitionProgress { topic, partition, committed, end, lag, lag_seconds: None, assignees }
    };
    let partitions = if group.kind == share_groups::KIND {
        // The coordinator counts a share group's lag, since some records after the start offset may be finished already.
        let progress = share_groups::progress(session, &group.name).await?;
        let ends =
            offset_lookup::at(session, &progress.keys().cloned().collect::<Vec<_>>(), offset_lookup::LATEST).await?;
        progress.iter().map(|(partition, it)| row(partition, it.start, ends.get(partition).copied(), it.lag)).collect()
    } else {
        let committed = committed_offsets::fetch(session, &group.name, None).await?;
        let assigned = group.members.iter().flat_map(|member| &member.partitions);
        let partitions: BTreeSet<TopicPartition> = committed.keys().chain(assigned).cloned().collect_set();
        // A group may still have offsets of topics that were deleted.
        let ends =
            offset_lookup::at(session, &topics::with_leader(session, partitions.iter()).await?, offset_lookup::LATEST)
                .await?;
        let rows = partitions.iter().map(|partition| {
            let (committed, end) = (committed.get(partition).copied(), ends.get(partition).copied());
            // A client may commit any offset, also one beyond the log end.
            row(partition, committed, end, end.zip(committed).map(|(end, committed)| (end - committed).max(0)))
        });
        rows.collect()
    };
    Ok(GroupProgress { group, partitions })
}
