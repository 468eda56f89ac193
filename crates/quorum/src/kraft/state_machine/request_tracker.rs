//! Which requests are under way: one at a time to each peer, with a deadline, and a pause after each failure. Sends
//! nothing itself.
use std::collections::BTreeMap;
use std::time::Duration;

use env::Instant;
use record::BrokerId;

/// Where a request can go.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Peer {
    Replica(BrokerId),
    /// An address of `Config::bootstrap`, by its index. Which node answers there is not known before.
    Bootstrap(usize),
    /// Another process that may act as this node.
    Duplicate,
    /// An address where a founder should be, by its index.
    Discovery(usize),
    /// An address that is probed while there is no leader, by its index.
    Probe(usize),
}

/// What a request asks for. The answer must fit it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RequestKind {
    AddVoter,
    ApiVersions,
    BeginEpoch,
    EndEpoch,
    Fetch,
    FetchSnapshot,
    Identify,
    RemoveVoter,
    UpdateVoter,
    Vote,
}

#[derive(Debug)]
pub struct RequestTracker {
    states: BTreeMap<Peer, PeerState>,
    next_correlation: u64,
    /// The pause after the first failure. Each further failure in a row doubles it.
    backoff: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct PeerState {
    in_flight: Option<InFlight>,
    failures: u32,
    backoff_until: Instant,
}

#[derive(Clone, Copy, Debug)]
struct InFlight {
    correlation: u64,
    kind: RequestKind,
    until: Instant,
}

/// A pause is doubled at most this often: from 20 ms to 640.
const DOUBLINGS_MAX: u32 = 5;

impl RequestTracker {
    pub fn new(backoff: Duration) -> Self {
        Self { states: BTreeMap::new(), next_correlation: 0, backoff }
    }

    pub fn may_send(&self, peer: Peer, now: Instant) -> bool {
        self.states.get(&peer).is_none_or(|state| state.in_flight.is_none() && state.backoff_until <= now)
    }

    /// Whether any request is under way, except for those that look for founders.
    pub fn is_busy(&self) -> bool {
        self.states
            .values()
            .any(|state| state.in_flight.is_some_and(|in_flight| in_flight.kind != RequestKind::Identify))
    }

    /// Whether this peer may still answer a request.
    pub fn has_request_in_flight(&self, peer: Peer) -> bool {
        self.states.get(&peer).is_some_and(|state| state.in_flight.is_some())
    }

    /// Whether the last request to this peer failed, or was not answered.
    pub fn is_failing(&self, peer: Peer) -> bool {
        self.states.get(&peer).is_some_and(|state| state.failures > 0)
    }

    /// Notes a request. Returns the number that its answer will have.
    pub fn register(&mut self, peer: Peer, kind: RequestKind, until: Instant) -> u64 {
        let correlation = self.next_correlation;
        self.next_correlation += 1;
        let before = self.states.entry(peer).or_default().in_flight.replace(InFlight { correlation, kind, until });
        assert!(before.is_none(), "a peer has at most one request in flight");
        correlation
    }

    /// The peer and the request that an answer belongs to, if it is still waited for.
    pub fn take(&mut self, correlation: u64) -> Option<(Peer, RequestKind)> {
        let is_it = |state: &PeerState| state.in_flight.is_some_and(|in_flight| in_flight.correlation == correlation);
        let (peer, state) = self.states.iter_mut().find(|(_, state)| is_it(state))?;
        state.in_flight.take().map(|in_flight| (*peer, in_flight.kind))
    }

    pub fn succeeded(&mut self, peer: Peer) {
        if let Some(state) = self.states.get_mut(&peer) {
            state.failures = 0;
        }
    }

    pub fn failed(&mut self, peer: Peer, now: Instant) {
        let backoff = self.backoff;
        let state = self.states.entry(peer).or_default();
        state.backoff_until = now + backoff * (1 << state.failures.min(DOUBLINGS_MAX));
        state.failures = state.failures.saturating_add(1);
    }

    /// Asks this peer nothing until then: its last answer was of no use.
    pub fn delay(&mut self, peer: Peer, until: Instant) {
        let state = self.states.entry(peer).or_default();
        state.backoff_until = state.backoff_until.max(until);
    }

    /// Requests that were not answered in time have failed. Returns whether there were any.
    pub fn expire(&mut self, now: Instant) -> bool {
        let late = |state: &PeerState| state.in_flight.is_some_and(|in_flight| in_flight.until <= now);
        let expired: Vec<Peer> = self.states.iter().filter(|(_, state)| late(state)).map(|(peer, _)| *peer).collect();
        for peer in &expired {
            self.states.get_mut(peer).expect("checked above").in_flight = None;
            self.failed(*peer, now);
        }
        !expired.is_empty()
    }

    /// Forgets all requests, so that their answers will be ignored. Only those stay that ask who is at an address:
    /// they do not depend on the epoch.
    pub fn forget_requests(&mut self) {
        self.states.retain(|peer, _| matches!(peer, Peer::Duplicate | Peer::Probe(_)));
    }

    pub fn forget_probes(&mut self) {
        self.states.retain(|peer, _| !matches!(peer, Peer::Probe(_)));
    }

    /// When the next request expires or the next pause ends.
    pub fn next_at(&self, now: Instant) -> Instant {
        let at = |state: &PeerState| match state.in_flight {
            Some(in_flight) => in_flight.until,
            None if state.backoff_until > now => state.backoff_until,
            None => Instant::NEVER,
        };
        self.states.values().map(at).min().unwrap_or(Instant::NEVER)
    }
}
