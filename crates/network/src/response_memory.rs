//! A broker-wide memory budget for the records in responses, which a slow client can hold long after the log has
//! released them. When the budget is exhausted, a response sends from segment files instead, or waits.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use env::Clock;
use tokio::sync::Notify;

pub struct ResponseMemory {
    bytes_max: usize,
    bytes: AtomicUsize,
    /// Whether a response is waiting for memory to be freed.
    is_short: AtomicBool,
    freed: Notify,
}

/// The memory that one response has reserved. Dropping it returns the memory to the budget.
pub struct Reservation {
    memory: Arc<ResponseMemory>,
    bytes: usize,
}

/// How long to wait for memory before reading again. Records that have reached their segment file by then need none.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

impl ResponseMemory {
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, bytes: AtomicUsize::new(0), is_short: AtomicBool::new(false), freed: Notify::new() })
    }

    /// Returns an empty reservation for a new response.
    #[inline]
    pub fn reserve(self: &Arc<Self>) -> Reservation {
        Reservation { memory: self.clone(), bytes: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    pub fn free_bytes(&self) -> usize {
        self.bytes_max.saturating_sub(self.bytes())
    }

    /// Waits until memory has been freed or the retry backoff has passed.
    pub async fn wait(&self, clock: &dyn Clock) {
        let freed = self.freed.notified();
        self.is_short.store(true, Ordering::Relaxed);
        tokio::select! {
            biased;
            () = freed => {}
            () = clock.sleep_until(clock.now() + RETRY_BACKOFF) => {}
        }
    }
}

impl Reservation {
    /// Reserves more memory, or returns false if there is not enough. The only response in flight has no limit.
    #[inline]
    pub fn take(&mut self, bytes: usize) -> bool {
        let others = self.memory.bytes.fetch_add(bytes, Ordering::Relaxed) - self.bytes;
        let is_taken = others == 0 || others + self.bytes + bytes <= self.memory.bytes_max;
        if is_taken {
            self.bytes += bytes;
        } else {
            self.memory.bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        is_taken
    }

    /// Reserves memory even beyond the budget, for records that must be sent in any case.
    pub fn add(&mut self, bytes: usize) {
        self.memory.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.bytes += bytes;
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }
}

impl Drop for Reservation {
    #[inline]
    fn drop(&mut self) {
        if self.bytes == 0 {
            return;
        }
        self.memory.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        if self.memory.is_short.load(Ordering::Relaxed) {
            self.memory.is_short.store(false, Ordering::Relaxed);
            self.memory.freed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_reserves_free_memory_and_returns_it() {
        let memory = ResponseMemory::new(100);
        let (mut first, mut second) = (memory.reserve(), memory.reserve());
        assert!(first.take(60) && second.take(40) && !second.take(1) && !first.take(1));
        assert_eq!(memory.bytes(), 100);
        drop(first);
        assert!(second.take(60));
        drop(second);
        assert_eq!(memory.bytes(), 0);
    }

    #[test]
    fn a_response_larger_than_the_budget_passes_when_it_is_alone() {
        let memory = ResponseMemory::new(100);
        let (mut large, mut small) = (memory.reserve(), memory.reserve());
        assert!(large.take(90) && large.take(90) && !small.take(1));
    }
}
