//! Injects random crashes, network partitions, disk losses and voter changes into a simulated quorum.
use std::time::Duration;

use env::sim::SeededRng;
use record::LeaderEpoch;

use super::disk::Disk;
use super::simulation::{MS, UNRELIABLE, World, cluster};
use crate::kraft::message::{QuorumRequest, RequestBody};
use crate::kraft::replica::ReplicaKey;
use crate::kraft::state_machine::RaftStateMachine;

/// The probability of each fault in every 5 ms of simulated time.
#[derive(Clone, Copy, Debug)]
pub struct Faults {
    pub crash: f64,
    pub partition: f64,
    pub heal: f64,
    pub snapshot: f64,
    pub write: f64,
    /// The probability that a node loses the end of its log, and detects that.
    pub damage: f64,
    /// The probability that a node's disk is replaced with an empty one.
    pub wipe: f64,
    /// The probability that a voter is removed from the voter set. It is added again later.
    pub remove: f64,
    /// The probability that a node is asked to raise `kraft.version`.
    pub upgrade: f64,
}

pub const DEFAULT_FAULTS: Faults = Faults {
    crash: 0.02,
    partition: 0.03,
    heal: 0.03,
    snapshot: 0.05,
    write: 0.5,
    damage: 0.0,
    wipe: 0.0,
    remove: 0.0,
    upgrade: 0.0,
};

impl World {
    /// Runs the cluster for `span` with random faults.
    pub fn run_with_faults(&mut self, faults: Faults, span: Duration) {
        self.network_faults = UNRELIABLE;
        let end = self.now + span.as_nanos() as u64;
        while self.now < end {
            self.run_until(self.now + 5 * MS);
            let node = self.rng.index(self.nodes.len());
            let other = self.rng.index(self.nodes.len());
            if self.rng.happens(faults.crash) {
                self.crash(node);
            }
            if self.nodes[node].machine.is_none() && self.rng.happens(0.2) {
                self.start(node);
            }
            if self.rng.happens(faults.damage) && self.has_all_disks() {
                self.lose(node, Disk::damage);
            }
            if self.rng.happens(faults.wipe) && (self.has_all_disks() || self.is_forming(node)) {
                self.lose(node, |disk, rng| *disk = Disk::new(rng));
            }
            // No voter is removed while a disk is lost, since too few voters might remain for a majority.
            if self.rng.happens(faults.remove) && (faults.wipe == 0.0 || self.has_all_disks()) {
                self.remove_voter(node, other);
            }
            if faults.remove > 0.0 && self.nodes[node].disk.election.was_voter {
                self.add_voter(node, other);
            }
            if faults.upgrade > 0.0 && self.rng.happens(faults.upgrade) {
                self.upgrade(other);
            }
            if node != other && self.rng.happens(faults.partition) {
                self.partitions.push((node, other));
            }
            if self.rng.happens(faults.heal) {
                self.partitions.clear();
            }
            if self.rng.happens(faults.snapshot) {
                self.snapshot(other);
            }
            if self.rng.happens(faults.write) && self.propose(other) && self.rng.happens(faults.crash) {
                // Crash the leader while the new batch is being replicated, before any node has synced it.
                self.run_for(Duration::from_millis(2));
                self.crash(other);
                self.run_for(Duration::from_millis(5));
                self.start(other);
            }
        }
    }

    /// Whether another disk may fail: all nodes are voters, and have recovered from earlier losses. At most a minority
    /// of the disks may have lost data at any time.
    fn has_all_disks(&self) -> bool {
        let Some(leader) = self.leader().and_then(|leader| self.nodes[leader].machine.as_ref()) else { return false };
        let is_whole = |node: &super::node::Node| {
            node.disk.end().0 > 0 && !node.disk.election.is_suspect && leader.voters().contains(node.key())
        };
        let is_agreed = leader.voters().len() == self.nodes.len() && leader.committed() == leader.log().end;
        self.nodes.len() > 2 && is_agreed && self.nodes.iter().all(is_whole)
    }

    /// Whether the node may lose its disk because the cluster is still forming, and nothing is committed. With only two
    /// initial voters, a disk that holds the first batch may already be needed.
    fn is_forming(&self, node: usize) -> bool {
        let is_expendable = self.nodes.len() > 2 || self.nodes[node].disk.end().0 == 0;
        !self.initial_voters.is_empty() && self.invariants.end().0 == 0 && is_expendable
    }

    fn lose(&mut self, node: usize, how: fn(&mut Disk, &mut SeededRng)) {
        self.has_lost = true;
        self.crash(node);
        if self.invariants.end().0 == 0 {
            self.invariants.forget_leader(self.nodes[node].id);
        }
        how(&mut self.nodes[node].disk, &mut self.rng);
        self.nodes[node].epoch = LeaderEpoch(0);
        self.start(node);
    }

    pub fn remove_voter(&mut self, node: usize, kind: usize) {
        let machine: Option<&RaftStateMachine> = self.nodes[kind].machine.as_ref();
        let Some(voter) = machine.and_then(|machine| machine.voters().get(self.nodes[node].id)).map(|voter| voter.key)
        else {
            return;
        };
        self.change_voters(kind, RequestBody::RemoveVoter { voter });
    }

    pub fn add_voter(&mut self, node: usize, kind: usize) {
        self.change_voters(kind, RequestBody::AddVoter { voter: self.voter(node), waits_for_commit: false });
    }

    fn change_voters(&mut self, kind: usize, body: RequestBody) {
        let request =
            QuorumRequest { from: ReplicaKey::default(), cluster_id: Some(cluster()), epoch: LeaderEpoch(0), body };
        self.send_request(kind, request);
    }
}
