//! The background thread that decodes and encodes for all tables of a broker. It ends with the last writer.
use std::panic::{AssertUnwindSafe, catch_unwind};

use env::{Env, Next, Worker, WorkerHandle};
use tokio::sync::{mpsc, oneshot};

/// `None` stops the worker.
type Job = Option<Box<dyn FnOnce() + Send>>;

pub(super) struct TableWorker {
    /// Each file that has memory has one job at a time.
    queue: mpsc::UnboundedSender<Job>,
    handle: WorkerHandle,
}

impl TableWorker {
    pub fn start(env: &Env) -> TableWorker {
        let (queue, jobs) = mpsc::unbounded_channel();
        TableWorker { queue, handle: env.spawn.worker("tables", Box::new(Jobs(jobs))) }
    }

    pub async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
        let (result, receiver) = oneshot::channel();
        self.send(Some(Box::new(move || drop(result.send(job())))));
        receiver.await.map_err(|_| "The encoding of a file has failed. The broker's log says why.".to_owned())
    }

    fn send(&self, job: Job) {
        drop(self.queue.send(job));
        self.handle.wake();
    }
}

impl Drop for TableWorker {
    fn drop(&mut self) {
        self.send(None);
    }
}

struct Jobs(mpsc::UnboundedReceiver<Job>);

impl Worker for Jobs {
    fn step(&mut self) -> Next {
        match self.0.try_recv() {
            Ok(Some(job)) => {
                // A panic of a worker would end the process, which no record may do.
                drop(catch_unwind(AssertUnwindSafe(job)));
                Next::Again
            }
            Ok(None) => Next::Stop,
            Err(_) => Next::Idle,
        }
    }

    fn is_background(&self) -> bool {
        true
    }
}
