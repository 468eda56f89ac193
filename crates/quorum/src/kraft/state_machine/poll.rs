//! Handles timeouts and sends outbound requests for each Raft state (`KafkaRaftClient.poll*`). Every event ends with a
//! poll, which repeats until the state is stable.
use std::time::Duration;

use connections::Address;
use env::Instant;
use planted_bugs::planted;
use protocol::ErrorCode;
use record::LeaderEpoch;

use super::request_tracker::{Peer, RequestKind};
use super::{Anomaly, Effect, EpochState, RaftStateMachine};
use crate::kraft::message::{Fetch, FetchSnapshot, Leader, QuorumRequest, QuorumResponse, RequestBody};
use crate::kraft::replica::{Endpoints, ReplicaKey};

/// The maximum number of state transitions in one poll. More would indicate an endless loop.
const TRANSITIONS_MAX: usize = 16;

enum PollResult {
    /// The Raft state has changed, so the new state must be polled.
    Transitioned,
    At(Instant),
}

impl RaftStateMachine {
    pub(super) fn poll(&mut self, now: Instant) {
        self.peers.expire(now);
        let found_at = self.listen_for_former_peers(now);
        if self.is_blocked_by_duplicate_check(now) {
            // Discovery continues during the duplicate check, so that the nodes can find each other meanwhile.
            self.wake_at = found_at.min(self.discover_and_probe(now)).min(self.peers.next_at(now));
            return;
        }
        let due_at = found_at.min(self.advance_start_check(now));
        for _ in 0..TRANSITIONS_MAX {
            let next = match &self.state {
                EpochState::Unattached { until } => self.poll_unattached(*until, now),
                EpochState::Prospective { until, .. } => self.poll_prospective(*until, now),
                EpochState::Candidate { until, .. } => self.poll_candidate(*until, now),
                EpochState::Leader(_) => self.poll_leader(now),
                EpochState::Resigned { until, .. } => self.poll_resigned(*until, now),
                EpochState::Follower(_) => self.poll_follower(now),
            };
            if let PollResult::At(at) = next {
                let at = at.min(due_at).min(self.query_epochs(now));
                self.wake_at = at.min(self.discover_and_probe(now)).min(self.peers.next_at(now));
                return;
            }
        }
        panic!("no state is stable: {:?}", self.state);
    }

    /// Sends `Identify` requests to the known addresses while there is no leader. Returns the time of the next round.
    fn discover_and_probe(&mut self, now: Instant) -> Instant {
        let discover_at = if self.has_no_reachable_leader() { self.discover(now) } else { Instant::NEVER };
        discover_at.min(self.probe(now))
    }

    fn poll_unattached(&mut self, until: Instant, now: Instant) -> PollResult {
        if self.may_campaign() && until <= now {
            if self.may_form() {
                self.become_prospective(now);
                return PollResult::Transitioned;
            }
            self.forget_cluster();
        }
        let until = if self.may_campaign() { until } else { Instant::NEVER };
        let has_cluster = self.cluster_id.is_some() && !self.is_forming();
        let fetch_at = if has_cluster { self.fetch_from_any(now) } else { Instant::NEVER };
        PollResult::At(fetch_at.min(until))
    }

    fn poll_prospective(&mut self, until: Instant, now: Instant) -> PollResult {
        if until <= now {
            self.give_up_candidacy(now);
            return PollResult::Transitioned;
        }
        self.request_votes(true, now);
        PollResult::At(until)
    }

    /// Ends a candidacy that cannot win now. Epoch and vote stay as they are.
    pub(super) fn give_up_candidacy(&mut self, now: Instant) {
        let epoch = self.epoch;
        if self.is_forming() {
            // Another initial voter may have a new disk by now, so the discovery starts over.
            self.become_unattached(epoch, None, now);
            self.forget_cluster();
            return;
        }
        match self.leader.clone() {
            Some(leader) if !leader.endpoints.is_empty() && !self.is_own(leader.id) => {
                self.become_follower(epoch, leader, now);
            }
            leader => self.become_unattached(epoch, leader, now),
        }
    }

