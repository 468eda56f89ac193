//! Adds, removes and updates voters, one at a time (KIP-853). A leader starts a change only after it has committed a
//! record of its own epoch, and the previous change. Otherwise two voter sets could have disjoint majorities.
use std::ops::RangeInclusive;

use connections::Address;
use env::Instant;
use planted_bugs::planted;
use protocol::ErrorCode;
use record::{LeaderEpoch, Offset};

use super::request_tracker::{Peer, RequestKind};
use super::responses::NextRequest;
use super::{ControlRecord, Effect, EpochState, RaftStateMachine, Token};
use crate::kraft::message::{QuorumResponse, RequestBody, ResponseBody};
use crate::kraft::replica::{KafkaDisplay, ReplicaKey};
use crate::kraft::voters::{Voter, VoterChange, VoterSet};

/// A voter change that the leader has started, but not yet committed.
#[derive(Clone, Debug)]
pub struct PendingVoterChange {
    /// The request that waits for this change. `None` once it has its response, which may be before the commit.
    pub token: Option<Token>,
    pub until: Instant,
    stage: Stage,
}

#[derive(Clone, Debug)]
enum Stage {
    /// The leader is asking the new voter for its supported `kraft.version` range with ApiVersions.
    CheckingVersions { voter: Voter, waits_for_commit: bool },
    /// The new voter set has been appended at this offset, and waits to be committed.
    Appended { at: Offset },
}

/// An error code and message. The message is Kafka's where it has one (`AddVoterHandler`, `RemoveVoterHandler`).
type Rejection = (ErrorCode, String);

fn timed_out(reason: impl Into<String>) -> Rejection {
    (ErrorCode::RequestTimedOut, reason.into())
}

fn listed(voters: &VoterSet) -> String {
    let names: Vec<String> = voters.iter().map(|voter| KafkaDisplay(voter.key).to_string()).collect();
    format!("[{}]", names.join(", "))
}

impl RaftStateMachine {
    /// Returns the current voter set if a voter change may start now, and otherwise the reason why not.
    fn changeable_voters(&self, doing: &str) -> Result<VoterSet, Rejection> {
        let EpochState::Leader(leading) = &self.state else { unreachable!("checked before") };
        planted!(TwoChangesAtOnce in self => return Ok(self.voters.latest().clone()));
        if leading.change.is_some() {
            return Err(timed_out("Request timed out waiting for leader to handle previous voter change request"));
        }
        let Some(high_watermark) = leading.high_watermark else {
            return Err(timed_out(
                "Request timed out waiting for leader to establish HWM and fence previous voter changes",
            ));
        };
        let version = self.kraft_version();
        if version < 1 {
            let message =
                format!("Cluster doesn't support {doing} voter because the kraft.version feature is {version}");
            return Err((ErrorCode::UnsupportedVersion, message));
        }
        match self.voters.latest_offset() {
            Some(offset) if offset < high_watermark => Ok(self.voters.latest().clone()),
            _ => Err(timed_out("Request timed out waiting for voters to commit the latest voter change")),
        }
    }

    fn reject_change(&mut self, token: Token, (error, message): Rejection) {
        self.respond(token, QuorumResponse::VoterChanged { error, message: Some(message) });
    }

    /// Checks that this replica is the leader and that the voter key is valid. If not, responds with an error.
    fn may_change(&mut self, token: Token, request: &str, voter: ReplicaKey) -> bool {
        let error = self.check_leads(self.epoch);
        if error != ErrorCode::None {
            self.respond(token, QuorumResponse::VoterChanged { error, message: None });
            return false;
        }
        if voter.id.is_none() || voter.directory_id.is_zero() {
            let message = format!("{request} voter request didn't include a valid voter");
            self.reject_change(token, (ErrorCode::InvalidRequest, message));
            return false;
        }
        true
    }

