//! Keeps a static voter with a new disk from counting while the process that it replaces still runs. The leader would
//! take both for one voter, and commit records that the old process lacks when it votes.
//!
//! That process may be at an address that this node does not know. But this replica fetches anonymously, so any recent
//! fetch that the leader reports for its id is another's. The check only delays the epoch recovery, and grants nothing.
use env::Instant;
use protocol::ErrorCode;
use record::LeaderEpoch;

use super::request_tracker::{Peer, RequestKind};
use super::responses::NextRequest;
use super::{RaftStateMachine, RequestFailure};
use crate::kraft::message::{LastFetches, QuorumResponse, RequestBody};

#[derive(Debug, Default)]
pub(super) struct PredecessorCheck {
    next_at: Instant,
    /// The leader's epoch in its previous response.
    asked_in: Option<LeaderEpoch>,
    /// Whether the leader has reported a recent fetch twice. The first may be the one that began this replica's log.
    is_running: bool,
    passed_at: Option<Instant>,
}

impl PredecessorCheck {
    pub fn is_running(&self) -> bool {
        self.is_running
    }

    pub fn passed_at(&self) -> Option<Instant> {
        self.passed_at
    }
}

impl RaftStateMachine {
    /// Asks the leader about this voter's last fetch, if that is due. Returns when to call it again.
    pub(super) fn check_predecessor(&mut self, now: Instant) -> Instant {
        if now < self.predecessor_check.next_at {
            return self.predecessor_check.next_at;
        }
        if let Some(leader) = self.leader.as_ref().map(|leader| leader.id).filter(|_| self.has_live_leader()) {
            self.send_to_peer(Peer::Predecessor(leader), RequestKind::Identify, now, || RequestBody::Identify);
        }
        Instant::NEVER
    }

    pub(super) fn predecessor_checked(
        &mut self,
        response: Result<QuorumResponse, RequestFailure>,
        now: Instant,
    ) -> NextRequest {
        let last_fetches = match response {
            Ok(QuorumResponse::Identity(identity)) if identity.last_fetches.is_some() => identity.last_fetches,
            // A leader that refuses DescribeCluster or DescribeQuorum must not keep its voter out for good.
            Ok(QuorumResponse::Identity(identity)) if identity.log.is_none() && !identity.is_kafka_follower => None,
            Ok(QuorumResponse::Error(ErrorCode::ClusterAuthorizationFailed)) | Err(RequestFailure::Unsupported) => None,
            _ => return NextRequest::AfterBackoff,
        };
        let (own, timeout) = (self.config.own.key.id, self.config.timing.fetch_timeout);
        let check = &mut self.predecessor_check;
        if let Some(LastFetches { epoch, ages }) = last_fetches {
            let age = ages.iter().find(|(id, _)| *id == own).map(|(_, age)| *age);
            let previous = check.asked_in.replace(epoch);
            // A new leader may just not have had the first fetch yet.
            if age.map_or(previous != Some(epoch), |age| age < timeout) {
                (check.next_at, check.is_running) = (now + timeout, age.is_some() && previous.is_some());
                return NextRequest::Now;
            }
        }
        (check.passed_at, check.is_running) = (Some(now), false);
        NextRequest::Now
    }
}
