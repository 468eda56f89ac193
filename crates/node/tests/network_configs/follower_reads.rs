//! Tests reading from followers (KIP-392). Node 1 is the controller, node 2 leads, node 3 follows, and each has a rack of
//! its own.
use private_api::admin_messages::{Operation, Request, Response};
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use protocol::elect_leaders_request::ElectLeadersRequest;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::fetch_response::PartitionData;
use protocol::produce_request::ProduceRequest;
use protocol::{ApiKey, ErrorCode};
use record::BrokerId;

use super::cluster::{BROKER_PORT, Cluster, TOPIC, with_nodes};
use super::{assert_seconds, maintenance, seconds};
use crate::test_client::records::{batch_of, code, fetched, produce_request};

const LEADER: i32 = 2;
const FOLLOWER: i32 = 3;
const RACKS: &str = "broker.rack={ip}";
/// Without a rack a follower gets no more high watermarks than a leader of Kafka would send it.
const NO_RACKS: &str = "broker.rack=";
const SELECTOR: &str = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
const NO_STALL_TIMEOUT: &str = "ottla.replica.stall.timeout.ms=0";
/// The error and the preferred read replica with which a follower sends a consumer back.
const SENT_BACK: (ErrorCode, i32) = (ErrorCode::NotLeaderOrFollower, LEADER);

/// Runs `test` on a partition that has two records on all three nodes.
fn with_records<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    keys: &[&str],
    test: impl FnOnce(Cluster) -> F + Send + 'static,
) -> T {
    with_nodes(3, &[&[RACKS], keys].concat(), |cluster| async move {
        cluster.create(&[LEADER, FOLLOWER, 1]).await;
        cluster.write(-1).await;
        cluster.write(-1).await;
        cluster.world.sleep(seconds(1.0)).await;
        test(cluster).await
    })
}

impl Cluster {
    async fn write(&self, acks: i16) {
        let request = ProduceRequest { acks, ..produce_request(TOPIC, 0, batch_of("a")) };
        self.connect(LEADER).await.produce(&request).await.expect("the leader takes it");
    }

    /// The Fetch of a consumer in the rack of this node, which does not wait.
    fn fetch_in_rack_of(&self, node: i32, fetch_offset: i64) -> FetchRequest {
        let rack_id = self.image().brokers.find(BrokerId(node)).unwrap().rack.clone().unwrap_or("any".to_owned());
        let current_leader_epoch = self.partition().leader_epoch.0;
        let partition =
            FetchPartition { fetch_offset, current_leader_epoch, partition_max_bytes: 1 << 20, ..Default::default() };
        let topics = vec![FetchTopic { topic: TOPIC.to_owned(), partitions: vec![partition], ..Default::default() }];
        FetchRequest { min_bytes: 1, max_bytes: 1 << 20, topics, rack_id, ..Default::default() }
    }

    fn waiting_fetch(&self, fetch_offset: i64) -> FetchRequest {
        FetchRequest { max_wait_ms: 60_000, ..self.fetch_in_rack_of(FOLLOWER, fetch_offset) }
    }

    async fn send_fetch(&self, to: i32, request: &FetchRequest) -> PartitionData {
        let mut response = self.connect(to).await.ask(request, 12).await.expect("a response");
        response.responses.remove(0).partitions.remove(0)
    }

    async fn operate(&self, operation: Operation) {
        let response = maintenance::alter(&mut self.connect(1).await, Request::Run(operation).to_json()).await;
        assert!(matches!(response, (0, Response::Accepted(_))), "{response:?}");
        self.world.sleep(seconds(1.0)).await;
    }

    /// Fetches as a consumer in the follower's rack.
    async fn read_on(&self, node: i32, offset: i64) -> PartitionData {
        self.send_fetch(node, &self.fetch_in_rack_of(FOLLOWER, offset)).await
    }
}

fn offsets(data: &PartitionData) -> Vec<i64> {
    fetched(data).expect("no error").into_iter().map(|(offset, _)| offset).collect()
}

fn direction(data: &PartitionData) -> (ErrorCode, i32) {
    (code(data.error_code), data.preferred_read_replica)
}

