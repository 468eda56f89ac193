//! The memory budget of the coordinators of one kind. It refuses requests that add state, and drops nothing: a shard loads
//! all that its log has, or waits. Measuring visits a shard's whole state, so estimates stand in between.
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
/// A record adds at most about this many times its size to the state. The most is for a new group with one offset.
const STATE_BYTES_PER_LOG_BYTE: usize = 64;
/// All shards of a starting broker load at once. Each reads one in this many parts of their limit at a time, or this size.
const READ_PARTS: usize = 512;
const READ_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Copy, Debug)]
pub struct CoordinatorLimits {
    /// The budget, by which requests are refused.
    pub bytes_max: usize,
    /// Shards are loaded also beyond the budget, but not beyond this, since the process would run out of memory.
    pub loaded_bytes_max: usize,
}

impl CoordinatorLimits {
    pub const NONE: Self = Self { bytes_max: usize::MAX, loaded_bytes_max: usize::MAX };
}

pub struct CoordinatorMemory {
    limits: CoordinatorLimits,
    /// The part of the budget for the shards that this broker leads now.
    led_bytes_max: AtomicUsize,
    used_bytes: AtomicUsize,
    /// The most that the running loads have added since their shards were last measured.
    unmeasured_bytes: AtomicUsize,
    pub creators: StateCreators,
}

/// One shard's part of the memory. It changes only under the lock of the shard's state machine.
pub struct ShardCharge {
    memory: Arc<CoordinatorMemory>,
    measured_bytes: AtomicUsize,
    estimated_bytes: AtomicUsize,
}

/// One load's part of the unmeasured bytes.
pub(super) struct LoadCharge<'a> {
    memory: &'a CoordinatorMemory,
    unmeasured_bytes: usize,
}

impl CoordinatorMemory {
    pub(super) fn new(limits: CoordinatorLimits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            led_bytes_max: AtomicUsize::new(limits.bytes_max),
            used_bytes: AtomicUsize::new(0),
            unmeasured_bytes: AtomicUsize::new(0),
            creators: StateCreators::default(),
        })
    }

    /// The use, and the use from which newcomers are refused.
    pub fn used_and_limit_bytes(&self) -> (usize, usize) {
        (self.used_bytes.load(Ordering::Relaxed), self.limit_bytes(GrowthCause::Newcomer))
    }

    /// Leaves room for the partitions that this broker follows, since a failover makes it load them.
    pub(super) fn set_partitions(&self, led: usize, hosted: usize) {
        let bytes_max = self.limits.bytes_max;
        let share_bytes = if led >= hosted { bytes_max } else { bytes_max / hosted * led };
        self.led_bytes_max.store(share_bytes.max(bytes_max / LED_PARTS_MAX), Ordering::Relaxed);
    }

    fn limit_bytes(&self, cause: GrowthCause) -> usize {
        let bytes_max = self.led_bytes_max.load(Ordering::Relaxed);
        match cause {
            GrowthCause::Known => bytes_max,
            GrowthCause::Newcomer => bytes_max / 4 * 3,
            GrowthCause::Assignment | GrowthCause::PendingOffsets => bytes_max.saturating_mul(2),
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

    pub(super) fn begin_load(&self) -> LoadCharge<'_> {
        LoadCharge { memory: &self.memory, unmeasured_bytes: 0 }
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

impl LoadCharge<'_> {
    pub fn read_bytes(&self) -> usize {
        (self.memory.limits.loaded_bytes_max / READ_PARTS).min(READ_BYTES_MAX)
    }

    /// Charges replayed records, and returns whether the load may go on. It calls `measure` only if the limit may be reached.
    pub fn admits(&mut self, log_bytes: usize, measure: impl FnOnce()) -> bool {
        let CoordinatorMemory { limits, used_bytes, unmeasured_bytes, .. } = self.memory;
        let added_bytes = log_bytes * STATE_BYTES_PER_LOG_BYTE;
        self.unmeasured_bytes += added_bytes;
        let of_all_loads = unmeasured_bytes.fetch_add(added_bytes, Ordering::Relaxed) + added_bytes;
        if used_bytes.load(Ordering::Relaxed) + of_all_loads <= limits.loaded_bytes_max {
            return true;
        }

        measure();
        unmeasured_bytes.fetch_sub(std::mem::take(&mut self.unmeasured_bytes), Ordering::Relaxed);
        used_bytes.load(Ordering::Relaxed) <= limits.loaded_bytes_max
    }
}

impl Drop for LoadCharge<'_> {
    fn drop(&mut self) {
        self.memory.unmeasured_bytes.fetch_sub(self.unmeasured_bytes, Ordering::Relaxed);
    }
}
