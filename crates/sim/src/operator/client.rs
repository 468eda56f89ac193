//! A client that always knows the running brokers' addresses and sends each request once. The simulated administrator
//! also uses it to check the cluster. The internal topics have one partition, whose leader is the coordinator.
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use env::Env;
use env::sim::{SeededRng, World};
use protocol::create_topics_request::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use protocol::describe_quorum_request::{self, DescribeQuorumRequest};
use protocol::describe_quorum_response;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::fetch_response::PartitionData;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use protocol::metadata_request::MetadataRequest;
use protocol::metadata_response::MetadataResponsePartition;
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use protocol::{ErrorCode, Records, Request};
use record::control_records::{ControlKind, EndTxnMarker};
use record::{Batches, Decompressor};

use super::hosts::Hosts;
use super::write_history::{
    COMPACTED, ExpectedData, OFFSETS, PARTITIONS, PartitionName, ReadBack, TransactionOutcome, WriteId, known_topic,
};
use crate::clients::connection::BrokerConnection;
use crate::clients::leader_cache::METADATA_VERSION;

pub const CREATE_TOPICS_VERSION: i16 = 7;
const DESCRIBE_QUORUM_VERSION: i16 = 2;
pub const FETCH_VERSION: i16 = 12;
pub const FIND_COORDINATOR_VERSION: i16 = 6;
pub const LIST_OFFSETS_VERSION: i16 = 7;
pub const OFFSET_FETCH_VERSION: i16 = 8;
/// The timestamp with which ListOffsets asks for the log start.
const EARLIEST: i64 = -2;

pub struct Client {
    env: Env,
    hosts: Hosts,
    chance: SeededRng,
    /// The mutex only makes the client `Sync`, so that its owner can be borrowed across an `await`.
    wires: Mutex<BTreeMap<i32, BrokerConnection>>,
    leaders: BTreeMap<PartitionName, i32>,
}

impl Client {
    pub fn new(world: &World, hosts: &Hosts, chance: SeededRng) -> Self {
        Self { env: world.env(), hosts: hosts.clone(), chance, wires: Mutex::default(), leaders: BTreeMap::new() }
    }

    pub fn wall_ms(&self) -> i64 {
        self.env.clock.wall_ms()
    }

