//! Reads the offsets of a source's groups, and then the ends of its partitions. In that order no committed offset is
//! ahead of the output that was made from it. An Ottla source does this itself, while no transaction commits.
use std::collections::BTreeMap;

use client::{CallError, Client, Connection, Purpose, Topics};
use connections::describe_error;
use connections::queries::{self, FailureCause, QueryFailure};
use env::collections::Collect;
use metadata::links::Selection;
use private_api::links::{
    GroupOffsets, SourceCluster, SourceGroup, SourcePartition, SourceReading, SourceTopic, TakeRecoveryPoint,
};
use protocol::describe_groups_request::DescribeGroupsRequest;
use protocol::list_groups_request::ListGroupsRequest;
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use protocol::{ApiKey, ErrorCode};

use super::offsets::{self, Bound, SourcePosition};
use super::{REQUEST_TIMEOUT, Source, id_text};
use crate::context::{check_code, without_code};
use crate::task::concurrently;

/// The first version of OffsetFetch that takes several groups.
const BATCHES_SINCE: i16 = 8;
/// The first version of ListGroups that tells the types of groups.
const TYPES_SINCE: i16 = 5;
const SHARE_TYPE: &str = "share";
const GROUPS_PER_REQUEST: usize = 500;

impl Source {
    pub async fn read(&self, cluster: &SourceCluster, query: &TakeRecoveryPoint) -> Result<SourceReading, String> {
        if !cluster.is_atomic {
            return Box::pin(self.read_as_client(&cluster.id, query)).await;
        }

        let reading = self.ask(query).await?.map_err(|failure| failure.message)?;
        self.check_id(Some(&reading.cluster_id), &cluster.id)?;
        Ok(reading)
    }

    /// The inner error is a refusal of the source.
    pub async fn ask(&self, query: &TakeRecoveryPoint) -> Result<Result<SourceReading, QueryFailure>, String> {
        // The metadata names the other brokers, for when the bootstrap servers are down.
        let client = self.client().await?;
        if client.cluster().brokers.is_empty() {
            self.metadata(Topics::None, None).await?;
        }

        let connection = client.any().await.map_err(|error| self.describe(&error))?;
        match queries::ask(&connection, -1, query, REQUEST_TIMEOUT).await {
            Err(QueryFailure { cause: FailureCause::Call(error), .. }) => Err(self.describe(&error)),
            Err(failure) => {
                Ok(Err(QueryFailure { message: without_code(&failure).replace("broker -1", "the source"), ..failure }))
            }
            Ok(reading) => Ok(Ok(reading)),
        }
    }

    async fn read_as_client(&self, cluster_id: &str, query: &TakeRecoveryPoint) -> Result<SourceReading, String> {
        let (client, cluster) = self.metadata(Topics::None, Some(cluster_id)).await?;
        let mut reading = SourceReading { cluster_id: cluster_id.to_owned(), ..SourceReading::default() };

        let groups = Selection::of(&query.groups);
        let coordinators = cluster.brokers.keys().filter(|_| !query.groups.included.is_empty());
        let reads = coordinators.map(|id| self.read_groups(&client, *id, &groups));
        for of_broker in concurrently(reads).await {
            reading.groups.extend(of_broker?);
        }

        let (client, cluster) = self.metadata(Topics::All, Some(cluster_id)).await?;
        let topics = Selection::of(&query.topics);
        let mut by_leader: BTreeMap<i32, Vec<SourcePosition<'_>>> = BTreeMap::new();
        for topic in cluster.topics.iter().filter(|it| !it.is_internal && topics.has_topic(&it.name)) {
            let found = SourceTopic {
                id: id_text(topic.id),
                replication_factor: topic.partitions.iter().map(|it| it.replicas.len() as i16).min().unwrap_or(1),
                partitions: vec![None; topic.partitions.len()],
                ..SourceTopic::default()
            };
            reading.topics.insert(topic.name.clone(), found);
            for it in topic.partitions.iter().filter(|it| it.leader >= 0) {
                let position = SourcePosition { topic: &topic.name, index: it.index, leader_epoch: it.leader_epoch };
                by_leader.entry(it.leader).or_default().push(position);
            }
        }

        let reads = by_leader.iter().map(|(id, led)| read_ends(&client, *id, led));
        for (led, ends) in by_leader.values().zip(concurrently(reads).await) {
            for (position, ends) in led.iter().zip(ends.map_err(|error| self.describe(&error))?) {
                let partitions = &mut reading.topics.get_mut(position.topic).expect("it was just added").partitions;
                partitions.get_mut(position.index as usize).into_iter().for_each(|slot| *slot = ends);
            }
        }
        Ok(reading)
    }

