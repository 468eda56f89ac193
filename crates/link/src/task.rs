//! A task that ends when its handle is dropped, and concurrency within a task.
use env::Env;
use env::join::{BoxedFuture, join_all};
use tokio::sync::oneshot;

pub(crate) struct Task {
    _running: oneshot::Sender<()>,
}

impl Task {
    /// The future is dropped wherever it waits, so it must be safe to cancel.
    pub fn spawn(env: &Env, name: &'static str, future: impl Future<Output = ()> + Send + 'static) -> Task {
        let (running, cancelled) = oneshot::channel();
        let future = Box::pin(future);
        let until_cancelled = async move {
            tokio::select! { biased;
                _ = cancelled => {}
                () = future => {}
            }
        };

        env.spawn.task(name, Box::pin(until_cancelled));
        Task { _running: running }
    }
}

/// Runs the futures concurrently in the caller's task, and returns their outputs in their order.
pub(crate) fn concurrently<'a, T: Unpin + Send + 'a>(
    futures: impl IntoIterator<Item = impl Future<Output = T> + Send + 'a>,
) -> BoxedFuture<'a, Vec<T>> {
    let boxed = futures.into_iter().map(|future| Box::pin(future) as BoxedFuture<'a, T>);
    Box::pin(join_all(boxed.collect()))
}
