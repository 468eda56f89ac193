//! A simulated cluster with a bucket, and the requests that tests of the bucket need. Configs are written as
//! `key=value`, with spaces between them. Node 1 is the controller, and topics are used at their first partition.
use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut, Range};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use env::BoxFuture;
use env::sim::Disk;
use metadata::Resource;
use private_api::Query;
use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use protocol::elect_leaders_request::ElectLeadersRequest;
use protocol::end_txn_request::EndTxnRequest;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::fetch_response::PartitionData;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::produce_request::ProduceRequest;
use protocol::{ErrorCode, Message, Request};
use record::{BatchBuilder, ProducerEpoch, ProducerId, Sequence, Timestamp};
use sim_cluster::{Wait, fault_errors};
use storage::Log;
use tier::Tier;
use tier::format::{Head, PartitionKey};

pub use crate::network_configs::cluster::TOPIC;
use crate::network_configs::cluster::{Cluster, with_nodes};
pub use crate::network_configs::{assert_seconds, seconds};
use crate::test_client::records::{code, fetched, produce_request};

/// The configs of every node, unless a test overrides them. With this lease, garbage is deleted after 200 s.
const KEYS: &str = "ottla.tier.url=s3://logs ottla.tier.lease.ms=20000 remote.log.manager.task.interval.ms=500 \
    offsets.topic.num.partitions=1 offsets.topic.replication.factor=1 share.coordinator.state.topic.min.isr=1 \
    share.coordinator.state.topic.num.partitions=1 share.coordinator.state.topic.replication.factor=1 \
    transaction.state.log.min.isr=1 transaction.state.log.num.partitions=1 transaction.state.log.replication.factor=1";
/// The size of a record's value. Three of them fill a segment.
pub const VALUE_BYTES: usize = 10_000;
pub const TIERED: &str = "remote.storage.enable=true";
/// The configs of a tiered topic that keeps only its active segment on the disk.
pub const REMOTE: &str = "remote.storage.enable=true local.retention.bytes=1";
pub const GROUP: &str = "readers";

pub struct BucketCluster(Cluster);

/// Starts the nodes with the ids up to `nodes`, and runs `test` once they may write to the bucket.
pub fn with_bucket<F: Future<Output = ()> + Send + 'static>(
    nodes: i32,
    keys: &str,
    test: impl FnOnce(BucketCluster) -> F + Send + 'static,
) {
    run(nodes, keys, Box::new(|cluster| Box::pin(test(cluster))));
}

/// This is not generic, so that the simulation is compiled once.
fn run(nodes: i32, keys: &str, test: Box<dyn FnOnce(BucketCluster) -> BoxFuture<()> + Send>) {
    let keys: Vec<&str> = KEYS.split_whitespace().chain(keys.split_whitespace()).collect();
    with_nodes(nodes, &keys, |cluster| async move {
        let cluster = BucketCluster(cluster);
        cluster.until_owner().await;
        test(cluster).await;
    });
}

impl Deref for BucketCluster {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.0
    }
}

impl DerefMut for BucketCluster {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.0
    }
}

/// What the nodes and the bucket have.
impl BucketCluster {
    pub fn tier(&self, id: i32) -> &Arc<Tier> {
        self.running[&id].broker().replicas.tier().expect("it has a store")
    }

    /// How many GET requests a node has sent to the store since it started.
    pub fn gets(&self, id: i32) -> u64 {
        self.tier(id).bucket.counters().get.requests.load(Ordering::Relaxed)
    }

    pub fn log(&self, id: i32, topic: &str) -> Arc<Log> {
        self.running[&id].broker().replicas.partition(topic, 0).expect("it has a replica").log()
    }

    /// The start of the partition, the local start and the log end of a replica of [`TOPIC`].
    pub fn offsets(&self, id: i32) -> [i64; 3] {
        let ends = self.log(id, TOPIC).ends();
        [ends.tiered_start.0, ends.log_start.0, ends.log_end.0]
    }

    pub fn leader(&self, topic: &str) -> i32 {
        let (image, key) = (self.image(), self.key(topic));
        image.topics.partition((key.topic, 0)).and_then(|it| it.leader).expect("it has a leader").0
    }

