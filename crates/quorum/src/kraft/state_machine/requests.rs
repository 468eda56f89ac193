//! Dispatches inbound KRaft requests, and handles Vote, BeginQuorumEpoch and EndQuorumEpoch with Kafka's checks in
//! Kafka's order. Ottla's additional checks use top-level errors, which a Kafka node only logs, whereas an unexpected
//! partition-level error crashes it.
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use planted_bugs::planted;
use protocol::ErrorCode;
use record::{LeaderEpoch, OffsetAndEpoch};

use super::{Anomaly, EpochState, RaftStateMachine, Token};
use crate::kraft::message::{Leader, QuorumRequest, QuorumResponse, RequestBody, ResponseBody};
use crate::kraft::replica::{Endpoints, ReplicaKey};

impl RaftStateMachine {
    /// Handles an inbound request. The response is emitted as an effect, immediately or later.
    pub fn request(&mut self, token: Token, request: QuorumRequest, now: Instant) {
        if self.meet_former_peer(&request) {
            return self.respond_with_error(token, ErrorCode::InconsistentClusterId);
        }
        let QuorumRequest { from, cluster_id, epoch, body } = request;
        if matches!(body, RequestBody::Identify) {
            return self.respond(token, QuorumResponse::Identity(self.identity()));
        }
        let is_of_replicas = !matches!(
            body,
            RequestBody::AddVoter { .. } | RequestBody::RemoveVoter { .. } | RequestBody::UpdateVoter { .. }
        );
        // An initial voter has no cluster id until discovery is complete, which must not look like a mismatch.
        let may_become_ours = cluster_id.is_some()
            && self.config.cluster_id.as_ref().is_none_or(|given| Some(given) == cluster_id.as_ref());
        if is_of_replicas && self.cluster_id.is_none() && may_become_ours {
            return self.respond_with_error(token, ErrorCode::BrokerNotAvailable);
        }
        if !self.is_of_cluster(cluster_id.as_ref(), is_of_replicas) {
            let error = ErrorCode::InconsistentClusterId;
            if !matches!(body, RequestBody::AddVoter { .. } | RequestBody::RemoveVoter { .. }) {
                return self.respond_with_error(token, error);
            }
            let (given, own) = (cluster_id.unwrap_or_default(), self.cluster_id.clone().unwrap_or_default());
            let message = format!("The given id \"{given}\" doesn't match the cluster id \"{own}\"");
            return self.respond(token, QuorumResponse::VoterChanged { error, message: Some(message) });
        }
        let sender = match &body {
            RequestBody::UpdateVoter { voter } => Some(voter.key),
            _ => is_of_replicas.then_some(from),
        };
        if let Some(by) = sender.filter(|sender| self.is_own(sender.id)) {
            // The sender uses this node's id. A Kafka node would crash on a response that names its id as leader.
            if !self.is_own_request(by, &body) {
                self.report_anomaly(Anomaly::IdTaken { by });
            }
            return self.respond_with_error(token, ErrorCode::InvalidRequest);
        }
        match body {
            RequestBody::Vote { voter, last, is_pre_vote } => {
                let response = self.vote(from, epoch, voter, last, is_pre_vote, now);
                self.respond(token, response);
            }
            RequestBody::BeginEpoch { voter, endpoints } => {
                let response = self.begin_epoch(from, epoch, voter, endpoints, now);
                self.respond(token, response);
            }
            RequestBody::EndEpoch { successors, endpoints } => {
                let response = self.end_epoch(from, epoch, &successors, endpoints, now);
                self.respond(token, response);
            }
            RequestBody::Fetch(fetch) => self.fetch(token, from, epoch, fetch, now),
            RequestBody::FetchSnapshot(fetch) => self.fetch_snapshot(token, from, epoch, fetch, now),
            RequestBody::AddVoter { voter, waits_for_commit } => self.add_voter(token, voter, waits_for_commit, now),
            RequestBody::RemoveVoter { voter } => self.remove_voter(token, voter, now),
            RequestBody::UpdateVoter { voter } => self.update_voter(token, epoch, voter, now),
            RequestBody::ApiVersions => {
                self.respond(token, QuorumResponse::KRaftVersions(Some(self.config.own.kraft_versions.clone())))
            }
            RequestBody::Unreadable => self.respond_with_error(token, ErrorCode::InvalidRequest),
            RequestBody::Identify => unreachable!("handled above"),
        }
        self.poll(now);
    }

