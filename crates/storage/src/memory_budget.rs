//! The memory limit for batches not yet written to segments, over all logs, charged by allocated (not used) bytes. A
//! request is checked against it once, by `admits`; after that its append always gets memory.
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

pub(crate) struct MemoryBudget {
    used: AtomicUsize,
    max: usize,
    /// Notified when appends may be possible again: memory or disk space was freed, or a paused log has resumed.
    pub capacity_changed: Notify,
}

impl MemoryBudget {
    pub fn new(max: usize) -> Self {
        Self { used: AtomicUsize::new(0), max, capacity_changed: Notify::new() }
    }

    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// An unused budget admits any size, or else a batch larger than the whole budget would wait for ever.
    pub fn admits(&self, bytes: usize) -> bool {
        let used = self.used();
        used == 0 || used.saturating_add(bytes) <= self.max
    }

    /// Whether memory is so short that buffered batches should be flushed to their segments early.
    pub fn is_under_pressure(&self) -> bool {
        self.used() > self.max / 2
    }

    pub fn charge(&self, bytes: usize) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn release(&self, bytes: usize) {
        if bytes > 0 {
            let before = self.used.fetch_sub(bytes, Ordering::Relaxed);
            assert!(before >= bytes, "released more than was charged");
            self.capacity_changed.notify_waiters();
        }
    }
}
