//! A client's connections to all brokers, for one request at a time, with Metadata lookups of partition leaders.
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use env::Env;
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::metadata_response::MetadataResponsePartition;

use crate::clients::connection::{BrokerConnection, ConnectionError};
use crate::clients::leader_cache::METADATA_VERSION;
use crate::cluster::id_of;
use crate::invariant_checks::partition_snapshots::TopicIdPartition;

const PAUSE: Duration = Duration::from_millis(10);
/// In a healthy cluster each partition gets a leader within this time.
const LEADER_MAX: Duration = Duration::from_secs(60);

pub struct ConnectionPool {
    env: Env,
    addresses: Arc<[SocketAddr]>,
    wires: Vec<Option<BrokerConnection>>,
    /// The broker that gets the next Metadata request, in round-robin order.
    next: usize,
}

impl ConnectionPool {
    pub fn new(env: Env, addresses: Arc<[SocketAddr]>) -> Self {
        let wires = addresses.iter().map(|_| None).collect();
        Self { env, addresses, wires, next: 0 }
    }

    pub async fn to(&mut self, broker: usize) -> Result<&mut BrokerConnection, ConnectionError> {
        let wire = match self.wires[broker].take() {
            Some(wire) => wire,
            None => BrokerConnection::connect(&self.env, self.addresses[broker]).await?,
        };
        Ok(self.wires[broker].insert(wire))
    }

    /// Closes the connection to this broker after an error.
    pub fn lost(&mut self, broker: usize) {
        self.wires[broker] = None;
    }

    /// Returns the number of brokers in the Metadata response of the next broker.
    async fn brokers(&mut self) -> Result<usize, ConnectionError> {
        let broker = self.next;
        self.next = (broker + 1) % self.addresses.len();
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let response = self.to(broker).await?.call(&request, METADATA_VERSION).await;
        response.map(|response| response.brokers.len()).inspect_err(|_| self.lost(broker))
    }

    /// Waits until all brokers know each other.
    pub async fn formed(&mut self) {
        let mut in_a_row = 0;
        while in_a_row < self.addresses.len() {
            match self.brokers().await {
                Ok(brokers) if brokers == self.addresses.len() => in_a_row += 1,
                _ => {
                    in_a_row = 0;
                    self.env.clock.sleep_until(self.env.clock.now() + PAUSE).await;
                }
            }
        }
    }

    /// Fetches a partition's metadata from the next broker. Only a connection failure is an error.
    pub async fn partition(
        &mut self,
        place: TopicIdPartition,
    ) -> Result<Option<MetadataResponsePartition>, ConnectionError> {
        let broker = self.next;
        self.next = (broker + 1) % self.addresses.len();
        let (topic, partition) = place;
        let asked = MetadataRequestTopic { topic_id: topic, name: None, ..Default::default() };
        let request = MetadataRequest { topics: Some(vec![asked]), ..Default::default() };
        let response = self.to(broker).await?.call(&request, METADATA_VERSION).await;
        let response = response.inspect_err(|_| self.lost(broker))?;
        let mut partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
        Ok(partitions.find(|found| found.partition_index as usize == partition))
    }

    /// Waits until the partition has a leader, and returns that broker's index.
    pub async fn leader(&mut self, place: TopicIdPartition) -> usize {
        let began = self.env.clock.now();
        loop {
            let partition = self.partition(place).await.ok().flatten();
            let leader = partition.map(|partition| partition.leader_id);
            if let Some(leader) = (0..self.addresses.len()).find(|broker| Some(id_of(*broker).0) == leader) {
                return leader;
            }
            let waited = self.env.clock.now() - began;
            assert!(waited < LEADER_MAX, "partition {} of {} has no leader for {waited:?}", place.1, place.0);
            self.env.clock.sleep_until(self.env.clock.now() + PAUSE).await;
        }
    }
}
