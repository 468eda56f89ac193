//! Runs tasks on tokio, and each worker on its own thread. A panic in either aborts the process, since a broker without
//! its controller, heartbeats or journal writer must not look alive. A panic in a connection's task closes only that
//! connection.
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Poll, Wake};
use std::thread::{self, Thread};

use tokio::runtime::Handle;

use super::Clock;
use crate::spawn::{Next, ThreadUsage, Worker, WorkerHandle};
use crate::{BoxFuture, Clock as _};

#[derive(Clone, Debug)]
pub struct Spawn {
    tokio: Handle,
    is_shutting_down: Arc<AtomicBool>,
}

/// Signals on drop that the runtime is shutting down. Tokio then drops tasks in any order, and a task that panics
/// because another one is gone must not turn a normal exit into an abort.
#[derive(Default)]
pub(super) struct ShutdownGuard(Arc<AtomicBool>);

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

impl Spawn {
    pub fn new(tokio: Handle) -> Self {
        Self { tokio, is_shutting_down: Arc::default() }
    }

    pub(super) fn guarded(tokio: Handle, guard: &ShutdownGuard) -> Self {
        Self { tokio, is_shutting_down: guard.0.clone() }
    }
}

impl crate::Spawn for Spawn {
    fn task(&self, name: &'static str, future: BoxFuture<()>) {
        let is_shutting_down = self.is_shutting_down.clone();
        self.tokio.spawn(async move {
            if panics(future).await && !is_shutting_down.load(Ordering::Acquire) {
                abort("task", name);
            }
        });
    }

    fn connection(&self, future: BoxFuture<()>) {
        self.tokio.spawn(async move {
            if panics(future).await {
                report(format_args!("the task of a connection panicked; only that connection is closed"));
            }
        });
    }

    fn worker(&self, name: &'static str, worker: Box<dyn Worker>) -> WorkerHandle {
        let signal = Arc::new(WakeSignal::default());
        let (handle, stopped) = WorkerHandle::new(signal.clone().into());
        let run = move || {
            signal.thread.get_or_init(thread::current);
            // Unwind safety does not matter here, because the process aborts after a panic.
            if catch_unwind(AssertUnwindSafe(|| run(worker, &signal))).is_err() {
                abort("worker", name);
            }
            stopped();
        };
        let started = thread::Builder::new().name(name.to_owned()).spawn(run);
        started.unwrap_or_else(|error| panic!("cannot start a thread for the worker `{name}`: {error}"));
        handle
    }

    fn busy(&self) -> Option<ThreadUsage> {
        let metrics = self.tokio.metrics();
        let threads = metrics.num_workers();
        Some(ThreadUsage { threads, time: (0..threads).map(|thread| metrics.worker_total_busy_duration(thread)).sum() })
    }
}

fn run(mut worker: Box<dyn Worker>, signal: &WakeSignal) {
    loop {
        // The flag is cleared before the step, so that a wake-up during the step causes another step.
        signal.is_woken.swap(false, Ordering::AcqRel);
        match worker.step() {
            Next::Again => {}
            Next::At(at) => {
                while !signal.is_woken.load(Ordering::Acquire) {
                    let left = at.since(Clock.now());
                    if left.is_zero() {
                        break;
                    }
                    thread::park_timeout(left);
                }
            }
            Next::Idle => {
                while !signal.is_woken.load(Ordering::Acquire) {
                    thread::park();
                }
            }
            Next::Stop => return,
        }
    }
}

#[derive(Default)]
struct WakeSignal {
    is_woken: AtomicBool,
    /// The worker's thread, once it has started. Its first step runs without a wake-up.
    thread: OnceLock<Thread>,
}

impl Wake for WakeSignal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // Only the first wake-up since the step began needs a system call to unpark the thread.
        if !self.is_woken.swap(true, Ordering::AcqRel)
            && let Some(thread) = self.thread.get()
        {
            thread.unpark();
        }
    }
}

/// Writes to stderr and ignores errors. `eprintln!` would panic on an error, and so skip the abort that follows.
fn report(text: std::fmt::Arguments<'_>) {
    let _ = writeln!(std::io::stderr(), "ottla: {text}");
}

fn abort(kind: &str, name: &str) -> ! {
    report(format_args!("the {kind} `{name}` panicked; aborting the process"));
    std::process::abort()
}

/// Runs the future to its end, and returns whether it has panicked. It is not polled again after a panic.
async fn panics(mut future: BoxFuture<()>) -> bool {
    std::future::poll_fn(|context| match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context))) {
        Ok(poll) => poll.map(|()| false),
        Err(_) => Poll::Ready(true),
    })
    .await
}