    /// Fails if a leader of these topics has records beyond the reading's high watermark. It acknowledges those with
    /// acks=1 while its followers stall, and serves them to nobody. The error is a sentence for the operator.
    pub async fn check_replicated(&self, names: &[String], reading: &SourceReading) -> Result<(), String> {
        let failed = |reason: String| format!("The source cannot be asked for its log end offsets: {reason}.");
        let wanted = Topics::Named { names, create: false };
        let (client, cluster) = self.metadata(wanted, Some(&reading.cluster_id)).await.map_err(failed)?;

        let mut by_leader: BTreeMap<i32, Vec<SourcePosition<'_>>> = BTreeMap::new();
        for topic in &cluster.topics {
            for it in topic.partitions.iter().filter(|it| it.leader >= 0) {
                let position = SourcePosition { topic: &topic.name, index: it.index, leader_epoch: it.leader_epoch };
                by_leader.entry(it.leader).or_default().push(position);
            }
        }

        for (leader, led) in by_leader {
            let list =
                async { offsets::list(&client.broker(leader, Purpose::General).await?, &led, Bound::LogEnd).await };
            let ends = list.await.map_err(|error| failed(self.describe(&error)))?;
            for (SourcePosition { topic, index, .. }, end) in led.iter().zip(ends) {
                let read = reading.topics.get(*topic).and_then(|it| *it.partitions.get(*index as usize)?);

                // Another product may refuse the request for good.
                let is_unknown = end.is_err_and(|code| ErrorCode::from_code(code).is_some_and(ErrorCode::is_retriable));
                if is_unknown || read.is_none_or(|read| end.is_ok_and(|end| end > read.high_watermark)) {
                    return Err(format!(
                        "{topic}-{index} may have records above its high watermark at the source. Let the source's followers \
                         catch up."
                    ));
                }
            }
        }
        Ok(())
    }

    pub async fn share_groups(&self, selection: &Selection) -> Result<Vec<String>, String> {
        let (client, cluster) = self.metadata(Topics::None, None).await?;
        let request = ListGroupsRequest { types_filter: vec![SHARE_TYPE.to_owned()], ..Default::default() };
        let list = async |broker: &i32| {
            let connection = client.broker(*broker, Purpose::Coordinator).await?;
            match connection.version_of(ApiKey::ListGroups, TYPES_SINCE..=TYPES_SINCE) {
                Ok(version) => Ok(connection.call_within(&request, version..=version, REQUEST_TIMEOUT).await?.groups),
                Err(_) => Ok(Vec::new()),
            }
        };

        let mut ids = Vec::new();
        for listed in concurrently(cluster.brokers.keys().map(&list)).await {
            let listed = listed.map_err(|error: CallError| self.describe(&error))?.into_iter();
            let wanted = listed.filter(|it| it.group_type == SHARE_TYPE && selection.has_group(&it.group_id));
            ids.extend(wanted.map(|it| it.group_id));
        }
        Ok(ids)
    }

    /// Fails unless the group's coordinator says that it has no offsets.
    pub async fn check_group_is_gone(&self, id: &str) -> Result<(), String> {
        let failed = |error: CallError| self.describe(&error);
        let subject = format!("its group {id:.200}, which the link must describe or exclude");
        let connection = self.client().await?.coordinator(id).await.map_err(failed)?;
        let connection = connection.map_err(|error| describe_error(&subject, error.code(), None))?;

        for (_, code, offsets) in fetch_offsets(&connection, &[id.to_owned()]).await.map_err(failed)? {
            if code != ErrorCode::GroupIdNotFound.code() {
                check_code(&subject, code)?;
            }
            if !offsets.is_empty() {
                return Err(format!("it has not listed its group {id:.200}"));
            }
        }
        Ok(())
    }

