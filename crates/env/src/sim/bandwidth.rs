//! The limited speed of a simulated disk or network interface. Transfers take their turns in the order of their
//! arrival, so a large one delays all that follow it.
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Default)]
pub struct Bandwidth {
    /// Zero means that there is no limit.
    bytes_per_second: AtomicU64,
    /// The simulated time at which all queued transfers are complete.
    idle_at_ns: AtomicU64,
}

impl Bandwidth {
    pub fn limit(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Queues a transfer, and returns the nanoseconds until it is complete, or `None` if there is no limit.
    pub fn transfer(&self, now_ns: u64, bytes: u64) -> Option<u64> {
        let takes_ns = (bytes * 1_000_000_000).checked_div(self.bytes_per_second.load(Ordering::Relaxed))?;
        let ends_ns = self.idle_at_ns.load(Ordering::Relaxed).max(now_ns) + takes_ns;
        self.idle_at_ns.store(ends_ns, Ordering::Relaxed);
        Some(ends_ns - now_ns)
    }
}