    /// Whether this node has sent the request itself, which happens when it has got another voter's former address.
    fn is_own_request(&self, sender: ReplicaKey, body: &RequestBody) -> bool {
        let own = &self.config.own;
        match body {
            // These requests have no directory id on the wire. `Identify` finds a duplicate with the same endpoints.
            RequestBody::BeginEpoch { endpoints, .. } | RequestBody::EndEpoch { endpoints, .. }
                if *endpoints == own.endpoints =>
            {
                sender.matches(own.key)
            }
            _ => sender == own.key,
        }
    }

    /// Whether the request's cluster id matches. Replicas must send one, but admin tools may omit it.
    fn is_of_cluster(&self, cluster_id: Option<&Arc<str>>, must_say: bool) -> bool {
        match cluster_id {
            None => !must_say,
            Some(id) => self.cluster_id.as_ref() == Some(id),
        }
    }

    /// Builds a response with the current epoch and leader. It never names the recipient as the leader: a node that
    /// does not know of its own leadership has a new disk, and a Kafka node would crash.
    pub(super) fn response_for(&self, to: ReplicaKey, error: ErrorCode, body: ResponseBody) -> QuorumResponse {
        let leader = self.leader.clone().filter(|leader| leader.id != to.id);
        QuorumResponse::Partition { error, epoch: self.epoch, leader, body }
    }

    /// Rejects a stale epoch or an invalid sender id (Kafka's `validateVoterOnlyRequest`).
    fn check_epoch(&self, from: ReplicaKey, epoch: LeaderEpoch) -> ErrorCode {
        match () {
            () if epoch < self.epoch => ErrorCode::FencedLeaderEpoch,
            () if from.id.is_none() => ErrorCode::InvalidRequest,
            () => ErrorCode::None,
        }
    }

    /// Whether the request's voter key matches this replica. A request without a voter key always matches.
    fn is_meant(&self, voter: Option<ReplicaKey>) -> bool {
        planted!(VoteAsAnother in self => return true);
        voter.is_none_or(|voter| voter.matches(self.config.own.key))
    }

    fn vote(
        &mut self,
        from: ReplicaKey,
        epoch: LeaderEpoch,
        voter: Option<ReplicaKey>,
        last: OffsetAndEpoch,
        is_pre_vote: bool,
        now: Instant,
    ) -> QuorumResponse {
        let refused = ResponseBody::Vote { is_granted: false };
        // A candidate has bumped its epoch, so its log cannot have records of that epoch. A pre-vote has no bump.
        let is_beyond = if is_pre_vote { last.epoch > epoch } else { last.epoch >= epoch };
        if last.offset.is_none() || last.epoch.is_none() || is_beyond {
            return self.response_for(from, ErrorCode::InvalidRequest, refused);
        }
        let error = self.check_epoch(from, epoch);
        if error != ErrorCode::None {
            return self.response_for(from, error, refused);
        }
        if epoch > self.epoch {
            self.become_unattached(epoch, None, now);
        }
        if !self.is_meant(voter) {
            return self.response_for(from, ErrorCode::InvalidVoterKey, refused);
        }
        let is_fresh = last >= self.log.last();
        planted!(VoteForAnyLog in self => let is_fresh = true);
        self.note_candidate(now);
        // A candidate that names no directory means whichever disk this node had, and an empty one knows of no record.
        let is_static = voter.is_none_or(|voter| voter.directory_id.is_zero());
        let is_informed = !is_static || !self.is_log_empty();
        planted!(TrustNewStaticVoter in self => let is_informed = true);
        let is_granted = self.grants(from, is_fresh, is_pre_vote)
            && is_informed
            && !self.withholds_vote(last)
            && !(is_pre_vote && self.precedes(from.id, last, now));
        if is_granted && is_pre_vote {
            self.postpone_turn(now);
        }
        if is_granted && !is_pre_vote && self.voted.is_none() {
            self.voted = Some(from);
            // Granting a vote resets the election timeout, which gives the candidate time to win.
            let next = self.election_timeout(now);
            if let EpochState::Unattached { until } | EpochState::Prospective { until, .. } = &mut self.state {
                *until = next;
            }
            self.save();
        }
        self.response_for(from, ErrorCode::None, ResponseBody::Vote { is_granted })
    }

