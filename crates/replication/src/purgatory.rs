//! The purgatory of one partition: delayed requests wait here for an offset. An advance wakes exactly the waiters that
//! it satisfies, and a waiter that times out is removed at once. Fetch requests wait through the lasting watches of
//! [`crate::fetch_watch`] instead, which share the lock.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Wake;

use env::sync::Mutex;
use env::{Clock, Instant};
use record::Offset;
use smallvec::SmallVec;
use tokio::sync::Notify;

use crate::fetch_watch::{News, Watchers};

/// The waiters of one partition, ordered by the offset each waits for.
#[derive(Default)]
pub struct Purgatory {
    state: Mutex<WaitQueues>,
}

#[derive(Default)]
struct WaitQueues {
    next_id: u64,
    watchers: Watchers,
    durable: Queue,
    committed: Queue,
    deleted: Queue,
    downloads: Queue,
}

type Queue = BTreeMap<(Offset, u64), Arc<DelayedRequest>>;

/// The condition that a delayed request waits for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum WaitCondition {
    /// The local log is durable up to this offset. An acks=1 Produce waits for this.
    Durable(Offset),
    /// The high watermark reaches this offset. An acks=all Produce or a ShareFetch waits for this.
    Committed(Offset),
    /// The low watermark reaches this offset. DeleteRecords waits for this.
    Deleted(Offset),
    /// A read from the bucket is worth repeating.
    Download,
}

/// One delayed request, which is ready once enough of its registrations have fired. It must then check its condition
/// again, since a partition that loses its leadership also wakes all its waiters.
pub struct DelayedRequest {
    missing: AtomicUsize,
    ready: Notify,
}

/// A waiter's entry in one partition's wait queue. Dropping it removes the entry.
pub struct Registration {
    watch: Arc<Purgatory>,
    until: WaitCondition,
    id: u64,
}

impl Purgatory {
    /// Registers a waiter. The caller must check its condition again afterwards, since an earlier advance wakes nobody.
    pub fn register(self: &Arc<Self>, until: WaitCondition, waiting: &Arc<DelayedRequest>) -> Registration {
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        let (queue, offset) = state.queue(until);
        queue.insert((offset, id), waiting.clone());
        Registration { watch: self.clone(), until, id }
    }

    pub(crate) fn with_watchers<T>(&self, change: impl FnOnce(&mut Watchers) -> T) -> T {
        change(&mut self.state.lock().watchers)
    }

    pub fn appended(&self) {
        self.state.lock().watchers.notify(News::Appended);
    }

    /// Makes every fetch session read the partition again, after a change other than an append or a commit.
    pub fn changed(&self) {
        self.state.lock().watchers.notify(News::Changed);
    }

    pub fn durable_advanced(&self, to: Offset) {
        let satisfied = Satisfied::take(&mut self.state.lock().durable, to);
        satisfied.fire();
    }

    pub fn committed_advanced(&self, to: Offset) {
        let mut state = self.state.lock();
        let satisfied = Satisfied::take(&mut state.committed, to);
        state.watchers.notify(News::Committed);
        drop(state);
        satisfied.fire();
    }

    pub fn deleted_advanced(&self, to: Offset) {
        let satisfied = Satisfied::take(&mut self.state.lock().deleted, to);
        satisfied.fire();
    }

    /// Wakes all waiters, since their conditions may never be met.
    pub fn abandon(&self) {
        let mut state = self.state.lock();
        let WaitQueues { watchers, durable, committed, deleted, downloads, next_id: _ } = &mut *state;
        let all = [durable, committed, deleted, downloads].map(|queue| Satisfied::take(queue, Offset(i64::MAX)));
        watchers.notify(News::Changed);
        drop(state);
        all.into_iter().for_each(Satisfied::fire);
    }

    pub fn is_empty(&self) -> bool {
        let state = self.state.lock();
        let WaitQueues { watchers, durable, committed, deleted, downloads, next_id: _ } = &*state;
        watchers.is_empty() && [durable, committed, deleted, downloads].into_iter().all(Queue::is_empty)
    }
}

/// The reader of the bucket wakes the partition when a read that had to wait is worth repeating.
impl Wake for Purgatory {
    fn wake(self: Arc<Self>) {
        let mut state = self.state.lock();
        let satisfied = Satisfied::take(&mut state.downloads, Offset::ZERO);
        state.watchers.notify(News::Downloaded);
        drop(state);
        satisfied.fire();
    }
}

/// Waiters that have left their queue. They are woken after the lock is released: a woken thread often takes the waker's
/// core, and its first step is to drop its [`Registration`], which needs that lock.
#[must_use]
struct Satisfied(SmallVec<Arc<DelayedRequest>, 8>);

