//! Interoperability with Kafka: its controllers and brokers follow, vote for and lead an Ottla node. Kafka exits on
//! any KRaft protocol violation, so the test also checks that its processes keep running.
//!
//! Needs a JDK, and Maven where Kafka's jars are not in `target/cache` yet. Without them the tests print `not run:
//! reason`, and fail if `OTTLA_TEST_COMPLETE` is 1.

#[allow(dead_code, reason = "storage's tests share it, and these use a part")]
#[path = "../../../storage/tests/java/mod.rs"]
mod java;
mod jvm;
mod node;
mod replacement;

use java::Directory;
use jvm::{Kafka, free_port};
use node::{Node, config, metadata_version, no_op};
use protocol::MetadataRecord;
use quorum::kraft::{InitialVoter, Members};
use record::BrokerId;

const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qk";

fn bootstrap(port: u16) -> String {
    format!("controller.quorum.bootstrap.servers=127.0.0.1:{port}")
}

/// A Kafka controller and a Kafka broker join a cluster that an Ottla node has formed.
#[test]
fn a_kafka_controller_and_a_broker_follow_a_leader_of_ours_and_take_over() {
    let Some(jars) = java::jars("broker", "kafka-raft") else { return };
    let directory = Directory::new("kraft-leads");
    let [ours, kafkas, brokers] = [(); 3].map(|()| free_port());
    let initial = InitialVoter { id: BrokerId(1), address: node::address(ours) };
    let members = Members::InitialVoters(vec![initial]);
    let mut node = Node::start(&directory.0, 1, ours, members.clone(), |settings| {
        settings.cluster_id = Some(CLUSTER_ID.to_owned());
    });
    node.until("it leads", |node| node.leads());
    let mut written = vec![metadata_version(), config("message.max.bytes", "1000012")];
    node.write(written.clone());

    // Take a snapshot, so that the Kafka nodes that start later must fetch it first.
    node.take_snapshot();
    written.push(no_op());
    node.write(vec![no_op()]);

    let quorum = format!("{}\ncontroller.quorum.auto.join.enable=true", bootstrap(ours));
    let mut controller = Kafka::format(
        &jars,
        &directory.0,
        "controller",
        (2, kafkas),
        CLUSTER_ID,
        &quorum,
        &["--no-initial-controllers"],
    );
    controller.start();
    let mut broker = Kafka::format(&jars, &directory.0, "broker", (101, brokers), CLUSTER_ID, &bootstrap(ours), &[]);
    broker.start();

    // The Kafka controller adds itself to the voter set through auto-join.
    node.until_with(&mut [&mut controller], "it joins", |node| node.quorum().voters().len() == 2);
    for _ in 0..50 {
        node.write(vec![no_op()]);
    }
    node.until_with(&mut [&mut controller, &mut broker], "all have everything", |node| {
        let end = node.quorum().role().log_end.0;
        let ends = node.ends();
        ends.len() == 3 && ends.values().all(|&each| each == end)
    });

    // Resign, so that the Kafka controller, which has replayed all these records, becomes the active controller.
    let epoch = node.quorum().role().epoch;
    node.quorum().resign(epoch);
    node.until_with(&mut [&mut controller, &mut broker], "Kafka leads", |node| {
        node.resign_if_leading();
        node.quorum().role().leader_id == Some(BrokerId(2))
    });
    node.until_with(&mut [&mut controller, &mut broker], "the broker registers with it", |node| {
        node.resign_if_leading();
        node.has(|record| matches!(record, MetadataRecord::RegisterBroker(record) if record.broker_id == 101))
    });

    // Restart Kafka, so that the Ottla node leads again. One of two voters is no majority, so the election completes
    // only once Kafka is back. Kafka may win it, and is then restarted again.
    for _ in 0..5 {
        let epoch = node.quorum().role().epoch;
        controller.stop();
        controller.start();
        node.until_with(&mut [&mut controller, &mut broker], "an election ends", |node| {
            let role = node.quorum().role();
            role.epoch > epoch && role.leader_id.is_some()
        });
        if node.quorum().role().leader_id != Some(BrokerId(2)) {
            break;
        }
    }
    node.until_with(&mut [&mut controller, &mut broker], "Kafka follows again", |node| {
        let end = node.quorum().role().log_end.0;
        node.leads() && node.ends().get(&2) == Some(&end)
    });
    node.write(vec![no_op()]);
    controller.assert_runs();
    broker.assert_runs();
}
