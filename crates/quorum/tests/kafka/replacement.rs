//! An Ottla node with an empty disk replaces the first of Kafka's three voters, in static and dynamic quorums.
use quorum::kraft::{InitialVoter, Members};
use record::BrokerId;

use super::CLUSTER_ID;
use super::java::{self, Directory};
use super::jvm::{Kafka, free_port};
use super::node::{Node, address, no_op};

const OLDEST: &str = "broker-3.9.1";
const NEWEST: &str = "broker";

/// The fields are dropped in this order, so the directory outlives the processes.
struct MixedQuorum {
    node: Node,
    kafkas: Vec<Kafka>,
    ports: [u16; 3],
    directory: Directory,
}

/// Starts an Ottla node with an empty disk. `ports` are those of the voters 1 to 3.
fn start_replacement(directory: &Directory, id: i32, port: u16, ports: [u16; 3], is_static: bool) -> Node {
    Node::start(&directory.0, id, port, Members::BootstrapServers(ports.map(address).into()), |settings| {
        (settings.joins, settings.replaces_voter) = (false, true);
        let listed = (1..).zip(ports).map(|(id, port)| InitialVoter { id: BrokerId(id), address: address(port) });
        settings.static_voters = listed.filter(|_| is_static).collect();
    })
}

/// Starts Kafka's voters 2 and 3 and the replacement of voter 1, and waits until that one may vote.
fn start(release: &str, is_static: bool) -> Option<MixedQuorum> {
    let jars = java::jars(release, "kafka-raft")?;
    let directory = Directory::new(&format!("kraft-{release}-{is_static}"));
    let voters = [1, 2, 3].map(|id| (id, free_port()));
    let list = |entry: fn(i32, u16) -> String| voters.map(|(id, port)| entry(id, port)).join(",");
    let quorum = match is_static {
        true => format!("controller.quorum.voters={}", list(|id, port| format!("{id}@127.0.0.1:{port}"))),
        false => format!("controller.quorum.bootstrap.servers={}", list(|_, port| format!("127.0.0.1:{port}"))),
    };
    // Without NoOp records all logs are equally long, so the test decides who wins an election. The second successor of
    // a leader waits for half of the longest backoff, which is the time that the first one has to win.
    let keys = format!("{quorum}\nmetadata.max.idle.interval.ms=0\ncontroller.quorum.election.backoff.max.ms=10000");
    let initial = list(|id, port| format!("{id}@127.0.0.1:{port}:Directory{id}AAAAAAAAAAAA"));
    let format: &[&str] = if is_static { &[] } else { &["--initial-controllers", &initial] };
    let format =
        |voter: &(i32, u16)| Kafka::format(&jars, &directory.0, "controller", *voter, CLUSTER_ID, &keys, format);
    let mut kafkas: Vec<Kafka> = voters[1..].iter().map(format).collect();
    kafkas.iter_mut().for_each(Kafka::start);
    let ports = voters.map(|(_, port)| port);
    let mut node = start_replacement(&directory, 1, ports[0], ports, is_static);
    node.until_with(&mut kafkas.iter_mut().collect::<Vec<_>>(), "it may vote", |node| {
        node.resign_if_leading();
        let (role, quorum) = (node.quorum().role(), node.quorum());
        let has_registered = |id| {
            node.has(
                |record| matches!(record, protocol::MetadataRecord::RegisterController(it) if it.controller_id == id),
            )
        };
        let is_settled = role.committed == role.log_end && has_registered(2) && has_registered(3);
        role.state == "follower" && !quorum.is_suspect() && is_settled
    });
    Some(MixedQuorum { node, kafkas, ports, directory })
}

impl MixedQuorum {
    /// Starts a replacement of Kafka's follower at another address while that one runs, and returns why it stops.
    fn replace_running_follower(&mut self) -> String {
        let follower = if self.node.quorum().role().leader_id == Some(BrokerId(2)) { 3 } else { 2 };
        let mut early = start_replacement(&self.directory, follower, free_port(), self.ports, true);
        let kafkas = &mut self.kafkas.iter_mut().collect::<Vec<_>>();
        early.until_with(kafkas, "it stops", |node| node.quorum().failure().is_some());
        early.quorum().failure().expect("it has stopped")
    }

    /// Stops Kafka's leader, which prefers the successor with the lowest id, and returns the index of the stopped node.
    fn take_over(&mut self) -> usize {
        let stopped = self.node.quorum().role().leader_id.expect("it follows").0 as usize - 2;
        self.kafkas[stopped].stop();
        self.node.until_with(&mut [&mut self.kafkas[1 - stopped]], "it leads", Node::leads);
        self.node.write(vec![no_op()]);
        stopped
    }

    /// Resigns, and waits until this Kafka node has committed a record as the leader.
    fn hand_over(&mut self, successor: usize) {
        let before = self.node.quorum().role();
        self.node.quorum().resign(before.epoch);
        let mut own_end = before.log_end;
        self.node.until_with(&mut [&mut self.kafkas[successor]], "Kafka leads", |node| {
            let role = node.quorum().role();
            if role.leads {
                own_end = role.log_end;
                node.resign_if_leading();
            }
            role.state == "follower" && role.committed > own_end
        });
    }
}

/// Kafka 3.9 has no pre-vote, and its static voters do not send UpdateRaftVoter.
#[test]
fn a_static_quorum_of_the_oldest_release_elects_either_kind_and_stays_static() {
    let Some(mut quorum) = start(OLDEST, true) else { return };
    let failure = quorum.replace_running_follower();
    assert!(failure.contains("another process acts as node"), "{failure}");
    let stopped = quorum.take_over();
    let ours = quorum.node.quorum();
    assert_eq!(ours.upgrade_kraft_version(ours.role().epoch), Ok(false));
    quorum.hand_over(1 - stopped);
    assert_eq!(quorum.node.quorum().kraft_version(), 0);
}

/// Kafka 3.9 has no auto-join, and only version 0 of AddRaftVoter.
#[test]
fn the_oldest_release_lets_a_replacement_into_its_dynamic_quorum() {
    let Some(mut quorum) = start(OLDEST, false) else { return };
    let (voters, own) = (quorum.node.quorum().voters(), quorum.node.quorum().directory_id());
    assert_eq!((voters.len(), voters.get(BrokerId(1)).map(|voter| voter.key.directory_id)), (3, Some(own)));
    quorum.take_over();
}

#[test]
fn the_newest_release_follows_the_upgrade_of_a_static_quorum() {
    let Some(mut quorum) = start(NEWEST, true) else { return };
    let stopped = quorum.take_over();
    quorum.kafkas[stopped].start();
    quorum.node.until_with(&mut quorum.kafkas.iter_mut().collect::<Vec<_>>(), "it is upgraded", |node| {
        node.quorum().upgrade_kraft_version(node.quorum().role().epoch) == Ok(true)
    });
    assert!(quorum.node.quorum().voters().iter().all(|voter| !voter.key.directory_id.is_zero()));
    quorum.kafkas[stopped].kill();
    quorum.node.write(vec![no_op()]);
    quorum.hand_over(1 - stopped);
}
