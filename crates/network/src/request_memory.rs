//! One budget for the bytes of requests that are being received or served, over all connections. A frame that finds it
//! spent waits; one frame at a time may go beyond it, so that half-received frames never wait for one another. A
//! connection that is much slower than one that has to wait is closed: a thousand senders that dribble into huge frames
//! cannot keep an honest one waiting. Knows nothing of sockets.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use env::{Clock, Instant};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The budget. Small frames, up to [`FREE_BYTES`], are not charged: the number of connections bounds them.
pub struct RequestMemory {
    bytes_max: usize,
    state: Mutex<Allocations>,
    freed: Notify,
}

/// What every connection may hold without being charged.
pub const FREE_BYTES: usize = 16 * 1024;
/// How long a frame waits for others to be served before it asks which one is too slow.
const EVICTION_DELAY: Duration = Duration::from_secs(1);
/// Only a frame that is this many times slower than the one that waits is evicted.
const SLOWER: u64 = 4;

#[derive(Default)]
struct Allocations {
    bytes: usize,
    next_id: u64,
    receiving: BTreeMap<u64, Arc<IncomingFrame>>,
    /// The frame that may go beyond the budget, until it has been served or fits.
    beyond: Option<u64>,
}

struct IncomingFrame {
    since: Instant,
    bytes: AtomicUsize,
    /// How long the frame has waited for memory, which is not the sender's fault.
    waited_ms: AtomicU64,
    is_waiting: AtomicBool,
    evicted: AtomicBool,
    wake: Notify,
}

/// One frame's share of the budget. Dropping it gives the share back.
pub struct Charge {
    memory: Arc<RequestMemory>,
    receiving: Arc<IncomingFrame>,
    id: u64,
    complete: bool,
}

/// Others wait for memory, and this frame makes the least progress: its connection must be closed.
#[derive(Debug, PartialEq)]
pub struct Evicted;

impl RequestMemory {
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, state: Mutex::default(), freed: Notify::new() })
    }

    pub fn begin(self: &Arc<Self>, now: Instant) -> Charge {
        let receiving = Arc::new(IncomingFrame {
            since: now,
            bytes: AtomicUsize::new(0),
            waited_ms: AtomicU64::new(0),
            is_waiting: AtomicBool::new(false),
            evicted: AtomicBool::new(false),
            wake: Notify::new(),
        });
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
    /// The rate at which the frame has come since it began, with `more` bytes added.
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
    /// Whether this frame may have this many bytes more. If so they are counted.
    fn admits(&mut self, id: u64, bytes: usize, bytes_max: usize) -> bool {
        let is_admitted = self.bytes + bytes <= bytes_max || *self.beyond.get_or_insert(id) == id;
        if is_admitted {
            self.bytes += bytes;
        }
        is_admitted
    }

    /// Marks the frame that brings the fewest bytes for its age, if that is far less than `bytes_per_second`. A frame
    /// that was received already is being served, and ends; a frame that waits itself is spared, too.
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
    /// Adds `bytes` to this frame's share, waiting for others to give theirs back. May be dropped and called again.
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
            let freed = memory.freed.notified(); // Before the question, so that nothing is missed between.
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

    /// The frame is whole: it will be served, and is no longer a candidate for eviction.
    pub fn received(&mut self) {
        self.complete = true;
        self.memory.state.lock().receiving.remove(&self.id);
    }

    /// Ready when this frame has been chosen to make room.
    pub async fn evicted(&self) {
        while !self.receiving.is_evicted() {
            self.receiving.wake.notified().await;
        }
    }
}

/// A frame waits for memory as long as this lives.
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
        drop(state);
        self.memory.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests;
