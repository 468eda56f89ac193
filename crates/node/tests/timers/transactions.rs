//! Tests when transactions, transactional ids and producers expire, and how long a broker retries adding a partition.
use protocol::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use protocol::describe_transactions_request::DescribeTransactionsRequest;
use protocol::describe_transactions_response::TransactionState;
use protocol::end_txn_request::EndTxnRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::produce_request::ProduceRequest;
use protocol::{ApiKey, ErrorCode};
use record::{BatchBuilder, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::coordinators::{Coordinator, start};
use super::stopwatch::Stopwatch;
use super::with_topic;
use crate::network_configs::cluster::{BROKER_PORT, Cluster, TOPIC};
use crate::network_configs::{assert_seconds, seconds};
use crate::test_client::TestConnection;
use crate::test_client::records::{code, produce_request};

const TRANSACTIONAL_ID: &str = "transfers";
const LONG_TIMEOUT_MS: i32 = 600_000;

struct Producer {
    transactional_id: Option<String>,
    id: i64,
    epoch: i16,
}

impl Producer {
    async fn new(wire: &mut TestConnection, transactional_id: Option<&str>, transaction_timeout_ms: i32) -> Producer {
        let transactional_id = transactional_id.map(str::to_owned);
        let request = InitProducerIdRequest { transactional_id, transaction_timeout_ms, ..Default::default() };
        let response = wire.ask(&request, 5).await.unwrap();
        assert_eq!(response.error_code, 0);
        Producer {
            transactional_id: request.transactional_id,
            id: response.producer_id,
            epoch: response.producer_epoch,
        }
    }

    /// Writes the producer's first record of a topic. With version 12 the leader adds the partition to the transaction.
    async fn produce(&self, cluster: &Cluster, leader: i32, topic: &str) -> ErrorCode {
        let is_transactional = self.transactional_id.is_some();
        let mut batch = BatchBuilder::default().with_producer(
            ProducerId(self.id),
            ProducerEpoch(self.epoch),
            Sequence(0),
            is_transactional,
        );
        batch.append(Timestamp(cluster.machines[&leader].env().clock.wall_ms()), None, Some(b"a"));

        let request =
            ProduceRequest { transactional_id: self.transactional_id.clone(), ..produce_request(topic, 0, batch) };
        let response = cluster.connect(leader).await.ask(&request, 12).await.unwrap();
        code(response.responses[0].partition_responses[0].error_code)
    }
}

async fn transaction(wire: &mut TestConnection) -> TransactionState {
    let request =
        DescribeTransactionsRequest { transactional_ids: vec![TRANSACTIONAL_ID.to_owned()], ..Default::default() };
    wire.ask(&request, 0).await.unwrap().transaction_states.remove(0)
}

#[test]
fn late_transactions_are_aborted_at_the_check_interval() {
    with_topic(1, &["transaction.abort.timed.out.transaction.cleanup.interval.ms=4000"], |cluster| async move {
        let stopwatch = Stopwatch::due_in(&cluster.world, 4.0);
        let mut wire = start(&cluster, Coordinator::Transactions).await;
        let producer = Producer::new(&mut wire, Some(TRANSACTIONAL_ID), 1000).await;
        assert_eq!(producer.produce(&cluster, 1, TOPIC).await, ErrorCode::None);

        while transaction(&mut wire).await.transaction_state != "CompleteAbort" {
            stopwatch.tick().await;
        }
        stopwatch.assert_due();
    });
}

async fn assert_id_expires(cluster: Cluster, due_seconds: f64) {
    let mut wire = start(&cluster, Coordinator::Transactions).await;
    let stopwatch = Stopwatch::due_in(&cluster.world, due_seconds);
    Producer::new(&mut wire, Some(TRANSACTIONAL_ID), LONG_TIMEOUT_MS).await;

    while code(transaction(&mut wire).await.error_code) != ErrorCode::TransactionalIdNotFound {
        stopwatch.tick().await;
    }
    stopwatch.assert_due();
}

#[test]
fn an_unused_transactional_id_expires() {
    let keys =
        ["transactional.id.expiration.ms=3000", "transaction.remove.expired.transaction.cleanup.interval.ms=100"];
    with_topic(1, &keys, |cluster| assert_id_expires(cluster, 3.0));
}

#[test]
fn expired_transactional_ids_are_removed_at_the_check_interval() {
    let keys = ["transactional.id.expiration.ms=1", "transaction.remove.expired.transaction.cleanup.interval.ms=4000"];
    with_topic(1, &keys, |cluster| assert_id_expires(cluster, 4.0));
}

/// Lets a new producer write a record, and waits until the partition has forgotten the producer.
async fn outlast_producer(cluster: &Cluster, due_seconds: f64) -> Stopwatch {
    let stopwatch = Stopwatch::due_in(&cluster.world, due_seconds);
    let mut wire = cluster.connect(1).await;
    let producer = Producer::new(&mut wire, None, LONG_TIMEOUT_MS).await;
    assert_eq!(producer.produce(cluster, 1, TOPIC).await, ErrorCode::None);

    let topics = vec![TopicRequest { name: TOPIC.to_owned(), partition_indexes: vec![0], ..Default::default() }];
    let request = DescribeProducersRequest { topics, ..Default::default() };
    while !wire.ask(&request, 0).await.unwrap().topics[0].partitions[0].active_producers.is_empty() {
        stopwatch.tick().await;
    }
    stopwatch
}

#[test]
fn an_idle_producer_expires() {
    let keys = ["producer.id.expiration.ms=3000", "producer.id.expiration.check.interval.ms=100"];
    with_topic(1, &keys, |cluster| async move { outlast_producer(&cluster, 3.0).await.assert_due() });
}

#[test]
fn expired_producers_are_removed_at_the_check_interval() {
    let keys = ["producer.id.expiration.ms=1", "producer.id.expiration.check.interval.ms=4000"];
    with_topic(1, &keys, |cluster| async move {
        // The second producer begins just after a check. The next finds it idle, and a third removes it.
        outlast_producer(&cluster, 8.0).await;
        outlast_producer(&cluster, 8.0).await.assert_due();
    });
}

/// Commits a transaction that cannot end, since its marker is for node 3, which is down. Node 1 is the coordinator, and
/// node 2 leads the topic `next`.
async fn producer_with_stuck_transaction(cluster: &mut Cluster) -> Producer {
    for (topic, leader) in [("__transaction_state", 1), ("next", 2), ("previous", 3)] {
        cluster.create_named(topic, &[leader]).await;
    }
    let mut wire = cluster.connect(1).await;
    let producer = Producer::new(&mut wire, Some(TRANSACTIONAL_ID), LONG_TIMEOUT_MS).await;
    assert_eq!(producer.produce(cluster, 3, "previous").await, ErrorCode::None);

    cluster.kill_process(3).await;
    let end = EndTxnRequest {
        transactional_id: TRANSACTIONAL_ID.to_owned(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        committed: true,
        ..Default::default()
    };
    let ended = wire.ask(&end, 5).await.unwrap();
    assert_eq!(ended.error_code, 0);
    Producer { epoch: ended.producer_epoch, ..producer }
}

#[test]
fn a_broker_retries_adding_a_partition_while_the_previous_transaction_ends() {
    let keys = ["add.partitions.to.txn.retry.backoff.ms=200", "add.partitions.to.txn.retry.backoff.max.ms=2000"];
    with_topic(3, &keys, |mut cluster| async move {
        let producer = producer_with_stuck_transaction(&mut cluster).await;

        let stopwatch = Stopwatch::due_in(&cluster.world, 2.0);
        assert_eq!(producer.produce(&cluster, 2, "next").await, ErrorCode::ConcurrentTransactions);
        stopwatch.assert_due();

        // The coordinator holds the first request for 30 ms. Eight retries come within 255 ms more, while the backoff
        // doubles, and then one in 200 ms.
        let backoffs = cluster.recorder.intervals(2, BROKER_PORT, ApiKey::AddPartitionsToTxn);
        assert_seconds(backoffs[0], 0.03..0.06);
        assert_seconds(backoffs[1], 0.0..0.03);
        assert!((15..20).contains(&backoffs.len()), "{backoffs:?}");
    });
}

#[test]
fn a_coordinator_holds_an_addition_no_longer_than_a_broker_may_retry() {
    for (retry_ms, expected) in [(0, 0.0..0.025), (10, 0.01..0.029)] {
        let key = format!("add.partitions.to.txn.retry.backoff.max.ms={retry_ms}");
        with_topic(3, &[&key], |mut cluster| async move {
            let producer = producer_with_stuck_transaction(&mut cluster).await;

            let began = cluster.world.now();
            assert_eq!(producer.produce(&cluster, 2, "next").await, ErrorCode::ConcurrentTransactions);
            assert_seconds(cluster.world.now().since(began), expected);
        });
    }
}

#[test]
fn a_held_addition_does_not_delay_another_producer_of_the_same_leader() {
    with_topic(3, &[], |mut cluster| async move {
        let stuck = producer_with_stuck_transaction(&mut cluster).await;
        let other = Producer::new(&mut cluster.connect(1).await, Some("payments"), LONG_TIMEOUT_MS).await;

        let produce_later = async {
            cluster.world.sleep(seconds(0.005)).await;
            let began = cluster.world.now();
            assert_eq!(other.produce(&cluster, 2, "next").await, ErrorCode::None);
            cluster.world.now().since(began)
        };
        let (refused, time_of_other) = tokio::join!(stuck.produce(&cluster, 2, "next"), produce_later);
        assert_eq!(refused, ErrorCode::ConcurrentTransactions);
        assert_seconds(time_of_other, 0.0..0.02);
    });
}
