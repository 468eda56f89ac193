//! Static quorums (kraft.version 0), whose voters are those of `controller.quorum.voters`, and their upgrade to
//! kraft.version 1 (KIP-853). Ottla never forms a static quorum, but takes them over from Kafka.
use env::Instant;
use record::{BrokerId, LeaderEpoch, Offset};

use super::{AppendError, ControlRecord, EpochState, RaftStateMachine};
use crate::kraft::voters::{VoterChange, VoterSet};

/// The first batch of a quorum that was never static has its `kraft.version` below this offset.
const FIRST_VERSION_BELOW: Offset = Offset(2);

impl RaftStateMachine {
    /// Puts the static voters in force, unless this is a controller with an empty log. That one cannot know yet whether
    /// its list names static voters, the initial voters of a new cluster, or only addresses.
    pub(super) fn apply_static_voters(&mut self) {
        let is_unknown = self.is_log_empty() && self.config.may_become_voter;
        self.voters.set_static(if is_unknown { VoterSet::default() } else { self.config.static_voters.clone() });
    }

    /// Whether the leader may identify its voters by node id alone. An uncommitted upgrade can still be truncated.
    pub(super) fn may_be_static(&self) -> bool {
        self.voters.below(self.committed.max(FIRST_VERSION_BELOW)).0 == 0
    }

    /// Whether this controller has all committed records, and neither they nor its configuration name any voter.
    pub(super) fn lacks_static_voters(&self) -> bool {
        let is_catching_up = matches!(&self.state, EpochState::Follower(_)) && !self.is_caught_up();
        self.config.may_become_voter && !self.is_log_empty() && self.voters.latest().is_empty() && !is_catching_up
    }

    /// The voters that have not told this leader their directory id and that they support kraft.version 1. Kafka's
    /// static voters do so from release 4.1 on.
    pub fn voters_blocking_upgrade(&self) -> Vec<BrokerId> {
        let EpochState::Leader(leading) = &self.state else { return Vec::new() };
        if self.kraft_version() > 0 {
            return Vec::new();
        }
        let supports = |id: &BrokerId| leading.reported.get(id).is_some_and(|voter| voter.kraft_versions.contains(&1));
        leading.voters.keys().copied().filter(|id| !supports(id)).collect()
    }

    /// Raises `kraft.version` to 1 with one batch, which also has the voters as they have reported themselves
    /// (`LeaderState.maybeAppendUpgradedKRaftVersion`). Returns whether the log has that level now.
    pub fn upgrade_kraft_version(&mut self, epoch: LeaderEpoch, now: Instant) -> Result<bool, AppendError> {
        let leading = match &self.state {
            EpochState::Leader(leading) if epoch == self.epoch && !leading.is_resigning && !self.is_stopping => leading,
            _ => return Err(AppendError::NotLeader { epoch: self.epoch }),
        };
        // Like any change of the voters, this one waits until the leader has committed a record of its own epoch.
        if self.kraft_version() == 0 && leading.high_watermark.is_some() && self.voters_blocking_upgrade().is_empty() {
            let voters = VoterSet::new(leading.reported.values().cloned());
            let changes = [VoterChange::KRaftVersion(1), VoterChange::Voters(voters)];
            self.append_control(changes.map(ControlRecord::Voters).into(), now);
            self.poll(now);
        }
        Ok(self.kraft_version() > 0)
    }
}
