//! Runs the planner on a thread of its own. It takes seconds in a large cluster, and meanwhile the controller has to
//! handle heartbeats and to fence brokers.

use env::{Spawn, one_shot_worker};
use tokio::sync::oneshot;

/// Starts `work`, and returns the receiver of its result. The thread ends with the work.
pub fn start<T: Send + 'static>(spawn: &dyn Spawn, work: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
    let (sender, result) = oneshot::channel();
    // Sending fails only if the caller has stopped waiting.
    spawn.worker("planner", one_shot_worker(move || drop(sender.send(work()))));
    result
}
