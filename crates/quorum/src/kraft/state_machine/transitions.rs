//! The transitions between Raft states (Kafka's `QuorumState`). Epoch, leader and vote change only here, and every
//! change is saved to disk.
use env::Instant;
use planted_bugs::planted;
use protocol::ErrorCode;
use record::{BrokerId, LeaderEpoch, Offset};

use super::epoch_election::EpochElection;
use super::leader_state::LeaderState;
use super::startup_log_check::StartupLogCheck;
use super::{Anomaly, Append, ControlRecord, Effect, ElectionState, EpochState, FollowerState, RaftStateMachine};
use crate::kraft::message::{Leader, QuorumResponse, ResponseBody};
use crate::kraft::replica::Endpoints;
use crate::kraft::voters::{BEFORE_THE_LOG, VoterChange};

impl RaftStateMachine {
    /// Restores the saved state at startup. A former leader resigns, since it may have lost unsynced records, and must
    /// not reuse their offsets in the same epoch.
    pub(super) fn begin(&mut self, leader: Option<BrokerId>, now: Instant) {
        self.begin_cluster(now);
        let has_peers = self.config.may_become_voter && !self.is_log_empty() && !self.targets().is_empty();
        planted!(VoteAtOnceAfterStart in self => let has_peers = false);
        if has_peers {
            self.start_check = Some(StartupLogCheck::new(self.epoch.max(self.log.last_epoch())));
        }
        let until = self.election_timeout(now);
        if self.epoch < self.log.last_epoch() {
            // The saved election state is older than the log, so the log's last epoch applies.
            (self.epoch, self.voted) = (self.log.last_epoch(), None);
            self.state = EpochState::Unattached { until };
        } else if leader.is_some_and(|leader| self.is_own(leader)) {
            self.resign_after_restart(now);
        } else if self.voted == Some(self.config.own.key) && leader.is_none() && self.may_campaign() {
            let tally = self.tally();
            self.state = EpochState::Candidate { tally, until };
        } else if let Some(id) = leader {
            let endpoints = self.voters.latest().endpoints(id);
            self.leader = Some(Leader { id, endpoints: endpoints.clone() });
            self.state = match endpoints.is_empty() {
                true => EpochState::Unattached { until },
                false => EpochState::Follower(self.new_follower_state(now)),
            };
        } else {
            self.state = EpochState::Unattached { until };
        }
        self.save();
        // The sole voter of a quorum can elect itself immediately.
        if self.voters.latest().is_only(self.config.own.key) && self.may_campaign() {
            match self.state {
                EpochState::Candidate { .. } => self.maybe_win(now),
                _ => self.become_prospective(now),
            }
        }
        self.poll(now);
    }

    fn resign_after_restart(&mut self, now: Instant) {
        planted!(LeadOnAfterRestart in self => return self.become_leader(Vec::new(), now));
        self.resign_now(Vec::new(), now);
    }

    /// Whether this replica may start an election.
    pub(super) fn may_campaign(&self) -> bool {
        let is_needed = self.voters.may_lead(self.config.own.key, self.committed);
        let is_trusted = !self.is_suspect;
        planted!(VoteThoughSuspect in self => let is_trusted = true);
        is_needed && is_trusted && !self.is_stopping && !self.withholds_vote(self.log.last())
    }

    pub(super) fn election_timeout(&mut self, now: Instant) -> Instant {
        let timeout = self.config.timing.election_timeout;
        now + timeout + std::time::Duration::from_nanos(self.random_below(timeout.as_nanos() as u64 + 1))
    }

    /// Emits an effect that saves epoch, leader and vote, if they have changed. It replaces a pending save that no
    /// externally visible effect follows.
    pub(super) fn save(&mut self) {
        let election = ElectionState {
            epoch: self.epoch,
            leader: self.leader.as_ref().map(|leader| leader.id),
            voted: self.voted,
            is_suspect: self.is_suspect,
            ..self.saved.clone()
        };
        if election != self.saved {
            assert!(election.epoch >= self.saved.epoch, "an epoch never falls");
            let is_kept = keeps(&self.saved.voted, &election.voted) && keeps(&self.saved.leader, &election.leader);
            assert!(is_kept || election.epoch > self.saved.epoch, "an epoch has one vote and one leader");
            self.saved = election;
            self.emit_save();
        }
    }

    pub(super) fn emit_save(&mut self) {
        let is_inward = |effect: &&mut Effect| matches!(effect, Effect::Save(_) | Effect::RoleChanged);
        let newest =
            self.effects.iter_mut().rev().take_while(is_inward).find(|effect| matches!(effect, Effect::Save(_)));
        if let Some(before) = newest {
            *before = Effect::Save(self.saved.clone());
        } else {
            planted!(ForgetVote in self => return);
            self.effects.push(Effect::Save(self.saved.clone()));
        }
    }