    pub fn key(&self, topic: &str) -> PartitionKey {
        PartitionKey { topic: self.image().topics.by_name(topic).expect("it exists").id, index: 0 }
    }

    /// The keys of a partition's objects with records.
    pub fn objects(&self, key: PartitionKey) -> Vec<String> {
        let directory = key.directory();
        self.store.keys().into_iter().filter(|name| name.contains(&directory) && name.ends_with(".seg")).collect()
    }

    /// A missing head counts as an empty one.
    pub fn head(&self, topic: &str) -> Head {
        let key = self.key(topic);
        let name = self.store.keys().into_iter().find(|name| name.ends_with(&key.head()));
        let bytes = name.and_then(|name| self.store.object(&name));
        bytes.map(|bytes| Head::decode(key, &bytes).expect("a valid head")).unwrap_or_default()
    }

    pub fn tiered_end(&self) -> i64 {
        self.head(TOPIC).tiered_end.0
    }

    pub fn now_ms(&self) -> i64 {
        self.client.wall_ms()
    }
}

/// Waits and faults.
impl BucketCluster {
    pub async fn sleep(&self, time: f64) {
        self.world.sleep(seconds(time)).await;
    }

    /// Waits until `observe` returns `expected`, for five minutes at most, and returns how long that took.
    #[track_caller]
    pub fn until_it_is<'a, T: PartialEq + std::fmt::Debug + Send + Sync + 'a>(
        &'a self,
        expected: T,
        observe: impl Fn(&Self) -> T + Send + 'a,
    ) -> impl Future<Output = std::time::Duration> + Send + 'a {
        let wait = Wait::begin(&self.world, seconds(0.1), seconds(300.0));
        async move {
            while let observed = observe(self)
                && observed != expected
            {
                let condition = || {
                    let tiering = self.running.values().filter_map(|node| node.broker().tiering.as_ref());
                    let problems: Vec<_> = tiering.flat_map(|tiering| tiering.problems()).collect();
                    format!("{observed:?} becomes {expected:?}; {problems:?}")
                };
                wait.pause(condition).await;
            }
            wait.elapsed()
        }
    }

    pub async fn until_owner(&self) {
        self.until_it_is(true, |it| it.running.keys().all(|id| it.tier(*id).permit.generation().is_ok())).await;
    }

    /// Kills a node, and gives it an empty disk.
    pub async fn lose_disk(&mut self, id: i32) {
        fault_errors::LOST_LOGS.expect();
        self.kill(id).await;
        self.machines[&id].replace_disk(Disk::new(id as u64));
    }

    /// Gives up the lost disks as an operator would. Returns whether [`TOPIC`] gets a leader within a minute.
    pub async fn elects_uncleanly(&self) -> bool {
        let request = ElectLeadersRequest { election_type: 1, topic_partitions: None, ..Default::default() };
        for _ in 0..12 {
            self.connect(1).await.ask(&request, 2).await;
            self.sleep(5.0).await;
            if self.partition().leader.is_some() {
                return true;
            }
        }
        false
    }

    /// Reassigns [`TOPIC`], and waits for the end of that.
    pub async fn move_to_brokers(&self, replicas: &[i32]) {
        self.reassign(1, replicas).await;
        let isr = |it: &Self| BTreeSet::from_iter(it.partition().isr.iter().map(|id| id.0));
        let expected = BTreeSet::from_iter(replicas.iter().copied());
        self.until_it_is(expected, isr).await;
        self.sleep(1.0).await;
    }
}

/// Requests.
impl BucketCluster {
    /// Repeats a request until its response has no error.
    pub async fn ask<R: Request>(&self, id: i32, request: &R, version: i16) -> R::Response {
        let mut errors = Vec::new();
        for _ in 0..300 {
            let response = self.connect(id).await.ask(request, version).await.expect("a response");
            errors.clear();
            response.each_error_code(version, &mut |error| errors.extend((error != 0).then(|| code(error))));
            if errors.is_empty() {
                return response;
            }
            self.sleep(0.1).await;
        }
        panic!("{:?} keeps failing with {errors:?}", R::KEY);
    }