impl Satisfied {
    fn take(queue: &mut Queue, to: Offset) -> Self {
        let next = || queue.first_entry().filter(|first| first.key().0 <= to).map(|first| first.remove());
        Self(std::iter::from_fn(next).collect())
    }

    fn fire(self) {
        self.0.iter().for_each(|waiting| waiting.fired());
    }
}

impl WaitQueues {
    fn queue(&mut self, until: WaitCondition) -> (&mut Queue, Offset) {
        match until {
            WaitCondition::Durable(offset) => (&mut self.durable, offset),
            WaitCondition::Committed(offset) => (&mut self.committed, offset),
            WaitCondition::Deleted(offset) => (&mut self.deleted, offset),
            WaitCondition::Download => (&mut self.downloads, Offset::ZERO),
        }
    }
}

impl DelayedRequest {
    /// Creates a waiter that is ready after `missing` registrations have fired, or at once for 0.
    pub fn new(missing: usize) -> Arc<Self> {
        Arc::new(Self { missing: AtomicUsize::new(missing), ready: Notify::new() })
    }

    /// Returns true once the waiter is ready, or false if `deadline` comes first.
    pub async fn until(&self, clock: &dyn Clock, deadline: Instant) -> bool {
        if self.is_ready() {
            return true;
        }
        let sleep = clock.sleep_until(deadline);
        tokio::select! {
            biased;
            () = self.ready() => true,
            () = sleep => self.is_ready(),
        }
    }

    pub async fn ready(&self) {
        while !self.is_ready() {
            self.ready.notified().await;
        }
    }

    fn fired(&self) {
        let before = self.missing.try_update(Ordering::AcqRel, Ordering::Acquire, |missing| missing.checked_sub(1));
        if before == Ok(1) {
            self.ready.notify_one();
        }
    }

    fn is_ready(&self) -> bool {
        self.missing.load(Ordering::Acquire) == 0
    }
}

impl Registration {
    /// Fires this registration because its condition already holds, unless it has fired meanwhile.
    pub fn holds(self) {
        if let Some(waiting) = self.leave() {
            waiting.fired();
        }
    }

    fn leave(&self) -> Option<Arc<DelayedRequest>> {
        let mut state = self.watch.state.lock();
        let (queue, offset) = state.queue(self.until);
        queue.remove(&(offset, self.id))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.leave();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watch() -> Arc<Purgatory> {
        Arc::default()
    }

    #[test]
    fn an_advance_wakes_exactly_the_waiters_it_satisfies() {
        let watch = watch();
        let (low, high) = (DelayedRequest::new(1), DelayedRequest::new(1));
        let _low = watch.register(WaitCondition::Committed(Offset(5)), &low);
        let _high = watch.register(WaitCondition::Committed(Offset(6)), &high);
        watch.committed_advanced(Offset(5));
        assert!(low.is_ready());
        assert!(!high.is_ready());
    }

    #[test]
    fn a_durable_end_wakes_nobody_who_waits_for_the_high_watermark() {
        let watch = watch();
        let (one, all) = (DelayedRequest::new(1), DelayedRequest::new(1));
        let _one = watch.register(WaitCondition::Durable(Offset(5)), &one);
        let _all = watch.register(WaitCondition::Committed(Offset(5)), &all);
        watch.durable_advanced(Offset(9));
        assert!(one.is_ready());
        assert!(!all.is_ready());
    }

    #[test]
    fn a_request_over_two_partitions_waits_for_both() {
        let (first, second) = (watch(), watch());
        let waiting = DelayedRequest::new(2);
        let _first = first.register(WaitCondition::Committed(Offset(1)), &waiting);
        let _second = second.register(WaitCondition::Committed(Offset(1)), &waiting);
        first.committed_advanced(Offset(1));
        first.committed_advanced(Offset(2));
        assert!(!waiting.is_ready());
        second.committed_advanced(Offset(1));
        assert!(waiting.is_ready());
    }

    #[test]
    fn a_dropped_registration_leaves_the_queue() {
        let watch = watch();
        let waiting = DelayedRequest::new(1);
        drop(watch.register(WaitCondition::Committed(Offset(1)), &waiting));
        assert!(watch.is_empty());
        watch.committed_advanced(Offset(1));
        assert!(!waiting.is_ready());
    }

    #[test]
    fn a_lost_leadership_wakes_everyone() {
        let watch = watch();
        let waiting = DelayedRequest::new(2);
        let _first = watch.register(WaitCondition::Committed(Offset(100)), &waiting);
        let _second = watch.register(WaitCondition::Durable(Offset(100)), &waiting);
        watch.abandon();
        assert!(waiting.is_ready());
    }
}
