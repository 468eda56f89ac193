//! A transactional producer that sends the requests of the Java client, to a topic whose leaders take turns and to a
//! coordinator on broker 1. With transaction version 1 it adds its partitions itself, as librdkafka does.
use std::time::Duration;

use env::sim::World;
use protocol::ErrorCode;
use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::end_txn_request::EndTxnRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::produce_request::ProduceRequest;
use record::{BatchBuilder, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::cluster::{Cluster, TOPIC};
use crate::test_client::TestConnection;
use crate::test_client::records::{code, produce_request};

pub const PARTITIONS: i32 = 12;
/// The backoff of Java and librdkafka after CONCURRENT_TRANSACTIONS.
const BACKOFF: Duration = Duration::from_millis(20);

pub struct TransactionalProducer {
    world: World,
    coordinator: TestConnection,
    leaders: [TestConnection; 3],
    transactional_id: String,
    version: i16,
    id: i64,
    epoch: i16,
    sequences: [i32; PARTITIONS as usize],
    next_partition: i32,
}

pub fn leader_of(partition: i32) -> i32 {
    partition % 3 + 1
}

impl TransactionalProducer {
    pub async fn new(cluster: &Cluster, transactional_id: &str, version: i16) -> TransactionalProducer {
        let mut coordinator = cluster.connect(1).await;
        let request = InitProducerIdRequest {
            transactional_id: Some(transactional_id.to_owned()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let response = coordinator.ask(&request, 4).await.expect("a response");
        assert_eq!(code(response.error_code), ErrorCode::None);

        TransactionalProducer {
            world: cluster.world.clone(),
            coordinator,
            leaders: [cluster.connect(1).await, cluster.connect(2).await, cluster.connect(3).await],
            transactional_id: transactional_id.to_owned(),
            version,
            id: response.producer_id,
            epoch: response.producer_epoch,
            sequences: Default::default(),
            next_partition: 0,
        }
    }

    /// Writes one record to each of the next ten partitions, and commits.
    pub async fn commit_ten_records(&mut self) {
        let partitions: Vec<i32> = (0..10).map(|place| (self.next_partition + place) % PARTITIONS).collect();
        self.next_partition += 10;
        if self.version < 2 {
            self.add(&partitions).await;
        }

        let requests = [1, 2, 3].map(|leader| self.produce_request(leader, &partitions));
        let version = if self.version < 2 { 9 } else { 12 };
        let [first, second, third] = &mut self.leaders;
        let responses = tokio::join!(
            first.ask(&requests[0], version),
            second.ask(&requests[1], version),
            third.ask(&requests[2], version)
        );
        for response in <[_; 3]>::from(responses) {
            for partition in &response.expect("a response").responses[0].partition_responses {
                assert_eq!(code(partition.error_code), ErrorCode::None);
                self.sequences[partition.index as usize] += 1;
            }
        }

        self.commit().await;
    }

    async fn add(&mut self, partitions: &[i32]) {
        let topic =
            AddPartitionsToTxnTopic { name: TOPIC.to_owned(), partitions: partitions.to_vec(), ..Default::default() };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.transactional_id.clone(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        loop {
            let response = self.coordinator.ask(&request, 3).await.expect("a response");
            match code(response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code) {
                ErrorCode::ConcurrentTransactions => self.world.sleep(BACKOFF).await,
                error => return assert_eq!(error, ErrorCode::None),
            }
        }
    }

    fn produce_request(&self, leader: i32, partitions: &[i32]) -> ProduceRequest {
        let of_partition = |&index: &i32| {
            let sequence = Sequence(self.sequences[index as usize]);
            let mut batch =
                BatchBuilder::default().with_producer(ProducerId(self.id), ProducerEpoch(self.epoch), sequence, true);
            batch.append(Timestamp(1), Some(b"key"), Some(b"value"));
            produce_request(TOPIC, index, batch)
        };
        let mut requests = partitions.iter().filter(|index| leader_of(**index) == leader).map(of_partition);

        let mut request = requests.next().expect("each broker leads one of the partitions");
        for mut other in requests {
            request.topic_data[0].partition_data.append(&mut other.topic_data[0].partition_data);
        }
        ProduceRequest { transactional_id: Some(self.transactional_id.clone()), ..request }
    }

    async fn commit(&mut self) {
        let request = EndTxnRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed: true,
            ..Default::default()
        };
        let response = self.coordinator.ask(&request, if self.version < 2 { 3 } else { 5 }).await.expect("a response");
        assert_eq!(code(response.error_code), ErrorCode::None);

        if self.version >= 2 {
            self.epoch = response.producer_epoch;
            self.sequences = Default::default();
        }
    }
}