    pub async fn query<Q: Query>(&self, id: i32, query: &Q) -> Result<Q::Result, Option<ErrorCode>> {
        let request = client::inspect::request(query).expect("a query that can be sent");
        let response = self.connect(id).await.ask(&request, 1).await.expect("a response");
        client::inspect::result::<Q>(id, response).map_err(|error| error.code)
    }

    /// Creates a topic whose segments take three records of [`VALUE_BYTES`].
    pub async fn try_create(&self, name: &str, partitions: i32, replicas: &[i32], configs: &str) -> ErrorCode {
        let assignment = |partition_index| CreatableReplicaAssignment {
            partition_index,
            broker_ids: replicas.to_vec(),
            ..Default::default()
        };
        let config = |text: &str| {
            let (name, value) = text.split_once('=').expect("key=value");
            CreatableTopicConfig { name: name.to_owned(), value: Some(value.to_owned()), ..Default::default() }
        };
        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: (0..partitions).map(assignment).collect(),
            configs: configs.split_whitespace().chain(["internal.segment.bytes=35000"]).map(config).collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
        let response = self.connect(1).await.ask(&request, 7).await.expect("a response");
        self.sleep(2.0).await;
        code(response.topics[0].error_code)
    }

    pub async fn create(&self, name: &str, replicas: &[i32], configs: &str) {
        assert_eq!(self.try_create(name, 1, replicas, configs).await, ErrorCode::None, "{configs}");
    }

    /// Creates [`TOPIC`] with ten records, of which only the last is on the disks.
    pub async fn create_remote(&self, replicas: &[i32]) {
        self.create(TOPIC, replicas, REMOTE).await;
        self.write(TOPIC, 10).await;
        for id in replicas {
            self.until_it_is([0, 9, 10], |it| it.offsets(*id)).await;
        }
    }

    /// Alters the configs of [`TOPIC`] or, if the first is not a topic config, those of all brokers.
    pub async fn configure(&self, configs: &str) {
        let is_of_topic = config_keys::topic_keys().iter().any(|key| configs.starts_with(&format!("{}=", key.name)));
        let (resource_type, name) =
            if is_of_topic { (Resource::TOPIC_TYPE, TOPIC) } else { (Resource::BROKER_TYPE, "") };
        let configs: Vec<&str> = configs.split_whitespace().collect();
        self.alter(&mut self.connect(1).await, resource_type, name, &configs).await;
    }

    /// Sends a batch to the leader, and returns its offset.
    pub async fn produce(&self, topic: &str, batch: BatchBuilder) -> i64 {
        self.produce_with(produce_request(topic, 0, batch)).await
    }

    async fn produce_with(&self, request: ProduceRequest) -> i64 {
        let response = self.ask(self.leader(&request.topic_data[0].name), &request, 9).await;
        response.responses[0].partition_responses[0].base_offset
    }

    /// Adds a record to a batch. Its value begins with the offset that it gets at the end of the topic.
    pub fn with_record(&self, topic: &str, mut batch: BatchBuilder, timestamp_ms: i64) -> BatchBuilder {
        let end = self.log(self.leader(topic), topic).ends().log_end.0;
        batch.append(Timestamp(timestamp_ms), Some(b"key"), Some(format!("{end:<VALUE_BYTES$}").as_bytes()));
        batch
    }

    /// Writes batches of one record.
    pub async fn write(&self, topic: &str, count: usize) {
        for _ in 0..count {
            self.produce(topic, self.with_record(topic, BatchBuilder::default(), self.now_ms())).await;
        }
    }

    /// Fills segments of [`TOPIC`] so slowly that each becomes an object of its own. The topic must have one record more
    /// than its closed segments.
    pub async fn write_objects(&self, count: usize) {
        for _ in 0..count {
            self.write(TOPIC, 3).await;
            self.until_it_is(self.offsets(self.leader(TOPIC))[2] - 1, Self::tiered_end).await;
        }
    }

    pub async fn coordinator(&self, key: &str, key_type: i8) -> i32 {
        self.ask(1, &FindCoordinatorRequest { key: key.to_owned(), key_type, ..Default::default() }, 3).await.node_id
    }