    pub(super) fn add_voter(&mut self, token: Token, voter: Voter, waits_for_commit: bool, now: Instant) {
        if !self.may_change(token, "Add", voter.key) {
            return;
        }
        let Some(address) = voter.endpoints.of(&self.config.listener).cloned() else {
            let address = |(name, address): (&String, &Address)| {
                format!("ListenerName({name})={}/<unresolved>:{}", address.host, address.port)
            };
            let addresses: Vec<String> = voter.endpoints.iter().map(address).collect();
            let message = format!(
                "Add voter request didn't include the endpoint (Endpoints(endpoints={{{}}})) for the default listener \
                 ListenerName({})",
                addresses.join(", "),
                self.config.listener
            );
            return self.reject_change(token, (ErrorCode::InvalidRequest, message));
        };
        let voters = match self.changeable_voters("adding") {
            Ok(voters) => voters,
            Err(rejection) => return self.reject_change(token, rejection),
        };
        if voters.get(voter.key.id).is_some() {
            let message = format!(
                "The voter id for {} is already part of the set of voters {}.",
                KafkaDisplay(voter.key),
                listed(&voters)
            );
            return self.reject_change(token, (ErrorCode::DuplicateVoter, message));
        }
        let peer = Peer::Replica(voter.key.id);
        if !self.peers.may_send(peer, now) {
            return self.reject_change(
                token,
                timed_out(format!("New voter {} is not ready to receive requests", KafkaDisplay(voter.key))),
            );
        }
        self.send(peer, address, RequestKind::ApiVersions, now, RequestBody::ApiVersions);
        let until = now + self.config.timing.request_timeout;
        let stage = Stage::CheckingVersions { voter, waits_for_commit };
        if let EpochState::Leader(leading) = &mut self.state {
            leading.change = Some(PendingVoterChange { token: Some(token), until, stage });
        }
    }

    /// Continues AddRaftVoter with the new voter's ApiVersions response. The voter must support the finalized
    /// `kraft.version` and be caught up, or else it would delay commits.
    pub(super) fn handle_new_voter_versions(
        &mut self,
        versions: Result<Option<RangeInclusive<i16>>, ()>,
        now: Instant,
    ) -> NextRequest {
        let version = self.kraft_version();
        let EpochState::Leader(leading) = &mut self.state else { return NextRequest::Now };
        let Some(PendingVoterChange { token, until, stage: Stage::CheckingVersions { voter, waits_for_commit } }) =
            leading.change.take()
        else {
            return NextRequest::Now;
        };
        let is_caught_up = leading.is_caught_up(voter.key, now);
        let rejection = match &versions {
            Err(()) => Some(timed_out(
                "Aborted add voter operation for since API_VERSIONS returned an error BROKER_NOT_AVAILABLE",
            )),
            Ok(known) if !known.as_ref().is_some_and(|known| known.contains(&version)) => {
                let message = format!("{} does not support kraft.version {version}", voter.key);
                Some((ErrorCode::InvalidRequest, message))
            }
            Ok(_) if !is_caught_up => Some(timed_out(format!(
                "Aborted add voter operation for {} since it is lagging behind",
                KafkaDisplay(voter.key)
            ))),
            Ok(_) => None,
        };
        let then = if versions.is_err() { NextRequest::AfterBackoff } else { NextRequest::Now };
        if let Some(rejection) = rejection {
            if let Some(token) = token {
                self.reject_change(token, rejection);
            }
            return then;
        }
        let kraft_versions = versions.ok().flatten().expect("checked above");
        let voters = self.voters.latest().with(Voter { kraft_versions, ..voter }).expect("no voter changed meanwhile");
        let token = match (token, waits_for_commit) {
            (Some(token), false) => {
                self.respond(token, QuorumResponse::VoterChanged { error: ErrorCode::None, message: None });
                None
            }
            (token, _) => token,
        };
        self.append_voters(voters, token, until, now);
        then
    }

    fn append_voters(&mut self, voters: VoterSet, token: Option<Token>, until: Instant, now: Instant) {
        // The pending change is registered first, since the append may commit immediately with a single voter.
        let at = self.log.end;
        if let EpochState::Leader(leading) = &mut self.state {
            leading.change = Some(PendingVoterChange { token, until, stage: Stage::Appended { at } });
        }
        self.append_control(vec![ControlRecord::Voters(VoterChange::Voters(voters))], now);
    }