    async fn read_groups(
        &self,
        client: &Client,
        broker: i32,
        selection: &Selection,
    ) -> Result<BTreeMap<String, SourceGroup>, String> {
        let failed = |error: CallError| self.describe(&error);
        let connection = client.broker(broker, Purpose::Coordinator).await.map_err(failed)?;
        let listed =
            connection.call_within(&ListGroupsRequest::default(), 0..=5, REQUEST_TIMEOUT).await.map_err(failed)?;
        check_code(&format!("the groups of the source's broker {broker}"), listed.error_code)?;

        let wanted =
            listed.groups.into_iter().filter(|it| selection.has_group(&it.group_id) && it.group_type != SHARE_TYPE);
        let mut states: BTreeMap<String, String> = wanted.map(|it| (it.group_id, it.group_state)).collect_map();
        let ids: Vec<String> = states.keys().cloned().collect();

        // Kafka before 2.6 lists no states.
        for ids in ids.chunks(GROUPS_PER_REQUEST) {
            if states[&ids[0]].is_empty() {
                let request = DescribeGroupsRequest { groups: ids.to_vec(), ..Default::default() };
                let described = connection.call_within(&request, 0..=5, REQUEST_TIMEOUT).await.map_err(failed)?;
                states.extend(described.groups.into_iter().map(|it| (it.group_id, it.group_state)));
            }
        }

        let mut groups = BTreeMap::new();
        for (id, code, offsets) in fetch_offsets(&connection, &ids).await.map_err(failed)? {
            // The group has just been deleted.
            if code == ErrorCode::GroupIdNotFound.code() {
                continue;
            }
            check_code(&format!("the source's group {id:.200}, which the link must describe or exclude"), code)?;
            let is_active = states.get(&id).is_none_or(|state| !matches!(state.as_str(), "Empty" | "Dead"));
            groups.insert(id, SourceGroup { offsets, is_active, is_unstable: false });
        }
        Ok(groups)
    }
}

/// Returns the id, the first error code and the offsets of each group.
async fn fetch_offsets(connection: &Connection, ids: &[String]) -> Result<Vec<(String, i16, GroupOffsets)>, CallError> {
    let version = connection.version_of(ApiKey::OffsetFetch, 2..=9)?;
    let request_of = |ids: &[String]| match version {
        BATCHES_SINCE.. => {
            let group_of =
                |id: &String| OffsetFetchRequestGroup { group_id: id.clone(), topics: None, ..Default::default() };
            OffsetFetchRequest { groups: ids.iter().map(group_of).collect(), ..Default::default() }
        }
        _ => OffsetFetchRequest { group_id: ids[0].clone(), topics: None, ..Default::default() },
    };

    // The connection bounds the requests in flight.
    let mut pending = Vec::new();
    for ids in ids.chunks(if version >= BATCHES_SINCE { GROUPS_PER_REQUEST } else { 1 }) {
        pending.push((&ids[0], connection.send(&request_of(ids), version, REQUEST_TIMEOUT).await?));
    }

    let mut groups = Vec::new();
    for (first_id, response) in pending {
        let response = response.response().await?.into_owned()?;
        if version < BATCHES_SINCE {
            let rows = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|it| (&topic.name, it.partition_index, it.committed_offset, &it.metadata))
            });
            groups.push((first_id.clone(), response.error_code, collect_offsets(rows)));
        }
        for group in &response.groups {
            let rows = group.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|it| (&topic.name, it.partition_index, it.committed_offset, &it.metadata))
            });
            groups.push((group.group_id.clone(), group.error_code, collect_offsets(rows)));
        }
    }
    Ok(groups)
}

pub(crate) fn collect_offsets<'a>(
    rows: impl Iterator<Item = (&'a String, i32, i64, &'a Option<String>)>,
) -> GroupOffsets {
    let mut offsets = GroupOffsets::new();
    for (topic, index, offset, metadata) in rows.filter(|(_, _, offset, _)| *offset >= 0) {
        offsets.entry(topic.clone()).or_default().insert(index, (offset, metadata.clone().unwrap_or_default()));
    }
    offsets
}

/// The markers of the transactions below the last stable offset lie below the high watermark, which is read after it.
async fn read_ends(
    client: &Client,
    leader: i32,
    led: &[SourcePosition<'_>],
) -> Result<Vec<Option<SourcePartition>>, CallError> {
    let connection = client.broker(leader, Purpose::General).await?;
    let stable = offsets::list(&connection, led, Bound::LastStableOffset).await?;
    let ends = offsets::list(&connection, led, Bound::HighWatermark).await?;
    let starts = offsets::list(&connection, led, Bound::LogStart).await?;

    let partition_of = |at: usize| {
        let high_watermark = ends[at].ok()?;
        Some(SourcePartition {
            log_start: starts[at].ok()?.min(high_watermark),
            last_stable_offset: stable[at].ok()?,
            high_watermark,
            leader_epoch: led[at].leader_epoch,
            ..SourcePartition::default()
        })
    };
    Ok((0..led.len()).map(partition_of).collect())
}
