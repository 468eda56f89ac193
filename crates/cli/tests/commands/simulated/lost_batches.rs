//! Writes transactions to partition 0 of a topic, loses batches in the journals of three brokers, and restores their files.
use std::collections::BTreeSet;
use std::io::IoSlice;
use std::time::Duration;

use env::{Disk, OpenOptions};
use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::end_txn_request::EndTxnRequest;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use record::{BatchBuilder, Batches, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::cluster::Cluster;

/// The position of a batch's magic byte, and the size of its header.
const MAGIC_POSITION: usize = 16;
const HEADER_BYTES: usize = 61;

pub struct Producer<'a> {
    cluster: &'a Cluster,
    topic: String,
    transactional_id: String,
    coordinator: i32,
    leader: i32,
    id: i64,
    epoch: i16,
    sequence: i32,
}

/// A backup of one broker's segment file.
pub struct SegmentFile {
    pub broker: i32,
    pub path: String,
    content: Vec<u8>,
}

impl<'a> Producer<'a> {
    pub async fn new(cluster: &'a Cluster, topic: &str, transactional_id: &str) -> Self {
        let transactional_id = transactional_id.to_owned();
        let find = FindCoordinatorRequest { key: transactional_id.clone(), key_type: 1, ..Default::default() };
        let coordinator = cluster.call(1, &find).await.node_id;
        let init = InitProducerIdRequest {
            transactional_id: Some(transactional_id.clone()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let producer = cluster.call(coordinator, &init).await;
        Self {
            cluster,
            topic: topic.to_owned(),
            transactional_id,
            coordinator,
            leader: cluster.leader(topic).await,
            id: producer.producer_id,
            epoch: producer.producer_epoch,
            sequence: 0,
        }
    }

    pub async fn write(&mut self) {
        let topic = AddPartitionsToTxnTopic { name: self.topic.clone(), partitions: vec![0], ..Default::default() };
        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.transactional_id.clone(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        self.cluster.call(self.coordinator, &add).await;

        let (id, epoch) = (ProducerId(self.id), ProducerEpoch(self.epoch));
        let batch = BatchBuilder::default().with_producer(id, epoch, Sequence(self.sequence), true);
        self.produce(batch, Some(self.transactional_id.clone())).await;
        self.sequence += 1;
    }

    /// Writes a record that belongs to no transaction.
    pub async fn write_plain(&self) {
        self.produce(BatchBuilder::default(), None).await;
    }

    /// Returns once the marker is written.
    pub async fn end(&self, committed: bool) {
        let end = EndTxnRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
            ..Default::default()
        };
        self.cluster.call(self.coordinator, &end).await;
        self.cluster.world.sleep(Duration::from_millis(100)).await;

        // A repeated EndTxn succeeds only after the markers.
        self.cluster.call(self.coordinator, &end).await;
    }

    async fn produce(&self, mut batch: BatchBuilder, transactional_id: Option<String>) {
        batch.append(Timestamp(self.cluster.env.clock.wall_ms()), None, Some(self.topic.as_bytes()));
        let data = PartitionProduceData { records: Some(batch.build().into()), ..Default::default() };
        let data = TopicProduceData { name: self.topic.clone(), partition_data: vec![data], ..Default::default() };
        let produce = ProduceRequest {
            transactional_id,
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![data],
            ..Default::default()
        };
        self.cluster.call(self.leader, &produce).await;
    }
}

impl SegmentFile {
    /// The header of the batch at `offset`, which no other batch of the cluster has.
    pub fn header_at(&self, offset: i64) -> Option<Vec<u8>> {
        Some(self.batch_at(offset)?[..HEADER_BYTES].to_vec())
    }

    pub fn batch_at(&self, offset: i64) -> Option<&[u8]> {
        let mut position = 0;
        for batch in Batches::new(&self.content).map_while(Result::ok) {
            if batch.base_offset() == Offset(offset) {
                return Some(&self.content[position..][..batch.size_bytes()]);
            }
            position += batch.size_bytes();
        }
        None
    }

    pub fn is_replaced(&self, cluster: &Cluster) -> bool {
        cluster.hosts[&self.broker].disk().visible(&self.path).is_none()
    }

    pub fn restore(&self, cluster: &Cluster) {
        let file = cluster.hosts[&self.broker].disk().open(self.path.as_ref(), OpenOptions::WRITE).unwrap();
        file.write_all_at(&[IoSlice::new(&self.content)], 0).unwrap();
    }
}

impl Cluster {
    pub(super) async fn leader(&self, topic: &str) -> i32 {
        self.json(&format!("partition list {topic}")).await[0]["leader"].as_i64().unwrap() as i32
    }

    pub(super) fn partition_files(&self, broker: i32, topic: &str) -> Vec<String> {
        let paths = self.hosts[&broker].disk().files().into_iter().map(|(path, _)| path);
        paths.filter(|path| path.contains(&format!("/{topic}-0"))).collect()
    }

    /// Whether any broker has this batch intact: in a replica, in a stray or in `set-aside/`.
    pub(super) fn stores(&self, topic: &str, batch: &[u8]) -> bool {
        (1..=3).any(|broker| {
            let content = |path| self.hosts[&broker].disk().visible(path).unwrap();
            let mut files = self.partition_files(broker, topic).into_iter().map(content);
            files.any(|file| file.windows(batch.len()).any(|bytes| bytes == batch))
        })
    }

    /// Backs up the broker's segment files, in the order of their offsets.
    pub(super) fn back_up(&self, broker: i32, topic: &str) -> Vec<SegmentFile> {
        let paths = BTreeSet::from_iter(self.partition_files(broker, topic));
        let backup =
            |path: String| SegmentFile { broker, content: self.hosts[&broker].disk().visible(&path).unwrap(), path };
        paths.into_iter().filter(|path| path.ends_with(".log")).map(backup).collect()
    }

    /// Inverts the last byte of the batches with these headers in each file of a broker. Returns how many it has found.
    pub(super) fn damage_batches(&self, broker: i32, headers: &[Vec<u8>]) -> usize {
        let disk = self.hosts[&broker].disk();
        let mut found = 0;
        for (path, _) in disk.files().into_iter().filter(|(path, _)| !path.contains("metadata")) {
            let content = disk.visible(&path).unwrap();
            let is_wanted = |bytes: &[u8]| bytes[MAGIC_POSITION] == 2 && headers.iter().any(|header| header == bytes);
            for (position, _) in content.windows(HEADER_BYTES).enumerate().filter(|(_, bytes)| is_wanted(bytes)) {
                let Some(Ok(batch)) = Batches::new(&content[position..]).next() else { continue };
                let last = position + batch.size_bytes() - 1;
                let file = disk.open(path.as_ref(), OpenOptions::WRITE).unwrap();
                file.write_all_at(&[IoSlice::new(&[!content[last]])], last as u64).unwrap();
                found += 1;
            }
        }
        found
    }

    /// Kills the brokers, damages the batches whose headers `headers_on` returns for each, and starts them.
    pub(super) async fn lose_batches(&self, headers_on: impl Fn(i32) -> Vec<Vec<u8>>) {
        sim_cluster::fault_errors::CORRUPTION.expect();
        sim_cluster::fault_errors::OUTAGE.expect();
        for broker in 1..=3 {
            self.kill(broker).await;
        }

        for broker in 1..=3 {
            let headers = headers_on(broker);
            let found = self.damage_batches(broker, &headers);
            assert_eq!(found, 2 * headers.len(), "the journal and a segment have each batch");
        }

        self.start(1..=3).await;
        self.sleep(30).await;
    }

    pub(super) async fn until_in_sync(&self, topic: &str) {
        let isr = async || self.json(&format!("partition list {topic}")).await[0]["isr"].clone();
        self.until(&format!("{topic} is in sync"), async || isr().await.as_array().unwrap().len() == 3).await;
    }

    /// Makes this broker the leader of a topic with the replicas 1 to 3.
    pub(super) async fn elect(&self, topic: &str, broker: i32) {
        let replicas = format!("{broker},{},{}", broker % 3 + 1, (broker + 1) % 3 + 1);
        self.expect(&format!("partition move {topic} --to {replicas} --yes"), 0, "").await;
        self.run(&format!("partition elect {topic}")).await;
        assert_eq!(self.leader(topic).await, broker);
    }
}
