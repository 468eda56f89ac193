//! Tests a simulated three-node cluster in which one node has a stuck, full or slow disk, or is frozen. Data and
//! metadata share each disk. A producer that retries forever writes continuously, and measures each record's latency.
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::sim::disk::{Call, Fault};
use env::sim::{Host, Settings, World};
use protocol::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest};
use record::BrokerId;
use sim_cluster::{BROKER_PORT, Cluster};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::test_client::TestConnection;
use crate::test_client::records::{batch_of, produce_request};

const TOPIC: &str = "letters";
const ABOUT_THREE_SECONDS: Duration = Duration::from_millis(3200);

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

struct Scenario {
    world: World,
    client: Host,
    nodes: Cluster,
    /// The node into which the fault is injected.
    victim: i32,
    /// The values that were acknowledged, by partition.
    written: Vec<Vec<String>>,
}

/// Runs `test` twice: once with the fault on the active controller, and once with it on another node.
fn with_cluster<F: Future<Output = ()> + Send + 'static>(keys: &'static [&'static str], test: fn(Scenario) -> F) {
    for after_controller in [0, 1] {
        sim_cluster::simulate(Settings::seed(22), |world: World| async move {
            test(Box::pin(Scenario::start(world, keys, after_controller)).await).await;
        });
    }
}

impl Scenario {
    async fn start(world: World, keys: &[&str], after_controller: i32) -> Self {
        let mut nodes = Cluster::new(&world, 3, 3);
        nodes.add_keys(&["min.insync.replicas=2"]);
        nodes.add_keys(keys);
        nodes.start(1..=3).await.expect("the nodes start");

        let controller = nodes.running[&1].broker().quorum.role().leader_id.expect("the brokers are unfenced");
        let victim = (controller.0 - 1 + after_controller) % 3 + 1;
        Self { client: world.host("client"), world, nodes, victim, written: Vec::new() }
    }

    /// The node that comes `places` after the faulty one, wrapping around.
    fn node(&self, places: i32) -> i32 {
        (self.victim - 1 + places) % 3 + 1
    }

    fn faulty_machine(&self) -> &Host {
        &self.nodes.machines[&self.victim]
    }

    async fn connect(&self, node: i32) -> TestConnection {
        TestConnection::open(&self.client, self.nodes.address(node, BROKER_PORT)).await
    }

    async fn create(&self, topic: CreatableTopic) {
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
        let response = self.connect(self.node(1)).await.ask(&request, 7).await.expect("a response");
        assert_eq!(response.topics[0].error_code, 0, "{:?}", response.topics[0].error_message);
        self.world.sleep(seconds(1)).await;
    }

    /// Creates the topic with one partition for each of `leaders`, which are positions relative to the faulty node.
    async fn create_led_by(&mut self, leaders: &[i32]) {
        let assignment = |(index, leader): (usize, &i32)| CreatableReplicaAssignment {
            partition_index: index as i32,
            broker_ids: (0..3).map(|replica| self.node(leader + replica)).collect(),
            ..Default::default()
        };
        let assignments = leaders.iter().enumerate().map(assignment).collect();
        let name = TOPIC.to_owned();
        self.create(CreatableTopic {
            name,
            num_partitions: -1,
            replication_factor: -1,
            assignments,
            ..Default::default()
        })
        .await;
        self.written = vec![Vec::new(); leaders.len()];
        self.write_for(seconds(3)).await;
    }

    /// The partitions of a topic, from the metadata of a healthy node.
    fn partitions(&self, topic: &str) -> Vec<metadata::Partition> {
        let image = self.nodes.running[&self.node(1)].broker().image();
        let topic = image.topics.by_name(topic).expect("it was created");
        topic.partitions.iter().map(|(_, partition)| (**partition).clone()).collect()
    }

    /// The number of ISRs that contain the faulty node. It can lead only those partitions.
    fn isrs_with_victim(&self) -> usize {
        let victim = BrokerId(self.victim);
        self.partitions(TOPIC).iter().filter(|partition| partition.isr.contains(&victim)).count()
    }

