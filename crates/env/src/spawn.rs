//! Tasks (futures) and workers (each on a thread of its own). A worker is a struct with a `step`, which takes work from
//! a queue, makes at most one write or sync on `Disk`, and says when to call it again. The real implementation calls
//! `step` in a loop on a thread; the simulator calls it as an event with simulated latency.
use std::task::Waker;
use std::time::Duration;

use crate::BoxFuture;
use crate::clock::Instant;

pub trait Spawn: Send + Sync {
    /// Runs a future until it ends or the node does. If it panics, the process ends.
    fn task(&self, name: &'static str, future: BoxFuture<()>);
    /// Like [`Self::task`], but a worker that [runs eager tasks](Worker::runs_eager_tasks) may poll the future on its own
    /// thread after waking it. The poll that follows such a wake-up must be short.
    fn eager_task(&self, name: &'static str, future: BoxFuture<()>) {
        self.task(name, future);
    }
    /// Runs a future that serves one accepted connection. If it panics, only that connection ends, so that no request
    /// can end the process. In the simulator every panic fails the run.
    fn connection(&self, future: BoxFuture<()>) {
        self.task("connection", future);
    }
    /// Runs a worker until it returns [`Next::Stop`] or the node stops. Its first step runs immediately.
    fn worker(&self, name: &'static str, worker: Box<dyn Worker>) -> WorkerHandle;
    /// Lets threads that wait for this core run first. A worker calls it during long work that can wait.
    fn yield_core(&self) {}
    /// The utilization of the threads that run tasks. `None` in the simulator, which has no real threads.
    fn busy(&self) -> Option<ThreadUsage> {
        None
    }
}

/// The number of threads that run tasks, and their total busy time since the start.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ThreadUsage {
    pub threads: usize,
    pub time: Duration,
}

/// A worker whose only step is `job`, for blocking work that needs a short-lived thread.
pub fn one_shot_worker(job: impl FnOnce() + Send + 'static) -> Box<dyn Worker> {
    struct OneShot<F>(Option<F>);
    impl<F: FnOnce() + Send> Worker for OneShot<F> {
        fn step(&mut self) -> Next {
            self.0.take().into_iter().for_each(|job| job());
            Next::Stop
        }
    }
    Box::new(OneShot(Some(job)))
}

/// Runs `job` on a short-lived thread, and returns its result. It fails only if the process exits first.
pub async fn run_blocking<T: Send + 'static>(
    spawn: &dyn Spawn,
    name: &'static str,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    let (sender, result) = tokio::sync::oneshot::channel();
    // Sending the result fails only if the caller has stopped waiting for it.
    spawn.worker(name, one_shot_worker(move || drop(sender.send(job()))));
    result.await.map_err(|_| "the process is exiting".to_owned())
}

/// Yields once, so that other tasks can run. That includes those whose sockets have become ready meanwhile, which tokio
/// would not notice for dozens of turns if the task only woke itself. On any other thread, the task only wakes itself.
pub async fn yield_now() {
    tokio::task::yield_now().await;
}

pub trait Worker: Send {
    fn step(&mut self) -> Next;
    /// How long it is worth keeping a core busy for the next wake-up, instead of sleeping at once. This is only a hint.
    fn busy_wait(&self) -> Duration {
        Duration::ZERO
    }
    /// Whether its thread should get only the CPU time that others leave. It must then hold no lock that they need for
    /// long. This is only a hint.
    fn is_background(&self) -> bool {
        false
    }
    /// Whether its thread may poll the [eager tasks](Spawn::eager_task) that its next step wakes. They wait for the end
    /// of that step, so it must not block after a wake-up. This is only a hint.
    fn runs_eager_tasks(&self) -> bool {
        false
    }
}

/// When a worker's next step should run. A wake-up that arrives during a step is never lost.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Next {
    /// Run the next step immediately.
    Again,
    /// Run the next step at this time, or earlier if the worker is woken.
    At(Instant),
    /// Run the next step when the worker is woken.
    Idle,
    /// Stop and drop the worker.
    Stop,
}

/// A handle to wake a worker, or to wait until it has stopped. Dropping the handle does not stop the worker.
#[derive(Clone)]
pub struct WorkerHandle {
    waker: Waker,
    stopped: std::sync::Arc<tokio::sync::Semaphore>,
}

impl WorkerHandle {
    /// Returns a handle, and a closure that the `Spawn` implementation must call after it has dropped the worker.
    pub fn new(waker: Waker) -> (Self, impl FnOnce() + Send) {
        let stopped = std::sync::Arc::new(tokio::sync::Semaphore::new(0));
        let signal = stopped.clone();
        (Self { waker, stopped }, move || signal.close())
    }

    /// Makes the worker run another step. A task's wake-up may take effect only when the task next yields, so a task
    /// must not block its thread to wait for a worker.
    pub fn wake(&self) {
        self.waker.wake_by_ref();
    }

    /// Completes once the worker has returned [`Next::Stop`] and has been dropped.
    pub async fn stopped(&self) {
        let closed = self.stopped.acquire().await;
        assert!(closed.is_err(), "nobody adds permits to this semaphore");
    }
}
