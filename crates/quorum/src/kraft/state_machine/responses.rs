//! Handles the answers to this replica's requests (`KafkaRaftClient.handle*Response`). The epoch and the leader that an
//! answer names come first, whatever the request was.
use std::time::Duration;

use env::Instant;
use protocol::ErrorCode;
use record::{LeaderEpoch, Offset, OffsetAndEpoch};

use super::fetch_handler::LEADER_LACKS_COMMITTED;
use super::request_tracker::{Peer, RequestKind};
use super::{Append, Download, Effect, EpochState, Following, Machine, Surprise};
use crate::kraft::message::{AnswerBody, Batch, FetchOutcome, Identity, Leader, QuorumAnswer};

/// Why there is no answer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Unanswered {
    /// No connection, no answer in time, or none that could be read.
    Failed,
    /// The peer's host refuses the connection: the peer's process is gone.
    Refused,
    /// The peer knows no version of the request that can say this.
    Unsupported,
}

/// Time for one successor to win an election, two synced votes included, on a disk that is not busy.
const SUCCESSION_PAUSE: Duration = Duration::from_millis(80);

/// When the peer may be asked again.
pub(super) enum Then {
    /// The next request may follow at once.
    Go,
    /// After a short pause: the answer was of no use, and two nodes that know no leader must not keep each other busy.
    Rest,
    BackOff,
}

impl Machine {
    /// Takes the answer to a request, or the reason why there is none. `batches` came with the answer to a fetch.
    pub fn answered(
        &mut self,
        correlation: u64,
        answer: Result<QuorumAnswer, Unanswered>,
        batches: &[Batch],
        now: Instant,
    ) {
        // This request was given up, so nobody needs its answer.
        let Some((peer, asked)) = self.peers.take(correlation) else { return };
        let then = match (answer, asked) {
            (Err(Unanswered::Unsupported), RequestKind::Vote)
                if matches!(self.state, EpochState::Prospective { .. }) =>
            {
                // The voter knows no pre-vote (KIP-996), so it is asked for a real one.
                self.become_candidate(now);
                Then::Go
            }
            (Err(Unanswered::Refused), RequestKind::Fetch | RequestKind::FetchSnapshot) if self.follows(peer) => {
                self.leader_is_gone(peer, now);
                Then::BackOff
            }
            (Err(_), RequestKind::ApiVersions) => self.newcomer_versions(Err(()), now),
            (Err(_), RequestKind::Identify) => self.identified(peer, None, now),
            (Err(_), _) => Then::BackOff,
            (Ok(QuorumAnswer::Identity(identity)), RequestKind::Identify) => self.identified(peer, Some(identity), now),
            // The node runs, but does not tell who it is.
            (Ok(QuorumAnswer::Refused(_)), RequestKind::Identify) if matches!(peer, Peer::Probe(_)) => {
                self.identified(peer, Some(Identity::default()), now)
            }
            (Ok(QuorumAnswer::Refused(error)), _) => self.refused(peer, asked, error),
            (Ok(QuorumAnswer::KRaftVersions(versions)), RequestKind::ApiVersions) => {
                self.newcomer_versions(Ok(versions), now)
            }
            (Ok(QuorumAnswer::VoterChanged { error, .. }), RequestKind::AddVoter | RequestKind::RemoveVoter) => {
                match error {
                    ErrorCode::None
                    | ErrorCode::RequestTimedOut
                    | ErrorCode::DuplicateVoter
                    | ErrorCode::VoterNotFound => Then::Go,
                    _ => Then::BackOff,
                }
            }
            (Ok(QuorumAnswer::Told { error, epoch, leader, reply }), _) => {
                match self.hear_answer(peer, asked, error, epoch, leader, now) {
                    Some(then) => then,
                    None => self.replied(peer, asked, error, reply, batches, now),
                }
            }
            _ => {
                self.surprise_by(peer, |at| Surprise::WrongAnswer { at });
                Then::BackOff
            }
        };
        match then {
            Then::Go => self.peers.succeeded(peer),
            Then::Rest => {
                self.peers.succeeded(peer);
                self.peers.rest(peer, now + self.config.timing.retry_backoff);
            }
            Then::BackOff => self.peers.failed(peer, now),
        }
        self.turn(now);
    }