    /// Produces to each partition in turn for `span`, and returns the duration of the slowest round.
    async fn write_for(&mut self, span: Duration) -> Duration {
        let (until, mut slowest) = (self.world.now() + span, Duration::ZERO);
        while self.world.now() < until {
            let began = self.world.now();
            for index in 0..self.written.len() {
                let value = self.written[index].len().to_string();
                let request = produce_request(TOPIC, index as i32, batch_of(&value));
                loop {
                    let leader = self.partitions(TOPIC)[index].leader.expect("a leader").0;
                    if self.connect(leader).await.produce(&request).await.is_ok() {
                        break;
                    }
                    assert!(self.world.now() - began < seconds(120), "partition {index} takes no records");
                    self.world.sleep(Duration::from_millis(100)).await;
                }
                self.written[index].push(value);
            }
            slowest = slowest.max(self.world.now() - began);
            self.world.sleep(Duration::from_millis(200)).await;
        }
        slowest
    }

    /// Delays each disk write and fsync of a node by up to 400 ms, for the duration `span`.
    fn slow_down(&self, node: i32, span: Duration) {
        let (world, machine, until) = (self.world.clone(), self.nodes.machines[&node].clone(), self.world.now() + span);
        let stall = async move {
            while world.now() < until {
                machine.stall_disk(Duration::from_millis(400));
                world.sleep(Duration::from_millis(400)).await;
            }
        };
        self.world.env().spawn.task("slow disk", Box::pin(stall));
    }

    /// Checks that the faulty node rejoins all ISRs without delaying the producer, and that no record is lost.
    async fn expect_return(mut self) {
        let slowest = self.write_for(seconds(30)).await;
        assert!(slowest < seconds(1), "a round has taken {slowest:?} during the return");
        assert_eq!(self.isrs_with_victim(), self.written.len());
        for (index, partition) in self.partitions(TOPIC).iter().enumerate() {
            let mut wire = self.connect(partition.leader.expect("a leader").0).await;
            let mut values: Vec<String> = Vec::new();
            while let read = wire.fetch(TOPIC, index as i32, values.len() as i64).await.expect("records")
                && !read.is_empty()
            {
                values.extend(read.into_iter().map(|(_, value)| value));
            }
            values.dedup(); // The producer is not idempotent, so retries may have written duplicates.
            assert_eq!(values, self.written[index]);
        }
    }

    /// Makes the next `times` reads of the faulty node's log fail, and lets a consumer run into that once.
    async fn fail_reads(&self, times: u64) -> Arc<Path> {
        sim_cluster::expect_errors(&["records cannot be read", "a segment cannot be read"]);
        let directory = self.log_directory();
        let fault = Fault::input_output(Call::Read).on_path(&format!("{}/", directory.display())).on_path(".log");
        self.faulty_machine().disk().inject(fault.times(times));
        self.connect(self.victim).await.fetch(TOPIC, 0, 0).await.expect_err("the disk fails");
        directory
    }

    /// The directory of the faulty node's log, which has another name after the replica is copied again.
    fn log_directory(&self) -> Arc<Path> {
        self.nodes.running[&self.victim]
            .broker()
            .replicas
            .partition(TOPIC, 0)
            .expect("it is a replica")
            .log()
            .directory()
    }

    /// Writes for a minute, and returns whether the faulty node's `/health/ready` has named failing reads meanwhile.
    async fn are_failing_reads_reported(&mut self) -> bool {
        let (address, mut health) = (SocketAddr::new(self.faulty_machine().ip(), 9644), String::new());
        for _ in 0..20 {
            self.write_for(seconds(3)).await;
            let mut http = self.client.env().net.connect(address).await.expect("it listens");
            let request = b"GET /health/ready HTTP/1.1\r\nHost: ottla\r\nConnection: close\r\n\r\n";
            http.sender.write_all(request).await.expect("it reads");
            http.receiver.read_to_string(&mut health).await.expect("it responds");
        }
        health.contains("letters-0 cannot be read from offset 0")
    }

    fn partition_epochs(&self) -> Vec<i32> {
        self.partitions(TOPIC).iter().map(|partition| partition.partition_epoch).collect()
    }
}

#[test]
fn a_stuck_disk_costs_three_seconds_and_gets_no_new_leaderships() {
    with_cluster(&[], |mut cluster| async move {
        cluster.create_led_by(&[0, 1, 2]).await;
        cluster.faulty_machine().stall_disk(seconds(40));
        let slowest = cluster.write_for(seconds(30)).await;
        assert!(slowest < ABOUT_THREE_SECONDS, "a round has taken {slowest:?}");
        assert_eq!(cluster.isrs_with_victim(), 0);

        let name = "new".to_owned();
        cluster.create(CreatableTopic { name, num_partitions: 6, replication_factor: 2, ..Default::default() }).await;
        let victim = BrokerId(cluster.victim);
        assert!(cluster.partitions("new").iter().all(|partition| !partition.replicas.contains(&victim)));
        cluster.expect_return().await;
    });
}

