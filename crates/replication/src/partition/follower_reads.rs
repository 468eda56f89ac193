//! Reading from followers (KIP-392) on one partition: what a follower may serve to a consumer, and the leader's choice of
//! that follower.
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::Instant;
use planted_bugs::planted;
use record::{BrokerId, LeaderEpoch, Offset};

use super::{Partition, ReadError, ReplicaEnds, Role};

/// How long after a consumer's last read a follower still asks for each high watermark at once. This is Kafka's default of
/// `max.poll.interval.ms`, and of `metadata.max.age.ms`, after which a Java consumer asks the leader again.
const CONSUMER_PAUSE_MAX: Duration = Duration::from_secs(300);
/// How long a consumer may take to connect to the follower that its leader has named.
const CONSUMER_ARRIVAL_MAX: Duration = Duration::from_secs(10);

impl Partition {
    pub fn note_consumer_on_follower(&self, now: Instant) {
        self.has_consumers_until.store((now + CONSUMER_PAUSE_MAX).0, Ordering::Relaxed);
    }

    pub(crate) fn has_consumers_on_follower(&self, now: Instant) -> bool {
        now.0 < self.has_consumers_until.load(Ordering::Relaxed)
    }

    /// Returns the offsets up to which this follower serves consumers. Kafka's followers serve in any state. This one
    /// must be in the ISR and must have passed the divergence check of the current leader, so that it holds no record
    /// below its high watermark that the leader lacks.
    pub(super) fn follower_ends(&self, leader_epoch: Option<LeaderEpoch>) -> Result<ReplicaEnds, ReadError> {
        if self.is_offline() {
            return Err(ReadError::Log(storage::ReadError::Offline));
        }
        let role = self.role.lock();
        let Role::Follower(follower) = &*role else { return Err(ReadError::NotLeader) };
        match leader_epoch {
            Some(epoch) if epoch < follower.epoch => return Err(ReadError::FencedLeaderEpoch),
            Some(epoch) if epoch > follower.epoch => return Err(ReadError::UnknownLeaderEpoch),
            _ => {}
        }
        let is_serving = follower.is_in_isr && !follower.is_truncating;
        let of_leader = follower.leader_high_watermark.filter(|_| is_serving).ok_or(ReadError::NotLeader)?;
        let log = &self.location.load().log;
        let high_watermark = of_leader.min(log.high_watermark_learned());
        planted!(ServeFollowerLogEnd => let high_watermark = log.ends().log_end);
        Ok(ReplicaEnds::of(log, high_watermark, follower.epoch, Offset::ZERO))
    }

    /// Records whether the metadata lists this follower in the ISR. Leaving it wakes the consumers that wait here.
    pub(crate) fn set_follower_in_isr(&self, is_in_isr: bool) {
        let mut role = self.role.lock();
        let Role::Follower(follower) = &mut *role else { return };
        let has_left = std::mem::replace(&mut follower.is_in_isr, is_in_isr) && !is_in_isr;
        drop(role);
        if has_left {
            self.watch.changed();
        }
    }

    /// On the leader, chooses an `eligible` follower that can serve a consumer from this offset, and that has fetched
    /// within `silence_max`.
    pub fn read_replica(
        &self,
        from: Offset,
        now: Instant,
        silence_max: Duration,
        eligible: impl Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        if !self.is_local_everywhere(from) {
            return None;
        }
        let Role::Leader(leader) = &*self.role.lock() else { return None };
        leader.read_replica(from, |fetched_at| now.max(fetched_at).since(fetched_at) <= silence_max, eligible)
    }

    /// Whether this replica leads, and has an `eligible` member in its ISR.
    pub fn has_in_sync(&self, eligible: impl Fn(BrokerId) -> bool) -> bool {
        matches!(&*self.role.lock(), Role::Leader(leader) if leader.isr().iter().copied().any(eligible))
    }

    /// On the leader, has each high watermark sent at once for a while, since the follower does not know yet that a consumer
    /// is on its way there.
    pub fn expect_consumer_on_follower(&self, now: Instant) {
        if self.expects_consumer_until.swap((now + CONSUMER_ARRIVAL_MAX).0, Ordering::AcqRel) == 0 {
            self.watch.changed();
        }
    }

    #[inline]
    pub fn expects_consumer_on_follower(&self) -> bool {
        self.expects_consumer_until.load(Ordering::Acquire) != 0
    }

    pub(super) fn expire_expected_consumer(&self, now: Instant) {
        let expired = |until: u64| (1..now.0).contains(&until).then_some(0);
        _ = self.expects_consumer_until.try_update(Ordering::AcqRel, Ordering::Acquire, expired);
    }

    /// On the leader, returns the high watermark that this follower was last sent in this leader epoch.
    pub fn high_watermark_sent(&self, follower: BrokerId) -> Option<Offset> {
        let Role::Leader(leader) = &*self.role.lock() else { return None };
        leader.high_watermark_sent(follower)
    }

    pub fn note_high_watermark_sent(&self, follower: BrokerId, high_watermark: Offset) {
        if let Role::Leader(leader) = &mut *self.role.lock() {
            leader.note_high_watermark_sent(follower, high_watermark);
        }
    }
}