    /// Writes one record to [`TOPIC`] in a new transaction, and returns the request that aborts it.
    pub async fn begin_transaction(&self, name: &str, timestamp_ms: i64) -> EndTxnRequest {
        let (coordinator, transactional_id) = (self.coordinator(name, 1).await, Some(name.to_owned()));
        let init = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 900_000, ..Default::default() };
        let producer = self.ask(coordinator, &init, 2).await;
        let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);
        let topic = AddPartitionsToTxnTopic { name: TOPIC.to_owned(), partitions: vec![0], ..Default::default() };
        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: name.to_owned(),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        self.ask(coordinator, &add, 3).await;
        let (id, epoch) = (ProducerId(producer_id), ProducerEpoch(producer_epoch));
        let batch = BatchBuilder::default().with_producer(id, epoch, Sequence(0), true);
        let request = produce_request(TOPIC, 0, self.with_record(TOPIC, batch, timestamp_ms));
        self.produce_with(ProduceRequest { transactional_id: init.transactional_id, ..request }).await;
        EndTxnRequest { transactional_id: name.to_owned(), producer_id, producer_epoch, ..Default::default() }
    }

    /// Ends a transaction, and lets its marker arrive.
    pub async fn end_transaction(&self, request: &EndTxnRequest) {
        self.ask(self.coordinator(&request.transactional_id, 1).await, request, 3).await;
        self.sleep(1.0).await;
    }

    /// Commits an offset of [`TOPIC`] for [`GROUP`].
    pub async fn commit(&self, committed_offset: i64) {
        let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
        let topics = vec![OffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: GROUP.to_owned(), topics, ..Default::default() };
        self.ask(self.coordinator(GROUP, 0).await, &request, 7).await;
    }

    pub async fn delete_records(&self, offset: i64) {
        let partitions = vec![DeleteRecordsPartition { offset, ..Default::default() }];
        let topics = vec![DeleteRecordsTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = DeleteRecordsRequest { topics, timeout_ms: 10_000, ..Default::default() };
        self.ask(self.leader(TOPIC), &request, 2).await;
    }

    /// Sends ListOffsets for [`TOPIC`], without a timeout of its own.
    pub async fn list_offset(&self, timestamp: i64) -> Result<i64, ErrorCode> {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        let response = self.connect(self.leader(TOPIC)).await.ask(&request, 11).await.expect("a response");
        let found = &response.topics[0].partitions[0];
        if found.error_code == 0 { Ok(found.offset) } else { Err(code(found.error_code)) }
    }

    /// Returns the response for the first partition of the request.
    pub async fn fetch(&self, id: i32, request: &FetchRequest) -> PartitionData {
        let mut response = self.connect(id).await.ask(request, 12).await.expect("a response");
        response.responses.remove(0).partitions.remove(0)
    }

    /// Consumes [`TOPIC`] on a node, which must return exactly the records that [`Self::write`] gave these offsets.
    pub async fn assert_reads(&self, id: i32, offsets: Range<i64>) {
        let (began, mut next) = (self.world.now(), offsets.start);
        while next < offsets.end {
            assert!(self.world.now().since(began) < seconds(60.0), "the consumer is stuck at offset {next}");
            let data = self.fetch(id, &fetch_request(&[(TOPIC, next)])).await;
            for (offset, value) in fetched(&data).unwrap_or_else(|error| panic!("{error:?} at offset {next}")) {
                assert_eq!((offset, value.trim_end()), (next, &*next.to_string()));
                next += 1;
            }
        }
        assert_eq!(next, offsets.end);
    }
}

/// A consumer's Fetch of topics from these offsets.
pub fn fetch_request(positions: &[(&str, i64)]) -> FetchRequest {
    let topic = |&(name, fetch_offset): &(&str, i64)| {
        let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() }];
        FetchTopic { topic: name.to_owned(), partitions, ..Default::default() }
    };
    let topics = positions.iter().map(topic).collect();
    FetchRequest { max_wait_ms: 5000, min_bytes: 1, max_bytes: 1 << 20, topics, ..Default::default() }
}

pub fn offsets_in(data: &PartitionData) -> Result<Vec<i64>, ErrorCode> {
    Ok(fetched(data)?.into_iter().map(|(offset, _)| offset).collect())
}

/// The first offsets of the aborted transactions in a response.
pub fn aborted_in(data: &PartitionData) -> Vec<i64> {
    data.aborted_transactions.iter().flatten().map(|aborted| aborted.first_offset).collect()
}
