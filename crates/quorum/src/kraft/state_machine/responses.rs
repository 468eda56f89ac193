//! Handles the responses to this replica's requests (`KafkaRaftClient.handle*Response`). The epoch and leader in a
//! response are processed first, whatever the API.
use env::Instant;
use protocol::ErrorCode;
use record::{LeaderEpoch, Offset, OffsetAndEpoch};

use super::fetch_handler::LEADER_LACKS_COMMITTED;
use super::request_tracker::{Peer, RequestKind};
use super::{Anomaly, Append, Download, Effect, EpochState, FollowerState, RaftStateMachine};
use crate::kraft::message::{Batch, FetchOutcome, Identity, Leader, QuorumResponse, ResponseBody};

/// Why a request got no response.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RequestFailure {
    /// The connection failed, the request timed out, or the response could not be decoded.
    Failed,
    /// The peer's host refuses the connection: the peer's process is gone.
    ConnectionRefused,
    /// The peer supports no API version that can express this request.
    Unsupported,
}

/// When the next request may be sent to the peer that has just responded.
pub(super) enum NextRequest {
    Now,
    /// After a short delay, so that two nodes that know no leader do not query each other in a busy loop.
    AfterDelay,
    AfterBackoff,
}

impl RaftStateMachine {
    /// Handles a response, or the failure of a request. `batches` are the record batches of a Fetch response.
    pub fn handle_response(
        &mut self,
        correlation: u64,
        response: Result<QuorumResponse, RequestFailure>,
        batches: &[Batch],
        now: Instant,
    ) {
        // A response to a request that has expired or was abandoned is ignored.
        let Some((peer, kind)) = self.peers.take(correlation) else { return };
        let then = match (response, kind) {
            (response, _) if matches!(peer, Peer::Predecessor(_)) => self.predecessor_checked(response, now),
            (Err(RequestFailure::Unsupported), RequestKind::Vote)
                if matches!(self.state, EpochState::Prospective { .. }) =>
            {
                // The voter does not support pre-vote (KIP-996), so a standard election starts instead.
                self.become_candidate(now);
                NextRequest::Now
            }
            (Err(RequestFailure::ConnectionRefused), RequestKind::Fetch | RequestKind::FetchSnapshot)
                if self.follows(peer) =>
            {
                if let Peer::Replica(leader) = peer {
                    self.leader_is_gone(leader, now);
                }
                NextRequest::AfterBackoff
            }
            (Err(_), RequestKind::ApiVersions) => self.handle_new_voter_versions(Err(()), now),
            (Err(_), RequestKind::Identify) => self.identified(peer, None, now),
            (Err(_), _) => NextRequest::AfterBackoff,
            (Ok(QuorumResponse::Identity(identity)), RequestKind::Identify) => {
                self.identified(peer, Some(identity), now)
            }
            // An error response to a probe still shows that the node is running.
            (Ok(QuorumResponse::Error(_)), RequestKind::Identify) if matches!(peer, Peer::Probe(_)) => {
                self.identified(peer, Some(Identity::default()), now)
            }
            (Ok(QuorumResponse::Error(error)), _) => self.handle_error_response(peer, kind, error),
            (Ok(QuorumResponse::KRaftVersions(versions)), RequestKind::ApiVersions) => {
                self.handle_new_voter_versions(Ok(versions), now)
            }
            (Ok(QuorumResponse::VoterChanged { error, .. }), RequestKind::AddVoter | RequestKind::RemoveVoter) => {
                self.handle_voter_change_response(error, now)
            }
            (Ok(QuorumResponse::Partition { epoch, leader, .. }), _) if let Peer::EpochQuery(voter) = peer => {
                self.learn_epoch(voter, epoch, leader, now)
            }
            (Ok(QuorumResponse::Partition { error, epoch, leader, body }), _) => {
                match self.handle_common_response(peer, kind, error, epoch, leader, now) {
                    Some(then) => then,
                    None => self.handle_response_body(peer, kind, error, body, batches, now),
                }
            }
            _ => {
                self.report_peer_anomaly(peer, |at| Anomaly::UnexpectedResponse { at });
                NextRequest::AfterBackoff
            }
        };
        match then {
            NextRequest::Now => self.peers.succeeded(peer),
            NextRequest::AfterDelay => {
                self.peers.succeeded(peer);
                self.peers.delay(peer, now + self.config.timing.retry_backoff);
            }
            NextRequest::AfterBackoff => self.peers.failed(peer, now),
        }
        self.poll(now);
    }