    fn wires(&mut self) -> &mut BTreeMap<i32, BrokerConnection> {
        self.wires.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    pub async fn call<R: Request>(&mut self, broker: i32, request: &R, version: i16) -> Result<R::Response, ErrorCode> {
        let wire = self.wires().remove(&broker);
        if !self.hosts.serving().contains(&broker) {
            return Err(ErrorCode::NetworkException);
        }
        let mut wire = match wire {
            Some(wire) => wire,
            None => BrokerConnection::connect(&self.hosts.client_env(), self.hosts.address(broker))
                .await
                .or(Err(ErrorCode::NetworkException))?,
        };
        let response = wire.call(request, version).await.or(Err(ErrorCode::NetworkException))?;
        self.wires().insert(broker, wire);
        Ok(response)
    }

    pub fn any_broker(&mut self) -> i32 {
        let serving = self.hosts.bootstrap_servers();
        if serving.is_empty() { -1 } else { *self.chance.pick(&serving) }
    }

    async fn partitions(
        &mut self,
        broker: i32,
    ) -> Result<BTreeMap<PartitionName, MetadataResponsePartition>, ErrorCode> {
        let response =
            self.call(broker, &MetadataRequest { topics: None, ..Default::default() }, METADATA_VERSION).await?;
        let mut found = BTreeMap::new();
        for topic in response.topics {
            let Some(name) = topic.name.as_deref().and_then(known_topic) else { continue };
            found.extend(topic.partitions.into_iter().map(|state| (PartitionName(name, state.partition_index), state)));
        }
        Ok(found)
    }

    /// Sends a request to the partition's leader. After an error the leader is looked up again.
    pub async fn call_leader<R: Request>(
        &mut self,
        place: PartitionName,
        request: &R,
        version: i16,
        error_of: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ErrorCode> {
        if !self.leaders.contains_key(&place) {
            let broker = self.any_broker();
            self.leaders =
                self.partitions(broker).await?.into_iter().map(|(at, state)| (at, state.leader_id)).collect();
        }
        let leader = self.leaders.remove(&place).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let response = self.call(leader, request, version).await?;
        success(error_of(&response))?;
        self.leaders.insert(place, leader);
        Ok(response)
    }

    /// Succeeds once all topics exist, the internal ones included.
    pub async fn create_topics(&mut self) -> Result<(), String> {
        let broker = self.any_broker();
        let topic = |place: &PartitionName| {
            let policy = if *place == COMPACTED { "compact" } else { "delete" };
            let configs = [("cleanup.policy", policy), ("min.cleanable.dirty.ratio", "0.1"), ("segment.ms", "8000")];
            let config = |(name, value): (&str, &str)| CreatableTopicConfig {
                name: name.to_owned(),
                value: Some(value.to_owned()),
                ..Default::default()
            };
            CreatableTopic {
                name: place.0.to_owned(),
                num_partitions: PARTITIONS.iter().filter(|other| other.0 == place.0).count() as i32,
                replication_factor: 3,
                configs: configs.map(config).into(),
                ..Default::default()
            }
        };
        let topics =
            PARTITIONS.iter().filter(|place| place.1 == 0 && !metadata::is_internal(place.0)).map(topic).collect();
        let created = async {
            self.call(broker, &CreateTopicsRequest { topics, ..Default::default() }, CREATE_TOPICS_VERSION).await?;
            for key_type in [0, 1] {
                let coordinator_keys = vec!["any".to_owned()];
                let request = FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() };
                self.call(broker, &request, FIND_COORDINATOR_VERSION).await?;
            }
            self.partitions(broker).await
        };
        match created.await.map_err(|error| error.to_string())?.len() {
            all if all == PARTITIONS.len() => Ok(()),
            some => Err(format!("only {some} partitions exist")),
        }
    }

    /// The partitions of the usual topics, and those of all others that a broker knows.
    async fn all_partitions(
        &mut self,
        broker: i32,
    ) -> (Vec<PartitionName>, BTreeMap<PartitionName, MetadataResponsePartition>) {
        let partitions = self.partitions(broker).await.unwrap_or_default();
        let others = partitions.keys().copied().filter(|place| !PARTITIONS.contains(place));
        (PARTITIONS.into_iter().chain(others).collect(), partitions)
    }

    /// Checks that every partition has a working leader. The error lists those without one.
    pub async fn check_leaders(&mut self) -> Result<(), Vec<PartitionName>> {
        self.check_leaders_of(|_| true).await
    }

    pub async fn check_leaders_of(
        &mut self,
        is_wanted: impl Fn(&PartitionName) -> bool,
    ) -> Result<(), Vec<PartitionName>> {
        let broker = self.any_broker();
        let (mut places, partitions) = self.all_partitions(broker).await;
        places.retain(is_wanted);

        let mut leaderless = Vec::new();
        for place in places {
            let leader = partitions.get(&place).map_or(-1, |partition| partition.leader_id);
            let response = self.call(leader, &fetch_request(place, 0, 1), FETCH_VERSION).await;
            let error = response.and_then(|response| success(response.responses[0].partitions[0].error_code));
            if !matches!(error, Ok(()) | Err(ErrorCode::OffsetOutOfRange | ErrorCode::OffsetNotAvailable)) {
                leaderless.push(place);
            }
        }
        if leaderless.is_empty() { Ok(()) } else { Err(leaderless) }
    }

    pub async fn check_healthy(&mut self) -> Result<(), String> {
        if let Some(node) = self.hosts.all().into_iter().find(|node| !self.hosts.has_started(*node)) {
            return Err(format!("node {node} has not started"));
        }
        for broker in self.hosts.brokers() {
            let partitions = self.partitions(broker).await.map_err(|error| format!("broker {broker}: {error}"))?;
            let is_in_sync = |place: &&PartitionName| {
                partitions.get(place).is_some_and(|state| state.isr_nodes.len() == state.replica_nodes.len())
            };
            if let Some(place) = PARTITIONS.iter().chain(partitions.keys()).find(|place| !is_in_sync(place)) {
                return Err(format!("broker {broker} knows of no full ISR of {place}"));
            }
        }
        let quorum = self.describe_quorum().await?;
        for node in self.hosts.voters() {
            let properties = self.hosts.metadata_identity(node);
            let votes = quorum.current_voters.iter().any(|voter| {
                properties.contains(&format!("directory.id={}", voter.replica_directory_id))
                    && voter.log_end_offset >= quorum.high_watermark.max(0)
            });
            if !votes || quorum.current_voters.len() != 3 {
                return Err(format!("controller {node} is not one of three voters that have caught up: {quorum:?}"));
            }
        }
        Ok(())
    }

    pub async fn describe_quorum(&mut self) -> Result<describe_quorum_response::PartitionData, String> {
        let (topic_name, partitions) = ("__cluster_metadata".to_owned(), vec![Default::default()]);
        let topics = vec![describe_quorum_request::TopicData { topic_name, partitions, ..Default::default() }];
        let (broker, request) = (self.any_broker(), DescribeQuorumRequest { topics, ..Default::default() });
        let response = self.call(broker, &request, DESCRIBE_QUORUM_VERSION).await.map_err(|error| error.to_string())?;
        Ok(response.topics.first().and_then(|topic| topic.partitions.first()).ok_or("no quorum")?.clone())
    }

    /// Reads all records of the partitions that were written to, and the committed offsets.
    pub async fn read_all(&mut self, expected: &ExpectedData) -> Result<ReadBack, String> {
        let mut found = ReadBack::default();
        for place in expected.partitions().into_iter().filter(|place| !metadata::is_internal(place.0)) {
            self.read(place, &mut found).await.map_err(|error| format!("{place}: {error}"))?;
        }
        let group =
            |mark: &WriteId| OffsetFetchRequestGroup { group_id: mark.to_string(), topics: None, ..Default::default() };
        let request =
            OffsetFetchRequest { groups: expected.groups().iter().map(group).collect(), ..Default::default() };
        let sent = self.call_leader(OFFSETS, &request, OFFSET_FETCH_VERSION, |response| {
            response.groups.iter().map(|group| group.error_code).max().unwrap_or(0)
        });
        for group in sent.await.map_err(|error| format!("OffsetFetch: {error}"))?.groups {
            let offsets = group.topics.iter().flat_map(|topic| &topic.partitions);
            let marks = offsets.map(|partition| WriteId(partition.committed_offset as u64));
            found
                .writes
                .extend(marks.filter(|mark| mark.to_string() == group.group_id).map(|mark| (mark, (OFFSETS, 0))));
        }
        Ok(found)
    }

    async fn read(&mut self, place: PartitionName, found: &mut ReadBack) -> Result<(), ErrorCode> {
        let (mut next, mut open) = (self.log_start(place).await?, BTreeMap::new());
        loop {
            let request = fetch_request(place, next, 1 << 20);
            let sent = self
                .call_leader(place, &request, FETCH_VERSION, |response| response.responses[0].partitions[0].error_code);
            let PartitionData { records, .. } = sent.await?.responses.remove(0).partitions.remove(0);
            let (from, bytes) =
                (next, if let Some(Records::InMemory(bytes)) = records { bytes } else { Default::default() });
            for batch in Batches::new(&bytes).map_while(Result::ok) {
                next = batch.next_offset().value();
                let mut decompressor = Decompressor::default();
                let body = decompressor.body(&batch, 1 << 20).expect("a valid batch");
                for record in record::Records::new(&batch, body).expect("a valid batch") {
                    let record = record.expect("a valid record");
                    if batch.is_control() {
                        let commits = EndTxnMarker::parse(&record).expect("a marker").kind() == ControlKind::Commit;
                        let ending = if commits { TransactionOutcome::Committed } else { TransactionOutcome::Aborted };
                        found.endings.extend(open.remove(&batch.producer_id().value()).map(|mark| (mark, ending)));
                    } else {
                        let mark = record.headers.iter().find_map(|(name, _)| WriteId::parse(name)).expect("a mark");
                        found.writes.insert(mark, (place, record.offset.value()));
                        open.insert(batch.producer_id().value(), mark);
                    }
                }
            }
            if next == from {
                return Ok(());
            }
        }
    }

    async fn log_start(&mut self, place: PartitionName) -> Result<i64, ErrorCode> {
        let partition = ListOffsetsPartition { partition_index: place.1, timestamp: EARLIEST, ..Default::default() };
        let topic = ListOffsetsTopic { name: place.0.to_owned(), partitions: vec![partition], ..Default::default() };
        let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
        let sent = self
            .call_leader(place, &request, LIST_OFFSETS_VERSION, |response| response.topics[0].partitions[0].error_code);
        Ok(sent.await?.topics[0].partitions[0].offset)
    }
}

pub fn fetch_request(place: PartitionName, fetch_offset: i64, bytes_max: i32) -> FetchRequest {
    let partition =
        FetchPartition { partition: place.1, fetch_offset, partition_max_bytes: bytes_max, ..Default::default() };
    let topic = FetchTopic { topic: place.0.to_owned(), partitions: vec![partition], ..Default::default() };
    FetchRequest { max_wait_ms: 0, max_bytes: bytes_max, topics: vec![topic], ..Default::default() }
}

fn success(code: i16) -> Result<(), ErrorCode> {
    match ErrorCode::from_code(code).expect("a known error code") {
        ErrorCode::None => Ok(()),
        error => Err(error),
    }
}