    /// Even a defeated candidate waits for its election timeout, since an early retry splits votes (KAFKA-18345).
    fn poll_candidate(&mut self, until: Instant, now: Instant) -> PollResult {
        if until <= now {
            match self.may_campaign() && !self.is_forming() {
                true => self.become_prospective(now),
                false => self.give_up_candidacy(now),
            }
            return PollResult::Transitioned;
        }
        self.request_votes(false, now);
        PollResult::At(until)
    }

    fn request_votes(&mut self, is_pre_vote: bool, now: Instant) {
        let (EpochState::Prospective { tally, .. } | EpochState::Candidate { tally, .. }) = &self.state else { return };
        if tally.is_lost() {
            return;
        }
        let last = self.log.last();
        for voter in tally.unanswered().collect::<Vec<_>>() {
            self.send_to_voter(voter, RequestKind::Vote, now, || RequestBody::Vote {
                voter: Some(voter),
                last,
                is_pre_vote,
            });
        }
    }

    fn poll_leader(&mut self, now: Instant) -> PollResult {
        let EpochState::Leader(leading) = &mut self.state else { unreachable!("only in its state") };
        let has_majority = leading.is_alone() || leading.quorum_until > now;
        if leading.is_resigning || !has_majority || self.is_stopping {
            let successors = leading.successors();
            self.resign_now(successors, now);
            return PollResult::Transitioned;
        }
        let mut at = if leading.is_alone() { Instant::NEVER } else { leading.quorum_until };
        let interval = self.config.timing.fetch_timeout / 2;
        let silent = if leading.begin_at <= now {
            leading.begin_at = now + interval;
            leading.silent(interval, now)
        } else {
            Vec::new()
        };
        if leading.voters.len() > 1 {
            at = at.min(leading.begin_at);
        }
        let endpoints = self.config.own.endpoints.clone();
        for voter in silent {
            self.send_to_voter(voter, RequestKind::BeginEpoch, now, || RequestBody::BeginEpoch {
                voter: Some(voter),
                endpoints: endpoints.clone(),
            });
        }
        self.expire_change(now);
        self.expire_delayed_fetches(now);
        let EpochState::Leader(leading) = &self.state else { unreachable!("nothing here ends it") };
        let change_until = leading.change.as_ref().map_or(Instant::NEVER, |change| change.until);
        let parked_until = leading.delayed.iter().map(|delayed| delayed.until).min().unwrap_or(Instant::NEVER);
        PollResult::At(at.min(change_until).min(parked_until))
    }

    /// Sends EndQuorumEpoch until all voters have responded. After the election timeout the replica moves to the next
    /// epoch, since this one must not have a leader again.
    fn poll_resigned(&mut self, until: Instant, now: Instant) -> PollResult {
        if until <= now && !self.is_stopping {
            let Some(next) = self.epoch.0.checked_add(1) else { return PollResult::At(Instant::NEVER) };
            self.become_unattached(LeaderEpoch(next), None, now);
            return PollResult::Transitioned;
        }
        let EpochState::Resigned { notified, successors, .. } = &self.state else { unreachable!("only in its state") };
        let (notified, successors) = (notified.clone(), successors.clone());
        let endpoints = self.config.own.endpoints.clone();
        let unnotified = self.voters.latest().iter().map(|voter| voter.key);
        for voter in unnotified.filter(|voter| !notified.contains(&voter.id)).collect::<Vec<_>>() {
            self.send_to_voter(voter, RequestKind::EndEpoch, now, || RequestBody::EndEpoch {
                successors: successors.clone(),
                endpoints: endpoints.clone(),
            });
        }
        PollResult::At(if self.is_stopping { Instant::NEVER } else { until })
    }

