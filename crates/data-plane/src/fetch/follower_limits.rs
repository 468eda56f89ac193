//! Applies the leader's replication throttle and the pace of catch-up to a follower's Fetch. As in Kafka, a partition
//! that is held back gets no records and does not end the wait, and the other partitions are served as ever.
use env::Instant;
use replication::catch_up::{CLIENT_ID_SUFFIX, Side};

use super::partition::PartitionFetch;
use super::reader::Follower;
use crate::request_context::Call;

impl PartitionFetch {
    /// Decides which limits apply to the next read of this partition, and whether they hold it back.
    #[inline]
    pub fn limit(&mut self, call: &Call, follower: Follower) {
        let Ok(partition) = &self.partition else { return };
        let is_catch_up = || call.client_id().ends_with(CLIENT_ID_SUFFIX);
        self.follower_read = partition.follower_read(follower.id, self.from(), is_catch_up);
        let (limits, broker) = (self.follower_read.limits, &call.broker);
        let held_until = || broker.replicas.limits().held_until(Side::Leader, limits, broker.env.clock.now());
        self.held_until = limits.may_wait().then(held_until).flatten();
    }

    /// How many bytes this partition may read, if partitions with limits have already read `limited_bytes`. `None`
    /// means that no limit applies.
    #[inline]
    pub fn bytes_allowed(&self, call: &Call, limited_bytes: usize) -> Option<usize> {
        let limits = Some(self.follower_read.limits).filter(|limits| limits.may_wait())?;
        Some(match self.held_until {
            Some(_) => 0,
            None => call.broker.replicas.limits().read_bytes_max(Side::Leader, limits).saturating_sub(limited_bytes),
        })
    }

    /// Decides again after the leader has noted the Fetch, from which on the high watermark may wait for the follower.
    /// A partition that is no longer held back is due at once.
    #[inline]
    pub fn limit_again(&mut self, call: &Call, follower: Follower, now: Instant) {
        if self.follower_read.limits.is_behind {
            let was_held = self.held_until.is_some();
            self.limit(call, follower);
            self.held_until = was_held.then(|| self.held_until.unwrap_or(now));
        }
    }

    #[inline]
    pub fn note_cold_read(&self, follower: Follower) {
        if let (true, Ok(partition), Ok(fetched)) = (self.follower_read.limits.is_behind, &self.partition, &self.read) {
            partition.note_cold_read(follower.id, &fetched.slices);
        }
    }

    /// Charges the records of this partition's response to the limits.
    #[inline]
    pub fn charge(&self, call: &Call, follower: Follower) {
        let limits = self.follower_read.limits;
        if let (true, Ok(partition)) =
            ((limits.is_listed || limits.is_behind) && !self.chunks.is_empty(), &self.partition)
        {
            call.broker.replicas.limits().sent(partition, follower.id, limits, self.from(), self.size_bytes());
        }
    }
}
