//! The leader's view of the voters and observers, for the DescribeQuorum API.
use env::Instant;
use record::{BrokerId, LeaderEpoch, Offset};

use super::{EpochState, RaftStateMachine};
use crate::kraft::replica::{Endpoints, ReplicaKey};

#[derive(Clone, Debug)]
pub struct QuorumDescription {
    pub epoch: LeaderEpoch,
    pub high_watermark: Option<Offset>,
    pub voters: Vec<ReplicaDescription>,
    pub observers: Vec<ReplicaDescription>,
}

#[derive(Clone, Debug)]
pub struct ReplicaDescription {
    pub key: ReplicaKey,
    pub endpoints: Endpoints,
    pub end: Option<Offset>,
    pub fetched_at: Option<Instant>,
    pub caught_up_at: Option<Instant>,
}

impl RaftStateMachine {
    pub fn voters_caught_up_at(&self) -> Vec<(BrokerId, Instant)> {
        let EpochState::Leader(leading) = &self.state else { return Vec::new() };
        leading.voters.iter().filter_map(|(id, progress)| Some((*id, progress.caught_up_at?))).collect()
    }

    /// Describes the replication progress of all replicas. Returns `None` if this replica is not the leader.
    pub fn describe(&mut self, now: Instant) -> Option<QuorumDescription> {
        let voters = self.voters.latest().clone();
        let own = self.config.own.key;
        let EpochState::Leader(leading) = &mut self.state else { return None };
        leading.forget_observers(now);
        let describe = |progress: &super::leader_state::ReplicaProgress, is_voter: bool| {
            let is_own = progress.key.matches(own);
            ReplicaDescription {
                key: progress.key,
                endpoints: if is_voter { voters.endpoints(progress.key.id) } else { Endpoints::default() },
                end: progress.end,
                // The leader itself counts as caught up.
                fetched_at: if is_own { Some(now) } else { progress.fetched_at },
                caught_up_at: if is_own { Some(now) } else { progress.caught_up_at },
            }
        };
        Some(QuorumDescription {
            epoch: self.epoch,
            high_watermark: leading.high_watermark,
            voters: leading.voters.values().map(|progress| describe(progress, true)).collect(),
            observers: leading.observers.values().map(|progress| describe(progress, false)).collect(),
        })
    }
}