#[test]
fn a_full_disk_costs_three_seconds() {
    with_cluster(&[], |mut cluster| async move {
        cluster.create_led_by(&[0, 1, 2]).await;
        let disk = cluster.faulty_machine().disk();
        disk.set_free_bytes(0);
        let slowest = cluster.write_for(seconds(20)).await;
        assert!(slowest < ABOUT_THREE_SECONDS, "a round has taken {slowest:?}");
        assert_eq!(cluster.isrs_with_victim(), 0);
        let epochs = cluster.partition_epochs();
        cluster.write_for(seconds(30)).await;
        assert_eq!(cluster.partition_epochs(), epochs, "the ISRs flap");
        disk.set_free_bytes(1 << 40);
        cluster.expect_return().await;
    });
}

#[test]
fn a_slow_disk_is_left_out_within_thirty_seconds_and_for_as_long_as_it_is_slow() {
    with_cluster(&[], |mut cluster| async move {
        cluster.create_led_by(&[0, 1, 2]).await;
        cluster.slow_down(cluster.victim, seconds(72));
        cluster.write_for(seconds(27)).await;
        assert_eq!(cluster.isrs_with_victim(), 0);
        let epochs = cluster.partition_epochs();
        let slowest = cluster.write_for(seconds(43)).await;
        assert!(slowest < Duration::from_millis(200), "a round has taken {slowest:?}");
        assert_eq!(cluster.partition_epochs(), epochs, "the ISRs flap");
        cluster.expect_return().await;
    });
}

#[test]
fn a_replica_whose_reads_keep_failing_is_named_and_copied_again() {
    with_cluster(&["ottla.http.listener=0.0.0.0:9644"], |mut cluster| async move {
        cluster.create_led_by(&[0]).await;
        let before = cluster.fail_reads(u64::MAX).await;
        assert!(cluster.are_failing_reads_reported().await);
        assert_ne!(cluster.log_directory(), before);
        cluster.expect_return().await;
    });
}

#[test]
fn a_read_error_that_passes_costs_no_replica() {
    with_cluster(&["ottla.http.listener=0.0.0.0:9644"], |mut cluster| async move {
        cluster.create_led_by(&[0]).await;
        let epochs = cluster.partition_epochs();
        cluster.fail_reads(2).await;
        assert!(!cluster.are_failing_reads_reported().await);
        assert_eq!(cluster.partition_epochs(), epochs);
    });
}

#[test]
fn a_frozen_follower_costs_three_seconds_however_many_partitions_it_follows() {
    with_cluster(&[], |mut cluster| async move {
        cluster.create_led_by(&[1; 5]).await;
        let controller = cluster.nodes.running[&1].broker().quorum.role().leader_id;
        // The controllers may need a second round to elect a successor.
        let election = if controller == Some(BrokerId(cluster.victim)) { seconds(2) } else { Duration::ZERO };
        cluster.faulty_machine().pause();
        let slowest = cluster.write_for(seconds(6)).await;
        assert!(slowest < ABOUT_THREE_SECONDS + election, "a round has taken {slowest:?}");
        assert_eq!(cluster.isrs_with_victim(), 0);
        cluster.faulty_machine().resume();
        cluster.expect_return().await;
    });
}

#[test]
fn nobody_resigns_if_all_disks_stall_or_are_slow() {
    with_cluster(&[], |mut cluster| async move {
        cluster.create_led_by(&[0, 1, 2]).await;
        let epochs = cluster.partition_epochs();
        for stall_ms in [2300, 2800, 7000] {
            for (node, machine) in cluster.nodes.machines.values().enumerate() {
                machine.stall_disk(Duration::from_millis(stall_ms + 100 * node as u64));
            }
            cluster.write_for(seconds(12)).await;
        }
        (1..=3).for_each(|node| cluster.slow_down(node, seconds(30)));
        cluster.write_for(seconds(50)).await;
        assert_eq!(cluster.partition_epochs(), epochs);
    });
}

#[test]
fn a_timeout_of_zero_leaves_only_the_rules_of_kafka() {
    with_cluster(&["ottla.replica.stall.timeout.ms=0"], |mut cluster| async move {
        cluster.create_led_by(&[1, 0]).await;
        let epochs = cluster.partition_epochs();
        cluster.faulty_machine().stall_disk(seconds(20));
        assert!(cluster.write_for(seconds(1)).await > seconds(19));
        assert_eq!(cluster.partition_epochs(), epochs);
    });
}
