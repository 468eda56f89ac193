//! What the machine does without being asked: timeouts, and requests to others (`KafkaRaftClient.poll*`). Each event
//! ends with a turn, which goes on until nothing more is due.
use std::time::Duration;

use client::Address;
use env::Instant;
use protocol::ErrorCode;
use record::LeaderEpoch;

use super::planted_bugs::Bug;
use super::request_tracker::{Peer, RequestKind};
use super::{Effect, EpochState, Machine, Surprise};
use crate::kraft::message::{Fetch, FetchSnapshot, Leader, QuorumAnswer, QuorumRequest, RequestBody};
use crate::kraft::replica::{Endpoints, ReplicaKey};

/// A turn changes the state at most this often. More changes in a row would be a bug.
const MOVES_MAX: usize = 16;

enum Next {
    /// The state has changed.
    Moved,
    At(Instant),
}

impl Machine {
    pub(super) fn turn(&mut self, now: Instant) {
        self.peers.expire(now);
        let found_at = self.listen_for_former_peers(now);
        if self.stands_aside(now) {
            // The nodes may find one another meanwhile.
            self.wake_at = found_at.min(self.look_around(now)).min(self.peers.next_at(now));
            return;
        }
        let due_at = found_at.min(self.advance_start_check(now));
        for _ in 0..MOVES_MAX {
            let next = match &self.state {
                EpochState::Unattached { until } => self.turn_unattached(*until, now),
                EpochState::Prospective { until, .. } => self.turn_prospective(*until, now),
                EpochState::Candidate { until, .. } => self.turn_candidate(*until, now),
                EpochState::Leader(_) => self.turn_leader(now),
                EpochState::Resigned { until, .. } => self.turn_resigned(*until, now),
                EpochState::Follower(_) => self.turn_follower(now),
            };
            if let Next::At(at) = next {
                self.wake_at = at.min(due_at).min(self.look_around(now)).min(self.peers.next_at(now));
                return;
            }
        }
        panic!("no state is stable: {:?}", self.state);
    }

    /// Asks who is at the known addresses, if this replica has no leader. Returns when to ask again.
    fn look_around(&mut self, now: Instant) -> Instant {
        let look_at = if self.has_no_way() { self.look(now) } else { Instant::NEVER };
        look_at.min(self.probe(now))
    }

    fn turn_unattached(&mut self, until: Instant, now: Instant) -> Next {
        if self.may_campaign() && until <= now {
            if self.may_found() {
                self.become_prospective(now);
                return Next::Moved;
            }
            self.forget_cluster();
        }
        let until = if self.may_campaign() { until } else { Instant::NEVER };
        let has_cluster = self.cluster_id.is_some() && !self.is_founding();
        let fetch_at = if has_cluster { self.fetch_from_any(now) } else { Instant::NEVER };
        Next::At(fetch_at.min(until))
    }

    fn turn_prospective(&mut self, until: Instant, now: Instant) -> Next {
        if until <= now {
            self.give_up_candidacy(now);
            return Next::Moved;
        }
        self.ask_for_votes(true, now);
        Next::At(until)
    }