    fn poll_follower(&mut self, now: Instant) -> PollResult {
        let EpochState::Follower(follower) = &self.state else { unreachable!("only in its state") };
        let (until, update_at) = (follower.until, follower.update_at);
        if self.is_stopping {
            return PollResult::At(Instant::NEVER);
        }
        if until <= now {
            if self.may_campaign() {
                self.become_prospective(now);
            } else {
                // Become unattached, since another node may know a new leader, or a new address of this one.
                let id = self.leader.as_ref().expect("a follower has a leader").id;
                let leader = Leader { id, endpoints: Endpoints::default() };
                self.become_unattached(self.epoch, Some(leader), now);
            }
            return PollResult::Transitioned;
        }
        let mut at = until;
        if update_at <= now {
            let change = self.wanted_change();
            let leader = self.leader.as_ref().expect("a follower has a leader").id;
            let is_sent = match change {
                Some((kind, body)) => {
                    self.note_replacement(kind);
                    self.send_to_peer(Peer::VoterChange(leader), kind, now, || body)
                }
                None => {
                    self.compare_voters();
                    self.duplicate_check.repeat_if_occupied();
                    true
                }
            };
            if is_sent && let EpochState::Follower(follower) = &mut self.state {
                follower.update_at = now + self.config.timing.fetch_timeout;
            }
        }
        if let EpochState::Follower(follower) = &self.state {
            at = at.min(if follower.update_at > now { follower.update_at } else { Instant::NEVER });
        }
        PollResult::At(at.min(self.fetch_as_follower(now)))
    }

    /// Fetches from the leader or, if that fails, from any node that may know another leader. Returns when to try
    /// again.
    fn fetch_as_follower(&mut self, now: Instant) -> Instant {
        let leader = Peer::Replica(self.leader.as_ref().expect("a follower has a leader").id);
        let EpochState::Follower(follower) = &self.state else { unreachable!("only in its state") };
        let download = follower.download;
        if !(self.may_fetch() || self.may_read_ahead()) || download.is_some_and(|download| download.is_storing) {
            return Instant::NEVER;
        }
        if self.peers.is_busy() {
            return Instant::NEVER; // The response or the request timeout triggers the next poll.
        }
        if self.peers.may_send(leader, now) {
            match download {
                Some(download) => {
                    let fetch = FetchSnapshot { id: download.id, position: download.position };
                    self.send_to_peer(leader, RequestKind::FetchSnapshot, now, || RequestBody::FetchSnapshot(fetch));
                }
                None => {
                    let fetch = RequestBody::Fetch(self.next_fetch());
                    self.send_to_peer(leader, RequestKind::Fetch, now, || fetch);
                }
            }
            return Instant::NEVER;
        }
        if self.peers.is_failing(leader) { self.fetch_from_any(now) } else { Instant::NEVER }
    }

    /// Whether this replica may fetch. A current or potential voter must sync its log first, since the leader treats
    /// the fetch offset as durable.
    pub(super) fn may_fetch(&self) -> bool {
        let is_synced = self.log.durable_end == self.log.end;
        planted!(FetchBeforeSync in self => let is_synced = true);
        is_synced || !(self.config.may_become_voter || self.is_voter())
    }

    pub(super) fn next_fetch(&self) -> Fetch {
        Fetch {
            offset: self.log.end,
            last_epoch: self.log.last_epoch(),
            last_crc: None,
            high_watermark: self.committed,
            wait_ms_max: self.config.timing.fetch_wait.as_millis() as i32,
        }
    }