#[test]
fn the_leader_sends_a_consumer_to_the_follower_in_its_rack() {
    with_records(&[SELECTOR], |cluster| async move {
        let began = cluster.world.now();
        let sent = cluster.send_fetch(LEADER, &cluster.waiting_fetch(0)).await;
        assert_seconds(cluster.world.now().since(began), 0.0..0.3);
        assert_eq!((sent.preferred_read_replica, offsets(&sent), sent.high_watermark), (FOLLOWER, vec![], 2));
        let served = cluster.read_on(FOLLOWER, 0).await;
        assert_eq!((served.preferred_read_replica, offsets(&served)), (-1, vec![0, 1]));
        let own = cluster.fetch_in_rack_of(LEADER, 0);
        for rack_id in [own.rack_id.clone(), "elsewhere".to_owned(), String::new()] {
            let served = cluster.send_fetch(LEADER, &FetchRequest { rack_id, ..own.clone() }).await;
            assert_eq!((served.preferred_read_replica, offsets(&served)), (-1, vec![0, 1]));
        }
        assert_eq!(direction(&cluster.read_on(LEADER, 3).await), (ErrorCode::OffsetOutOfRange, -1));
    });
}

#[test]
fn without_the_selector_the_leader_serves_and_a_follower_takes_consumers_from_other_leaders() {
    for (keys, serves_without_rack) in [(&[][..], false), (&["replica.selector.class=com.example.Nearest"], true)] {
        with_records(keys, move |cluster| async move {
            assert_eq!(offsets(&cluster.read_on(LEADER, 0).await), [0, 1]);
            assert_eq!(offsets(&cluster.read_on(FOLLOWER, 0).await), [0, 1]);
            let without_rack = FetchRequest { rack_id: String::new(), ..cluster.waiting_fetch(0) };
            assert_eq!(fetched(&cluster.send_fetch(FOLLOWER, &without_rack).await).is_ok(), serves_without_rack);
        });
    }
}

#[test]
fn every_response_of_a_fetch_session_names_the_preferred_replica() {
    with_records(&[SELECTOR], |cluster| async move {
        let mut wire = cluster.connect(LEADER).await;
        let full = FetchRequest { session_epoch: 0, ..cluster.waiting_fetch(2) };
        let session_id = wire.ask(&full, 12).await.unwrap().session_id;
        let incremental = FetchRequest { session_id, session_epoch: 1, topics: Vec::new(), ..full };
        let response = wire.ask(&incremental, 12).await.unwrap();
        assert_eq!(response.responses[0].partitions[0].preferred_read_replica, FOLLOWER);
    });
}

#[test]
fn a_consumer_that_waits_on_a_follower_gets_a_record_without_the_fetch_wait_of_replication() {
    with_records(&[SELECTOR, "replica.fetch.wait.max.ms=5000"], |cluster| async move {
        for offset in 2..6 {
            let (request, began) = (cluster.waiting_fetch(offset), cluster.world.now());
            let (served, ()) = tokio::join!(cluster.send_fetch(FOLLOWER, &request), cluster.write(-1));
            assert_eq!(offsets(&served), [offset]);
            assert_seconds(cluster.world.now().since(began), 0.0..1.0);
        }
    });
}

#[test]
fn only_a_follower_with_consumers_fetches_for_a_high_watermark_and_never_while_the_partition_is_idle() {
    let fetches = |keys: &[&str], read_seconds_ago: Option<f64>| {
        with_records(&[keys, &["replica.fetch.wait.max.ms=25000"]].concat(), move |cluster| async move {
            if let Some(pause) = read_seconds_ago {
                cluster.read_on(FOLLOWER, 0).await;
                cluster.world.sleep(seconds(pause)).await;
            }
            // This write restarts the fetch wait of both followers.
            cluster.write(-1).await;
            cluster.world.sleep(seconds(1.0)).await;

            let count = || cluster.recorder.sent(BROKER_PORT, ApiKey::Fetch).len();
            let before = count();
            cluster.write(-1).await;
            cluster.world.sleep(seconds(10.0)).await;
            count() - before
        })
    };
    assert_eq!(fetches(&[], Some(0.0)), 2);
    assert_eq!(fetches(&[SELECTOR], None), 2);
    assert_eq!(fetches(&[SELECTOR], Some(280.0)), 3);
    assert_eq!(fetches(&[SELECTOR], Some(300.0)), 2);
}

#[test]
fn the_first_consumer_that_is_sent_to_a_follower_finds_all_committed_records_there() {
    with_records(&[SELECTOR, "replica.fetch.wait.max.ms=25000"], |cluster| async move {
        assert_eq!(direction(&cluster.read_on(LEADER, 0).await), (ErrorCode::None, FOLLOWER));

        let served = cluster.read_on(FOLLOWER, 0).await;
        assert_eq!((offsets(&served), served.high_watermark), (vec![0, 1], 2));
    });
}

