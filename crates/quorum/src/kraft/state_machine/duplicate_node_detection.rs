//! Detects another process that runs with this node's id. A copied directory turns one voter into two, which could both
//! vote in the same epoch, and directory ids cannot tell a copy from its original. So a replica sends `Identify` to
//! each of its own advertised addresses, and joins the quorum only if no other process responds as this node.
use connections::Address;
use env::Instant;
use planted_bugs::planted;
use protocol::Uuid;

use super::request_tracker::{Peer, RequestKind};
use super::{Anomaly, Config, EpochState, RaftStateMachine};
use crate::kraft::message::{Identity, RequestBody};
use crate::kraft::replica::ReplicaKey;

#[derive(Debug)]
pub(super) struct DuplicateCheck {
    /// A random id that distinguishes this process from others with the same node id.
    process: i64,
    /// The address to which an `Identify` request is in flight.
    pending: Option<Address>,
    /// The addresses that have been checked without finding a duplicate of this node.
    cleared: Vec<Address>,
    /// The address of this node's voter in a dynamic quorum, if a Kafka controller of this cluster responds there. That
    /// one does not say which node it is, so this process keeps running, but does not replace the voter.
    occupied: Option<Address>,
    is_displaced: bool,
}

impl DuplicateCheck {
    pub fn new(config: &Config) -> Self {
        let process = (config.seed >> 1) as i64; // Non-negative, since -1 means "no process id" on the wire.
        Self { process, pending: None, cleared: Vec::new(), occupied: None, is_displaced: false }
    }

    pub fn process(&self) -> i64 {
        self.process
    }

    /// Permanently excludes this process from the quorum.
    pub fn displace(&mut self) {
        self.is_displaced = true;
    }

    pub fn is_voter_address_occupied(&self) -> bool {
        self.occupied.is_some()
    }

    /// Has an occupied address checked again, since its Kafka controller may have stopped.
    pub fn repeat_if_occupied(&mut self) {
        if let Some(occupied) = self.occupied.take() {
            self.cleared.retain(|address| *address != occupied);
        }
    }

    pub fn pending(&self) -> Option<&Address> {
        self.pending.as_ref()
    }

    /// Whether another process may be running with this node's id. Until that is ruled out, this replica neither votes
    /// nor fetches.
    pub fn may_have_duplicate(&self) -> bool {
        self.pending.is_some() || self.is_displaced
    }
}

impl RaftStateMachine {
    /// Whether this replica must stay passive because a duplicate of it may be running. Checks its addresses in turn.
    pub(super) fn is_blocked_by_duplicate_check(&mut self, now: Instant) -> bool {
        if self.duplicate_check.is_displaced {
            return true;
        }
        if matches!(self.state, EpochState::Leader(_)) {
            return false; // An elected leader needs no check: it rejects other processes that use its id.
        }
        if self.peers.has_request_in_flight(Peer::Duplicate) {
            return true;
        }
        // If a request was pending, it has timed out, so no duplicate is running at that address.
        self.duplicate_check.cleared.extend(self.duplicate_check.pending.take());
        let Some(address) = self.unchecked_address() else { return false };
        self.duplicate_check.pending = Some(address.clone());
        self.send(Peer::Duplicate, address, RequestKind::Identify, now, RequestBody::Identify);
        true
    }

    /// The next address to check for a duplicate: this node's configured endpoint, or its endpoint in the voter set.
    /// The sole voter of a quorum needs no check.
    fn unchecked_address(&self) -> Option<Address> {
        let (own, listener, voters) = (&self.config.own, &self.config.listener, self.voters.latest());
        planted!(SkipDuplicateCheck in self => return None);
        if voters.is_only(own.key) {
            return None;
        }
        let by_the_log = voters.get(own.key.id).and_then(|known| known.endpoints.of(listener));
        let mut addresses = own.endpoints.of(listener).into_iter().chain(by_the_log);
        addresses.find(|address| !self.duplicate_check.cleared.contains(address)).cloned()
    }

    pub(super) fn duplicate_identified(&mut self, identity: Option<Identity>) {
        let Some(at) = self.duplicate_check.pending.take() else { return };
        let mut duplicate = identity.as_ref().and_then(|identity| self.duplicate(identity));
        if identity.is_some_and(|identity| identity.is_kafka_follower && !self.is_of_another_cluster(&identity)) {
            let own = &self.config.own;
            // The leader would count both processes as one static voter, or reach Kafka at this node's address.
            if self.is_voter() && self.may_be_static() || own.endpoints.of(&self.config.listener) == Some(&at) {
                duplicate = Some(ReplicaKey::new(own.key.id, Uuid::ZERO));
            } else if !self.is_voter() {
                self.duplicate_check.occupied = Some(at.clone());
            }
        }
        match duplicate {
            Some(by) if !matches!(self.state, EpochState::Leader(_)) => {
                self.duplicate_check.is_displaced = true;
                let has_our_directory = by == self.config.own.key;
                self.report_anomaly(Anomaly::Displaced { by, at, has_our_directory });
            }
            _ => self.duplicate_check.cleared.push(at),
        }
    }

    /// The responder's replica key, if it is another process with this node's id. A node of another cluster is no
    /// duplicate: it has only taken over this node's former address.
    fn duplicate(&self, identity: &Identity) -> Option<ReplicaKey> {
        let by =
            identity.own.filter(|by| self.is_own(by.id) && identity.process != Some(self.duplicate_check.process))?;
        (by == self.config.own.key || !self.is_of_another_cluster(identity)).then_some(by)
    }

    fn is_of_another_cluster(&self, identity: &Identity) -> bool {
        matches!((&identity.cluster_id, &self.cluster_id), (Some(theirs), Some(ours)) if theirs != ours)
    }
}