    /// Ends a candidacy that cannot win now. Epoch and vote stay as they are.
    pub(super) fn give_up_candidacy(&mut self, now: Instant) {
        let epoch = self.epoch;
        if self.is_founding() {
            // Another founder may have a new disk by now, so all ask again who is there.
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

    /// A candidate that has lost waits out its time: an early second try takes others' votes away (KAFKA-18345).
    fn turn_candidate(&mut self, until: Instant, now: Instant) -> Next {
        if until <= now {
            match self.may_campaign() && !self.is_founding() {
                true => self.become_prospective(now),
                false => self.give_up_candidacy(now),
            }
            return Next::Moved;
        }
        self.ask_for_votes(false, now);
        Next::At(until)
    }

    fn ask_for_votes(&mut self, is_pre_vote: bool, now: Instant) {
        let (EpochState::Prospective { tally, .. } | EpochState::Candidate { tally, .. }) = &self.state else { return };
        if tally.is_lost() {
            return;
        }
        let last = self.log.last();
        for voter in tally.unanswered().collect::<Vec<_>>() {
            self.ask_voter(voter, RequestKind::Vote, now, || RequestBody::Vote {
                voter: Some(voter),
                last,
                is_pre_vote,
            });
        }
    }

    fn turn_leader(&mut self, now: Instant) -> Next {
        let EpochState::Leader(leading) = &mut self.state else { unreachable!("only in its state") };
        let has_majority = leading.is_alone() || leading.quorum_until > now;
        if leading.is_resigning || !has_majority || self.is_stopping {
            let successors = leading.successors();
            self.resign_now(successors, now);
            return Next::Moved;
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
            self.ask_voter(voter, RequestKind::BeginEpoch, now, || RequestBody::BeginEpoch {
                voter: Some(voter),
                endpoints: endpoints.clone(),
            });
        }
        self.expire_change(now);
        self.answer_late_fetches(now);
        let EpochState::Leader(leading) = &self.state else { unreachable!("nothing here ends it") };
        let change_until = leading.change.as_ref().map_or(Instant::NEVER, |change| change.until);
        let parked_until = leading.parked.iter().map(|parked| parked.until).min().unwrap_or(Instant::NEVER);
        Next::At(at.min(change_until).min(parked_until))
    }

    /// Tells the other voters until all have answered. After the timeout the next epoch begins, since nobody may lead
    /// this one again.
    fn turn_resigned(&mut self, until: Instant, now: Instant) -> Next {
        if until <= now && !self.is_stopping {
            let Some(next) = self.epoch.0.checked_add(1) else { return Next::At(Instant::NEVER) };
            self.become_unattached(LeaderEpoch(next), None, now);
            return Next::Moved;
        }
        let EpochState::Resigned { told, successors, .. } = &self.state else { unreachable!("only in its state") };
        let (told, successors) = (told.clone(), successors.clone());
        let endpoints = self.config.own.endpoints.clone();
        let untold = self.voters.latest().iter().map(|voter| voter.key);
        for voter in untold.filter(|voter| !told.contains(&voter.id)).collect::<Vec<_>>() {
            self.ask_voter(voter, RequestKind::EndEpoch, now, || RequestBody::EndEpoch {
                successors: successors.clone(),
                endpoints: endpoints.clone(),
            });
        }
        Next::At(if self.is_stopping { Instant::NEVER } else { until })
    }

    fn turn_follower(&mut self, now: Instant) -> Next {
        let EpochState::Follower(following) = &self.state else { unreachable!("only in its state") };
        let (until, update_at) = (following.until, following.update_at);
        if self.is_stopping {
            return Next::At(Instant::NEVER);
        }
        if until <= now {
            if self.may_campaign() {
                self.become_prospective(now);
            } else {
                // Another node may know a new leader, or another address of this one.
                let id = self.leader.as_ref().expect("a follower has a leader").id;
                let leader = Leader { id, endpoints: Endpoints::default() };
                self.become_unattached(self.epoch, Some(leader), now);
            }
            return Next::Moved;
        }
        let mut at = until;
        if update_at <= now {
            let change = self.wanted_change();
            let leader = self.leader.as_ref().expect("a follower has a leader").id;
            let is_sent = match change {
                Some((asked, ask)) => self.ask_peer(Peer::Replica(leader), asked, now, || ask),
                None => {
                    self.compare_voters();
                    true
                }
            };
            if is_sent && let EpochState::Follower(following) = &mut self.state {
                following.update_at = now + self.config.timing.fetch_timeout;
            }
        }
        if let EpochState::Follower(following) = &self.state {
            at = at.min(if following.update_at > now { following.update_at } else { Instant::NEVER });
        }
        Next::At(at.min(self.fetch_as_follower(now)))
    }

    /// Fetches from the leader or, if that fails, from any node that may know another leader. Returns when to try
    /// again.
    fn fetch_as_follower(&mut self, now: Instant) -> Instant {
        let leader = Peer::Replica(self.leader.as_ref().expect("a follower has a leader").id);
        let EpochState::Follower(following) = &self.state else { unreachable!("only in its state") };
        let download = following.download;
        if !(self.may_fetch() || self.may_read_ahead()) || download.is_some_and(|download| download.is_storing) {
            return Instant::NEVER;
        }
        if self.peers.is_busy() {
            return Instant::NEVER; // The answer wakes the machine, or the request's deadline.
        }
        if self.peers.may_ask(leader, now) {
            match download {
                Some(download) => {
                    let fetch = FetchSnapshot { id: download.id, position: download.position };
                    self.ask_peer(leader, RequestKind::FetchSnapshot, now, || RequestBody::FetchSnapshot(fetch));
                }
                None => {
                    let fetch = RequestBody::Fetch(self.next_fetch());
                    self.ask_peer(leader, RequestKind::Fetch, now, || fetch);
                }
            }
            return Instant::NEVER;
        }
        if self.peers.is_failing(leader) { self.fetch_from_any(now) } else { Instant::NEVER }
    }

    /// A voter, or a replica that may become one, fetches more only once it has synced everything: its fetch tells the
    /// leader so.
    pub(super) fn may_fetch(&self) -> bool {
        let is_synced = self.log.durable_end == self.log.end || self.has(Bug::FetchBeforeSync);
        is_synced || !(self.config.may_become_voter || self.is_voter())
    }

    fn next_fetch(&self) -> Fetch {
        Fetch {
            offset: self.log.end,
            last_epoch: self.log.last_epoch(),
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
        places.retain(|peer| self.peers.may_ask(*peer, now));
        if places.is_empty() {
            return Instant::NEVER; // `next_at` knows when a pause ends.
        }
        let peer = places[self.draw(places.len() as u64) as usize];
        let fetch = RequestBody::Fetch(self.next_fetch());
        if self.ask_peer(peer, RequestKind::Fetch, now, || fetch) {
            return Instant::NEVER;
        }
        now + self.config.timing.retry_backoff
    }

    fn ask_voter(&mut self, voter: ReplicaKey, asked: RequestKind, now: Instant, ask: impl FnOnce() -> RequestBody) {
        if !self.is_own(voter.id) {
            self.ask_peer(Peer::Replica(voter.id), asked, now, ask);
        }
    }

    /// Sends a request, unless one is under way or has just failed. Returns whether it did.
    pub(super) fn ask_peer(
        &mut self,
        peer: Peer,
        asked: RequestKind,
        now: Instant,
        ask: impl FnOnce() -> RequestBody,
    ) -> bool {
        if !self.peers.may_ask(peer, now) {
            return false;
        }
        let Some(address) = self.address_of(peer) else {
            if let Peer::Replica(id) = peer {
                self.surprise(Surprise::UnreachableVoter { id });
                self.peers.rest(peer, now + Duration::from_secs(1));
            }
            return false;
        };
        self.send(peer, address, asked, now, ask());
        true
    }

    pub(super) fn address_of(&self, peer: Peer) -> Option<Address> {
        match peer {
            Peer::Bootstrap(index) => self.config.bootstrap.get(index).cloned(),
            Peer::Namesake => self.standing.asked().cloned(),
            Peer::Place(index) => self.looking.address(index).cloned(),
            Peer::Probe(index) => self.probe_address(index).cloned(),
            Peer::Replica(id) => {
                let leader = self.leader.as_ref().filter(|leader| leader.id == id);
                let listener = &self.config.listener;
                let of_leader = leader.and_then(|leader| leader.endpoints.of(listener)).cloned();
                let found = of_leader.or_else(|| self.moved_to(id).cloned());
                found.or_else(|| self.voters.latest().endpoints(id).of(listener).cloned())
            }
        }
    }

    pub(super) fn send(&mut self, peer: Peer, address: Address, asked: RequestKind, now: Instant, ask: RequestBody) {
        let wait = if asked == RequestKind::Fetch { self.config.timing.fetch_wait } else { Duration::ZERO };
        let until = now + self.config.timing.request_timeout.max(wait * 2);
        let correlation = self.peers.ask(peer, asked, until);
        let request =
            QuorumRequest { from: self.sender_of(asked), cluster_id: self.cluster_id.clone(), epoch: self.epoch, ask };
        self.effects.push(Effect::Send { address, correlation, request });
    }

    fn answer_late_fetches(&mut self, now: Instant) {
        let EpochState::Leader(leading) = &mut self.state else { return };
        let (late, waiting) = std::mem::take(&mut leading.parked).into_iter().partition(|parked| parked.until <= now);
        leading.parked = waiting;
        let late: Vec<super::leader_state::Parked> = late;
        for parked in late {
            let answer = self.nothing_new(parked.from, parked.fetch.offset);
            self.answer(parked.token, answer);
        }
    }

    /// Answers with an error of the whole request.
    pub(super) fn refuse(&mut self, token: super::Token, error: ErrorCode) {
        self.answer(token, QuorumAnswer::Refused(error));
    }
}
