//! The leader's side of a partition: tracks follower fetches and proposes ISR changes.
use std::sync::Arc;
use std::sync::atomic::Ordering;

use env::Instant;
use record::{BrokerId, Offset};

use super::{Partition, Role};
use crate::catch_up::CopyProgress;
use crate::leader::{FollowerFetch, FollowerStanding, IsrChange, IsrOutcome, LastFetch, Leader};
use crate::live_brokers::LiveBrokers;

/// The checks that a follower's Fetch makes necessary.
#[derive(Clone, Copy, Debug, Default)]
pub struct FetchEffects {
    /// The follower is not in the ISR, and may have caught up.
    pub may_join: bool,
    /// The high watermark has begun to wait for other replicas, which must be checked for stalls.
    pub awaits_others: bool,
}

impl Partition {
    /// Records a follower's Fetch that has passed the leader epoch and divergence checks.
    pub fn follower_fetched(&self, fetch: &FollowerFetch) -> FetchEffects {
        let mut role = self.role.lock();
        let Role::Leader(leader) = &mut *role else { return FetchEffects::default() };
        let was_idle = leader.is_idle_in_session(fetch.follower);
        let advanced = leader.follower_fetched(fetch);
        let may_join = !leader.isr().contains(&fetch.follower);
        let awaits_others = leader.begin_stall_checks(fetch);
        let low_watermark = leader.low_watermark(fetch.log_start);
        drop(role);
        if was_idle {
            // This Fetch is not of the session in which the follower was idle. It may be a late one from a closed
            // connection, and then that session has to put the follower's offset right.
            self.watch.changed();
        }
        if fetch.from < fetch.log_end {
            self.queue_lag_check();
        }
        self.expire_expected_consumer(fetch.at);
        self.watch.deleted_advanced(low_watermark);
        if let Some(high_watermark) = advanced {
            self.committed(high_watermark);
        }
        FetchEffects { may_join, awaits_others }
    }

    /// Lets each later Fetch of a session count as the follower's Fetch at the offset `from`, until
    /// [`Self::leave_session`]. Returns false if the leader still has to see those Fetches one by one.
    pub fn join_session(&self, follower: BrokerId, from: Offset, session: &Arc<LastFetch>) -> bool {
        let Role::Leader(leader) = &mut *self.role.lock() else { return false };
        leader.join_session(follower, from, session)
    }

    pub fn leave_session(&self, session: &Arc<LastFetch>) {
        if let Role::Leader(leader) = &mut *self.role.lock() {
            leader.leave_session(session);
        }
    }

    /// Calls `change` if this replica is the leader, and then advances the high watermark if possible.
    pub(crate) fn with_leader<T>(&self, change: impl FnOnce(&mut Leader) -> T) -> Option<T> {
        let mut role = self.role.lock();
        let Role::Leader(leader) = &mut *role else { return None };
        let outcome = change(leader);
        let advanced = leader.advance_high_watermark();
        drop(role);
        if let Some(high_watermark) = advanced {
            self.committed(high_watermark);
        }
        Some(outcome)
    }

    /// Updates the leader's current time and its view of the live brokers.
    pub(crate) fn refresh(&self, brokers: &Arc<LiveBrokers>, now: Instant) {
        let needs_lag_checks = self.with_leader(|leader| {
            leader.update(brokers.clone(), now);
            leader.needs_lag_checks()
        });
        if needs_lag_checks == Some(true) {
            self.queue_lag_check();
        }
        // The low watermark no longer waits for a follower that was fenced. The waiters compute it again.
        self.watch.deleted_advanced(Offset(i64::MAX));
    }

    /// Returns the next ISR change to propose to the controller.
    pub(crate) fn next_isr_change(&self) -> Option<IsrChange> {
        let mut role = self.role.lock();
        match &mut *role {
            // A copy of such a log looks intact. In the ISR it would take over, and the loss would pass unnoticed.
            Role::Leader(leader) if leader.isr().len() == 1 && self.log().has_unknown_end() => None,
            Role::Leader(leader) if leader.join_offset_min.is_none() => {
                self.try_to_abandon_copy(leader);
                let has_appended = leader.join_offset_min.is_some();
                drop(role);
                if has_appended {
                    self.watch.appended();
                }
                None
            }
            Role::Leader(leader) => leader.next_isr_change(),
            Role::Follower(_) => None,
        }
    }

    pub(crate) fn isr_change_answered(&self, change: &IsrChange, outcome: IsrOutcome) {
        self.with_leader(|leader| {
            if leader.epoch() == change.leader_epoch {
                leader.isr_change_answered(change.partition_epoch, outcome);
            }
        });
        self.queue_lag_check();
    }

    /// The replicas that the high watermark waits for, which the simulation checks. Empty on a follower.
    #[cfg(feature = "mutants")]
    pub fn awaited_replicas(&self) -> Vec<BrokerId> {
        match &*self.role.lock() {
            Role::Leader(leader) => leader.awaited_replicas(),
            Role::Follower(_) => Vec::new(),
        }
    }

    /// Returns `None` for a follower in the ISR. If all are, that needs no lock.
    #[inline]
    pub(crate) fn standing_outside_isr(&self, follower: BrokerId, from: Offset) -> Option<FollowerStanding> {
        if !self.has_followers_outside_isr.load(Ordering::Relaxed) {
            return None;
        }
        let Role::Leader(leader) = &*self.role.lock() else { return None };
        leader.standing_outside_isr(follower, from)
    }

    pub(crate) fn with_copy_progress<T>(
        &self,
        follower: BrokerId,
        change: impl FnOnce(&mut CopyProgress) -> T,
    ) -> Option<T> {
        let Role::Leader(leader) = &mut *self.role.lock() else { return None };
        leader.copy_progress(follower).map(change)
    }

    #[inline]
    pub(crate) fn is_leader_throttled(&self) -> bool {
        self.is_leader_throttled.load(Ordering::Relaxed)
    }

    pub(crate) fn set_leader_throttled(&self, is_listed: bool) {
        self.is_leader_throttled.store(is_listed, Ordering::Relaxed);
    }

    pub(crate) fn is_under_min_isr(&self) -> bool {
        matches!(&*self.role.lock(), Role::Leader(leader) if !leader.is_enough_in_sync())
    }

    pub(crate) fn has_followers(&self) -> bool {
        matches!(&*self.role.lock(), Role::Leader(leader) if leader.followers().next().is_some())
    }

    /// Returns each follower with its last fetch offset in this leader epoch.
    pub fn followers(&self) -> Vec<(BrokerId, Option<Offset>)> {
        match &*self.role.lock() {
            Role::Leader(leader) => leader.followers().collect(),
            Role::Follower(_) => Vec::new(),
        }
    }
}
