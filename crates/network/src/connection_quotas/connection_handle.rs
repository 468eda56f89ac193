//! A handle to an open connection: its last activity, and a signal to close it. It costs one atomic store per request,
//! and one atomic load each time the connection's task wakes.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use env::Instant;
use env::sync::Mutex;

pub(crate) struct ConnectionHandle {
    pub listener: Arc<str>,
    active_at: AtomicU64,
    must_close: AtomicBool,
    waker: Mutex<Option<Waker>>,
}

impl ConnectionHandle {
    pub fn new(listener: Arc<str>, now: Instant) -> Self {
        Self { listener, active_at: now.0.into(), must_close: false.into(), waker: Mutex::default() }
    }

    pub fn active(&self, now: Instant) {
        self.active_at.store(now.0, Ordering::Relaxed);
    }

    pub fn active_at(&self) -> Instant {
        Instant(self.active_at.load(Ordering::Relaxed))
    }

    pub fn close(&self) {
        let mut waker = self.waker.lock();
        // The flag is set under the lock, because `CloseSignal` rechecks it under the lock.
        self.must_close.store(true, Ordering::Relaxed);
        let waiting = waker.take();
        drop(waker);
        waiting.into_iter().for_each(Waker::wake);
    }

    pub fn must_close(&self) -> bool {
        self.must_close.load(Ordering::Relaxed)
    }
}

/// A future that completes when the connection is asked to close.
pub(crate) struct CloseSignal<'s> {
    handle: &'s ConnectionHandle,
    /// A copy of the waker in `handle.waker`, so that most polls need no lock.
    waker: Option<Waker>,
}

impl<'s> CloseSignal<'s> {
    pub fn of(handle: &'s ConnectionHandle) -> Self {
        Self { handle, waker: None }
    }
}

impl Future for CloseSignal<'_> {
    type Output = ();

    fn poll(mut self: std::pin::Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.handle.must_close() {
            return Poll::Ready(());
        }
        if self.waker.as_ref().is_some_and(|known| known.will_wake(context.waker())) {
            return Poll::Pending; // This is the common case, since a task keeps its waker.
        }
        let handle = self.handle;
        let mut waker = handle.waker.lock();
        if handle.must_close() {
            return Poll::Ready(());
        }
        *waker = Some(context.waker().clone());
        self.waker = Some(context.waker().clone());
        Poll::Pending
    }
}
