//! A memory budget for what handlers build: decoded requests, and responses until they are sent. A large request takes
//! its memory before it builds anything, and waits if the budget is exhausted. A small one never waits.
//!
//! One request at a time may go beyond the budget, and the oldest that waits is next. So requests that each hold a part
//! cannot deadlock, and none starves. The records of Fetch responses have a budget of their own (`response_memory`).
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::{BoxFuture, Clock};
use tokio::sync::Notify;

use crate::request_memory::FREE_BYTES;

/// A request that needs no more than this does not wait.
pub const SMALL_BYTES: usize = 512 << 10;
/// An unsent response up to this size is not charged, since the connection limit bounds those.
const UNCHARGED_RESPONSE_BYTES: usize = 64 << 10;
/// By this time, clients with default timeouts have given up.
const WAIT_MAX: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct HandlerLimits {
    /// The memory that requests share.
    pub shared_bytes: usize,
    /// The most that one request may take.
    pub request_bytes_max: usize,
    /// The most request memory that the frames of waiting requests may hold. The rest stays free for Produce.
    pub waiting_frame_bytes_max: usize,
}

pub struct HandlerMemory {
    limits: HandlerLimits,
    clock: Arc<dyn Clock>,
    state: Mutex<Allocations>,
    changed: Notify,
}

#[derive(Default)]
struct Allocations {
    next_id: u64,
    /// The bytes of each grant within the budget, by its id. They add up to `shared_bytes`.
    shared: BTreeMap<u64, usize>,
    shared_bytes: usize,
    /// The id and the bytes of the one grant beyond the budget.
    beyond: Option<(u64, usize)>,
    waiting: BTreeSet<u64>,
    waiting_frame_bytes: usize,
}

/// The memory of one request and its response. Dropping it returns the memory to the budget.
pub struct Grant {
    memory: Arc<HandlerMemory>,
    id: u64,
    /// The request memory that the request's frame holds.
    frame_bytes: usize,
}

/// Why a request gets no memory, with the remedy. Its connection is closed.
#[derive(Debug)]
pub struct MemoryRefused(pub String);

impl HandlerMemory {
    pub fn new(limits: HandlerLimits, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { limits, clock, state: Mutex::default(), changed: Notify::new() })
    }

    /// Returns an empty grant for a request of this size.
    pub fn begin(self: &Arc<Self>, frame_bytes: usize) -> Arc<Grant> {
        let mut state = self.state.lock();
        state.next_id += 1;
        let frame_bytes = if frame_bytes > FREE_BYTES { frame_bytes } else { 0 };
        Arc::new(Grant { memory: self.clone(), id: state.next_id, frame_bytes })
    }

    pub fn bytes(&self) -> usize {
        let state = self.state.lock();
        state.shared_bytes + state.beyond.map_or(0, |(_, bytes)| bytes)
    }

    pub fn request_bytes_max(&self) -> usize {
        self.limits.request_bytes_max
    }

    /// Fails if one request may not have this much.
    pub fn check(&self, bytes: usize) -> Result<(), MemoryRefused> {
        match bytes <= self.limits.request_bytes_max {
            true => Ok(()),
            false => Err(MemoryRefused(format!(
                "the request and its response need more than {} MiB, a quarter of this node's memory: name fewer \
                 resources in one request, or give the node more memory",
                self.limits.request_bytes_max >> 20
            ))),
        }
    }
}

impl Allocations {
    /// Gives a grant this many bytes in all, if it may have them now.
    fn admits(&mut self, id: u64, bytes: usize, shared_bytes_max: usize) -> bool {
        let is_beyond = self.beyond.is_some_and(|(holder, _)| holder == id);
        let is_next = self.beyond.is_none() && self.waiting.first().is_none_or(|oldest| *oldest >= id);
        if !is_beyond && self.fits(id, bytes, shared_bytes_max) {
            self.set_shared(id, bytes);
        } else if is_beyond || is_next {
            self.set_shared(id, 0);
            self.beyond = Some((id, bytes));
        } else {
            return false;
        }
        true
    }

    fn fits(&self, id: u64, bytes: usize, shared_bytes_max: usize) -> bool {
        self.shared_bytes - self.shared.get(&id).unwrap_or(&0) + bytes <= shared_bytes_max
    }

    fn set_shared(&mut self, id: u64, bytes: usize) {
        let before = if bytes == 0 { self.shared.remove(&id) } else { self.shared.insert(id, bytes) };
        self.shared_bytes = self.shared_bytes - before.unwrap_or(0) + bytes;
    }
}

impl Grant {
    /// Waits until this request may have `bytes` in all.
    pub async fn grow_to(&self, bytes: usize) -> Result<(), MemoryRefused> {
        let memory = &*self.memory;
        memory.check(bytes)?;
        let is_admitted = || memory.state.lock().admits(self.id, bytes, memory.limits.shared_bytes);
        if bytes <= SMALL_BYTES || is_admitted() {
            return Ok(());
        }
        let _waiting = Waiting::begin(self)?;
        let mut timeout = self.sleep(WAIT_MAX);
        loop {
            let changed = memory.changed.notified(); // Register before the check, so that no notification is missed.
            if is_admitted() {
                return Ok(());
            }
            tokio::select! { biased;
                () = changed => {}
                () = &mut timeout => return Err(overloaded()),
            }
        }
    }

