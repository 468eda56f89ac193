//! The election after the leader's process has died, which starts without waiting for the fetch timeout. These rules
//! only decide when pre-votes are requested and granted, so no guarantee of Raft depends on them. They avoid a split
//! vote and a rejected pre-vote, either of which would cost a whole election timeout.
use std::time::Duration;

use env::Instant;
use record::{BrokerId, LeaderEpoch, OffsetAndEpoch};

use super::{EpochState, RaftStateMachine};

/// How long the first successor waits, so that the other voters have probably noticed the failure too.
const FIRST_DELAY: Duration = Duration::from_millis(2);
/// The time that one voter needs to win an election on an idle disk, including two syncs of a vote.
const SUCCESSION_DELAY: Duration = Duration::from_millis(80);
/// How long a successor insists on its precedence. It may be unable to reach the voters that others can reach.
const PRECEDENCE_MAX: Duration = Duration::from_millis(400);

/// The leader of `epoch` has refused a connection, and has not responded since.
#[derive(Clone, Copy, Debug)]
pub(super) struct Succession {
    epoch: LeaderEpoch,
    /// When it is this replica's turn to ask for pre-votes.
    turn_at: Instant,
}

impl RaftStateMachine {
    /// Schedules this follower's election. The voters take turns in the order of their node ids.
    pub(super) fn leader_is_gone(&mut self, leader: BrokerId, now: Instant) {
        let own = self.config.own.key.id;
        let before = self.voters.latest().iter().filter(|voter| voter.key.id != leader && voter.key.id < own).count();
        let turn_at = now + FIRST_DELAY + SUCCESSION_DELAY * before as u32;
        // Only the first refused connection sets the deadline, since the retries are refused as well.
        if let EpochState::Follower(follower) = &mut self.state
            && std::mem::take(&mut follower.has_fetched)
        {
            follower.until = follower.until.min(turn_at);
            self.succession = Some(Succession { epoch: self.epoch, turn_at });
        }
    }

    fn succession(&self) -> Option<Succession> {
        self.succession.filter(|succession| succession.epoch == self.epoch)
    }

    /// Whether to ask a voter again that has rejected a pre-vote, because it may not have noticed the failure yet.
    pub(super) fn repeats_pre_vote(&mut self, voter: BrokerId) -> bool {
        if self.leader.as_ref().is_some_and(|leader| leader.id == voter) {
            self.succession = None;
        }
        self.succession().is_some() && matches!(self.state, EpochState::Prospective { .. })
    }

    /// Whether this replica rejects a rival's pre-vote, because it asks for pre-votes itself and its turn comes first.
    pub(super) fn precedes(&self, rival: BrokerId, last: OffsetAndEpoch, now: Instant) -> bool {
        matches!(self.state, EpochState::Prospective { .. })
            && self.succession().is_some_and(|succession| now < succession.turn_at + PRECEDENCE_MAX)
            && self.config.own.key.id < rival
            && last <= self.log.last()
    }

    /// Gives a voter that was granted a pre-vote the time to win, before this follower takes its own turn.
    pub(super) fn postpone_turn(&mut self, now: Instant) {
        if let (Some(_), EpochState::Follower(follower)) = (self.succession(), &mut self.state) {
            follower.until = follower.until.max(now + SUCCESSION_DELAY);
        }
    }
}
