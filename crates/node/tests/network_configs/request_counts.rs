//! Counts the requests between brokers and the syncs of one record and of one transaction, and measures their time while a
//! packet takes 2 ms from one broker to another and a group commit takes 1 ms. The three brokers have racks and the
//! rack-aware replica selector. Each bound is a little above the measured value, and has the protocol's least beside it.
//!
//! One round of replication takes 5 ms, a Fetch of each follower, and a sync on each broker. A journal that has been idle
//! for 5 ms is sealed with one more sync.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use env::join::{BoxedFuture, join_all};
use env::sim::disk::Call;
use env::sim::{Settings, World};
use protocol::ApiKey;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};

use super::cluster::{BROKER_PORT, Cluster, TOPIC, steady, with_nodes_in};
use super::transactional_producer::{PARTITIONS, TransactionalProducer, leader_of};
use crate::test_client::records::{batch_of, fetched, produce_request};

const KEYS: &[&str] =
    &["broker.rack=rack-{id}", "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"];
/// How many records or transactions are averaged.
const REPETITIONS: usize = 50;
/// The pause before each record, in which the brokers finish all that the previous one has caused.
const RECORD_PAUSE: Duration = Duration::from_millis(20);
const LEADER: i32 = 1;
const FOLLOWER: i32 = 2;

/// What one record or one transaction costs on average, on all brokers together.
#[derive(Debug, Default)]
struct Cost {
    fetches: f64,
    add_partitions: f64,
    write_markers: f64,
    /// Brokers send a few requests at intervals, whatever the clients do.
    other_requests: f64,
    syncs: f64,
    time_ms: f64,
}

impl Cost {
    #[track_caller]
    fn assert_at_most(&self, bound: &Cost) {
        println!("{self:?}");
        let is_within = self.fetches <= bound.fetches
            && self.add_partitions <= bound.add_partitions
            && self.write_markers <= bound.write_markers
            && self.other_requests <= bound.other_requests
            && self.syncs <= bound.syncs
            && self.time_ms <= bound.time_ms;
        assert!(is_within, "the measured {self:?} exceeds the bound {bound:?}");

        // Nothing is acknowledged without one round of replication, so lower values mean that the counting is broken.
        assert!(self.fetches > 0.0 && self.syncs > 0.0 && self.time_ms >= 5.0, "{self:?} is too low to be true");
    }
}

/// Counts the requests and syncs from its creation on.
struct Meter {
    syncs: Arc<AtomicUsize>,
}