#[test]
fn a_follower_gets_each_high_watermark_while_a_consumer_is_on_its_way_and_not_for_ever() {
    for (seconds_on_its_way, high_watermark) in [(1.0, 4), (20.0, 3)] {
        with_records(&[SELECTOR, "replica.fetch.wait.max.ms=25000"], move |cluster| async move {
            assert_eq!(direction(&cluster.read_on(LEADER, 0).await), (ErrorCode::None, FOLLOWER));
            cluster.world.sleep(seconds(seconds_on_its_way)).await;
            cluster.write(-1).await;
            cluster.write(-1).await;
            cluster.world.sleep(seconds(1.0)).await;

            assert_eq!(cluster.read_on(FOLLOWER, 0).await.high_watermark, high_watermark);
        });
    }
}

#[test]
fn a_follower_serves_nothing_above_the_high_watermark() {
    with_records(&[SELECTOR, NO_STALL_TIMEOUT], |cluster| async move {
        cluster.disconnect(1, LEADER);
        cluster.write(1).await;
        cluster.world.sleep(seconds(0.5)).await;
        let replica = cluster.running[&FOLLOWER].broker().replica(TOPIC, 0).unwrap();
        assert_eq!(replica.log().ends().log_end.0, 3);
        for (from, expected) in [(0, vec![0, 1]), (2, vec![]), (3, vec![])] {
            let served = cluster.read_on(FOLLOWER, from).await;
            assert_eq!((offsets(&served), served.high_watermark), (expected, 2));
        }
    });
}