    pub(super) fn remove_voter(&mut self, token: Token, voter: ReplicaKey, now: Instant) {
        if !self.may_change(token, "Remove", voter) {
            return;
        }
        let voters = match self.changeable_voters("removing") {
            Ok(voters) => voters,
            Err(rejection) => return self.reject_change(token, rejection),
        };
        let Some(left) = voters.without(voter) else {
            let message =
                format!("Cannot remove voter {} from the set of voters {}", KafkaDisplay(voter), listed(&voters));
            return self.reject_change(token, (ErrorCode::VoterNotFound, message));
        };
        if !self.is_majority_alive(&left, now) {
            // The new voter set applies as soon as it is appended, so without a live majority of it nothing could be
            // committed again. Kafka does not check this.
            return self.reject_change(token, timed_out("Fewer than a majority of the remaining voters are alive"));
        }
        let until = now + self.config.timing.request_timeout;
        self.append_voters(left, Some(token), until, now);
    }

    fn is_majority_alive(&self, voters: &VoterSet, now: Instant) -> bool {
        let EpochState::Leader(leading) = &self.state else { unreachable!("checked before") };
        let within = self.config.timing.fetch_timeout;
        let is_there = |voter: &&Voter| self.is_own(voter.key.id) || leading.has_fetched(voter.key.id, within, now);
        voters.iter().filter(is_there).count() > voters.len() / 2
    }

    /// Handles UpdateRaftVoter, in which a voter reports its endpoints and its supported `kraft.version` range.
    pub(super) fn update_voter(&mut self, token: Token, epoch: LeaderEpoch, voter: Voter, now: Instant) {
        let error = match self.check_leads(epoch) {
            ErrorCode::None => self.try_update_voter(&voter, now),
            error => error,
        };
        if error == ErrorCode::None
            && let EpochState::Leader(leading) = &mut self.state
        {
            leading.heard_from(voter.key, now);
        }
        self.respond(token, self.response_for(voter.key, error, ResponseBody::Nothing));
    }

    fn try_update_voter(&mut self, voter: &Voter, now: Instant) -> ErrorCode {
        let version = self.kraft_version();
        let (lowest, highest) = (*voter.kraft_versions.start(), *voter.kraft_versions.end());
        let is_named = !voter.key.id.is_none() && !voter.key.directory_id.is_zero();
        if !is_named || voter.endpoints.of(&self.config.listener).is_none() || lowest < 0 || highest < lowest {
            return ErrorCode::InvalidRequest;
        }
        let voters = match self.changeable_voters("updating") {
            Ok(voters) => voters,
            // With kraft.version 0 the log has no voter records, so the leader keeps the update in memory.
            Err((ErrorCode::UnsupportedVersion, _)) => return self.note_report(voter),
            Err((error, _)) => return error,
        };
        if !voter.kraft_versions.contains(&version) {
            return ErrorCode::InvalidRequest;
        }
        let Some(voters) = voters.updated(voter.clone()) else { return ErrorCode::VoterNotFound };
        self.append_control(vec![ControlRecord::Voters(VoterChange::Voters(voters))], now);
        ErrorCode::None
    }

    fn note_report(&mut self, voter: &Voter) -> ErrorCode {
        let EpochState::Leader(leading) = &mut self.state else { unreachable!("checked before") };
        if !leading.voters.contains_key(&voter.key.id) {
            return ErrorCode::VoterNotFound;
        }
        leading.reported.insert(voter.key.id, voter.clone());
        ErrorCode::None
    }

    /// Completes the pending voter change once it is committed. A leader that is no longer a voter resigns.
    pub(super) fn change_committed(&mut self, high_watermark: Offset) {
        let is_voter = self.is_voter();
        let EpochState::Leader(leading) = &mut self.state else { return };
        let is_done =
            |change: &PendingVoterChange| matches!(change.stage, Stage::Appended { at } if at < high_watermark);
        if let Some(PendingVoterChange { token: Some(token), .. }) = leading.change.take_if(|change| is_done(change)) {
            let response = QuorumResponse::VoterChanged { error: ErrorCode::None, message: None };
            self.effects.push(Effect::Respond { token, response });
        }
        // A leader that was removed resigns, even if the RemoveRaftVoter request has already timed out.
        leading.is_resigning |= !is_voter && self.voters.latest_offset().is_some_and(|at| at < high_watermark);
    }