    fn handle_error_response(&mut self, peer: Peer, kind: RequestKind, error: ErrorCode) -> NextRequest {
        if let (Peer::Discovery(target), RequestKind::Identify) = (peer, kind) {
            self.discovery.refused(target, error);
        }
        if kind == RequestKind::FetchSnapshot && error == ErrorCode::UnknownServerError {
            // The leader can no longer serve this snapshot. The next Fetch response names the one that it has.
            self.drop_download();
        }
        if kind == RequestKind::Fetch && error == ErrorCode::UnknownServerError {
            self.report_peer_anomaly(peer, |at| Anomaly::FetchRefused { at });
        }
        if kind == RequestKind::Fetch && error == LEADER_LACKS_COMMITTED {
            let end = self.log.end;
            self.report_peer_anomaly(peer, |at| Anomaly::LeaderLacksCommitted { at, end });
        }
        NextRequest::AfterBackoff
    }

    /// Handles the error, epoch and leader (`maybeHandleCommonResponse`). `None` means the body is still to be handled.
    fn handle_common_response(
        &mut self,
        peer: Peer,
        kind: RequestKind,
        error: ErrorCode,
        epoch: LeaderEpoch,
        leader: Option<Leader>,
        now: Instant,
    ) -> Option<NextRequest> {
        let leader = leader.map(|leader| match leader.endpoints.is_empty() {
            true => Leader { id: leader.id, endpoints: self.voters.latest().endpoints(leader.id) },
            false => leader,
        });
        if epoch < self.epoch || error == ErrorCode::UnknownLeaderEpoch {
            return Some(NextRequest::AfterDelay);
        }
        let is_elsewhere = matches!(error, ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower);
        if epoch > self.epoch || is_elsewhere {
            self.maybe_transition(epoch, leader, now);
            return Some(NextRequest::AfterDelay);
        }
        let is_reachable = |leader: &Leader| !leader.endpoints.is_empty();
        if leader.as_ref().is_some_and(is_reachable) && !self.leader.as_ref().is_some_and(is_reachable) {
            let is_possible = self.maybe_transition(epoch, leader, now);
            // A Fetch response that reveals the leader may also contain records, which an observer then appends without
            // another request.
            let is_fetched =
                error == ErrorCode::None && kind == RequestKind::Fetch && matches!(self.state, EpochState::Follower(_));
            return (!is_possible || !is_fetched).then_some(NextRequest::AfterDelay);
        }
        match error {
            ErrorCode::BrokerNotAvailable => Some(NextRequest::AfterBackoff),
            ErrorCode::InvalidVoterKey => Some(NextRequest::AfterDelay),
            ErrorCode::InvalidRequest => {
                self.report_peer_anomaly(peer, |at| Anomaly::InvalidRequest { at });
                Some(NextRequest::AfterBackoff)
            }
            _ => None,
        }
    }

    fn handle_response_body(
        &mut self,
        peer: Peer,
        kind: RequestKind,
        error: ErrorCode,
        body: ResponseBody,
        batches: &[Batch],
        now: Instant,
    ) -> NextRequest {
        match (kind, body) {
            (RequestKind::FetchSnapshot, _) if error == ErrorCode::SnapshotNotFound => {
                // The leader has replaced the snapshot with a newer one.
                self.drop_download();
                self.reset_fetch_timeout(now);
                NextRequest::Now
            }
            // A leader of an older release with a static quorum need not support UpdateRaftVoter.
            (RequestKind::UpdateVoter, _) if matches!(error, ErrorCode::None | ErrorCode::UnsupportedVersion) => {
                if let EpochState::Follower(follower) = &mut self.state {
                    follower.has_updated = true;
                }
                self.reset_fetch_timeout(now);
                NextRequest::Now
            }
            _ if error != ErrorCode::None => NextRequest::AfterBackoff,
            (RequestKind::Vote, ResponseBody::Vote { is_granted }) => {
                let Peer::Replica(id) = peer else { return NextRequest::AfterBackoff };
                if !is_granted && self.repeats_pre_vote(id) {
                    return NextRequest::AfterDelay;
                }
                if let EpochState::Prospective { tally, .. } | EpochState::Candidate { tally, .. } = &mut self.state {
                    tally.note(id, is_granted);
                }
                self.maybe_win(now);
                if matches!(&self.state, EpochState::Prospective { tally, .. } if tally.is_lost()) {
                    self.give_up_candidacy(now);
                }
                NextRequest::Now
            }
            (RequestKind::BeginEpoch, _) => NextRequest::Now,
            (RequestKind::EndEpoch, _) => {
                if let (EpochState::Resigned { notified, .. }, Peer::Replica(id)) = (&mut self.state, peer) {
                    notified.push(id);
                }
                NextRequest::Now
            }
            (RequestKind::Fetch, ResponseBody::Fetched { high_watermark, found, .. }) if self.follows(peer) => {
                self.fetched_from_leader(high_watermark, found, batches, now)
            }
            (RequestKind::FetchSnapshot, ResponseBody::Snapshot { id, position, size_bytes }) if self.follows(peer) => {
                self.handle_snapshot_chunk(id, position, size_bytes, now)
            }
            // The leader has responded at another voter's former address.
            (RequestKind::Fetch, ResponseBody::Fetched { .. }) => NextRequest::AfterBackoff,
            _ => {
                self.report_peer_anomaly(peer, |at| Anomaly::UnexpectedResponse { at });
                NextRequest::AfterBackoff
            }
        }
    }

