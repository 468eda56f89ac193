//! The test's own requests, which move leaders and replicas, watch the ISRs, and compare the replicas.
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use env::Env;
use env::sim::SeededRng;
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::elect_leaders_request::ElectLeadersRequest;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::metadata_request::MetadataRequest;
use protocol::metadata_response::MetadataResponseTopic;
use protocol::{ErrorCode, Records, Request};
use record::Batches;
use sim::clients::connection_pool::ConnectionPool;
use sim::clients::consumer::{EARLIEST, FETCH_VERSION, list_offset};
use sim::clients::leader_cache::METADATA_VERSION;
use sim::clients::log_dirs;
use sim::invariant_checks::partition_snapshots::TopicIdPartition;

use super::nodes::{NODES, rack_of};
use super::workload::RECREATED_TOPICS;
use super::{directory_moves, in_time, require, retry};
use crate::harness::TIMEOUT;

/// The timestamp for which ListOffsets returns the first offset on the leader's disk (KIP-405).
const EARLIEST_LOCAL: i64 = -4;

pub struct ClusterClient {
    env: Env,
    addresses: Arc<[SocketAddr]>,
    pub pool: ConnectionPool,
    /// The number of moves between log directories that the brokers have accepted.
    moves: usize,
}

impl ClusterClient {
    pub fn new(env: Env, addresses: Arc<[SocketAddr]>) -> Self {
        Self { pool: ConnectionPool::new(env.clone(), addresses.clone()), env, addresses, moves: 0 }
    }

    /// Succeeds if every node responds, and knows every ISR to be full.
    pub async fn require_full_isrs(&mut self) -> Result<(), String> {
        for node in 0..NODES {
            for topic in self.lasting_topics(node).await? {
                let is_full = topic.partitions.iter().all(|partition| partition.isr_nodes.len() == NODES);
                require(is_full, format!("an ISR of {:?} is short", topic.name))?;
            }
        }
        Ok(())
    }

    pub async fn until_fenced(&mut self, node: usize) {
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let id = node as i32 + 1;
        retry(async || {
            let brokers = self.call((node + 1) % NODES, &request, METADATA_VERSION).await?.brokers;
            require(brokers.iter().all(|broker| broker.node_id != id), format!("node {id} is not fenced"))
        })
        .await;
    }

    /// Gives the partitions of all lasting topics, those of the coordinators too, a preferred leader at random.
    pub async fn move_leaders(&mut self, node: usize, chance: &mut SeededRng) {
        let mut request = AlterPartitionReassignmentsRequest::default();
        for topic in retry(async || self.lasting_topics(node).await).await {
            let partitions = topic.partitions.into_iter().map(|mut partition| {
                partition.replica_nodes.rotate_left(chance.index(NODES));
                let replicas = Some(partition.replica_nodes);
                ReassignablePartition { partition_index: partition.partition_index, replicas, ..Default::default() }
            });
            let name = topic.name.expect("a topic has a name");
            request.topics.push(ReassignableTopic { name, partitions: partitions.collect(), ..Default::default() });
        }

        let election = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
        retry(async || {
            require(self.call(node, &request, 0).await?.error_code == 0, "the replicas are not reordered")?;
            require(self.call(node, &election, 2).await?.error_code == 0, "no leaders are elected")
        })
        .await;
    }

    /// Does not wait for the moves, so that the next fault may interrupt them.
    pub async fn move_between_directories(&mut self, chance: &mut SeededRng) {
        for address in self.addresses.iter() {
            self.moves +=
                in_time("no replicas are moved", directory_moves::start_some(&self.env, *address, chance)).await;
        }
    }

    pub async fn until_moves_have_ended(&self) {
        assert!(self.moves > 0, "no broker has accepted a move between its log directories");
        for address in self.addresses.iter() {
            retry(async || log_dirs::at_rest(&self.env, *address).await.map_err(|it| format!("{address} {it}"))).await;
        }
    }

