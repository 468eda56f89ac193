//! Runs a bounded number of requests at the same time.
use std::sync::Arc;

use env::Env;
use tokio::sync::{Semaphore, oneshot};

/// Runs the futures as tasks, so that their timeouts do not add up. Returns their results in the same order.
pub(crate) async fn side_by_side<T: Send + 'static>(
    env: &Env,
    concurrent_max: usize,
    futures: Vec<impl Future<Output = Result<T, String>> + Send + 'static>,
) -> Vec<Result<T, String>> {
    let (permits, mut receivers) = (Arc::new(Semaphore::new(concurrent_max)), Vec::new());
    for future in futures {
        let (permits, (sender, receiver)) = (permits.clone(), oneshot::channel());
        let task = async move {
            let _permit = permits.acquire().await;
            drop(sender.send(future.await));
        };
        env.spawn.task("takeover", Box::pin(task));
        receivers.push(receiver);
    }
    let mut results = Vec::new();
    for receiver in receivers {
        results.push(receiver.await.unwrap_or_else(|_| Err("the process is ending".to_owned())));
    }
    results
}
