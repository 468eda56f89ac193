//! The memory budget of the coordinators of one kind. It only refuses requests that add state: a shard always loads all
//! that its log has, and nothing is dropped. Measuring visits a shard's whole state, so estimates stand in between.
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use coordinator::runtime::{Growth, GrowthCause};
use env::Instant;

use crate::state_creators::StateCreators;

/// A shard is measured again once the estimates amount to one in this many parts of its size.
const ESTIMATED_PARTS: usize = 16;
/// However few partitions a broker leads, they may take one in this many parts of the budget.
const LED_PARTS_MAX: usize = 4;
/// Pending offsets are not charged while the use is below one in this many parts of their limit, since each charge brings
/// the next measurement closer. They cannot reach the limit from there: they take less than ten times the committed ones.
const UNWATCHED_PARTS: usize = 16;

pub struct CoordinatorMemory {
    bytes_max: usize,
    /// The part of `bytes_max` for the shards that this broker leads now.
    led_bytes_max: AtomicUsize,
    used_bytes: AtomicUsize,
    pub creators: StateCreators,
}

/// One shard's part of the memory. It changes only under the lock of the shard's state machine.
pub struct ShardCharge {
    memory: Arc<CoordinatorMemory>,
    measured_bytes: AtomicUsize,
    estimated_bytes: AtomicUsize,
}

impl CoordinatorMemory {
    pub(super) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            bytes_max,
            led_bytes_max: AtomicUsize::new(bytes_max),
            used_bytes: AtomicUsize::new(0),
            creators: StateCreators::default(),
        })
    }

    /// The use, and the use from which newcomers are refused.
    pub fn used_and_limit_bytes(&self) -> (usize, usize) {
        (self.used_bytes.load(Ordering::Relaxed), self.limit_bytes(GrowthCause::Newcomer))
    }

    /// Leaves room for the partitions that this broker follows, since a failover makes it load them.
    pub(super) fn set_partitions(&self, led: usize, hosted: usize) {
        let share_bytes = if led >= hosted { self.bytes_max } else { self.bytes_max / hosted * led };
        self.led_bytes_max.store(share_bytes.max(self.bytes_max / LED_PARTS_MAX), Ordering::Relaxed);
    }

    fn limit_bytes(&self, cause: GrowthCause) -> usize {
        let bytes_max = self.led_bytes_max.load(Ordering::Relaxed);
        match cause {
            GrowthCause::Known => bytes_max,
            GrowthCause::Newcomer => bytes_max / 4 * 3,
            GrowthCause::PendingOffsets => bytes_max.saturating_mul(2),
        }
    }
}

impl ShardCharge {
    pub(super) fn new(memory: Arc<CoordinatorMemory>) -> Self {
        Self { memory, measured_bytes: AtomicUsize::new(0), estimated_bytes: AtomicUsize::new(0) }
    }

    /// Returns whether a request may run, and charges its growth if so.
    pub fn admits(&self, growth: Growth, now: Instant) -> bool {
        if growth.size_bytes == 0 {
            return true;
        }

        let used_bytes = self.memory.used_bytes.load(Ordering::Relaxed);
        let limit_bytes = self.memory.limit_bytes(growth.cause);
        if growth.cause == GrowthCause::PendingOffsets && used_bytes < limit_bytes / UNWATCHED_PARTS {
            return true;
        }
        if used_bytes >= limit_bytes {
            self.memory.creators.note_refused(now);
            return false;
        }

        self.estimated_bytes.fetch_add(growth.size_bytes, Ordering::Relaxed);
        self.memory.used_bytes.fetch_add(growth.size_bytes, Ordering::Relaxed);
        true
    }

    pub(super) fn is_measurement_due(&self) -> bool {
        self.estimated_bytes.load(Ordering::Relaxed) > self.measured_bytes.load(Ordering::Relaxed) / ESTIMATED_PARTS
    }

    pub(super) fn set_measured(&self, size_bytes: usize) {
        let measured_bytes = self.measured_bytes.swap(size_bytes, Ordering::Relaxed);
        let estimated_bytes = self.estimated_bytes.swap(0, Ordering::Relaxed);
        // The addition wraps, so it subtracts if the state has shrunk.
        self.memory.used_bytes.fetch_add(size_bytes.wrapping_sub(measured_bytes + estimated_bytes), Ordering::Relaxed);
    }
}