impl Meter {
    fn start(cluster: &Cluster) -> Meter {
        let syncs = Arc::new(AtomicUsize::new(0));
        for machine in cluster.machines.values() {
            let syncs = syncs.clone();
            machine.disk().observe(move |call, path| {
                // The metadata log is written at intervals, whatever the clients do.
                if matches!(call, Call::SyncData | Call::SyncDir) && !path.contains("metadata") {
                    syncs.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        cluster.recorder.take_counts(BROKER_PORT);
        Meter { syncs }
    }

    fn cost(self, cluster: &Cluster, operations: usize, total_time: Duration) -> Cost {
        let average = |count: usize| count as f64 / operations as f64;
        let mut requests: BTreeMap<ApiKey, usize> = cluster.recorder.take_counts(BROKER_PORT);
        let mut take = |api: ApiKey| average(requests.remove(&api).unwrap_or(0));
        Cost {
            fetches: take(ApiKey::Fetch),
            add_partitions: take(ApiKey::AddPartitionsToTxn),
            write_markers: take(ApiKey::WriteTxnMarkers),
            other_requests: average(requests.values().sum()),
            syncs: average(self.syncs.load(Ordering::Relaxed)),
            time_ms: 1000.0 * total_time.as_secs_f64() / operations as f64,
        }
    }
}

/// A simulated sync delays only the next step of its thread, and so not the acknowledgement. The write before it does, so
/// it takes the millisecond in the sync's place.
fn settings() -> Settings {
    Settings { write_ns: 1_000_000..1_000_001, sync_ns: 1_000..1_001, ..steady() }
}

/// Measures a record until it is acknowledged, or until the consumer that waits on this broker has it.
fn cost_of_record(consumer_on: Option<i32>) -> Cost {
    with_nodes_in(settings(), 3, KEYS, move |cluster| async move {
        cluster.create(&[LEADER, FOLLOWER, 3]).await;
        cluster.move_to_zones();
        let mut producer = cluster.connect(LEADER).await;
        let mut consumer = cluster.connect(consumer_on.unwrap_or(LEADER)).await;

        let mut pass_record = async |offset: i64| {
            let produce = async {
                cluster.world.sleep(RECORD_PAUSE).await;
                assert_eq!(producer.produce(&produce_request(TOPIC, 0, batch_of("a"))).await, Ok(offset));
            };
            let consume = async {
                let Some(broker) = consumer_on else { return };
                let response = consumer.ask(&waiting_fetch(broker, offset), 12).await.expect("a response");
                assert_eq!(fetched(&response.responses[0].partitions[0]), Ok(vec![(offset, "a".to_owned())]));
            };
            let began = cluster.world.now();
            tokio::join!(produce, consume);
            cluster.world.now().since(began) - RECORD_PAUSE
        };
        pass_record(0).await;
        cluster.world.sleep(RECORD_PAUSE).await;

        let meter = Meter::start(&cluster);
        let mut total_time = Duration::ZERO;
        for offset in 1..=REPETITIONS {
            total_time += pass_record(offset as i64).await;
        }
        cluster.world.sleep(RECORD_PAUSE).await;
        meter.cost(&cluster, REPETITIONS, total_time)
    })
}

fn waiting_fetch(broker: i32, fetch_offset: i64) -> FetchRequest {
    let partition = FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topics = vec![FetchTopic { topic: TOPIC.to_owned(), partitions: vec![partition], ..Default::default() }];
    let rack_id = format!("rack-{broker}");
    FetchRequest { max_wait_ms: 10_000, min_bytes: 1, max_bytes: 1 << 20, topics, rack_id, ..Default::default() }
}

/// Measures the transactions of producers that each begin the next one as soon as the previous one is committed.
fn cost_of_transaction(version: i16, producer_count: usize) -> Cost {
    with_nodes_in(settings(), 3, KEYS, move |cluster| async move {
        cluster.create_for_transactions().await;
        cluster.move_to_zones();
        let mut producers = Vec::new();
        for number in 0..producer_count {
            producers.push(TransactionalProducer::new(&cluster, &format!("transfers-{number}"), version).await);
        }

        // The first transactions open the connections between the brokers.
        run_transactions(&cluster.world, &mut producers, 3).await;

        let meter = Meter::start(&cluster);
        let total_time = run_transactions(&cluster.world, &mut producers, REPETITIONS).await;
        meter.cost(&cluster, producer_count * REPETITIONS, total_time)
    })
}

/// Lets all producers commit this many transactions side by side, and returns the sum of their times. They begin one
/// after the other, so that they are not in step.
async fn run_transactions(world: &World, producers: &mut [TransactionalProducer], count: usize) -> Duration {
    let runs = producers.iter_mut().zip(0..).map(|(producer, place)| -> BoxedFuture<'_, Duration> {
        Box::pin(async move {
            world.sleep(Duration::from_millis(3 * place)).await;
            let began = world.now();
            for _ in 0..count {
                producer.commit_ten_records().await;
            }
            world.now().since(began)
        })
    });
    let runs = runs.collect();
    join_all(runs).await.into_iter().sum()
}

impl Cluster {
    /// Creates the topics of a [`TransactionalProducer`]. Broker 1 coordinates all transactions.
    pub async fn create_for_transactions(&self) {
        self.create_named("__transaction_state", &[1, 2, 3]).await;

        let replicas = |partition: i32| (0..3).map(|place| leader_of(partition + place)).collect();
        self.create_assigned(TOPIC, (0..PARTITIONS).map(replicas).collect()).await;
    }
}

/// The least is one round: 2 Fetches, 3 syncs and 5 ms.
#[test]
fn a_record_without_a_consumer() {
    let bound = Cost { fetches: 2.1, other_requests: 0.1, syncs: 6.2, time_ms: 5.5, ..Cost::default() };
    cost_of_record(None).assert_at_most(&bound);
}

/// The least is one round: 2 Fetches, 3 syncs and 5 ms.
#[test]
fn a_record_for_a_consumer_that_waits_on_the_leader() {
    let bound = Cost { fetches: 2.1, other_requests: 0.1, syncs: 6.2, time_ms: 5.5, ..Cost::default() };
    cost_of_record(Some(LEADER)).assert_at_most(&bound);
}

/// The least is one round, and the high watermark's way to that follower: 3 Fetches, 3 syncs and 7 ms.
#[test]
fn a_record_for_a_consumer_that_waits_on_a_follower() {
    let bound = Cost { fetches: 3.1, other_requests: 0.1, syncs: 6.2, time_ms: 7.6, ..Cost::default() };
    cost_of_record(Some(FOLLOWER)).assert_at_most(&bound);
}

/// Four steps must be durable one after the other: the added partitions, the records, the decision and the markers. The
/// records and the markers take a round on each of the three leaders, which makes 8 rounds with 16 Fetches. A broker
/// needs 4 syncs if it can combine those of each step, and 8 otherwise. The two leaders that are not the coordinator
/// each send one AddPartitionsToTxn and get one WriteTxnMarkers. Three of those packets add to the time: 26 ms in all.
#[test]
fn a_transaction_of_version_2() {
    let bound = Cost {
        fetches: 16.5,
        add_partitions: 2.0,
        write_markers: 2.0,
        other_requests: 0.1,
        syncs: 29.0,
        time_ms: 30.5,
    };
    cost_of_transaction(2, 1).assert_at_most(&bound);
}

/// The least is that of version 2, but the leaders verify their partitions only after the producer has added them, which
/// takes one more packet: 28 ms.
#[test]
fn a_transaction_of_version_1() {
    let bound = Cost {
        fetches: 16.5,
        add_partitions: 2.0,
        write_markers: 2.0,
        other_requests: 0.1,
        syncs: 29.5,
        time_ms: 33.0,
    };
    cost_of_transaction(1, 1).assert_at_most(&bound);
}

/// Producers share rounds and requests. At best each transaction costs an eighth of a lone one, and takes no longer.
#[test]
fn a_transaction_of_one_of_eight_producers() {
    let bound =
        Cost { fetches: 7.0, add_partitions: 1.6, write_markers: 1.1, other_requests: 0.1, syncs: 11.0, time_ms: 53.0 };
    cost_of_transaction(2, 8).assert_at_most(&bound);
}
