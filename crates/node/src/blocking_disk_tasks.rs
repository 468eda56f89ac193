//! Runs blocking work, such as that on a disk, on a worker thread.
use env::{Env, one_shot_worker};
use tokio::sync::oneshot;

use crate::start_error::StartError;

pub(crate) async fn on_worker<T: Send + 'static>(
    env: &Env,
    name: &'static str,
    work: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    let (sender, result) = oneshot::channel();
    // Sending the result fails only if the caller has stopped waiting for it.
    env.spawn.worker(name, one_shot_worker(move || drop(sender.send(work()))));
    result.await.map_err(|_| StartError("the process is exiting".to_owned()))?
}