#[test]
fn a_follower_leaves_offsets_outside_its_log_to_the_leader() {
    with_records(&[SELECTOR], |cluster| async move {
        let partitions = vec![DeleteRecordsPartition { offset: 1, ..Default::default() }];
        let topics = vec![DeleteRecordsTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = DeleteRecordsRequest { topics, timeout_ms: 10_000, ..Default::default() };
        cluster.connect(LEADER).await.ask(&request, 2).await.unwrap();
        for offset in [0, 3] {
            assert_eq!(direction(&cluster.read_on(FOLLOWER, offset).await), SENT_BACK);
            assert_eq!(direction(&cluster.read_on(LEADER, offset).await), (ErrorCode::OffsetOutOfRange, -1));
        }
    });
}

#[test]
fn a_follower_refuses_replicas_old_versions_and_other_leader_epochs() {
    with_records(&[SELECTOR], |mut cluster| async move {
        let of_replica = FetchRequest { replica_id: 1, ..cluster.waiting_fetch(0) };
        assert_eq!(direction(&cluster.send_fetch(FOLLOWER, &of_replica).await), (ErrorCode::NotLeaderOrFollower, -1));
        let old = cluster.connect(FOLLOWER).await.ask(&cluster.waiting_fetch(0), 10).await.unwrap();
        assert_eq!(fetched(&old.responses[0].partitions[0]), Err(ErrorCode::NotLeaderOrFollower));
        let (mut newer, older) = (cluster.waiting_fetch(0), cluster.fetch_in_rack_of(1, 0));
        newer.topics[0].partitions[0].current_leader_epoch += 1;
        assert_eq!(direction(&cluster.send_fetch(FOLLOWER, &newer).await), (ErrorCode::UnknownLeaderEpoch, -1));
        cluster.stop(LEADER).await;
        cluster.world.sleep(seconds(1.0)).await;
        assert_eq!(direction(&cluster.send_fetch(1, &older).await), (ErrorCode::FencedLeaderEpoch, -1));
        assert_eq!(offsets(&cluster.send_fetch(1, &cluster.fetch_in_rack_of(1, 0)).await), [0, 1]);
    });
}

#[test]
fn a_follower_sends_its_consumers_back_while_it_is_out_of_the_isr() {
    with_records(&[SELECTOR], |cluster| async move {
        let (request, began) = (cluster.waiting_fetch(2), cluster.world.now());
        cluster.disconnect(LEADER, FOLLOWER);
        let (parked, ()) = tokio::join!(cluster.send_fetch(FOLLOWER, &request), cluster.write(-1));
        assert_seconds(cluster.world.now().since(began), 1.5..6.0);
        assert_eq!(direction(&parked), SENT_BACK);
        assert_eq!(direction(&cluster.read_on(FOLLOWER, 0).await), SENT_BACK);
        assert_eq!(offsets(&cluster.read_on(LEADER, 2).await), [2]);
        cluster.world.heal();
        cluster.until(|cluster| cluster.partition().isr.len() == 3).await;
        cluster.world.sleep(seconds(1.0)).await;
        assert_eq!(cluster.read_on(LEADER, 2).await.preferred_read_replica, FOLLOWER);
        assert_eq!(offsets(&cluster.read_on(FOLLOWER, 2).await), [2]);
    });
}

#[test]
fn a_follower_that_is_cut_off_serves_what_it_has_and_then_sends_its_consumers_back() {
    with_records(&[SELECTOR], |cluster| async move {
        cluster.disconnect(LEADER, FOLLOWER);
        cluster.disconnect(1, FOLLOWER);
        cluster.world.sleep(seconds(4.0)).await;
        assert_eq!(cluster.partition().isr.len(), 3);
        assert_eq!(offsets(&cluster.read_on(FOLLOWER, 0).await), [0, 1]);
        assert_eq!(direction(&cluster.read_on(FOLLOWER, 2).await), SENT_BACK);
        assert_eq!(direction(&cluster.read_on(LEADER, 2).await), (ErrorCode::None, -1));
    });
}

#[test]
fn a_follower_that_is_reassigned_away_sends_its_consumers_back() {
    with_records(&[SELECTOR], |cluster| async move {
        let partitions = vec![ReassignablePartition { replicas: Some(vec![LEADER, 1]), ..Default::default() }];
        let topics = vec![ReassignableTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = AlterPartitionReassignmentsRequest { topics, timeout_ms: 10_000, ..Default::default() };
        let (fetch, began, mut wire) = (cluster.waiting_fetch(2), cluster.world.now(), cluster.connect(1).await);
        let (parked, _) = tokio::join!(cluster.send_fetch(FOLLOWER, &fetch), wire.ask(&request, 0));
        assert_seconds(cluster.world.now().since(began), 0.0..2.0);
        assert!(fetched(&parked).is_err());
        assert_eq!(direction(&cluster.read_on(FOLLOWER, 0).await), SENT_BACK);
        assert_eq!(offsets(&cluster.read_on(LEADER, 0).await), [0, 1]);
    });
}

#[test]
fn no_consumer_reads_from_a_follower_that_is_draining_in_maintenance_or_shutting_down() {
    with_records(&[SELECTOR], |mut cluster| async move {
        cluster.world.sleep(seconds(5.0)).await;
        // The drain has no broker to move to, so the follower stays in the ISR.
        let drain = Operation::Drain { brokers: vec![FOLLOWER], remove: false, force: true };
        let maintain = Operation::BeginMaintenance { broker: FOLLOWER, force: false };
        for (begin, end) in [
            (drain, Operation::CancelDrain { brokers: vec![FOLLOWER] }),
            (maintain, Operation::EndMaintenance { broker: FOLLOWER }),
        ] {
            cluster.operate(begin).await;
            assert_eq!(cluster.partition().isr.len(), 3);
            assert_eq!(offsets(&cluster.read_on(LEADER, 0).await), [0, 1]);
            assert_eq!(direction(&cluster.read_on(FOLLOWER, 0).await), SENT_BACK);
            cluster.operate(end).await;
            assert_eq!(cluster.read_on(LEADER, 0).await.preferred_read_replica, FOLLOWER);
            assert_eq!(offsets(&cluster.read_on(FOLLOWER, 0).await), [0, 1]);
        }

        // The controller lets a follower go without waiting until the leader has read that in the metadata log.
        cluster.stop(FOLLOWER).await;
        let knows =
            |cluster: &Cluster| !cluster.running[&LEADER].broker().image().brokers.is_active(BrokerId(FOLLOWER));
        assert_seconds(cluster.until(knows).await, 0.0..0.5);
        assert_eq!(offsets(&cluster.read_on(LEADER, 0).await), [0, 1]);
    });
}

#[test]
fn the_follower_of_an_idle_partition_serves_again_after_it_has_led_without_a_record() {
    with_records(&[NO_RACKS], |mut cluster| async move {
        cluster.stop(LEADER).await;
        cluster.start([LEADER]).await.expect("it starts again");
        cluster.until(|cluster| cluster.partition().isr.len() == 3).await;
        assert_eq!(cluster.partition().leader, Some(BrokerId(FOLLOWER)));
        let preferred = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
        cluster.connect(1).await.ask(&preferred, 2).await;
        cluster.world.sleep(seconds(2.0)).await;
        assert_eq!(cluster.partition().leader, Some(BrokerId(LEADER)));
        assert_eq!(offsets(&cluster.read_on(FOLLOWER, 0).await), [0, 1]);
    });
}

#[test]
fn the_follower_of_an_idle_partition_serves_in_a_new_epoch_of_the_same_leader() {
    with_records(&[NO_RACKS], |cluster| async move {
        let before = cluster.partition().leader_epoch;
        let partitions = vec![ReassignablePartition { replicas: Some(vec![LEADER, FOLLOWER]), ..Default::default() }];
        let topics = vec![ReassignableTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
        cluster.connect(1).await.ask(&AlterPartitionReassignmentsRequest { topics, ..Default::default() }, 0).await;
        cluster.world.sleep(seconds(2.0)).await;
        assert!(cluster.partition().leader_epoch > before);
        assert_eq!(offsets(&cluster.read_on(FOLLOWER, 0).await), [0, 1]);
    });
}
