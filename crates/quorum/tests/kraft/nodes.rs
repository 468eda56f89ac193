//! Machines with a quorum each, and somebody who follows what is committed.
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use client::Address;
use env::sim::{Machine, World};
use protocol::MetadataRecord;
use protocol::feature_level_record::FeatureLevelRecord;
use quorum::kraft::{Founder, Members, Quorum, Settings, Timing};
use record::BrokerId;

use super::event_listener::{Seen, follow};
use super::server::{LISTENER, listen, serve};

pub const PORT: u16 = 9093;
const DIRECTORY: &str = "/data/metadata";

pub struct Node {
    pub id: i32,
    pub machine: Machine,
    pub quorum: Option<Quorum>,
    /// What the present process has seen.
    pub seen: Arc<Mutex<Seen>>,
}

/// A record that says nothing but `name`.
pub fn record(name: &str) -> Bytes {
    let record = FeatureLevelRecord { name: name.to_owned(), feature_level: 1, ..Default::default() };
    MetadataRecord::from(record).encode(0).expect("it fits").into()
}

pub fn address(node: &Node) -> Address {
    Address::new(node.machine.ip().to_string(), PORT)
}

pub fn nodes(world: &World, count: i32) -> Vec<Node> {
    let node = |id: i32| {
        let machine = world.machine(&format!("n{id}"));
        Node { id, machine, quorum: None, seen: Arc::default() }
    };
    (1..=count).map(node).collect()
}

pub fn founders(nodes: &[Node]) -> Members {
    let founder = |node: &Node| Founder { id: BrokerId(node.id), address: address(node) };
    Members::Founders(nodes.iter().map(founder).collect())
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
        if !self.machine.is_up() {
            self.machine.boot();
        }
        let env = self.machine.env();
        let listener = listen(&env, (self.machine.ip(), PORT).into());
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
        self.machine.is_up() && self.seen.lock().unwrap().leading.is_some()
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
