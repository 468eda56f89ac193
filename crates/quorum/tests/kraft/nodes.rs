//! Machines with a quorum each, and somebody who follows what is committed.
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use client::Address;
use env::sim::{Host, World};
use protocol::MetadataRecord;
use protocol::feature_level_record::FeatureLevelRecord;
use quorum::kraft::{InitialVoter, Members, Quorum, Settings, Timing};
use record::BrokerId;

use super::event_listener::{Observed, follow};
use super::server::{LISTENER, listen, serve};

pub const PORT: u16 = 9093;
const DIRECTORY: &str = "/data/metadata";

pub struct Node {
    pub id: i32,
    pub host: Host,
    pub quorum: Option<Quorum>,
    /// What the present process has seen.
    pub seen: Arc<Mutex<Observed>>,
}

/// A record that says nothing but `name`.
pub fn record(name: &str) -> Bytes {
    let record = FeatureLevelRecord { name: name.to_owned(), feature_level: 1, ..Default::default() };
    MetadataRecord::from(record).encode(0).expect("it fits").into()
}

pub fn address(node: &Node) -> Address {
    Address::new(node.host.ip().to_string(), PORT)
}

pub fn nodes(world: &World, count: i32) -> Vec<Node> {
    let node = |id: i32| {
        let host = world.host(&format!("n{id}"));
        Node { id, host, quorum: None, seen: Arc::default() }
    };
    (1..=count).map(node).collect()
}

pub fn initial_voters(nodes: &[Node]) -> Members {
    let initial = |node: &Node| InitialVoter { id: BrokerId(node.id), address: address(node) };
    Members::InitialVoters(nodes.iter().map(initial).collect())
}

/// Starts three nodes, and waits until they have formed a cluster and elected a leader.
pub async fn three(world: &World) -> Vec<Node> {
    let mut nodes = nodes(world, 3);
    let members = initial_voters(&nodes);
    for node in &mut nodes {
        node.start(members.clone()).await;
    }
    until(world, "somebody leads", || nodes.iter().any(Node::leads)).await;
    nodes
}

impl Node {
    pub fn settings(&self, members: Members) -> Settings {
        Settings {
            node_id: BrokerId(self.id),
            endpoints: vec![(LISTENER.to_owned(), address(self))],
            listener: LISTENER.to_owned(),
            is_controller: true,
            joins: true,
            members,
            cluster_id: None,
            timing: Timing::default(),
        }
    }

    /// Starts its process, if none runs, and follows its events.
    pub async fn start(&mut self, members: Members) {
        if !self.host.is_up() {
            self.host.boot();
        }
        let env = self.host.env();
        let listener = listen(&env, (self.host.ip(), PORT).into());
        let opened = Quorum::open(&env, Path::new(DIRECTORY), self.settings(members)).await;
        let (quorum, events) = opened.unwrap_or_else(|error| panic!("node {}: {error}", self.id));
        serve(&env, &quorum, listener);
        self.seen = Arc::default();
        let seen = self.seen.clone();
        env.spawn.task("follow", Box::pin(follow(events, seen)));
        self.quorum = Some(quorum);
    }

    pub fn quorum(&self) -> &Quorum {
        self.quorum.as_ref().expect("it was started")
    }

    pub fn leads(&self) -> bool {
        self.host.is_up() && self.seen.lock().unwrap().leading.is_some()
    }

    /// Writes one record, if this node leads. False if the record was refused, or if nobody knows what became of it.
    pub async fn write(&self, name: &str) -> bool {
        let Some((epoch, _)) = self.seen.lock().unwrap().leading else { return false };
        let next = self.quorum().role().log_end;
        match self.quorum().propose(epoch, next, vec![record(name)]) {
            Ok(proposal) => proposal.committed().await.is_ok(),
            Err(_) => false,
        }
    }
}

/// Waits until `is_so`. A minute of the simulated world is longer than anything takes.
pub async fn until(world: &World, what: &str, mut is_so: impl FnMut() -> bool) {
    let begun = world.now();
    while !is_so() {
        assert!(world.now() - begun < Duration::from_secs(60), "{what}: not within a minute");
        world.sleep(Duration::from_millis(5)).await;
    }
}