    /// Reads a log from its leader, once its first records are only in the bucket. Followers serve no remote records.
    pub async fn read_tiered(&mut self, name: &str, place: TopicIdPartition) -> Vec<u8> {
        retry(async || {
            let local_start = self.list_offset(name, place, EARLIEST_LOCAL).await?;
            require(local_start > 0, format!("{name}-{} keeps all its records on the disk", place.1))?;
            let leader = self.pool.leader(place).await;
            self.read_replica(leader, place, 0).await
        })
        .await
    }

    /// A follower learns of the last commit a moment after its leader, so the replicas may differ at first.
    pub async fn until_replicas_are_equal(&mut self, name: &str, place: TopicIdPartition) {
        retry(async || {
            let start = self.list_offset(name, place, EARLIEST).await?;
            let first = self.read_replica(0, place, start).await?;
            for node in 1..NODES {
                let other = self.read_replica(node, place, start).await?;
                require(other == first, format!("the replicas of {name}-{} differ", place.1))?;
            }
            Ok(())
        })
        .await;
    }

    async fn list_offset(&mut self, name: &str, place: TopicIdPartition, timestamp: i64) -> Result<i64, String> {
        let leader = self.pool.leader(place).await;
        match async { list_offset(self.pool.to(leader).await?, name, place.1, timestamp).await }.await {
            Ok((ErrorCode::None, offset)) => Ok(offset),
            failure => {
                self.pool.lost(leader);
                Err(format!("ListOffsets of {name}-{} ends with {failure:?}", place.1))
            }
        }
    }

    /// Returns the bytes of a replica from `start` to its high watermark.
    async fn read_replica(&mut self, node: usize, place: TopicIdPartition, start: i64) -> Result<Vec<u8>, String> {
        let partition = place.1 as i32;
        let mut fetch_offset = start;
        let mut bytes = Vec::new();
        let mut progress_at = Instant::now();
        loop {
            let asked = FetchPartition { partition, fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
            let topics = vec![FetchTopic { topic_id: place.0, partitions: vec![asked], ..Default::default() }];
            let request = FetchRequest { topics, rack_id: rack_of(node), max_wait_ms: 0, ..Default::default() };
            let found = self.call(node, &request, FETCH_VERSION).await?.responses.remove(0).partitions.remove(0);

            let problem =
                format!("node {} does not serve {place:?} at {fetch_offset}: error {}", node + 1, found.error_code);
            require(found.error_code == 0 && found.preferred_read_replica < 0, &problem)?;
            if fetch_offset >= found.high_watermark {
                return Ok(bytes);
            }

            // A response is empty while a download from the bucket is under way.
            let Some(Records::InMemory(batches)) = &found.records else { return Err(problem) };
            require(progress_at.elapsed() < TIMEOUT, problem)?;
            for batch in Batches::new(batches).map_while(Result::ok) {
                bytes.extend_from_slice(batch.bytes());
                fetch_offset = batch.next_offset().0;
                progress_at = Instant::now();
            }
        }
    }

    pub async fn topics(&mut self, node: usize) -> Result<Vec<MetadataResponseTopic>, String> {
        let request = MetadataRequest { topics: None, ..Default::default() };
        Ok(self.call(node, &request, METADATA_VERSION).await?.topics)
    }

    pub async fn topic(&mut self, is_wanted: impl Fn(&MetadataResponseTopic) -> bool) -> MetadataResponseTopic {
        retry(async || self.topics(0).await?.into_iter().find(&is_wanted).ok_or("a topic is missing".to_owned())).await
    }

    async fn lasting_topics(&mut self, node: usize) -> Result<Vec<MetadataResponseTopic>, String> {
        let mut topics = self.topics(node).await?;
        topics.retain(|topic| topic.name.as_deref().is_some_and(|name| !RECREATED_TOPICS.contains(&name)));
        Ok(topics)
    }

    /// Sends one request. After a failure the next call opens a new connection.
    pub async fn call<R: Request>(&mut self, node: usize, request: &R, version: i16) -> Result<R::Response, String> {
        let response = async { self.pool.to(node).await?.call(request, version).await }.await;
        response.inspect_err(|_| self.pool.lost(node)).map_err(|error| format!("node {}: {error}", node + 1))
    }
}
