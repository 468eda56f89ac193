//! The early removal of a follower from the ISR, which Kafka does not have. A follower that has stopped fetching holds back
//! every `acks=all` request, so it is removed after `ottla.replica.stall.timeout.ms`, if enough others keep up. A follower
//! that fetches, however slowly, has `replica.lag.time.max.ms` as in Kafka.
use std::time::Duration;

use env::{Backoff, Instant};
use metadata::Replicas;
use metadata::failing_disks::isr_floor;
use record::BrokerId;
use smallvec::SmallVec;

use super::{Follower, FollowerFetch, Leader};

/// The stall timeout is measured as this many checks rather than by the clock, so that a pause of the leader itself is
/// not blamed on its followers.
pub const STALL_CHECKS: u32 = 8;
/// Each stall doubles the backoff before the follower may rejoin the ISR, up to this many times.
const DOUBLINGS_MAX: u32 = 5;
/// The rejoin backoff is reset after this long without a stall.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

/// Tracks whether one follower has stopped fetching, and its backoff before it may rejoin the ISR.
#[derive(Clone, Debug, Default)]
pub(super) struct Stall {
    /// How many checks in a row have found the follower behind, without a fetch in between.
    checks: u32,
    /// The follower is to leave the ISR and no longer holds back the high watermark, until it fetches again.
    is_stalled: bool,
    doublings: u32,
    /// The follower does not rejoin the ISR before this time, unless the ISR would be too small without it.
    backoff_until: Instant,
}

/// The result of checking one partition for followers that have stopped fetching.
#[derive(Debug, Default, Eq, PartialEq)]
pub struct StallCheck {
    /// The followers that this check has found stalled.
    pub stalled: SmallVec<BrokerId, 1>,
    /// A stalled follower is still in the ISR.
    pub has_stalled_member: bool,
    /// Records still wait for a follower, so the partition must be checked again.
    pub is_waiting: bool,
}

impl Follower {
    pub(super) fn is_stalled(&self) -> bool {
        self.stall.is_stalled
    }

    /// Ends the follower's stall because it has fetched. Must be called before its other fields are updated.
    pub(super) fn end_stall(&mut self, fetch: &FollowerFetch, timeout: Option<Duration>) {
        let stall = &mut self.stall;
        stall.checks = 0;
        if fetch.broker_epoch != self.broker_epoch && self.safe_end.is_some() {
            *stall = Stall::default(); // The follower has restarted, so its earlier stalls no longer count.
        } else if std::mem::take(&mut stall.is_stalled) {
            if fetch.at > stall.backoff_until + FORGOTTEN_AFTER {
                stall.doublings = 0;
            }
            stall.backoff_until = fetch.at + Backoff::unbounded(timeout.unwrap_or_default()).delay(stall.doublings);
            stall.doublings = (stall.doublings + 1).min(DOUBLINGS_MAX);
        }
    }
}

impl Leader {
    /// Returns whether the periodic checks for stalled followers must start, because this follower's fetch offset is
    /// above the high watermark, which therefore waits for another replica.
    pub fn begin_stall_checks(&mut self, fetch: &FollowerFetch) -> bool {
        let begins = !self.is_checked && fetch.from > self.high_watermark && self.followers.len() > 1;
        self.is_checked |= begins;
        begins && self.lag_max.stall.is_some()
    }

    /// Increments the stall count of each follower that holds back the high watermark. Nothing is counted while the
    /// leader's own disk stalls, since the followers' disks may stall for the same reason.
    pub fn check_stalls(&mut self, is_own_disk_stalling: bool, now: Instant) -> StallCheck {
        self.now = self.now.max(now);
        let mut stalled = SmallVec::new();
        for index in 0..self.followers.len() {
            let follower = &self.followers[index];
            let holds_back = !is_own_disk_stalling && self.counts(follower) && !self.has_all(follower);
            let (id, checks) = (follower.id, if holds_back { follower.stall.checks.saturating_add(1) } else { 0 });
            self.followers[index].stall.checks = checks;
            if checks > STALL_CHECKS && self.mark_stalled(id) {
                stalled.push(id);
            }
        }
        self.is_checked = self.high_watermark < self.local_end && self.is_enough_in_sync();
        let has_stalled_member = self.without_stalled(self.isr.clone()) != self.isr;
        StallCheck { stalled, has_stalled_member, is_waiting: self.is_checked }
    }

    /// Marks a follower as stalled if the ISR stays large enough without it. Returns whether it was newly marked.
    pub fn mark_stalled(&mut self, id: BrokerId) -> bool {
        let Some(timeout) = self.lag_max.stall else { return false };
        let keeps_up = |other: &&Follower| {
            let is_alive = self.has_all(other) || self.now.since(other.last_fetched_at()) < timeout / 2;
            other.id != id && self.isr.contains(&other.id) && !other.stall.is_stalled && is_alive
        };
        let remaining = 1 + self.followers.iter().filter(keeps_up).count();
        let may_go = !self.isr.contains(&id) || remaining >= isr_floor(self.in_sync_min());
        let follower = self.followers.iter_mut().find(|follower| follower.id == id && may_go);
        follower.is_some_and(|follower| !std::mem::replace(&mut follower.stall.is_stalled, true))
    }

    /// The time of the follower's last Fetch in this leader epoch.
    pub fn fetched_at(&self, id: BrokerId) -> Option<Instant> {
        let follower = self.followers.iter().find(|follower| follower.id == id)?;
        follower.safe_end.map(|_| follower.last_fetched_at())
    }

    /// Removes stalled followers from `isr`, as long as enough replicas remain.
    pub(super) fn without_stalled(&self, mut isr: Replicas) -> Replicas {
        for follower in self.followers.iter().filter(|follower| follower.stall.is_stalled) {
            if isr.len() > isr_floor(self.in_sync_min()) {
                isr.retain(|member| *member != follower.id);
            }
        }
        isr
    }

    /// Whether a follower outside the ISR may neither join it nor hold back the high watermark, even if it has caught up.
    pub(super) fn is_kept_out(&self, follower: &Follower) -> bool {
        let is_demoted = |follower: &Follower| self.brokers.is_demoted(follower.id, follower.directory);
        let is_reliable = |member: &&Follower| self.isr.contains(&member.id) && !is_demoted(member);
        let is_needed = || 1 + self.followers.iter().filter(is_reliable).count() < isr_floor(self.in_sync_min());
        follower.stall.is_stalled || (self.now < follower.stall.backoff_until || is_demoted(follower)) && !is_needed()
    }

    /// Whether a follower has fetched the same records for the stall timeout. Its log may take no appends, as while it waits
    /// to be copied again. Outside the ISR it then does not hold back the high watermark.
    pub(super) fn fetches_without_progress(&self, follower: &Follower) -> bool {
        let stuck_since =
            follower.last_caught_up_at().map_or(follower.progressed_at, |at| at.max(follower.progressed_at));
        self.lag_max.stall.is_some_and(|timeout| follower.fetched_at > stuck_since + timeout)
    }

    /// Delays the rejoining of followers that the controller has removed from the ISR or refused to add. The reason may
    /// be a failing disk, which this broker only learns of with its next heartbeat.
    pub(super) fn back_off(&mut self, is_meant: impl Fn(BrokerId) -> bool) {
        let until = self.now + self.lag_max.stall.unwrap_or_default();
        for follower in self.followers.iter_mut().filter(|follower| is_meant(follower.id)) {
            follower.stall.backoff_until = follower.stall.backoff_until.max(until);
        }
    }
}
