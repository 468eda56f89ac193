//! Runs a piece of work on a thread of low priority. In a broker, the threads of tasks also serve Produce.
use std::panic::{AssertUnwindSafe, catch_unwind};

use env::{Env, Next, Worker};
use tokio::sync::oneshot;

use crate::Error;

pub async fn in_background<T: Send + 'static>(
    env: &Env,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let (sender, result) = oneshot::channel();
    let worker = Box::new(OneStep(Some(Box::new(move || drop(sender.send(work()))))));
    // If the process may start no more threads, only this work fails.
    let _ = catch_unwind(AssertUnwindSafe(|| env.spawn.worker("records", worker)));
    result.await.unwrap_or_else(|_| Err(Error::new("the records could not be processed")))
}

struct OneStep(Option<Box<dyn FnOnce() + Send>>);

impl Worker for OneStep {
    fn step(&mut self) -> Next {
        // A panic of a worker would end the process, which no request may do.
        let _ = self.0.take().map(|work| catch_unwind(AssertUnwindSafe(work)));
        Next::Stop
    }

    fn is_background(&self) -> bool {
        true
    }
}