    /// Keeps only the memory of the encoded response. That is charged even beyond the budget, since it exists already.
    pub fn settle(&self, response_bytes: usize) {
        let bytes = if response_bytes > UNCHARGED_RESPONSE_BYTES { response_bytes } else { 0 };
        let mut state = self.memory.state.lock();
        let was_beyond = state.beyond.take_if(|(holder, _)| *holder == self.id).is_some();
        if was_beyond && bytes > 0 && !state.fits(self.id, bytes, self.memory.limits.shared_bytes) {
            state.beyond = Some((self.id, bytes));
        } else {
            state.set_shared(self.id, bytes);
        }
        let has_waiters = !state.waiting.is_empty();
        drop(state);
        if has_waiters {
            self.memory.changed.notify_waiters();
        }
    }

    /// Whether this grant holds memory while requests wait for it, or while the budget is exceeded.
    pub(crate) fn holds_up_others(&self) -> bool {
        let state = self.memory.state.lock();
        let holds = state.shared.contains_key(&self.id) || state.beyond.is_some_and(|(holder, _)| holder == self.id);
        holds && (!state.waiting.is_empty() || state.shared_bytes > self.memory.limits.shared_bytes)
    }

    pub(crate) fn sleep(&self, span: Duration) -> BoxFuture<()> {
        self.memory.clock.sleep_until(self.memory.clock.now() + span)
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.settle(0);
    }
}

/// Keeps a grant's place in the queue until this guard is dropped.
struct Waiting<'g>(&'g Grant);

impl<'g> Waiting<'g> {
    fn begin(grant: &'g Grant) -> Result<Self, MemoryRefused> {
        let mut state = grant.memory.state.lock();
        if state.waiting_frame_bytes + grant.frame_bytes > grant.memory.limits.waiting_frame_bytes_max {
            return Err(overloaded());
        }
        state.waiting_frame_bytes += grant.frame_bytes;
        state.waiting.insert(grant.id);
        Ok(Self(grant))
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let Grant { memory, id, frame_bytes } = self.0;
        let mut state = memory.state.lock();
        state.waiting_frame_bytes -= frame_bytes;
        state.waiting.remove(id);
        drop(state);
        // Another request is the oldest now, and may go beyond the budget.
        memory.changed.notify_waiters();
    }
}

fn overloaded() -> MemoryRefused {
    let reason = "too many large requests wait for memory: send fewer of them at once, or raise ottla.memory.bytes";
    MemoryRefused(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;
    use crate::connection::tests::ManualClock;

    const MIB: usize = 1 << 20;

    fn memory() -> (Arc<HandlerMemory>, Arc<ManualClock>) {
        let limits = HandlerLimits { shared_bytes: 4 * MIB, request_bytes_max: 16 * MIB, waiting_frame_bytes_max: MIB };
        let clock = Arc::<ManualClock>::default();
        (HandlerMemory::new(limits, clock.clone()), clock)
    }

    /// Returns `None` while the request waits, and otherwise whether it was admitted.
    fn outcome(growing: Pin<&mut impl Future<Output = Result<(), MemoryRefused>>>) -> Option<bool> {
        match growing.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => Some(result.is_ok()),
            Poll::Pending => None,
        }
    }

    fn holding(memory: &Arc<HandlerMemory>, bytes: usize) -> Arc<Grant> {
        let grant = memory.begin(0);
        assert_eq!(outcome(pin!(grant.grow_to(bytes))), Some(true));
        grant
    }

    #[test]
    fn the_oldest_request_goes_beyond_the_budget_next_and_small_ones_pass() {
        let (memory, _) = memory();
        let (older, newer, beyond) = (holding(&memory, 2 * MIB), holding(&memory, 2 * MIB), holding(&memory, 9 * MIB));
        let (mut of_newer, mut of_older) = (pin!(newer.grow_to(5 * MIB)), pin!(older.grow_to(5 * MIB)));
        assert_eq!([outcome(of_newer.as_mut()), outcome(of_older.as_mut())], [None, None]);
        assert!(beyond.holds_up_others() && !holding(&memory, SMALL_BYTES).holds_up_others());
        drop(beyond);
        assert_eq!([outcome(of_newer.as_mut()), outcome(of_older)], [None, Some(true)]);
        assert_eq!(memory.bytes(), 7 * MIB);
        older.settle(MIB);
        assert_eq!((outcome(of_newer), memory.bytes()), (Some(true), 6 * MIB));
    }

    #[test]
    fn a_request_its_wait_and_the_queue_have_limits() {
        let (memory, clock) = memory();
        assert_eq!(outcome(pin!(memory.begin(0).grow_to(17 * MIB))), Some(false));
        let (beyond, first) = (holding(&memory, 9 * MIB), memory.begin(MIB));
        let mut waiting = pin!(first.grow_to(5 * MIB));
        assert_eq!(outcome(waiting.as_mut()), None);
        assert_eq!(outcome(pin!(memory.begin(MIB).grow_to(5 * MIB))), Some(false));
        clock.advance(WAIT_MAX);
        assert_eq!(outcome(waiting), Some(false));
        assert!(!beyond.holds_up_others());
        drop(beyond);
        assert_eq!(memory.bytes(), 0);
    }
}
