//! Tracks outbound requests (Kafka's `RequestManager`): at most one in flight per peer, with a timeout, and exponential
//! backoff after failures.
use std::collections::BTreeMap;
use std::time::Duration;

use env::{Backoff, Instant};
use record::BrokerId;

/// The destination of an outbound request.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Peer {
    Replica(BrokerId),
    /// A bootstrap server, by its index in `Config::bootstrap`. Its node id is not known in advance.
    Bootstrap(usize),
    /// One of this node's own addresses, where a duplicate process may be running.
    Duplicate,
    /// A configured address that is queried during cluster formation, by its index.
    Discovery(usize),
    /// An address that is probed while there is no leader, by its index.
    Probe(usize),
    /// A voter that is asked for its epoch.
    EpochQuery(BrokerId),
    /// The leader, when it is asked whether another process fetches as this voter.
    Predecessor(BrokerId),
    /// The leader, when it is asked to change the voters. Fetches go on meanwhile, since the change may wait for them.
    VoterChange(BrokerId),
}

/// The API of an outbound request, which its response must match.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RequestKind {
    AddVoter,
    ApiVersions,
    BeginEpoch,
    EndEpoch,
    EpochQuery,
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
    /// The backoff after the first failure. Each consecutive failure doubles it.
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

/// How often the retry backoff is doubled at most: from the default of 20 ms to 640 ms.
const DOUBLINGS_MAX: u32 = 5;

impl RequestTracker {
    pub fn new(backoff: Duration) -> Self {
        Self { states: BTreeMap::new(), next_correlation: 0, backoff }
    }

    pub fn may_send(&self, peer: Peer, now: Instant) -> bool {
        self.states.get(&peer).is_none_or(|state| state.in_flight.is_none() && state.backoff_until <= now)
    }

    /// Whether a request is in flight that a fetch must wait for.
    pub fn is_busy(&self) -> bool {
        let may_be_leader = |peer: &Peer| matches!(peer, Peer::Replica(_) | Peer::Bootstrap(_));
        self.states.iter().any(|(peer, state)| may_be_leader(peer) && state.in_flight.is_some())
    }

    pub fn has_request_in_flight(&self, peer: Peer) -> bool {
        self.states.get(&peer).is_some_and(|state| state.in_flight.is_some())
    }

    /// Whether the last request to this peer failed or timed out.
    pub fn is_failing(&self, peer: Peer) -> bool {
        self.states.get(&peer).is_some_and(|state| state.failures > 0)
    }

    /// Registers a request as in flight, and returns its correlation id.
    pub fn register(&mut self, peer: Peer, kind: RequestKind, until: Instant) -> u64 {
        let correlation = self.next_correlation;
        self.next_correlation += 1;
        let before = self.states.entry(peer).or_default().in_flight.replace(InFlight { correlation, kind, until });
        assert!(before.is_none(), "a peer has at most one request in flight");
        correlation
    }

    /// Completes the in-flight request with this correlation id. Returns `None` if it has expired or was abandoned.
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
        let backoff = Backoff::unbounded(self.backoff);
        let state = self.states.entry(peer).or_default();
        state.backoff_until = now + backoff.delay(state.failures.min(DOUBLINGS_MAX));
        state.failures = state.failures.saturating_add(1);
    }

    /// Delays the next request to this peer, without counting a failure.
    pub fn delay(&mut self, peer: Peer, until: Instant) {
        let state = self.states.entry(peer).or_default();
        state.backoff_until = state.backoff_until.max(until);
    }

    /// Fails the in-flight requests that have timed out. Returns whether there were any.
    pub fn expire(&mut self, now: Instant) -> bool {
        let late = |state: &PeerState| state.in_flight.is_some_and(|in_flight| in_flight.until <= now);
        let expired: Vec<Peer> = self.states.iter().filter(|(_, state)| late(state)).map(|(peer, _)| *peer).collect();
        for peer in &expired {
            self.states.get_mut(peer).expect("checked above").in_flight = None;
            self.failed(*peer, now);
        }
        !expired.is_empty()
    }

    /// Abandons the in-flight requests, so that their responses are ignored. Probes, epoch queries and duplicate
    /// checks are kept, since they do not depend on this replica's epoch.
    pub fn forget_requests(&mut self) {
        self.states.retain(|peer, _| matches!(peer, Peer::Duplicate | Peer::Probe(_) | Peer::EpochQuery(_)));
    }

    pub fn forget_probes(&mut self) {
        self.states.retain(|peer, _| !matches!(peer, Peer::Probe(_)));
    }

    /// The time of the next request timeout or end of a backoff.
    pub fn next_at(&self, now: Instant) -> Instant {
        let at = |state: &PeerState| match state.in_flight {
            Some(in_flight) => in_flight.until,
            None if state.backoff_until > now => state.backoff_until,
            None => Instant::NEVER,
        };
        self.states.values().map(at).min().unwrap_or(Instant::NEVER)
    }
}