    /// The leader's process is gone, so nobody waits for the fetch timeout. The voters try one after the other, in the
    /// order of their ids: two at once would take each other's votes away.
    fn leader_is_gone(&mut self, peer: Peer, now: Instant) {
        let Peer::Replica(leader) = peer else { return };
        let own = self.config.own.key.id;
        let before = self.voters.latest().iter().filter(|voter| voter.key.id != leader && voter.key.id < own).count();
        let chance = Duration::from_nanos(self.draw(SUCCESSION_PAUSE.as_nanos() as u64 / 4));
        let at = now + SUCCESSION_PAUSE / 4 + SUCCESSION_PAUSE * before as u32 + chance;
        if let EpochState::Follower(following) = &mut self.state {
            // Only the first refusal sets the time: the leader is asked again meanwhile, and refuses again.
            if following.has_fetched {
                following.until = following.until.min(at);
            }
            following.has_fetched = false;
        }
    }

    fn refused(&mut self, peer: Peer, asked: RequestKind, error: ErrorCode) -> Then {
        if asked == RequestKind::FetchSnapshot && error == ErrorCode::UnknownServerError {
            // The leader cannot serve this snapshot any more. The next fetch tells which one it has.
            self.drop_download();
        }
        if asked == RequestKind::Fetch && error == ErrorCode::UnknownServerError {
            self.surprise_by(peer, |at| Surprise::FetchRefused { at });
        }
        if asked == RequestKind::Fetch && error == LEADER_LACKS_COMMITTED {
            let committed = self.committed;
            self.surprise_by(peer, |at| Surprise::LeaderLacksCommitted { at, committed });
        }
        Then::BackOff
    }

    /// Handles error, epoch and leader (`maybeHandleCommonResponse`). `None` if the reply is still to be handled.
    fn hear_answer(
        &mut self,
        peer: Peer,
        asked: RequestKind,
        error: ErrorCode,
        epoch: LeaderEpoch,
        leader: Option<Leader>,
        now: Instant,
    ) -> Option<Then> {
        let leader = leader.map(|leader| match leader.endpoints.is_empty() {
            true => Leader { id: leader.id, endpoints: self.voters.latest().endpoints(leader.id) },
            false => leader,
        });
        if epoch < self.epoch || error == ErrorCode::UnknownLeaderEpoch {
            return Some(Then::Rest);
        }
        let is_elsewhere = matches!(error, ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower);
        if epoch > self.epoch || is_elsewhere {
            self.hear_of(epoch, leader, now);
            return Some(Then::Rest);
        }
        let has_way = |leader: &Leader| !leader.endpoints.is_empty();
        if leader.as_ref().is_some_and(has_way) && !self.leader.as_ref().is_some_and(has_way) {
            let is_possible = self.hear_of(epoch, leader, now);
            // The same answer may bring batches: then an observer finds the leader and its first records with one
            // request.
            let is_fetched = error == ErrorCode::None
                && asked == RequestKind::Fetch
                && matches!(self.state, EpochState::Follower(_));
            return (!is_possible || !is_fetched).then_some(Then::Rest);
        }
        match error {
            ErrorCode::BrokerNotAvailable => Some(Then::BackOff),
            ErrorCode::InvalidVoterKey => Some(Then::Rest),
            ErrorCode::InvalidRequest => {
                self.surprise_by(peer, |at| Surprise::InvalidRequest { at });
                Some(Then::BackOff)
            }
            _ => None,
        }
    }

    fn replied(
        &mut self,
        peer: Peer,
        asked: RequestKind,
        error: ErrorCode,
        reply: AnswerBody,
        batches: &[Batch],
        now: Instant,
    ) -> Then {
        match (asked, reply) {
            (RequestKind::FetchSnapshot, _) if error == ErrorCode::SnapshotNotFound => {
                // The leader has replaced the snapshot with a newer one.
                self.drop_download();
                self.fetched_well(now);
                Then::Go
            }
            // A leader of an older release with a static quorum need not support UpdateRaftVoter.
            (RequestKind::UpdateVoter, _) if matches!(error, ErrorCode::None | ErrorCode::UnsupportedVersion) => {
                if let EpochState::Follower(following) = &mut self.state {
                    following.has_updated = true;
                }
                self.fetched_well(now);
                Then::Go
            }
            _ if error != ErrorCode::None => Then::BackOff,
            (RequestKind::Vote, AnswerBody::Vote { is_granted }) => {
                let Peer::Replica(id) = peer else { return Then::BackOff };
                if let EpochState::Prospective { tally, .. } | EpochState::Candidate { tally, .. } = &mut self.state {
                    tally.note(id, is_granted);
                }
                self.maybe_win(now);
                if matches!(&self.state, EpochState::Prospective { tally, .. } if tally.is_lost()) {
                    self.give_up_candidacy(now);
                }
                Then::Go
            }
            (RequestKind::BeginEpoch, _) => Then::Go,
            (RequestKind::EndEpoch, _) => {
                if let (EpochState::Resigned { told, .. }, Peer::Replica(id)) = (&mut self.state, peer) {
                    told.push(id);
                }
                Then::Go
            }
            (RequestKind::Fetch, AnswerBody::Fetched { high_watermark, found, .. }) if self.follows(peer) => {
                self.fetched_from_leader(high_watermark, found, batches, now)
            }
            (RequestKind::FetchSnapshot, AnswerBody::Snapshot { id, position, size_bytes }) if self.follows(peer) => {
                self.chunk_came(id, position, size_bytes, now)
            }
            _ => {
                self.surprise_by(peer, |at| Surprise::WrongAnswer { at });
                Then::BackOff
            }
        }
    }