    /// Switches to a new state, and fails the delayed fetches, voter change or snapshot download of the old one.
    fn enter(&mut self, state: EpochState, epoch: LeaderEpoch, leader: Option<Leader>) {
        let leads = matches!(state, EpochState::Leader(_));
        let before = std::mem::replace(&mut self.state, state);
        let is_other = epoch != self.epoch || self.leader != leader;
        if epoch > self.epoch {
            self.voted = None;
        }
        (self.epoch, self.leader) = (epoch, leader);
        self.save();
        self.peers.forget_requests();
        if is_other || leads || matches!(before, EpochState::Leader(_)) {
            self.effects.push(Effect::RoleChanged);
        }
        match before {
            EpochState::Leader(leading) => {
                for delayed in leading.delayed {
                    let response =
                        self.response_for(delayed.from, ErrorCode::NotLeaderOrFollower, ResponseBody::Nothing);
                    self.respond(delayed.token, response);
                }
                if let Some(token) = leading.change.and_then(|change| change.token) {
                    let error = ErrorCode::NotLeaderOrFollower;
                    self.respond(token, QuorumResponse::VoterChanged { error, message: None });
                }
            }
            EpochState::Follower(FollowerState { download: Some(download), .. }) => {
                self.effects.push(Effect::DropDownload { snapshot: download.id });
            }
            _ => {}
        }
    }

    /// Becomes unattached. If `leader` is known without endpoints, this replica grants no vote in this epoch.
    pub(super) fn become_unattached(&mut self, epoch: LeaderEpoch, leader: Option<Leader>, now: Instant) {
        // The running election timeout is kept. Otherwise a candidate with a stale log could postpone all other
        // elections forever.
        let remaining = match &self.state {
            EpochState::Candidate { until, .. }
            | EpochState::Unattached { until }
            | EpochState::Resigned { until, .. } => Some(*until),
            EpochState::Prospective { tally, until } if !tally.is_lost() => Some(*until),
            _ => None,
        };
        let until = remaining.unwrap_or_else(|| self.election_timeout(now));
        self.enter(EpochState::Unattached { until }, epoch, leader);
    }

    pub(super) fn become_follower(&mut self, epoch: LeaderEpoch, leader: Leader, now: Instant) {
        assert!(
            !self.is_own(leader.id) && !leader.endpoints.is_empty(),
            "a follower knows an endpoint of another replica"
        );
        let follower = self.new_follower_state(now);
        self.enter(EpochState::Follower(follower), epoch, Some(leader));
    }

    fn new_follower_state(&self, now: Instant) -> FollowerState {
        FollowerState {
            until: now + self.config.timing.fetch_timeout,
            has_fetched: false,
            has_leader_resigned: false,
            update_at: now + self.config.timing.fetch_timeout,
            has_updated: false,
            download: None,
            leader_committed: None,
        }
    }

    fn tally(&self) -> EpochElection {
        EpochElection::new(self.voters.latest(), self.config.own.key.id, self.needs_all_votes())
    }

    /// Asks for pre-votes. Epoch, vote and leader stay as they are.
    pub(super) fn become_prospective(&mut self, now: Instant) {
        let until = self.election_timeout(now);
        let tally = self.tally();
        let (epoch, leader) = (self.epoch, self.leader.clone());
        self.enter(EpochState::Prospective { tally, until }, epoch, leader);
        self.maybe_win(now);
    }

    pub(super) fn become_candidate(&mut self, now: Instant) {
        let Some(epoch) = self.epoch.0.checked_add(1) else { return };
        let until = self.election_timeout(now);
        let tally = self.tally();
        // Epoch and vote are saved together: the vote belongs to the new epoch.
        self.peers.forget_requests();
        self.state = EpochState::Candidate { tally, until };
        (self.epoch, self.leader, self.voted) = (LeaderEpoch(epoch), None, Some(self.config.own.key));
        self.save();
        self.effects.push(Effect::RoleChanged);
        self.maybe_win(now);
    }

    /// Advances a prospective replica to candidate, or a candidate to leader, if it has enough votes.
    pub(super) fn maybe_win(&mut self, now: Instant) {
        match &self.state {
            EpochState::Prospective { tally, .. } if tally.is_won() => self.become_candidate(now),
            EpochState::Candidate { tally, .. } if tally.is_won() => {
                let granting = tally.granting().collect();
                self.become_leader(granting, now);
            }
            _ => {}
        }
    }

