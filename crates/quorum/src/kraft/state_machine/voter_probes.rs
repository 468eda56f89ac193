//! While a controller has no leader, it probes every address in the voter set and the configuration for the node's id
//! and log end offset. That finds voters whose address has changed, and explains why no leader can be elected.
use connections::Address;
use env::Instant;
use record::BrokerId;

use super::request_tracker::{Peer, RequestKind};
use super::{EpochState, RaftStateMachine};
use crate::kraft::message::{Identity, RequestBody};

/// The state of the probing during one period without a leader.
#[derive(Debug)]
pub(super) struct Probes {
    /// The addresses to probe: first those from the voter set, and then the configured ones.
    pub targets: Vec<Target>,
    pub began_at: Instant,
    pub next_at: Instant,
    /// Whether probing is in progress. Once there is a leader it stops, but the discovered addresses stay in use.
    pub is_active: bool,
}

#[derive(Debug)]
pub(super) struct Target {
    address: Address,
    /// The node that the log or the configuration names for this address.
    expected: Option<BrokerId>,
    /// The last probe response from this address, unless it came from another cluster.
    pub identity: Option<Identity>,
    /// Whether the last probe got a response, other than from another cluster. `None` until the first one has ended.
    pub responds: Option<bool>,
}

/// The factor by which the probe interval grows when no election is waiting for the results.
const SLOWDOWN: u32 = 10;

impl Target {
    /// The id of the node that has responded. For a Kafka node that does not identify itself, the expected id is used.
    pub fn node(&self) -> Option<BrokerId> {
        self.identity.as_ref()?.own.map(|own| own.id).or(self.expected)
    }
}

impl RaftStateMachine {
    pub(super) fn has_live_leader(&self) -> bool {
        match &self.state {
            EpochState::Leader(_) => true,
            EpochState::Follower(follower) => follower.has_fetched,
            _ => false,
        }
    }

    pub(super) fn active_probes(&self) -> Option<&Probes> {
        self.probes.as_ref().filter(|probes| probes.is_active)
    }

    /// Sends the probes that are due. Returns when to call it again.
    pub(super) fn probe(&mut self, now: Instant) -> Instant {
        if self.has_live_leader() || self.is_log_empty() || self.is_stopping || !self.config.may_become_voter {
            self.probes.iter_mut().for_each(|probes| probes.is_active = false);
            return Instant::NEVER;
        }
        let (timing, is_urgent) = (self.config.timing, self.start_check_is_urgent(now));
        if self.active_probes().is_none() {
            // The first probe is delayed, so that an ordinary failover completes without any.
            let next_at = if self.start_check.is_some() { now } else { now + timing.fetch_timeout / 2 };
            self.peers.forget_probes();
            self.probes = Some(Probes { targets: self.targets(), began_at: now, next_at, is_active: true });
            self.restart_check();
        }
        let probes = self.probes.as_mut().expect("they were just made");
        if probes.next_at > now {
            return probes.next_at;
        }
        let next_at = now + if is_urgent { timing.discovery_interval } else { timing.discovery_interval * SLOWDOWN };
        probes.next_at = next_at;
        let addresses: Vec<Address> = probes.targets.iter().map(|target| target.address.clone()).collect();
        for (index, address) in addresses.into_iter().enumerate() {
            if self.peers.may_send(Peer::Probe(index), now) {
                self.send(Peer::Probe(index), address, RequestKind::Identify, now, RequestBody::Identify);
            }
        }
        next_at
    }

    pub(super) fn targets(&self) -> Vec<Target> {
        let config = &self.config;
        let voters = self.voters.latest().iter();
        let logged = voters.filter_map(|voter| Some((Some(voter.key.id), voter.endpoints.of(&config.listener)?)));
        let listed = config.initial_voters.iter().map(|voter| (Some(voter.id), &voter.address));
        let bootstrap = config.bootstrap.iter().map(|address| (None, address));
        let own = config.own.endpoints.of(&config.listener);
        let mut targets: Vec<Target> = Vec::new();
        for (expected, address) in logged.chain(listed).chain(bootstrap) {
            let is_own = expected == Some(config.own.key.id) || own == Some(address);
            if !is_own && targets.iter().all(|known| known.address != *address) {
                targets.push(Target { address: address.clone(), expected, identity: None, responds: None });
            }
        }
        targets
    }

    pub(super) fn probed(&mut self, index: usize, identity: Option<Identity>) {
        let may_be_ours = |identity: &Identity| identity.cluster_id.is_none() || identity.cluster_id == self.cluster_id;
        let identity = identity.filter(may_be_ours);
        let Some(target) = self.probes.as_mut().and_then(|probes| probes.targets.get_mut(index)) else { return };
        target.responds = Some(identity.is_some());
        target.identity = identity.or(target.identity.take());
        // The last known leader may have a new address by now.
        if !self.has_live_leader()
            && let Some(id) = self.leader.as_ref().filter(|leader| !leader.endpoints.is_empty()).map(|leader| leader.id)
            && let Some(address) = self.moved_to(id).cloned()
            && let Some(leader) = &mut self.leader
        {
            leader.endpoints = leader.endpoints.with(&self.config.listener, address);
        }
    }

    /// The address at which a voter has responded to a probe, if it differs from its endpoint in the voter set.
    pub(super) fn moved_to(&self, id: BrokerId) -> Option<&Address> {
        let voter = self.voters.latest().get(id)?;
        let targets = &self.probes.as_ref()?.targets;
        let logged = voter.endpoints.of(&self.config.listener);
        let is_there = |target: &&Target| {
            let own = target.identity.as_ref().and_then(|identity| identity.own);
            target.responds == Some(true) && target.node() == Some(id) && own.is_none_or(|own| voter.key.matches(own))
        };
        // An endpoint that was never probed has been registered since, so it is newer than the probe results.
        let is_newer =
            |logged: &Address| self.active_probes().is_none() && targets.iter().all(|target| target.address != *logged);
        let is_right = |logged: &Address| targets.iter().filter(is_there).any(|target| target.address == *logged);
        if logged.is_some_and(|logged| is_newer(logged) || is_right(logged)) {
            return None;
        }
        targets.iter().find(is_there).map(|target| &target.address)
    }

    pub(super) fn probe_address(&self, index: usize) -> Option<&Address> {
        self.probes.as_ref()?.targets.get(index).map(|target| &target.address)
    }
}