    /// Whether this replica follows `peer`. The leader may also answer at an address of the configuration.
    fn follows(&self, peer: Peer) -> bool {
        let is_leader = |id| self.leader.as_ref().is_some_and(|leader| leader.id == id);
        matches!(self.state, EpochState::Follower(_)) && !matches!(peer, Peer::Replica(id) if !is_leader(id))
    }

    pub(super) fn fetched_well(&mut self, now: Instant) {
        let until = now + self.config.timing.fetch_timeout;
        if let EpochState::Follower(following) = &mut self.state {
            following.until = until;
            following.has_fetched = true;
        }
    }

    fn fetched_from_leader(
        &mut self,
        high_watermark: Option<Offset>,
        found: FetchOutcome,
        batches: &[Batch],
        now: Instant,
    ) -> Then {
        let is_good = match found {
            FetchOutcome::Records { .. } => {
                let is_good = self.append_fetched(batches);
                self.learn_from_leader(high_watermark);
                is_good
            }
            FetchOutcome::Diverges(end) => self.cut_to_leader(end),
            FetchOutcome::Snapshot(id) => self.begin_download(id),
        };
        if !is_good {
            return Then::BackOff;
        }
        self.fetched_well(now);
        Then::Go
    }

    /// Appends the batches that continue the log. After a change of leader a batch may be of a later epoch than the
    /// request (KAFKA-18723): it is left out, and comes again once this replica is in that epoch. False if a batch is
    /// wrong.
    fn append_fetched(&mut self, batches: &[Batch]) -> bool {
        let mut count = 0;
        let mut is_good = true;
        for batch in batches {
            if batch.epoch > self.epoch {
                break;
            }
            if batch.base != self.log.end || batch.end <= batch.base || batch.epoch < self.log.last_epoch() {
                let (base, epoch, end) = (batch.base, batch.epoch, self.log.end);
                self.surprise(Surprise::BadBatch { base, epoch, end });
                is_good = false;
                break;
            }
            self.log.append(batch.epoch, batch.end);
            self.log.has_records |= !batch.is_control;
            batch.changes.iter().for_each(|(offset, change)| self.voters.note(*offset, change));
            count += 1;
        }
        if count > 0 {
            self.effects.push(Effect::Append(Append::Fetched { batches: count }));
        }
        is_good
    }

    fn learn_from_leader(&mut self, high_watermark: Option<Offset>) {
        let Some(high_watermark) = high_watermark.filter(|known| !known.is_none()) else { return };
        if let EpochState::Follower(following) = &mut self.state {
            following.leader_committed = Some(high_watermark);
        }
        if high_watermark <= self.log.end {
            self.start_check = None; // Whatever disk this replica started with, it has every committed record now.
        }
        self.learn_committed(high_watermark.min(self.log.end));
        self.maybe_trust();
    }

    /// A replica that may have lost records is trusted again once it has synced everything that the leader calls
    /// committed.
    pub(super) fn maybe_trust(&mut self) {
        if !self.is_suspect {
            return;
        }
        if let EpochState::Follower(Following { leader_committed: Some(committed), .. }) = &self.state
            && self.log.durable_end >= *committed
        {
            self.is_suspect = false;
            self.save();
        }
    }

    /// Cuts the log where the leader's log parts from it. Committed records are never cut.
    fn cut_to_leader(&mut self, end: OffsetAndEpoch) -> bool {
        let to = self.log.cut_for(end);
        if to < self.committed || to >= self.log.end || to < self.log.start {
            self.surprise(Surprise::CutBelowCommitted { to, committed: self.committed });
            return false;
        }
        if self.has_missed_the_wait() {
            self.surprise(Surprise::TruncatedAfterAbsence { from: to, end: self.log.end });
        }
        self.log.cut(to);
        self.cuts += 1;
        self.voters.cut(to);
        self.effects.push(Effect::Cut { to });
        true
    }

    pub(super) fn download(&mut self) -> Option<&mut Download> {
        match &mut self.state {
            EpochState::Follower(following) => following.download.as_mut(),
            _ => None,
        }
    }
}
