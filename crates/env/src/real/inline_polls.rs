//! Polls a woken task on the thread that has woken it, once that thread's own poll or step has ended. Waking another thread
//! takes more time than most polls do. Each task has a tokio task as its host, which polls it at all other times.
use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
#[cfg(not(test))]
use std::{
    sync::{Mutex, MutexGuard},
    thread_local,
};

// The unit tests run this file on the threads and locks of shuttle, which chooses their order.
#[cfg(test)]
use shuttle::{
    sync::{Mutex, MutexGuard},
    thread_local,
};

use crate::{BoxFuture, Instant};

/// A host polls other tasks only until its own poll and theirs have taken this long. Longer polls are worth another thread.
const INLINE_TIME_MAX: Duration = Duration::from_micros(150);
/// After a long poll, a task is polled inline again once it has had this many short ones in a row. The polls that only
/// read a request are short even on a connection whose responses take long.
const SHORT_POLLS_MIN: u8 = 3;

/// The threads on which a task may be polled.
#[derive(Clone, Copy)]
pub(super) struct Affinity {
    /// Identifies the task's runtime. The console has its own, so that its work stays off the broker's threads.
    pub runtime: usize,
    /// Whether workers may poll it too.
    pub is_eager: bool,
}

struct Task {
    affinity: Affinity,
    short_polls_missing: AtomicU8,
    state: Mutex<TaskState>,
}

struct TaskState {
    /// The thread that polls the future takes it out, so no other thread has to wait for that poll.
    future: Option<BoxFuture<()>>,
    /// Whether another thread has wanted to poll the future meanwhile.
    needs_another_poll: bool,
    has_ended: bool,
    host: Waker,
}

/// Ends the task when its host is dropped. The future holds wakers of the task, and would never be freed otherwise.
struct HostGuard(Arc<Task>);

/// What a thread is doing, which decides whether it keeps the tasks that it wakes.
#[derive(Clone, Copy)]
enum Activity {
    Other,
    /// The address of the polled task is only compared.
    Poll {
        runtime: usize,
        task: *const Task,
    },
    Step,
}

thread_local! {
    static ACTIVITY: Cell<Activity> = const { Cell::new(Activity::Other) };
    /// The tasks that this thread has woken and kept. The newest is polled first, as in tokio.
    static WOKEN: RefCell<Vec<Arc<Task>>> = const { RefCell::new(Vec::new()) };
}

/// The future of the host, which ends when `future` does. That must not unwind.
pub(super) async fn host(future: BoxFuture<()>, affinity: Affinity, now: impl Fn() -> Instant) {
    let host = Waker::noop().clone();
    let state = Mutex::new(TaskState { future: Some(future), needs_another_poll: false, has_ended: false, host });
    let guard = HostGuard(Arc::new(Task { affinity, short_polls_missing: AtomicU8::new(0), state }));

    std::future::poll_fn(|context| {
        let mut time = now();
        let deadline = time + INLINE_TIME_MAX;
        let has_ended = guard.0.poll_on_task_thread(Some(context.waker()), &mut time, &now);

        while let Some(task) = next_woken() {
            match time < deadline {
                true => _ = task.poll_on_task_thread(None, &mut time, &now),
                false => task.wake_host(),
            }
        }
        if has_ended { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// Runs a worker's `step`, and then the eager tasks that it has woken. While the worker `is_busy`, their hosts run them.
pub(super) fn with_eager_tasks<T>(step: impl FnOnce() -> T, is_busy: impl Fn() -> bool) -> T {
    let next = during(Activity::Step, step);

    while let Some(task) = next_woken() {
        match is_busy() {
            true => task.wake_host(),
            false => _ = task.poll(None),
        }
    }
    next
}

fn during<T>(activity: Activity, work: impl FnOnce() -> T) -> T {
    ACTIVITY.with(|current| current.set(activity));
    let result = work();
    ACTIVITY.with(|current| current.set(Activity::Other));
    result
}

fn next_woken() -> Option<Arc<Task>> {
    WOKEN.with(|woken| woken.borrow_mut().pop())
}

impl Task {
    fn state(&self) -> MutexGuard<'_, TaskState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Like [`Self::poll`], and advances `time` from the poll's beginning to its end.
    fn poll_on_task_thread(
        self: &Arc<Self>,
        host: Option<&Waker>,
        time: &mut Instant,
        now: impl Fn() -> Instant,
    ) -> bool {
        let activity = Activity::Poll { runtime: self.affinity.runtime, task: Arc::as_ptr(self) };
        let has_ended = during(activity, || self.poll(host));

        let began = std::mem::replace(time, now());
        let is_long = *time - began > INLINE_TIME_MAX;
        let missing =
            if is_long { SHORT_POLLS_MIN } else { self.short_polls_missing.load(Ordering::Relaxed).saturating_sub(1) };
        self.short_polls_missing.store(missing, Ordering::Relaxed);
        has_ended
    }

    /// Returns whether the task has ended. Only the host passes its waker.
    fn poll(self: &Arc<Self>, host: Option<&Waker>) -> bool {
        let mut state = self.state();
        host.into_iter().for_each(|host| state.host.clone_from(host));
        state.needs_another_poll = state.future.is_none();
        let Some(mut future) = state.future.take() else { return state.has_ended };
        drop(state);

        let polled = future.as_mut().poll(&mut Context::from_waker(&Waker::from(self.clone())));

        let mut state = self.state();
        state.has_ended |= polled.is_ready();
        let has_ended = state.has_ended;
        let needs_host = if has_ended { host.is_none() } else { state.needs_another_poll };
        if !has_ended {
            state.future = Some(future);
        }
        drop(state);

        if needs_host {
            self.wake_host();
        }
        has_ended
    }

    fn wake_host(&self) {
        let host = self.state().host.clone();
        host.wake();
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        let is_kept = match ACTIVITY.with(Cell::get) {
            Activity::Other => false,
            // A task that wakes itself yields, and must come after the others in tokio's queue.
            Activity::Poll { runtime, task } => {
                let is_quick = self.short_polls_missing.load(Ordering::Relaxed) == 0;
                is_quick && runtime == self.affinity.runtime && task != Arc::as_ptr(&self)
            }
            Activity::Step => self.affinity.is_eager,
        };
        if is_kept { WOKEN.with(|woken| woken.borrow_mut().push(self)) } else { self.wake_host() }
    }
}

impl Drop for HostGuard {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.has_ended = true;
        let future = state.future.take();
        // Dropping the future may wake this task, which takes the lock.
        drop(state);
        drop(future);
    }
}

#[cfg(test)]
mod tests;
