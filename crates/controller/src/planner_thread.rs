//! Runs the planner on a thread of its own. It takes seconds in a large cluster, and meanwhile the controller has to
//! handle heartbeats and to fence brokers.

use env::{Next, Spawn, Worker};
use tokio::sync::oneshot;

/// Starts `work`, and returns the receiver of its result. The thread ends with the work.
pub fn start<T: Send + 'static>(spawn: &dyn Spawn, work: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
    let (sender, result) = oneshot::channel();
    // Sending fails only if the caller has stopped waiting.
    spawn.worker("planner", Box::new(Once(Some(move || drop(sender.send(work()))))));
    result
}

struct Once<F>(Option<F>);

impl<F: FnOnce() + Send> Worker for Once<F> {
    fn step(&mut self) -> Next {
        self.0.take().into_iter().for_each(|work| work());
        Next::Stop
    }
}
