//! Wakes the thread of a worker. The wake-ups of a task are delivered when its poll ends, so that the worker finds all
//! the work of that poll at once: the appends of one request to many partitions then share one group commit.
use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Wake;
use std::thread::{self, Thread};

use super::Clock;
use crate::{Clock as _, Instant};

#[derive(Default)]
pub(super) struct WakeSignal {
    is_woken: AtomicBool,
    /// The worker's thread, once it has started. Its first step runs without a wake-up.
    thread: OnceLock<Thread>,
}

thread_local! {
    static DEFERS: Cell<bool> = const { Cell::new(false) };
    /// The workers that the current poll has woken, each once. Their `is_woken` is not set yet, since other threads
    /// would then leave their own wake-ups to this one, however long its poll takes.
    static DEFERRED: RefCell<Vec<Arc<WakeSignal>>> = const { RefCell::new(Vec::new()) };
}

/// Runs `poll`, which must not unwind, and then delivers the wake-ups that it has made.
pub(super) fn with_deferred_wakes<T>(poll: impl FnOnce() -> T) -> T {
    DEFERS.set(true);
    let polled = poll();
    DEFERS.set(false);
    DEFERRED.with_borrow_mut(|deferred| deferred.drain(..).for_each(|signal| signal.deliver()));
    polled
}

impl WakeSignal {
    pub fn bind_to_current_thread(&self) {
        self.thread.get_or_init(thread::current);
    }

    pub fn clear(&self) {
        self.is_woken.swap(false, Ordering::AcqRel);
    }

    pub fn is_woken(&self) -> bool {
        self.is_woken.load(Ordering::Acquire)
    }

    /// Blocks the worker's thread until it is woken, or until `at`.
    pub fn sleep_until(&self, at: Instant) {
        while !self.is_woken() {
            match at.since(Clock.now()) {
                _ if at == Instant::NEVER => thread::park(),
                left if left.is_zero() => return,
                left => thread::park_timeout(left),
            }
        }
    }

    fn deliver(&self) {
        crate::sync::pause_point();
        // Only the first wake-up since the step began needs a system call to unpark the thread.
        if !self.is_woken.swap(true, Ordering::AcqRel)
            && let Some(thread) = self.thread.get()
        {
            thread.unpark();
        }
    }
}

impl Wake for WakeSignal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !DEFERS.get() {
            return self.deliver();
        }
        DEFERRED.with_borrow_mut(|deferred| {
            if !deferred.iter().any(|signal| Arc::ptr_eq(signal, self)) {
                deferred.push(self.clone());
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wakes_of_a_poll_are_delivered_at_its_end() {
        let signals = [Arc::<WakeSignal>::default(), Arc::default()];
        with_deferred_wakes(|| {
            signals.iter().cycle().take(10).for_each(Wake::wake_by_ref);
            assert!(!signals.iter().any(|signal| signal.is_woken()));
            assert_eq!(DEFERRED.with_borrow(Vec::len), 2);
        });
        assert!(signals.iter().all(|signal| signal.is_woken()));
        signals[0].clear();
        signals[0].wake_by_ref();
        assert!(signals[0].is_woken(), "a wake-up outside of a poll is not deferred");
    }

    #[test]
    fn a_long_poll_does_not_delay_the_wakes_of_other_threads() {
        let signal = Arc::<WakeSignal>::default();
        signal.bind_to_current_thread();
        with_deferred_wakes(|| {
            signal.wake_by_ref();
            thread::scope(|scope| {
                scope.spawn(|| signal.wake_by_ref());
                signal.sleep_until(Instant::NEVER);
            });
        });
    }
}
