//! Writes every kind of data that can expire to each of the three nodes, and checks what is left of it. All limits but
//! the transaction timeout are an hour or more, so nothing should expire in the few minutes of a test.
use std::collections::BTreeSet;
use std::time::Duration;

use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use protocol::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use protocol::describe_transactions_request::DescribeTransactionsRequest;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::OffsetFetchRequest;
use protocol::{ErrorCode, Records};
use record::{
    BatchBuilder, Batches, Compression, Decompressor, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp,
};

use super::cluster::{Cluster, NODES};
use crate::test_client::records::produce_request;

const TABLE: &str = "table";
const ALL_TOPICS: &[&str] = &["events-1", "events-2", TABLE, "__consumer_offsets", "__transaction_state"];
/// A wait that is long enough for every periodic expiry check, and for a compaction, to run.
const CHECKS: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Kind {
    Offsets,
    OpenTransactions,
    Producers,
    Records,
    Tombstones,
    TransactionalIds,
}

impl Cluster {
    /// Starts all nodes and creates the topics, with one retention topic per round, as segments expire in order.
    pub async fn begin(&mut self) {
        self.start(NODES).await.unwrap();
        let stamped = ("message.timestamp.type", "LogAppendTime");
        let compacted =
            [stamped, ("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
        let topics = vec![topic("events-1", &[stamped]), topic("events-2", &[stamped]), topic(TABLE, &compacted)];
        self.ask(&CreateTopicsRequest { topics, timeout_ms: 10_000, ..Default::default() }, 7).await;
        for key_type in [0, 1] {
            self.ask(&FindCoordinatorRequest { key: "any".to_owned(), key_type, ..Default::default() }, 3).await;
        }
        self.until_all_lead().await;
    }

    pub async fn until_all_lead(&self) {
        self.until_balanced(ALL_TOPICS).await;
    }

    /// Writes round 1 or 2 of the test data. Ids that differ in their last digit map to different coordinators.
    pub async fn write(&self, round: i32) {
        let events = format!("events-{round}");
        for index in 0..3 {
            let producer = self.ask(&InitProducerIdRequest { transactional_id: None, ..Default::default() }, 2).await;
            let (id, epoch) = (ProducerId(producer.producer_id), ProducerEpoch(producer.producer_epoch));
            let batch = BatchBuilder::new(Compression::None).with_producer(id, epoch, Sequence(0), false);
            self.produce(&events, index, batch, "key", Some(b"value")).await;
            for value in [Some(&b"value"[..]), None] {
                self.produce(TABLE, index, BatchBuilder::new(Compression::None), &format!("key-{round}"), value).await;
            }

            let partitions = vec![OffsetCommitRequestPartition { committed_offset: 1, ..Default::default() }];
            let topics = vec![OffsetCommitRequestTopic { name: events.clone(), partitions, ..Default::default() }];
            self.ask(
                &OffsetCommitRequest { group_id: format!("group-{round}-{index}"), topics, ..Default::default() },
                7,
            )
            .await;

            let init = |name| InitProducerIdRequest {
                transactional_id: Some(format!("{name}-{round}-{index}")),
                transaction_timeout_ms: 900_000,
                ..Default::default()
            };
            self.ask(&init("idle"), 2).await;
            let producer = self.ask(&init("open"), 2).await;
            let topic = AddPartitionsToTxnTopic { name: events.clone(), partitions: vec![index], ..Default::default() };
            let add = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: format!("open-{round}-{index}"),
                v3_and_below_producer_id: producer.producer_id,
                v3_and_below_producer_epoch: producer.producer_epoch,
                v3_and_below_topics: vec![topic],
                ..Default::default()
            };
            self.ask_until(&add, 3, |response| {
                response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code == 0
            })
            .await;
        }
        self.let_expire().await;
    }

    /// Writes records for the log cleaner to compact, and waits until every expiry check has run.
    pub async fn let_expire(&self) {
        for index in [0, 1, 2, 0, 1, 2] {
            self.produce(TABLE, index, BatchBuilder::new(Compression::None), "filler", Some(b"value")).await;
        }
        self.world.sleep(CHECKS).await;
    }

    /// Waits for the expiry checks, and returns the kinds of data from these rounds of which something is gone.
    pub async fn lost(&self, rounds: &[i32]) -> BTreeSet<Kind> {
        self.let_expire().await;
        let mut lost = BTreeSet::new();
        for (round, index) in rounds.iter().flat_map(|round| (0..3).map(move |index| (round, index))) {
            let events = format!("events-{round}");
            let topics =
                vec![TopicRequest { name: events.clone(), partition_indexes: vec![index], ..Default::default() }];
            let producers = self.ask(&DescribeProducersRequest { topics, ..Default::default() }, 0).await;
            let group_id = format!("group-{round}-{index}");
            let offsets = self.ask(&OffsetFetchRequest { group_id, topics: None, ..Default::default() }, 5).await;
            let kept = [
                (Kind::Offsets, !offsets.topics.is_empty()),
                (Kind::OpenTransactions, self.transaction_state(format!("open-{round}-{index}")).await == "Ongoing"),
                (Kind::Producers, !producers.topics[0].partitions[0].active_producers.is_empty()),
                (Kind::Records, self.log_starts(&events, index).iter().all(|start| *start == Offset(0))),
                (Kind::Tombstones, self.table(index).await.contains(&(format!("key-{round}"), None))),
                (Kind::TransactionalIds, self.transaction_state(format!("idle-{round}-{index}")).await == "Empty"),
            ];
            lost.extend(kept.into_iter().filter(|(_, is_kept)| !is_kept).map(|(kind, _)| kind));
        }
        lost
    }

    /// Whether compaction has removed the value that precedes this round's tombstone, in every partition.
    pub async fn is_compacted(&self, round: i32) -> bool {
        let mut is_compacted = true;
        for index in 0..3 {
            is_compacted &= !self.table(index).await.contains(&(format!("key-{round}"), Some(b"value".to_vec())));
        }
        is_compacted
    }

    /// The log start offset of each running replica of a partition.
    pub fn log_starts(&self, topic: &str, index: i32) -> Vec<Offset> {
        let replicas =
            self.running.values().map(|node| node.broker().replicas.partition(topic, index).expect("a replica"));
        replicas.map(|replica| replica.log().ends().log_start).collect()
    }

    async fn transaction_state(&self, transactional_id: String) -> String {
        let request = DescribeTransactionsRequest { transactional_ids: vec![transactional_id], ..Default::default() };
        let codes = [ErrorCode::None, ErrorCode::TransactionalIdNotFound].map(ErrorCode::code);
        let mut response =
            self.ask_until(&request, 0, |response| codes.contains(&response.transaction_states[0].error_code)).await;
        response.transaction_states.remove(0).transaction_state
    }

    async fn produce(&self, topic: &str, index: i32, mut batch: BatchBuilder, key: &str, value: Option<&[u8]>) {
        // The pause gives each record of the compacted topic its own segment.
        self.world.sleep(Duration::from_millis(5)).await;
        batch.append(Timestamp(self.true_time_ms()), Some(key.as_bytes()), value);
        self.ask(&produce_request(topic, index, batch), 9).await;
    }

    /// The keys and values in one partition of the compacted topic, as its leader has them.
    async fn table(&self, index: i32) -> Vec<(String, Option<Vec<u8>>)> {
        let (mut records, mut fetch_offset, mut decompressor) = (Vec::new(), 0, Decompressor::default());
        loop {
            let partition =
                FetchPartition { partition: index, fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
            let topics =
                vec![FetchTopic { topic: TABLE.to_owned(), partitions: vec![partition], ..Default::default() }];
            // Before Fetch version 11, only the leader serves a consumer.
            let response = self.ask(&FetchRequest { topics, ..Default::default() }, 10).await;
            let bytes = match &response.responses[0].partitions[0].records {
                Some(Records::InMemory(bytes)) if !bytes.is_empty() => bytes,
                _ => return records,
            };
            for batch in Batches::new(bytes).map(|batch| batch.expect("whole batches")) {
                fetch_offset = batch.last_offset().0 + 1;
                let body = decompressor.body(&batch, 1 << 20).expect("a body");
                for record in
                    record::Records::new(&batch, body).expect("records").map(|record| record.expect("a record"))
                {
                    let key = String::from_utf8_lossy(record.key.expect("a key")).into_owned();
                    records.push((key, record.value.map(<[u8]>::to_vec)));
                }
            }
        }
    }
}

/// A topic in which each node is the preferred leader of one partition, and a follower of the other two.
fn topic(name: &str, configs: &[(&str, &str)]) -> CreatableTopic {
    let assignment = |partition_index: i32| CreatableReplicaAssignment {
        partition_index,
        broker_ids: (0..3).map(|place| (partition_index + place) % 3 + 1).collect(),
        ..Default::default()
    };
    let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
        name: (*name).to_owned(),
        value: Some((*value).to_owned()),
        ..Default::default()
    };
    CreatableTopic {
        name: name.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..3).map(assignment).collect(),
        configs: configs.iter().map(config).collect(),
        ..Default::default()
    }
}
