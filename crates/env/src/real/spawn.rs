//! Runs tasks on tokio, and each worker on its own thread. A panic in either aborts the process, since a broker without
//! its controller, heartbeats or journal writer must not look alive. A panic in a connection's task closes only that
//! connection.
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::thread;

use tokio::runtime::Handle;

use super::Clock;
use super::busy_wait::BusyWait;
use super::inline_polls::{self, Affinity, with_eager_tasks};
use super::wake_signal::{WakeSignal, with_deferred_wakes};
use crate::spawn::{Next, ThreadUsage, Worker, WorkerHandle};
use crate::{BoxFuture, Clock as _, Instant};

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

    /// Connections and eager tasks poll each other inline. Other tasks take no part, since their polls may be long.
    fn spawn_hosted(&self, future: BoxFuture<()>, is_eager: bool) {
        let affinity = Affinity { runtime: Arc::as_ptr(&self.is_shutting_down).addr(), is_eager };
        self.tokio.spawn(inline_polls::host(future, affinity, || Clock.now()));
    }

    fn aborting_on_panic(&self, name: &'static str, future: BoxFuture<()>) -> impl Future<Output = ()> + use<> {
        let is_shutting_down = self.is_shutting_down.clone();
        async move {
            if panics(future).await && !is_shutting_down.load(Ordering::Acquire) {
                abort("task", name);
            }
        }
    }
}

impl crate::Spawn for Spawn {
    fn task(&self, name: &'static str, future: BoxFuture<()>) {
        self.tokio.spawn(self.aborting_on_panic(name, future));
    }

    fn eager_task(&self, name: &'static str, future: BoxFuture<()>) {
        let (tokio, mut future) = (self.tokio.clone(), Box::pin(self.aborting_on_panic(name, future)));
        // Timers and sockets need the runtime on a worker's thread too.
        let in_runtime = std::future::poll_fn(move |context| {
            let _entered = tokio.enter();
            future.as_mut().poll(context)
        });
        self.spawn_hosted(Box::pin(in_runtime), true);
    }

    fn connection(&self, future: BoxFuture<()>) {
        let contained = async move {
            if panics(future).await {
                report(format_args!("the task of a connection panicked; only that connection is closed"));
            }
        };
        self.spawn_hosted(Box::pin(contained), false);
    }

    fn worker(&self, name: &'static str, worker: Box<dyn Worker>) -> WorkerHandle {
        let signal = Arc::new(WakeSignal::default());
        let (handle, stopped) = WorkerHandle::new(signal.clone().into());
        let run = move || {
            signal.bind_to_current_thread();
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

    fn yield_core(&self) {
        thread::yield_now();
    }

    fn busy(&self) -> Option<ThreadUsage> {
        let metrics = self.tokio.metrics();
        let threads = metrics.num_workers();
        Some(ThreadUsage { threads, time: (0..threads).map(|thread| metrics.worker_total_busy_duration(thread)).sum() })
    }
}

pub(super) fn run(mut worker: Box<dyn Worker>, signal: &WakeSignal) {
    if worker.is_background() {
        crate::os::lower_thread_priority();
    }
    let mut busy_wait = BusyWait::new(super::cores());
    loop {
        // The signal is cleared before the step, so that a wake-up during the step causes another step.
        signal.clear();
        let next = match worker.runs_eager_tasks() {
            true => with_eager_tasks(|| worker.step(), || signal.is_woken()),
            false => worker.step(),
        };
        let until = match next {
            Next::Again => continue,
            Next::At(at) => at,
            Next::Idle => Instant::NEVER,
            Next::Stop => return,
        };
        crate::sync::pause_point();
        if !signal.is_woken() {
            busy_wait.until(worker.busy_wait(), || Clock.now(), || signal.is_woken());
            signal.sleep_until(until);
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
    std::future::poll_fn(|context| {
        crate::sync::pause_point();
        match with_deferred_wakes(|| catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context)))) {
            Ok(poll) => poll.map(|()| false),
            Err(_) => Poll::Ready(true),
        }
    })
    .await
}
