//! Wakes the thread of a worker. The wake-ups of a task are delivered when its poll ends, so that the worker finds all
//! the work of that poll at once: the appends of one request to many partitions then share one group commit.
use std::cell::{Cell, RefCell};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::task::Wake;
#[cfg(not(test))]
use std::{sync::atomic::AtomicBool, thread, thread_local};

// The unit tests run this file on the threads and atomics of shuttle, which chooses their order.
#[cfg(test)]
use shuttle::{sync::atomic::AtomicBool, thread, thread_local};

use super::Clock;
use crate::{Clock as _, Instant};

#[derive(Default)]
pub(super) struct WakeSignal {
    is_woken: AtomicBool,
    /// The worker's thread, once it has started. Its first step runs without a wake-up.
    thread: OnceLock<thread::Thread>,
}

thread_local! {
    static DEFERS: Cell<bool> = const { Cell::new(false) };
    /// The workers that the current poll has woken, each once. Their `is_woken` is not set yet, since other threads
    /// would then leave their own wake-ups to this one, however long its poll takes.
    static DEFERRED: RefCell<Vec<Arc<WakeSignal>>> = const { RefCell::new(Vec::new()) };
}

/// Runs `poll`, which must not unwind, and then delivers the wake-ups that it has made.
pub(super) fn with_deferred_wakes<T>(poll: impl FnOnce() -> T) -> T {
    DEFERS.with(|defers| defers.set(true));
    let polled = poll();
    DEFERS.with(|defers| defers.set(false));
    DEFERRED.with(|deferred| deferred.borrow_mut().drain(..).for_each(|signal| signal.deliver()));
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
        if !DEFERS.with(Cell::get) {
            return self.deliver();
        }
        DEFERRED.with(|deferred| {
            let mut deferred = deferred.borrow_mut();
            if !deferred.iter().any(|signal| Arc::ptr_eq(signal, self)) {
                deferred.push(self.clone());
            }
        });
    }
}

#[cfg(test)]
mod tests;
