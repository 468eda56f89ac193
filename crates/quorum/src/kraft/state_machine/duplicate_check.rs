//! Whether this process may act for its node. A copied directory turns one voter into two: both would vote in the same
//! epoch, and records of one would count as if the other had them. Directory ids tell a new disk from an old one, but
//! not a copy from its original. So a replica asks at each address where others look for it, and takes part only if no
//! other process answers as this node.
use client::Address;
use env::Instant;

use super::planted_bugs::Bug;
use super::request_tracker::{Peer, RequestKind};
use super::{Anomaly, Config, EpochState, RaftStateMachine};
use crate::kraft::message::{Identity, RequestBody};
use crate::kraft::replica::ReplicaKey;

#[derive(Debug)]
pub(super) struct DuplicateCheck {
    /// Tells this process from others.
    process: i64,
    /// The address from which an answer is waited for.
    pending: Option<Address>,
    /// Addresses at which no other process acts as this node.
    cleared: Vec<Address>,
    is_displaced: bool,
}

impl DuplicateCheck {
    pub fn new(config: &Config) -> Self {
        let process = (config.seed >> 1) as i64; // Never negative: -1 stands for no process.
        Self { process, pending: None, cleared: Vec::new(), is_displaced: false }
    }

    pub fn process(&self) -> i64 {
        self.process
    }

    /// This process takes no further part in the quorum.
    pub fn displace(&mut self) {
        self.is_displaced = true;
    }

    pub fn pending(&self) -> Option<&Address> {
        self.pending.as_ref()
    }

    /// Whether another process may act as this node. Until that is known, this one neither votes nor says how far its
    /// log reaches.
    pub fn may_have_duplicate(&self) -> bool {
        self.pending.is_some() || self.is_displaced
    }
}

impl RaftStateMachine {
    /// Whether this process must not take part now. Asks one address after the other whether another process acts as
    /// this node.
    pub(super) fn is_blocked_by_duplicate_check(&mut self, now: Instant) -> bool {
        if self.duplicate_check.is_displaced {
            return true;
        }
        if matches!(self.state, EpochState::Leader(_)) {
            return false; // A leader was elected, and refuses any other process with its id.
        }
        if self.peers.has_request_in_flight(Peer::Duplicate) {
            return true;
        }
        // The address that was asked has not answered in time.
        self.duplicate_check.cleared.extend(self.duplicate_check.pending.take());
        let Some(address) = self.unchecked_address() else { return false };
        self.duplicate_check.pending = Some(address.clone());
        self.send(Peer::Duplicate, address, RequestKind::Identify, now, RequestBody::Identify);
        true
    }

    /// The next address at which others look for this node, by its own word or by the log's. `None` for the only voter,
    /// which nobody looks for.
    fn unchecked_address(&self) -> Option<Address> {
        let (own, listener, voters) = (&self.config.own, &self.config.listener, self.voters.latest());
        if voters.is_only(own.key) || self.has(Bug::SkipDuplicateCheck) {
            return None;
        }
        let by_the_log = voters.get(own.key.id).and_then(|known| known.endpoints.of(listener));
        let mut addresses = own.endpoints.of(listener).into_iter().chain(by_the_log);
        addresses.find(|address| !self.duplicate_check.cleared.contains(address)).cloned()
    }

    pub(super) fn duplicate_identified(&mut self, identity: Option<Identity>) {
        let Some(at) = self.duplicate_check.pending.take() else { return };
        match identity.and_then(|identity| self.duplicate(&identity)) {
            Some(by) if !matches!(self.state, EpochState::Leader(_)) => {
                self.duplicate_check.is_displaced = true;
                let has_our_directory = by == self.config.own.key;
                self.report_anomaly(Anomaly::Displaced { by, at, has_our_directory });
            }
            _ => self.duplicate_check.cleared.push(at),
        }
    }

    /// The other process that acts as this node, if there is one. A node of another cluster only has an address that
    /// was this node's before.
    fn duplicate(&self, identity: &Identity) -> Option<ReplicaKey> {
        let by =
            identity.own.filter(|by| self.is_own(by.id) && identity.process != Some(self.duplicate_check.process))?;
        let is_of_another_cluster = match (&identity.cluster_id, &self.cluster_id) {
            (Some(theirs), Some(ours)) => theirs != ours,
            _ => false,
        };
        (by == self.config.own.key || !is_of_another_cluster).then_some(by)
    }
}