    /// Fetches from one of the nodes that may know the leader. Returns when to try again.
    fn fetch_from_any(&mut self, now: Instant) -> Instant {
        if !self.may_fetch() || self.peers.is_busy() || self.is_stopping {
            return Instant::NEVER;
        }
        let own = &self.config.own;
        let voters = self.voters.latest().iter().map(|voter| voter.key.id).filter(|id| *id != own.key.id);
        let mut places: Vec<Peer> = voters.map(Peer::Replica).collect();
        let is_other = |address: &Address| own.endpoints.of(&self.config.listener) != Some(address);
        let bootstrap = self.config.bootstrap.iter().enumerate().filter(|(_, address)| is_other(address));
        places.extend(bootstrap.map(|(index, _)| Peer::Bootstrap(index)));
        places.retain(|peer| self.peers.may_send(*peer, now));
        if places.is_empty() {
            return Instant::NEVER; // The request tracker schedules a poll for the end of the backoff.
        }
        let peer = places[self.random_below(places.len() as u64) as usize];
        let fetch = RequestBody::Fetch(self.next_fetch());
        if self.send_to_peer(peer, RequestKind::Fetch, now, || fetch) {
            return Instant::NEVER;
        }
        now + self.config.timing.retry_backoff
    }

    fn send_to_voter(
        &mut self,
        voter: ReplicaKey,
        kind: RequestKind,
        now: Instant,
        body: impl FnOnce() -> RequestBody,
    ) {
        if !self.is_own(voter.id) {
            self.send_to_peer(Peer::Replica(voter.id), kind, now, body);
        }
    }

    /// Sends a request, unless the peer has one in flight or is in backoff. Returns whether it was sent.
    pub(super) fn send_to_peer(
        &mut self,
        peer: Peer,
        kind: RequestKind,
        now: Instant,
        body: impl FnOnce() -> RequestBody,
    ) -> bool {
        if !self.peers.may_send(peer, now) {
            return false;
        }
        let Some(address) = self.address_of(peer) else {
            if let Peer::Replica(id) | Peer::EpochQuery(id) | Peer::Predecessor(id) | Peer::VoterChange(id) = peer {
                self.report_anomaly(Anomaly::UnreachableVoter { id });
                self.peers.delay(peer, now + Duration::from_secs(1));
            }
            return false;
        };
        self.send(peer, address, kind, now, body());
        true
    }

    pub(super) fn address_of(&self, peer: Peer) -> Option<Address> {
        match peer {
            Peer::Bootstrap(index) => self.config.bootstrap.get(index).cloned(),
            Peer::Duplicate => self.duplicate_check.pending().cloned(),
            Peer::Discovery(index) => self.discovery.address(index).cloned(),
            Peer::Probe(index) => self.probe_address(index).cloned(),
            Peer::Replica(id) | Peer::EpochQuery(id) | Peer::Predecessor(id) | Peer::VoterChange(id) => {
                let leader = self.leader.as_ref().filter(|leader| leader.id == id);
                let listener = &self.config.listener;
                let of_leader = leader.and_then(|leader| leader.endpoints.of(listener)).cloned();
                let found = of_leader.or_else(|| self.moved_to(id).cloned());
                found.or_else(|| self.voters.latest().endpoints(id).of(listener).cloned())
            }
        }
    }

    pub(super) fn send(&mut self, peer: Peer, address: Address, kind: RequestKind, now: Instant, body: RequestBody) {
        let wait = if kind == RequestKind::Fetch { self.config.timing.fetch_wait } else { Duration::ZERO };
        let until = now + self.config.timing.request_timeout.max(wait * 2);
        let correlation = self.peers.register(peer, kind, until);
        let request =
            QuorumRequest { from: self.sender_of(kind), cluster_id: self.cluster_id.clone(), epoch: self.epoch, body };
        self.effects.push(Effect::Send { address, correlation, request });
    }

    fn expire_delayed_fetches(&mut self, now: Instant) {
        let EpochState::Leader(leading) = &mut self.state else { return };
        let (late, waiting) =
            std::mem::take(&mut leading.delayed).into_iter().partition(|delayed| delayed.until <= now);
        leading.delayed = waiting;
        let late: Vec<super::leader_state::DelayedFetch> = late;
        for delayed in late {
            let response = self.empty_fetch_response(delayed.from, delayed.fetch.offset);
            self.respond(delayed.token, response);
        }
    }

    /// Responds with a top-level error.
    pub(super) fn respond_with_error(&mut self, token: super::Token, error: ErrorCode) {
        self.respond(token, QuorumResponse::Error(error));
    }
}
