//! Runs blocking work, such as that on a disk, on a worker thread.
use env::{Env, Next, Worker};
use tokio::sync::oneshot;

use crate::start_error::StartError;

pub(crate) async fn on_worker<T: Send + 'static>(
    env: &Env,
    name: &'static str,
    work: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    struct Once(Option<Box<dyn FnOnce() + Send>>);
    impl Worker for Once {
        fn step(&mut self) -> Next {
            self.0.take().into_iter().for_each(|work| work());
            Next::Stop
        }
    }
    let (sender, result) = oneshot::channel();
    // Sending the result fails only if the caller has stopped waiting for it.
    env.spawn.worker(name, Box::new(Once(Some(Box::new(move || drop(sender.send(work())))))));
    result.await.map_err(|_| StartError("the process is exiting".to_owned()))?
}