    pub(super) fn expire_change(&mut self, now: Instant) {
        let EpochState::Leader(leading) = &mut self.state else { return };
        if let Some(change) = leading.change.take_if(|change| change.until <= now)
            && let Some(token) = change.token
        {
            self.reject_change(token, timed_out("The voter change timed out, but may still be committed"));
        }
    }

    /// Saves whether this directory is or has been a voter. The log loses that history with its next snapshot.
    pub(super) fn note_membership(&mut self) {
        let was_voter = self.voters.was_voter(self.config.own.key, self.committed);
        if let Some(was_voter) = was_voter.filter(|was_voter| *was_voter != self.saved.was_voter) {
            self.saved.was_voter = was_voter;
            self.emit_save();
        }
    }

    /// The request, if any, that this follower must send to update its entry in the voter set, or to auto-join it.
    pub(super) fn wanted_change(&self) -> Option<(RequestKind, RequestBody)> {
        let own = &self.config.own;
        let voters = self.voters.latest();
        let has_reported = matches!(&self.state, EpochState::Follower(follower) if follower.has_updated);
        if self.is_voter() {
            // A static voter reports its directory only if it may vote, since an upgrade makes that directory a voter.
            let is_wanted =
                if self.kraft_version() > 0 { voters.is_outdated(own) } else { !has_reported && !self.is_suspect };
            return is_wanted.then(|| (RequestKind::UpdateVoter, RequestBody::UpdateVoter { voter: own.clone() }));
        }
        // A voter that was removed stays removed until an operator adds it again.
        if self.kraft_version() < 1 || !self.joins() || self.saved.was_voter {
            return None;
        }
        // The voter sets of a log that lags may be long obsolete.
        if !self.is_caught_up() {
            return None;
        }
        // If the voter set has this node with a former directory id, that entry must be removed first.
        Some(match voters.get(own.key.id) {
            Some(old) => (RequestKind::RemoveVoter, RequestBody::RemoveVoter { voter: old.key }),
            None => (RequestKind::AddVoter, RequestBody::AddVoter { voter: own.clone(), waits_for_commit: false }),
        })
    }

    /// Whether this replica is meant to vote, and the quorum cannot count on that yet, as after its disk was replaced.
    pub fn awaits_vote(&self) -> bool {
        if self.is_voter() && self.is_suspect {
            return true;
        }

        // In a takeover the old voter may be a Kafka controller that still runs.
        let has_old_voter = !self.is_voter() && self.voters.latest().get(self.config.own.key.id).is_some();
        let needs_operator = has_old_voter && self.config.may_become_voter && !self.config.replaces_voter;
        let is_joining = self.kraft_version() > 0 && (needs_operator || self.joins() && !self.saved.was_voter);
        is_joining && self.voters.below(self.committed).1.is_none_or(|voters| !voters.contains(self.config.own.key))
    }

    /// Saves, before the old voter of this node is removed, that this directory is to take its place.
    pub(super) fn note_replacement(&mut self, request: RequestKind) {
        if request == RequestKind::RemoveVoter && self.config.replaces_voter && !self.saved.replaces_voter {
            self.saved.replaces_voter = true;
            self.emit_save();
        }
    }

    pub(super) fn handle_voter_change_response(&mut self, error: ErrorCode, now: Instant) -> NextRequest {
        if let (ErrorCode::None, EpochState::Follower(follower)) = (error, &mut self.state) {
            // After a removal the quorum is one voter short, so the addition follows once a fetch has shown the removal.
            follower.update_at = follower.update_at.min(now + self.config.timing.fetch_wait);
        }
        match error {
            ErrorCode::None | ErrorCode::RequestTimedOut | ErrorCode::DuplicateVoter | ErrorCode::VoterNotFound => {
                NextRequest::Now
            }
            _ => NextRequest::AfterBackoff,
        }
    }
}
