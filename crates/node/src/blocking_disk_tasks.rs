//! Runs blocking work, such as that on a disk, on a worker thread.
use env::Env;

use crate::start_error::StartError;

pub(crate) async fn on_worker<T: Send + 'static>(
    env: &Env,
    name: &'static str,
    work: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    // The work may own a whole configuration, which would make every future that awaits this one larger.
    Box::pin(env::run_blocking(&*env.spawn, name, work)).await.map_err(StartError)?
}
