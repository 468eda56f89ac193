//! Test nodes: each is a simulated host with a KRaft replica and a listener for its committed records.
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use connections::Address;
use env::sim::{Host, World};
use protocol::MetadataRecord;
use protocol::feature_level_record::FeatureLevelRecord;
use quorum::kraft::{InitialVoter, Members, Quorum, Settings, Timing};
use record::BrokerId;

use super::event_listener::{Observed, follow};
use super::server::{LISTENER, listen, serve};

pub const PORT: u16 = 9093;
pub const DIRECTORY: &str = "/data/metadata";

pub struct Node {
    pub id: i32,
    pub host: Host,
    pub quorum: Option<Quorum>,
    /// The events that the node's current process has received.
    pub seen: Arc<Mutex<Observed>>,
}

/// A valid metadata record whose only purpose is to carry `name`.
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
            replaces_voter: false,
            static_voters: Vec::new(),
            members,
            cluster_id: None,
            timing: Timing::default(),
        }
    }

    /// Boots the host if it is down, opens the quorum, and starts to consume its events.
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

    /// Proposes one record and waits for its commit. Returns false if it was rejected, or its outcome is unknown.
    pub async fn write(&self, name: &str) -> bool {
        let Some((epoch, _)) = self.seen.lock().unwrap().leading else { return false };
        let next = self.quorum().role().log_end;
        match self.quorum().propose(epoch, next, vec![record(name)]) {
            Ok(proposal) => proposal.committed().await.is_ok(),
            Err(_) => false,
        }
    }
}

/// Waits until the condition `is_so` holds. Panics after a minute of simulated time.
pub async fn until(world: &World, what: &str, mut is_so: impl FnMut() -> bool) {
    let begun = world.now();
    while !is_so() {
        assert!(world.now() - begun < Duration::from_secs(60), "{what}: not within a minute");
        world.sleep(Duration::from_millis(5)).await;
    }
}
