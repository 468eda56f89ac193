//! A client of one of the two clusters. It sends each request once.
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use coordinator::group::partition_for;
use env::sim::{SeededRng, World};
use metadata::Partition;
use private_api::Query;
use private_api::links::RESERVED_PREFIX;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::{ErrorCode, Records, Request};
use record::{BatchBuilder, Compression, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::log_copy::{LogCopy, key_of};
use super::{LINK, Site};
use crate::operator::client::{Client, FETCH_VERSION, LIST_OFFSETS_VERSION, OFFSET_FETCH_VERSION, fetch_request};
use crate::operator::hosts::Hosts;
use crate::operator::move_monitor::partition_in;
use crate::operator::tiering::user::{EARLIEST, TIMEOUT_MS};
use crate::operator::workload::{INIT_PRODUCER_ID_VERSION, OFFSET_COMMIT_VERSION, PRODUCE_VERSION};
use crate::operator::write_history::{COMPACTED, OFFSETS, PartitionName, TRANSACTION_STATE, known_topic};

/// The number of partitions of `__consumer_offsets` and of `__transaction_state`, so that each broker is a coordinator.
pub const COORDINATORS: i32 = 3;
const DESCRIBE_CLUSTER_VERSION: i16 = 1;
const READ_COMMITTED: i8 = 1;
const TRANSACTION_TIMEOUT_MS: i32 = 8_000;

pub struct SiteClient {
    pub world: World,
    pub site: Site,
    pub hosts: Hosts,
    pub client: Client,
    pub chance: SeededRng,
}

/// A producer id and its epoch, with the next sequence number of each partition.
pub struct ProducerSession {
    pub id: i64,
    pub epoch: i16,
    pub transactional_id: Option<&'static str>,
    pub sequences: BTreeMap<PartitionName, i32>,
}

pub fn group_coordinator(group: &str) -> PartitionName {
    PartitionName(OFFSETS.0, partition_for(group, COORDINATORS))
}

pub fn transaction_coordinator(transactional_id: &str) -> PartitionName {
    PartitionName(TRANSACTION_STATE.0, partition_for(transactional_id, COORDINATORS))
}

pub fn link_coordinator() -> PartitionName {
    transaction_coordinator(&format!("{RESERVED_PREFIX}{LINK}"))
}

impl SiteClient {
    pub fn new(world: &World, site: Site, hosts: &Hosts, mut chance: SeededRng) -> Self {
        let client = Client::new(world, hosts, chance.fork());
        Self { world: world.clone(), site, hosts: hosts.clone(), client, chance }
    }

    pub async fn pause(&mut self, span_ms: Range<u64>) {
        self.world.sleep(Duration::from_millis(self.chance.in_range(span_ms))).await;
    }

    /// The partition according to the newest metadata of any broker.
    pub fn partition(&self, place: PartitionName) -> Result<Partition, ErrorCode> {
        partition_in(&self.hosts.image(), place).cloned().ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    /// Sends a request to the newest leader, and refuses the response if that has changed meanwhile. A former leader or
    /// coordinator may respond to a read with old data.
    pub async fn call_newest_leader<R: Request>(
        &mut self,
        place: PartitionName,
        request: &R,
        version: i16,
        error_of: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ErrorCode> {
        let partition = self.partition(place)?;
        let leader = partition.leader.ok_or(ErrorCode::LeaderNotAvailable)?;
        let response = self.client.call(leader.0, request, version).await?;

        match ErrorCode::from_code(error_of(&response)).expect("a known error code") {
            ErrorCode::None if self.partition(place)?.leader_epoch == partition.leader_epoch => Ok(response),
            ErrorCode::None => Err(ErrorCode::FencedLeaderEpoch),
            error => Err(error),
        }
    }

    pub async fn query<Q: Query>(&mut self, broker: i32, query: &Q) -> Result<Q::Result, String> {
        let request = client::inspect::request(query).map_err(|error| error.to_string())?;
        let response = self.client.call(broker, &request, DESCRIBE_CLUSTER_VERSION).await;
        let response = response.map_err(|error| error.to_string())?;
        client::inspect::result::<Q>(broker, response).map_err(|error| error.to_string())
    }

    pub async fn begin_session(
        &mut self,
        transactional_id: Option<&'static str>,
    ) -> Result<ProducerSession, ErrorCode> {
        let request = InitProducerIdRequest {
            transactional_id: transactional_id.map(str::to_owned),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            ..Default::default()
        };
        let any = PartitionName(TRANSACTION_STATE.0, self.chance.index(COORDINATORS as usize) as i32);
        let coordinator = transactional_id.map_or(any, transaction_coordinator);

        let sent = self.client.call_leader(coordinator, &request, INIT_PRODUCER_ID_VERSION, |it| it.error_code);
        let response = sent.await?;
        let sequences = BTreeMap::new();
        Ok(ProducerSession { id: response.producer_id, epoch: response.producer_epoch, transactional_id, sequences })
    }

    /// Builds the session's next batch for a partition, with a record for each id.
    pub fn build_batch(&mut self, session: &mut ProducerSession, place: PartitionName, ids: &[u64]) -> Bytes {
        let sequence = session.sequences.entry(place).or_default();
        let compression = if self.chance.happens(0.05) { Compression::Lz4 } else { Compression::None };
        let mut batch = BatchBuilder::new(compression).with_producer(
            ProducerId(session.id),
            ProducerEpoch(session.epoch),
            Sequence(*sequence),
            session.transactional_id.is_some(),
        );
        *sequence += ids.len() as i32;

        for id in ids {
            let value = vec![b'v'; self.chance.index(200)];
            let is_tombstone = place == COMPACTED && self.chance.happens(0.2);
            batch.append_with_headers(
                Timestamp(self.client.wall_ms()),
                Some(&key_of(*id).to_be_bytes()),
                (!is_tombstone).then_some(&value),
                &[(b"id", Some(&id.to_be_bytes()))],
            );
        }
        batch.build().into()
    }

    /// Sends a batch to the leader that the client last knew, and returns its base offset.
    pub async fn produce(
        &mut self,
        place: PartitionName,
        batch: &Bytes,
        transactional_id: Option<&str>,
    ) -> Result<i64, ErrorCode> {
        let records = Some(Records::InMemory(batch.clone()));
        let partition_data = vec![PartitionProduceData { index: place.1, records, ..Default::default() }];
        let request = ProduceRequest {
            transactional_id: transactional_id.map(str::to_owned),
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topic_data: vec![TopicProduceData { name: place.0.to_owned(), partition_data, ..Default::default() }],
            ..Default::default()
        };
        let sent = self.client.call_leader(place, &request, PRODUCE_VERSION, |response| {
            response.responses[0].partition_responses[0].error_code
        });
        Ok(sent.await?.responses[0].partition_responses[0].base_offset)
    }

    /// Sends one `read_committed` Fetch.
    pub async fn fetch(&mut self, place: PartitionName, from: i64, bytes_max: i32) -> Result<LogCopy, ErrorCode> {
        let mut request = fetch_request(place, from, bytes_max);
        request.isolation_level = READ_COMMITTED;
        request.topics[0].partitions[0].current_leader_epoch = self.partition(place)?.leader_epoch.0;

        let sent =
            self.call_newest_leader(place, &request, FETCH_VERSION, |it| it.responses[0].partitions[0].error_code);
        Ok(LogCopy::of_response(from, &sent.await?.responses[0].partitions[0]))
    }

    /// Reads a whole log. It fails unless the last stable offset has reached the high watermark.
    pub async fn read_log(&mut self, place: PartitionName) -> Result<LogCopy, String> {
        let failed = |error| format!("{place} cannot be read: {error}");
        let start = self.list_offset(place, EARLIEST).await.map_err(failed)?;
        let mut log = self.fetch(place, start, 1 << 20).await.map_err(failed)?;

        while log.offsets.end < log.high_watermark {
            let (end, stable, high_watermark) = (log.offsets.end, log.last_stable_offset, log.high_watermark);
            if stable < high_watermark {
                return Err(format!("{place} has the LSO {stable} and the high watermark {high_watermark}"));
            }
            log.extend(self.fetch(place, end, 1 << 20).await.map_err(failed)?);
            if log.offsets.end == end {
                return Err(format!("{place} has no batch from {end} to {high_watermark}"));
            }
        }
        Ok(log)
    }

    pub async fn list_offset(&mut self, place: PartitionName, timestamp: i64) -> Result<i64, ErrorCode> {
        let current_leader_epoch = self.partition(place)?.leader_epoch.0;
        let partition =
            ListOffsetsPartition { partition_index: place.1, current_leader_epoch, timestamp, ..Default::default() };
        let topic = ListOffsetsTopic { name: place.0.to_owned(), partitions: vec![partition], ..Default::default() };
        let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };

        let sent =
            self.call_newest_leader(place, &request, LIST_OFFSETS_VERSION, |it| it.topics[0].partitions[0].error_code);
        Ok(sent.await?.topics[0].partitions[0].offset)
    }

    pub async fn commit_offset(&mut self, group: &str, place: PartitionName, offset: i64) -> Result<(), ErrorCode> {
        let partition =
            OffsetCommitRequestPartition { partition_index: place.1, committed_offset: offset, ..Default::default() };
        let topic =
            OffsetCommitRequestTopic { name: place.0.to_owned(), partitions: vec![partition], ..Default::default() };
        let request = OffsetCommitRequest {
            group_id: group.to_owned(),
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        };

        let sent = self.client.call_leader(group_coordinator(group), &request, OFFSET_COMMIT_VERSION, |response| {
            response.topics[0].partitions[0].error_code
        });
        sent.await.map(drop)
    }

    /// Returns the stable offset of a group that reads one partition.
    pub async fn committed_offset(&mut self, group: &str) -> Result<Option<i64>, ErrorCode> {
        Ok(self.committed_offsets(group).await?.into_values().next())
    }

    pub async fn committed_offsets(&mut self, group: &str) -> Result<BTreeMap<PartitionName, i64>, ErrorCode> {
        let groups = vec![OffsetFetchRequestGroup { group_id: group.to_owned(), topics: None, ..Default::default() }];
        let request = OffsetFetchRequest { groups, require_stable: true, ..Default::default() };
        let sent = self.call_newest_leader(group_coordinator(group), &request, OFFSET_FETCH_VERSION, |response| {
            let group = &response.groups[0];
            let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.error_code).fold(group.error_code, i16::max)
        });

        let mut offsets = BTreeMap::new();
        for topic in &sent.await?.groups[0].topics {
            let name = known_topic(&topic.name).expect("a topic of the simulation");
            let committed = topic.partitions.iter().filter(|partition| partition.committed_offset >= 0);
            offsets.extend(committed.map(|it| (PartitionName(name, it.partition_index), it.committed_offset)));
        }
        Ok(offsets)
    }
}
