//! A thread for the quorum's blocking file I/O, so that no async task waits for the disk. Jobs run round-robin, with
//! about one write or sync per step.
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use env::sync::Mutex;
use env::{Env, Next, Worker, WorkerHandle};
use tokio::sync::oneshot;

/// A job that performs about one disk call each time it is invoked, and returns true when it is done.
pub type Job = Box<dyn FnMut() -> bool + Send>;

#[derive(Clone)]
pub struct IoThread {
    shared: Arc<JobQueue>,
}

#[derive(Default)]
struct JobQueue {
    state: Mutex<QueueState>,
    handle: OnceLock<WorkerHandle>,
}

#[derive(Default)]
struct QueueState {
    jobs: VecDeque<Job>,
    is_stopping: bool,
}

impl IoThread {
    pub fn new(env: &Env, name: &'static str) -> IoThread {
        let shared = Arc::new(JobQueue::default());
        let handle = env.spawn.worker(name, Box::new(IoWorker { shared: shared.clone() }));
        assert!(shared.handle.set(handle).is_ok(), "set once");
        IoThread { shared }
    }

    /// Queues a job. The queue is bounded, because each caller waits for its previous job.
    pub fn submit(&self, job: impl FnMut() -> bool + Send + 'static) {
        self.shared.state.lock().jobs.push_back(Box::new(job));
        self.wake();
    }

    /// Queues a job that needs only one step. The receiver gets its result.
    pub fn call<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        let mut job = Some(move || drop(sender.send(job())));
        self.submit(move || job.take().map(|job| job()).is_some());
        receiver
    }

    /// Ends the thread once no job is left.
    pub async fn stop(&self) {
        self.shared.state.lock().is_stopping = true;
        self.wake();
        if let Some(handle) = self.shared.handle.get().cloned() {
            handle.stopped().await;
        }
    }

    fn wake(&self) {
        if let Some(handle) = self.shared.handle.get() {
            handle.wake();
        }
    }
}

struct IoWorker {
    shared: Arc<JobQueue>,
}

impl Worker for IoWorker {
    fn step(&mut self) -> Next {
        let mut job = {
            let mut state = self.shared.state.lock();
            match state.jobs.pop_front() {
                Some(job) => job,
                None if state.is_stopping => return Next::Stop,
                None => return Next::Idle,
            }
        };
        if !job() {
            self.shared.state.lock().jobs.push_back(job);
        }
        Next::Again
    }
}
