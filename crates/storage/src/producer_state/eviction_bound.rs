//! What remains of producers that were evicted although they may still retry: the highest of their ids, and of their
//! batches' timestamps. A batch above either is no retry of theirs.
//!
//! The bound is an entry without batches under a negative id, which no batch has. So it goes wherever the producers go,
//! into checkpoints, snapshots and copies, and an older release expires it like any other entry.
use std::time::Duration;

use env::Instant;
use record::{ProducerId, Timestamp};

use super::{ProducerEntry, ProducerState};

/// The entries below this id are bounds. Their id is the complement of the highest evicted one.
pub(super) const FIRST_PRODUCER: ProducerId = ProducerId(0);

impl ProducerState {
    #[inline]
    pub(crate) fn has_eviction_bound(&self) -> bool {
        self.producers.first_key_value().is_some_and(|(id, _)| *id < FIRST_PRODUCER)
    }

    /// Whether a batch of this producer with this max timestamp may be among those of the evicted producers.
    pub(crate) fn may_have_evicted(&self, id: ProducerId, timestamp: Timestamp) -> bool {
        self.producers.range(..FIRST_PRODUCER).any(|(key, bound)| id.0 <= !key.0 && timestamp <= bound.last_timestamp)
    }

    /// Removes the bound once `lifetime` has passed since the first call after the last eviction.
    pub(crate) fn expire_eviction_bound(&mut self, now: Instant, lifetime: Duration) {
        if let Some(mut first) = self.producers.first_entry()
            && *first.key() < FIRST_PRODUCER
            && first.get_mut().is_expired(now, lifetime)
        {
            first.remove();
        }
    }

    /// Makes the bound cover this producer up to this timestamp, and begins its lifetime again.
    pub(super) fn raise_eviction_bound(&mut self, id: ProducerId, timestamp: Timestamp) {
        assert!(id >= FIRST_PRODUCER, "only a producer is evicted");

        // The complement of 0 is the id of batches without a producer.
        let mut key = ProducerId(!id.0.max(1));
        let mut bound = Box::<ProducerEntry>::default();
        bound.last_timestamp = timestamp;

        while self.has_eviction_bound() {
            let (old_key, old) = self.producers.pop_first().expect("the bound is an entry");
            key = key.min(old_key);
            bound.last_timestamp = bound.last_timestamp.max(old.last_timestamp);
        }
        self.producers.insert(key, bound);
    }

    /// Makes the bound cover all that the bound of `other` covers.
    pub(super) fn merge_eviction_bound(&mut self, other: &ProducerState) {
        for (key, bound) in other.producers.range(..FIRST_PRODUCER) {
            self.raise_eviction_bound(ProducerId(!key.0), bound.last_timestamp);
        }
    }
}
