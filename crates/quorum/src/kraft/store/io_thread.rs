//! A thread for the files of the quorum, so that no task waits for a disk. Jobs take turns: each does at most one write or
//! sync at a time, and a vote has a thread of its own.
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use env::{Env, Next, Worker, WorkerHandle};
use parking_lot::Mutex;

/// Makes about one call of the disk. Returns whether the job is done.
pub type Job = Box<dyn FnMut() -> bool + Send>;

#[derive(Clone)]
pub struct Hands {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    handle: OnceLock<WorkerHandle>,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    is_stopping: bool,
}

impl Hands {
    pub fn new(env: &Env, name: &'static str) -> Hands {
        let shared = Arc::new(Shared::default());
        let handle = env.spawn.worker(name, Box::new(Thread { shared: shared.clone() }));
        assert!(shared.handle.set(handle).is_ok(), "set once");
        Hands { shared }
    }

    /// Queues a job. Each caller waits for its last job, which bounds the queue.
    pub fn give(&self, job: impl FnMut() -> bool + Send + 'static) {
        self.shared.state.lock().jobs.push_back(Box::new(job));
        self.wake();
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

struct Thread {
    shared: Arc<Shared>,
}

impl Worker for Thread {
    fn step(&mut self) -> Next {
        let job = {
            let mut state = self.shared.state.lock();
            match state.jobs.pop_front() {
                Some(job) => job,
                None if state.is_stopping => return Next::Stop,
                None => return Next::Idle,
            }
        };
        let mut job = job;
        if !job() {
            self.shared.state.lock().jobs.push_back(job);
        }
        Next::Again
    }
}
