//! A node-wide memory budget for requests that are being received or handled. A frame waits if the budget is exhausted,
//! but one frame at a time may exceed it, so that half-received frames cannot deadlock. A connection that sends much
//! more slowly than a waiting one is closed, so that slow senders cannot starve the others.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use env::{Clock, Instant};
use tokio::sync::Notify;

/// The request memory budget. Frames up to [`FREE_BYTES`] are not charged, since the connection limit bounds them.
pub struct RequestMemory {
    bytes_max: usize,
    state: Mutex<Allocations>,
    freed: Notify,
}

/// The number of bytes that each connection may buffer without being charged.
pub const FREE_BYTES: usize = 16 * 1024;
/// How long a frame waits for memory before it tries to evict a slower frame.
const EVICTION_DELAY: Duration = Duration::from_secs(1);
/// A frame is evicted only if it is this many times slower than the waiting frame.
const SLOWER: u64 = 4;

#[derive(Default)]
struct Allocations {
    bytes: usize,
    next_id: u64,
    receiving: BTreeMap<u64, Arc<IncomingFrame>>,
    /// The id of the one frame that may exceed the budget, until it is handled or the total fits again.
    beyond: Option<u64>,
    /// A frame has been refused since memory was last freed. Otherwise freeing skips the shared lock of `freed`.
    has_waiters: bool,
}

#[derive(Default)]
struct IncomingFrame {
    since: Instant,
    bytes: AtomicUsize,
    /// How long the frame has waited for memory. This time does not count against the sender's rate.
    waited_ms: AtomicU64,
    is_waiting: AtomicBool,
    evicted: AtomicBool,
    wake: Notify,
}

/// The memory that is charged for one frame. Dropping it returns the memory to the budget.
pub struct Charge {
    memory: Arc<RequestMemory>,
    receiving: Arc<IncomingFrame>,
    id: u64,
    complete: bool,
}

/// The frame was the slowest while others waited for memory, so its connection must be closed.
#[derive(Debug, PartialEq)]
pub struct Evicted;

impl RequestMemory {
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, state: Mutex::default(), freed: Notify::new() })
    }

    pub fn begin(self: &Arc<Self>, now: Instant) -> Charge {
        let receiving = Arc::new(IncomingFrame { since: now, ..Default::default() });
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        state.receiving.insert(id, receiving.clone());
        Charge { memory: self.clone(), receiving, id, complete: false }
    }

    pub fn bytes(&self) -> usize {
        self.state.lock().bytes
    }
}

impl IncomingFrame {
    /// Returns the average rate at which the frame has been received, with `more` bytes added.
    fn bytes_per_second(&self, more: usize, now: Instant) -> u64 {
        let age_ms = now.since(self.since).as_millis() as u64;
        let at_work_ms = age_ms.saturating_sub(self.waited_ms.load(Ordering::Relaxed)).max(1);
        (self.bytes.load(Ordering::Relaxed) + more) as u64 * 1000 / at_work_ms
    }

    fn is_evicted(&self) -> bool {
        self.evicted.load(Ordering::Relaxed)
    }
}

impl Allocations {
    /// Charges `bytes` to the budget if this frame may have them, and returns whether it may.
    fn admits(&mut self, id: u64, bytes: usize, bytes_max: usize) -> bool {
        let is_admitted = self.bytes + bytes <= bytes_max || *self.beyond.get_or_insert(id) == id;
        if is_admitted {
            self.bytes += bytes;
        }
        self.has_waiters |= !is_admitted;
        is_admitted
    }

    /// Evicts the frame with the lowest receive rate, if that is far below `bytes_per_second`. Complete frames and
    /// frames that are themselves waiting for memory are never evicted.
    fn evict_slowest(&self, bytes_per_second: u64, now: Instant) {
        let candidates = self
            .receiving
            .values()
            .filter(|frame| frame.bytes.load(Ordering::Relaxed) > 0 && !frame.is_waiting.load(Ordering::Relaxed));
        let slowest = candidates.map(|frame| (frame.bytes_per_second(0, now), frame)).min_by_key(|(rate, _)| *rate);
        if let Some((rate, slowest)) = slowest
            && rate < bytes_per_second / SLOWER
            && !slowest.evicted.swap(true, Ordering::Relaxed)
        {
            slowest.wake.notify_one();
        }
    }
}

impl Charge {
    /// Charges `bytes` more for this frame, and waits if the budget is exhausted. This is cancel safe.
    pub async fn add(&mut self, bytes: usize, clock: &dyn Clock) -> Result<(), Evicted> {
        let Self { memory, receiving, id, .. } = &*self;
        let may_have = || {
            let is_admitted = memory.state.lock().admits(*id, bytes, memory.bytes_max);
            if is_admitted {
                receiving.bytes.fetch_add(bytes, Ordering::Relaxed);
            }
            is_admitted
        };
        if may_have() {
            return Ok(());
        }
        let waiting = WaitGuard::new(receiving, clock);
        let own_bytes_per_second = receiving.bytes_per_second(bytes, waiting.began);
        while !receiving.is_evicted() {
            let freed = memory.freed.notified(); // Register before the check, so that no notification is missed.
            if may_have() {
                return Ok(());
            }
            let now = clock.now();
            if now.since(waiting.began) >= EVICTION_DELAY {
                memory.state.lock().evict_slowest(own_bytes_per_second, now);
            }
            tokio::select! {
                biased;
                () = receiving.wake.notified() => {}
                () = freed => {}
                () = clock.sleep_until(now + EVICTION_DELAY) => {}
            }
        }
        Err(Evicted)
    }

    /// Marks the frame as completely received, after which it can no longer be evicted.
    pub fn received(&mut self) {
        self.complete = true;
        self.memory.state.lock().receiving.remove(&self.id);
    }

    /// Waits until this frame is evicted to free memory for others.
    pub async fn evicted(&self) {
        while !self.receiving.is_evicted() {
            self.receiving.wake.notified().await;
        }
    }
}

/// Marks a frame as waiting for memory until this guard is dropped.
struct WaitGuard<'w> {
    receiving: &'w IncomingFrame,
    clock: &'w dyn Clock,
    began: Instant,
}

impl<'w> WaitGuard<'w> {
    fn new(receiving: &'w IncomingFrame, clock: &'w dyn Clock) -> Self {
        receiving.is_waiting.store(true, Ordering::Relaxed);
        Self { receiving, clock, began: clock.now() }
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        let waited_ms = self.clock.now().since(self.began).as_millis() as u64;
        self.receiving.waited_ms.fetch_add(waited_ms, Ordering::Relaxed);
        self.receiving.is_waiting.store(false, Ordering::Relaxed);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let mut state = self.memory.state.lock();
        state.bytes -= self.receiving.bytes.load(Ordering::Relaxed);
        if state.beyond == Some(self.id) || state.bytes <= self.memory.bytes_max {
            state.beyond = None;
        }
        if !self.complete {
            state.receiving.remove(&self.id);
        }
        let has_waiters = std::mem::take(&mut state.has_waiters);
        drop(state);
        if has_waiters {
            self.memory.freed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests;
