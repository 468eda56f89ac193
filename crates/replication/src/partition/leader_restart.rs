//! Replaces the log of a leader that is the only replica, when an operator prefers the records in the bucket.
use storage::{TieredState, TruncateError};

use super::{Follower, FollowerError, Leadership, Partition, Role};

impl Partition {
    /// Sets the log aside, restarts it from `state`, and leads again in the same epoch. Clients are told meanwhile that
    /// this broker is not the leader. Returns `None` if it is not the sole leader of that epoch. The future must be
    /// awaited.
    pub(crate) async fn restart_as_sole_leader(
        &self,
        leadership: Leadership,
        state: TieredState,
    ) -> Option<Result<(), FollowerError>> {
        let epoch = leadership.assignment.leader_epoch;
        {
            let mut role = self.role.lock();
            if !matches!(&*role, Role::Leader(leader) if leader.epoch() == epoch && leader.followers().next().is_none())
            {
                return None;
            }
            let leads_after = Some(Box::new(leadership));
            *role = Role::Follower(Follower { is_truncating: true, leads_after, ..Follower::of(None, epoch) });
        }
        self.watch.abandon();
        self.directory().capacity_changed().notify_waiters();
        let reset = self.log().reset_to_tiered(state, true).await;
        Some(self.end_truncation(reset.unwrap_or(Err(TruncateError::Offline))))
    }
}
