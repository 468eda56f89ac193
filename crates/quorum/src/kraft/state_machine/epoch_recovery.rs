//! Lets a static voter that has lost its disk take part again. The others know it by node id alone, so they hold it to
//! votes that it has forgotten: it could vote twice in an epoch, or help a deposed leader to commit.
//!
//! So it first asks the other voters for their epochs, and fetches anonymously meanwhile. Any candidate that it has
//! voted for is among them, or has given up, or has won with the vote of one of them. From then on its fetches count,
//! and it votes once it has caught up with a leader.
use std::collections::BTreeSet;

use env::Instant;
use planted_bugs::planted;
use record::{BrokerId, LeaderEpoch};

use super::request_tracker::{Peer, RequestKind};
use super::responses::NextRequest;
use super::{EpochState, RaftStateMachine};
use crate::kraft::message::{Fetch, Leader, RequestBody};

#[derive(Debug, Default)]
pub(super) struct EpochRecovery {
    /// The voters whose epoch this replica has reached.
    heard: BTreeSet<BrokerId>,
    is_done: bool,
}

impl RaftStateMachine {
    /// Whether this replica may be a static voter that has been in a later epoch than it remembers.
    pub(super) fn recovers_epoch(&self) -> bool {
        planted!(SkipEpochRecovery in self => return false);
        self.is_suspect
            && self.config.may_become_voter
            && !self.epoch_recovery.is_done
            && !self.is_log_empty()
            && self.may_be_static()
    }

    /// Marks a controller's log as incomplete before it gets its first records from a quorum that may be static.
    pub(super) fn distrust_new_log(&mut self) {
        planted!(TrustNewStaticVoter in self => return);
        if self.config.may_become_voter {
            self.is_suspect = true;
            self.save();
        }
    }

    /// The voters that have not told their epoch yet.
    fn unqueried_voters(&self) -> Vec<BrokerId> {
        let ids = self.voters.latest().iter().map(|voter| voter.key.id);
        ids.filter(|id| !self.is_own(*id) && !self.epoch_recovery.heard.contains(id)).collect()
    }

    /// So many other voters include one of every majority that this replica has been part of.
    fn epochs_needed(&self) -> usize {
        self.voters.latest().len().div_ceil(2)
    }

    /// When the queries begin, or `None` while the process with the old disk may still vote. If they need not reach
    /// every voter, they wait until each election that has a vote of that disk is over, since a voter might otherwise
    /// tell its epoch first and elect that candidate afterwards.
    fn queries_begin_at(&self) -> Option<Instant> {
        let asks_all = self.epochs_needed() + 1 >= self.voters.latest().len();
        Some(self.predecessor_check.passed_at()? + self.config.timing.election_timeout * if asks_all { 0 } else { 2 })
    }

    /// Sends the queries that are due, and returns when to call it again. A query is an anonymous Fetch, since every
    /// release responds to that with its epoch.
    pub(super) fn query_epochs(&mut self, now: Instant) -> Instant {
        if !self.recovers_epoch() || self.is_stopping {
            return Instant::NEVER;
        }
        let Some(begin_at) = self.queries_begin_at() else { return self.check_predecessor(now) };
        if now < begin_at {
            return begin_at;
        }
        let fetch = Fetch { wait_ms_max: 0, ..self.next_fetch() };
        for id in self.unqueried_voters() {
            self.send_to_peer(Peer::EpochQuery(id), RequestKind::EpochQuery, now, || RequestBody::Fetch(fetch));
        }
        Instant::NEVER
    }

    pub(super) fn learn_epoch(
        &mut self,
        voter: BrokerId,
        epoch: LeaderEpoch,
        leader: Option<Leader>,
        now: Instant,
    ) -> NextRequest {
        if !self.recovers_epoch() || epoch.is_none() {
            return NextRequest::AfterBackoff;
        }
        if epoch > self.epoch {
            self.maybe_transition(epoch, leader, now);
        }
        self.epoch_recovery.heard.insert(voter);
        if self.epoch_recovery.heard.len() >= self.epochs_needed() {
            self.epoch_recovery.is_done = true;
            // Until a fetch names this replica, the leader may still commit with the fetch offset of the lost disk. So
            // only the high watermark of such a fetch says when this replica has caught up.
            self.peers.forget_requests();
            if let EpochState::Follower(follower) = &mut self.state {
                follower.leader_committed = None;
            }
        }
        NextRequest::Now
    }

    /// The voters that have kept the recovery waiting for longer than a fetch timeout.
    pub(super) fn voters_awaited_for_epoch(&self, now: Instant) -> Vec<BrokerId> {
        let is_late = self.queries_begin_at().is_some_and(|at| now >= at + self.config.timing.fetch_timeout);
        if self.recovers_epoch() && is_late && self.is_caught_up() { self.unqueried_voters() } else { Vec::new() }
    }
}
