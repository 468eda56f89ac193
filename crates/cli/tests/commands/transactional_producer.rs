//! A transactional producer for tests, whose transaction stays open until the test commits it. It builds its Kafka
//! requests itself, since `ottla produce` has no transactions.
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use client::{Address, Client, ConnectionOptions, Purpose, Topics};
use env::real::Runtime;
use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::end_txn_request::EndTxnRequest;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use protocol::list_transactions_request::ListTransactionsRequest;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::{ErrorCode, Request};
use record::{BatchBuilder, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::harness::bootstrap;

const TIMEOUT: Duration = Duration::from_secs(120);

pub struct Producer {
    runtime: Runtime,
    client: Client,
    transactional_id: String,
    pub id: i64,
    pub epoch: i16,
}

/// The broker that a request is sent to.
#[derive(Clone, Copy)]
enum Destination<'a> {
    AnyBroker,
    Coordinator,
    LeaderOf(&'a str, i32),
}

impl Producer {
    pub fn new(transactional_id: &str) -> Producer {
        let addresses = Address::parse_list(bootstrap()).unwrap();
        let runtime = Runtime::new(1).unwrap();
        let client = Client::new(runtime.env(), addresses, ConnectionOptions::default());
        let transactional_id = transactional_id.to_owned();
        let mut producer = Producer { runtime, client, transactional_id, id: -1, epoch: -1 };
        let request = InitProducerIdRequest {
            transactional_id: Some(producer.transactional_id.clone()),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        let response = producer.call(Destination::Coordinator, &request, 0..=4, |response| response.error_code);
        (producer.id, producer.epoch) = (response.producer_id, response.producer_epoch);
        producer
    }

    /// Begins a transaction with AddPartitionsToTxn, as clients did before KIP-890.
    pub fn begin(&self, topic: &str, partitions: &[i32]) {
        let topic =
            AddPartitionsToTxnTopic { name: topic.to_owned(), partitions: partitions.to_vec(), ..Default::default() };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.transactional_id.clone(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        self.call(Destination::Coordinator, &request, 0..=3, |response| {
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
    }

    /// Writes the first record to a partition, with a timestamp `age_ms` in the past.
    pub fn write(&self, topic: &str, partition: i32, age_ms: i64) {
        let mut batch =
            BatchBuilder::default().with_producer(ProducerId(self.id), ProducerEpoch(self.epoch), Sequence(0), true);
        batch.append(Timestamp(self.runtime.env().clock.wall_ms() - age_ms), None, Some(b"in a transaction"));
        let data = PartitionProduceData { index: partition, records: Some(batch.build().into()), ..Default::default() };
        let data = TopicProduceData { name: topic.to_owned(), partition_data: vec![data], ..Default::default() };
        let request = ProduceRequest {
            transactional_id: Some(self.transactional_id.clone()),
            acks: -1,
            timeout_ms: TIMEOUT.as_millis() as i32,
            topic_data: vec![data],
            ..Default::default()
        };
        self.call(Destination::LeaderOf(topic, partition), &request, 3..=11, |response| {
            response.responses[0].partition_responses[0].error_code
        });
    }

    pub fn commit(&self) {
        self.end(true);
    }

    pub fn end(&self, committed: bool) {
        let request = EndTxnRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
            ..Default::default()
        };
        self.call(Destination::Coordinator, &request, 0..=4, |response| response.error_code);
        // The first EndTxn response may arrive before the markers are written, but the response to a repeated EndTxn
        // arrives after.
        self.call(Destination::Coordinator, &request, 0..=4, |response| response.error_code);
    }

    /// Returns the partition's last stable offset, up to which read_committed consumers can read.
    pub fn last_stable_offset(&self, topic: &str, partition: i32) -> i64 {
        let asked = ListOffsetsPartition { partition_index: partition, timestamp: -1, ..Default::default() };
        let asked = ListOffsetsTopic { name: topic.to_owned(), partitions: vec![asked], ..Default::default() };
        let request =
            ListOffsetsRequest { replica_id: -1, isolation_level: 1, topics: vec![asked], ..Default::default() };
        let response = self.call(Destination::LeaderOf(topic, partition), &request, 2..=9, |response| {
            response.topics[0].partitions[0].error_code
        });
        response.topics[0].partitions[0].offset
    }

    /// Waits until no coordinator knows the transaction, since brokers learn with a delay that `__transaction_state`
    /// was deleted.
    pub fn wait_until_forgotten(&self) {
        let request = ListTransactionsRequest { producer_id_filters: vec![self.id], ..Default::default() };
        let deadline = Instant::now() + TIMEOUT;
        while !self
            .call(Destination::AnyBroker, &request, 0..=0, |response| response.error_code)
            .transaction_states
            .is_empty()
        {
            assert!(Instant::now() < deadline, "a coordinator still knows {}", self.transactional_id);
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Retries a request until it succeeds. Panics at a non-retriable error.
    fn call<R: Request>(
        &self,
        to: Destination<'_>,
        request: &R,
        versions: RangeInclusive<i16>,
        error_of: fn(&R::Response) -> i16,
    ) -> R::Response {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let answer = self.runtime.block_on(self.attempt(to, request, versions.clone()));
            let code = match answer {
                Ok(response) if error_of(&response) == 0 => return response,
                Ok(response) => error_of(&response),
                Err(code) => code,
            };
            let error = ErrorCode::from_code(code).unwrap();
            assert!(error.is_retriable() && Instant::now() < deadline, "{:?}: {error}", R::KEY);
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    async fn attempt<R: Request>(
        &self,
        to: Destination<'_>,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, i16> {
        let connection = match to {
            Destination::AnyBroker => self.client.any().await.unwrap(),
            Destination::Coordinator => {
                let key = self.transactional_id.clone();
                let find = FindCoordinatorRequest { key, key_type: 1, ..Default::default() };
                let found = self.client.any().await.unwrap().call_within(&find, 1..=3, TIMEOUT).await.unwrap();
                if found.error_code != 0 {
                    return Err(found.error_code);
                }
                self.client.broker(found.node_id, Purpose::Coordinator).await.unwrap()
            }
            Destination::LeaderOf(topic, partition) => {
                let names = [topic.to_owned()];
                let cluster = self.client.metadata(Topics::Named { names: &names, create: false }).await.unwrap();
                let leader = cluster.topic(topic).unwrap().partitions[partition as usize].leader;
                self.client.broker(leader, Purpose::General).await.unwrap()
            }
        };
        Ok(connection.call_within(request, versions, TIMEOUT).await.unwrap())
    }
}
