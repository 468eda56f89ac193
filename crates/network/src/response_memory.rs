//! One budget for records that are on their way to clients in memory: a slow client keeps them long after their log has
//! given them up. An answer that finds it spent sends from files, which takes no memory, or waits. Knows no log and no
//! socket.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use env::Clock;
use tokio::sync::Notify;

pub struct ResponseMemory {
    bytes_max: usize,
    bytes: AtomicUsize,
    /// An answer has not found enough memory.
    is_short: AtomicBool,
    freed: Notify,
}

/// One answer's part of the budget. Dropping it gives the memory back.
pub struct Reservation {
    memory: Arc<ResponseMemory>,
    bytes: usize,
}

/// The pause before another look. New records come to their file within a second, and then need no memory.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

impl ResponseMemory {
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, bytes: AtomicUsize::new(0), is_short: AtomicBool::new(false), freed: Notify::new() })
    }

    /// The share of a new answer, which is still empty.
    #[inline]
    pub fn reserve(self: &Arc<Self>) -> Reservation {
        Reservation { memory: self.clone(), bytes: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Ends when it is worth looking again.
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
    /// Takes memory. False if there is not enough: then nothing is taken. An answer that is alone has as much as it
    /// wants.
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

    /// Takes memory for records that have to leave, whatever others have.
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