    fn grants(&self, from: ReplicaKey, is_fresh: bool, is_pre_vote: bool) -> bool {
        let is_suspect = self.is_suspect;
        planted!(VoteThoughSuspect in self => let is_suspect = false);
        // Do not vote if this replica may have lost records, or if a duplicate process may already have voted.
        if is_suspect || self.duplicate_check.may_have_duplicate() {
            return false;
        }
        match &self.state {
            EpochState::Leader(_) => false,
            EpochState::Follower(follower) => is_pre_vote && is_fresh && !follower.has_fetched,
            EpochState::Candidate { .. } | EpochState::Resigned { .. } => is_pre_vote && is_fresh,
            EpochState::Unattached { .. } | EpochState::Prospective { .. } if is_pre_vote => is_fresh,
            EpochState::Unattached { .. } | EpochState::Prospective { .. } => match self.voted {
                Some(voted) => voted.matches(from),
                None => self.leader.is_none() && is_fresh,
            },
        }
    }

    /// The sender as leader, with the endpoints from its request, or else those from the voter set.
    fn named_leader(&self, from: ReplicaKey, endpoints: Endpoints) -> Option<Leader> {
        let endpoints = if endpoints.is_empty() { self.voters.latest().endpoints(from.id) } else { endpoints };
        Some(Leader { id: from.id, endpoints })
    }

    fn begin_epoch(
        &mut self,
        from: ReplicaKey,
        epoch: LeaderEpoch,
        voter: Option<ReplicaKey>,
        endpoints: Endpoints,
        now: Instant,
    ) -> QuorumResponse {
        let error = self.check_epoch(from, epoch);
        if error != ErrorCode::None {
            return self.response_for(from, error, ResponseBody::Nothing);
        }
        if !self.maybe_transition(epoch, self.named_leader(from, endpoints), now) {
            return QuorumResponse::Error(ErrorCode::InvalidRequest);
        }
        let error = if self.is_meant(voter) { ErrorCode::None } else { ErrorCode::InvalidVoterKey };
        self.response_for(from, error, ResponseBody::Nothing)
    }

    /// Handles EndQuorumEpoch. The resigning leader's first preferred successor starts an election first.
    fn end_epoch(
        &mut self,
        from: ReplicaKey,
        epoch: LeaderEpoch,
        successors: &[ReplicaKey],
        endpoints: Endpoints,
        now: Instant,
    ) -> QuorumResponse {
        let error = self.check_epoch(from, epoch);
        if error != ErrorCode::None {
            return self.response_for(from, error, ResponseBody::Nothing);
        }
        if !self.maybe_transition(epoch, self.named_leader(from, endpoints), now) {
            return QuorumResponse::Error(ErrorCode::InvalidRequest);
        }
        let own = self.config.own.key;
        let place = successors.iter().position(|successor| successor.matches(own));
        let wait = wait_of_successor(place, successors.len(), self.config.timing.election_backoff_max);
        if let EpochState::Follower(follower) = &mut self.state
            && self.leader.as_ref().is_some_and(|leader| leader.id == from.id)
        {
            // From now on this follower grants pre-votes, so that the first successor need not wait for a timeout.
            (follower.until, follower.has_fetched, follower.has_leader_resigned) = (now + wait, false, true);
        }
        self.response_for(from, ErrorCode::None, ResponseBody::Nothing)
    }
}

/// The backoff before a preferred successor starts an election: none for the first, then doubling with each position. A
/// voter that is not listed waits the longest.
fn wait_of_successor(place: Option<usize>, successors: usize, longest: Duration) -> Duration {
    match place {
        Some(0) => Duration::ZERO,
        Some(place) => {
            let halvings = successors.saturating_sub(place).min(31) as u32;
            longest / (1 << halvings)
        }
        None => longest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `strictExponentialElectionBackoffMs` lets four successors wait 0, 125, 250 and 500 of 1,000 ms.
    #[test]
    fn successors_wait_as_kafka_s_do() {
        let wait = |place, successors| wait_of_successor(place, successors, Duration::from_millis(1000)).as_millis();
        assert_eq!([Some(0), Some(1), Some(2), Some(3), None].map(|place| wait(place, 4)), [0, 125, 250, 500, 1000]);
        assert_eq!([Some(0), Some(1)].map(|place| wait(place, 2)), [0, 500]);
    }
}