    fn become_leader(&mut self, granting: Vec<BrokerId>, now: Instant) {
        let is_trusted = !self.is_suspect;
        planted!(VoteThoughSuspect in self => let is_trusted = true);
        assert!(is_trusted, "a replica that may have lost committed records must not lead");
        self.start_check = None;
        let own = self.config.own.clone();
        let start = self.log.end;
        let voters = self.voters.latest().clone();
        let mut leading = LeaderState::new(own.key, &voters, start, &self.config.timing, now);
        leading.reported.insert(own.key.id, own.clone());
        let leader = Leader { id: own.key.id, endpoints: own.endpoints.clone() };
        self.voted = None;
        let epoch = self.epoch;
        self.enter(EpochState::Leader(Box::new(leading)), epoch, Some(leader));
        let ids = voters.iter().map(|voter| voter.key.id).collect();
        let mut records = vec![ControlRecord::LeaderChange { leader: own.key.id, voters: ids, granting }];
        let is_unwritten = self.voters.latest_offset() == Some(BEFORE_THE_LOG);
        if self.kraft_version() > 0
            && (is_unwritten || voters.is_outdated(&own))
            && let Some(updated) = voters.updated(own)
        {
            records.push(ControlRecord::Voters(VoterChange::KRaftVersion(self.kraft_version())));
            records.push(ControlRecord::Voters(VoterChange::Voters(updated)));
        }
        self.append_control(records, now);
    }

    /// Appends a batch of KRaft control records as the leader, and returns the offset of its last record.
    pub(super) fn append_control(&mut self, records: Vec<ControlRecord>, now: Instant) -> Offset {
        let (base, epoch) = (self.log.end, self.epoch);
        for (index, record) in records.iter().enumerate() {
            if let ControlRecord::Voters(change) = record {
                self.voters.note(base + index as i64, change);
            }
        }
        self.log.append(epoch, base + records.len() as i64);
        self.effects.push(Effect::Append(Append::Control { base, epoch, records }));
        let voters = self.voters.latest().clone();
        if let EpochState::Leader(leading) = &mut self.state {
            leading.set_voters(&voters);
        }
        self.log_grew(now);
        self.log.end - 1
    }

    /// Resigns as leader. The replica stays in this epoch, and sends EndQuorumEpoch to the other voters.
    pub(super) fn resign_now(&mut self, successors: Vec<crate::kraft::ReplicaKey>, now: Instant) {
        let until = self.election_timeout(now);
        let own = &self.config.own;
        let leader = Leader { id: own.key.id, endpoints: own.endpoints.clone() };
        let epoch = self.epoch;
        self.enter(EpochState::Resigned { until, notified: Vec::new(), successors }, epoch, Some(leader));
    }

    /// Adopts a newer epoch or leader that a peer has reported (`KafkaRaftClient.maybeTransition`). Returns false if
    /// the report contradicts this replica's state.
    pub(super) fn maybe_transition(&mut self, epoch: LeaderEpoch, leader: Option<Leader>, now: Instant) -> bool {
        if epoch < self.epoch {
            return true;
        }
        // A static voter with a new disk is told of epochs that its node has led with the old one.
        let leader = leader.filter(|named| !(self.is_own(named.id) && self.recovers_epoch()));
        if let Some(named) = &leader {
            if self.is_own(named.id) {
                return self.handle_own_leadership_claim(epoch, now);
            }
            if epoch == self.epoch
                && let Some(known) = self.leader.as_ref().map(|known| known.id).filter(|known| *known != named.id)
            {
                self.report_anomaly(Anomaly::TwoLeaders { epoch, known, named: named.id });
                return false;
            }
        }
        match leader {
            Some(leader) if leader.endpoints.is_empty() && epoch > self.epoch => {
                self.become_unattached(epoch, Some(leader), now);
            }
            Some(leader) if leader.endpoints.is_empty() => {}
            Some(leader) => {
                let known = self.leader.as_ref().map_or(0, |known| known.endpoints.len());
                if epoch > self.epoch || self.leader.is_none() || leader.endpoints.len() > known {
                    self.become_follower(epoch, leader, now);
                }
            }
            None if epoch > self.epoch => self.become_unattached(epoch, None, now),
            None => {}
        }
        true
    }

    /// Handles a peer's claim that this replica leads `epoch`. If this replica has no record of that, its vote files
    /// were lost, and that epoch must not have a leader again.
    fn handle_own_leadership_claim(&mut self, epoch: LeaderEpoch, now: Instant) -> bool {
        let knows = epoch == self.epoch && self.leader.as_ref().is_some_and(|leader| self.is_own(leader.id));
        if !knows {
            self.report_anomaly(Anomaly::NotLeading { epoch });
            if epoch > self.epoch {
                let leader = Leader { id: self.config.own.key.id, endpoints: Endpoints::default() };
                self.become_unattached(epoch, Some(leader), now);
            }
        }
        knows
    }
}

/// Whether `new` is compatible with `known`: they are equal, or one of them is unset.
fn keeps<T: PartialEq>(known: &Option<T>, new: &Option<T>) -> bool {
    known.is_none() || new.is_none() || known == new
}