    /// Whether this replica is a follower, and `peer` may be its leader, which includes any bootstrap server.
    fn follows(&self, peer: Peer) -> bool {
        let is_leader = |id| self.leader.as_ref().is_some_and(|leader| leader.id == id);
        matches!(self.state, EpochState::Follower(_)) && !matches!(peer, Peer::Replica(id) if !is_leader(id))
    }

    pub(super) fn reset_fetch_timeout(&mut self, now: Instant) {
        let until = now + self.config.timing.fetch_timeout;
        if let EpochState::Follower(follower) = &mut self.state
            && !follower.has_leader_resigned
        {
            follower.until = until;
            follower.has_fetched = true;
            self.succession = None;
        }
    }

    fn fetched_from_leader(
        &mut self,
        high_watermark: Option<Offset>,
        found: FetchOutcome,
        batches: &[Batch],
        now: Instant,
    ) -> NextRequest {
        let is_good = match found {
            FetchOutcome::Records { .. } => {
                let is_good = self.append_fetched(batches);
                self.learn_from_leader(high_watermark);
                is_good
            }
            FetchOutcome::Diverges(end) => self.truncate_to_leader(end),
            FetchOutcome::Snapshot(id) => self.begin_download(id),
        };
        if !is_good {
            return NextRequest::AfterBackoff;
        }
        self.reset_fetch_timeout(now);
        NextRequest::Now
    }

    /// Appends the fetched batches, and returns false if one does not continue the log. Batches from a later epoch than
    /// this replica's are skipped (KAFKA-18723), and fetched again once it has reached that epoch.
    fn append_fetched(&mut self, batches: &[Batch]) -> bool {
        let was_empty = self.is_log_empty();
        let mut count = 0;
        let mut is_good = true;
        for batch in batches {
            if batch.epoch > self.epoch {
                break;
            }
            if batch.base != self.log.end || batch.end <= batch.base || batch.epoch < self.log.last_epoch() {
                let (base, epoch, end) = (batch.base, batch.epoch, self.log.end);
                self.report_anomaly(Anomaly::BadBatch { base, epoch, end });
                is_good = false;
                break;
            }
            self.log.append(batch.epoch, batch.end);
            self.log.has_records |= !batch.is_control;
            batch.changes.iter().for_each(|(offset, change)| self.voters.note(*offset, change));
            count += 1;
        }
        if count > 0 {
            if was_empty {
                self.begin_log();
            }
            self.effects.push(Effect::Append(Append::Fetched { batches: count }));
        }
        is_good
    }

    /// Saves what a restart must know about a log that is about to get its first records.
    pub(super) fn begin_log(&mut self) {
        self.apply_static_voters();
        if self.may_be_static() {
            self.distrust_new_log();
        }
        self.save_underivable_cluster_id();
    }

    fn learn_from_leader(&mut self, high_watermark: Option<Offset>) {
        let Some(high_watermark) = high_watermark.filter(|known| !known.is_none()) else { return };
        if let EpochState::Follower(follower) = &mut self.state {
            follower.leader_committed = Some(high_watermark);
        }
        if high_watermark <= self.log.end {
            self.start_check = None; // This replica has all committed records now, even if it was restored.
        }
        self.learn_committed(high_watermark.min(self.log.end));
        self.maybe_trust();
    }

    /// Lets a replica that may have lost records vote again, once it has synced up to the leader's high watermark.
    pub(super) fn maybe_trust(&mut self) {
        if !self.is_suspect || self.recovers_epoch() {
            return;
        }
        if let EpochState::Follower(FollowerState { leader_committed: Some(committed), .. }) = &self.state
            && self.log.durable_end >= *committed
        {
            self.is_suspect = false;
            self.save();
        }
    }

    /// Truncates the log to where it diverges from the leader's. Returns false if that would remove committed records.
    pub(super) fn truncate_to_leader(&mut self, end: OffsetAndEpoch) -> bool {
        let to = self.log.truncation_offset(end);
        if to < self.committed || to >= self.log.end || to < self.log.start {
            self.report_anomaly(Anomaly::TruncationBelowCommitted { to, committed: self.committed });
            return false;
        }
        if self.has_missed_the_wait() {
            self.report_anomaly(Anomaly::TruncatedAfterAbsence { from: to, end: self.log.end });
        }
        self.log.truncate(to);
        self.truncations += 1;
        self.voters.truncate(to);
        self.apply_static_voters();
        self.effects.push(Effect::Truncate { to });
        true
    }

    pub(super) fn download(&mut self) -> Option<&mut Download> {
        match &mut self.state {
            EpochState::Follower(follower) => follower.download.as_mut(),
            _ => None,
        }
    }
}
