//! Runs several futures concurrently in one task, in an order that is the same in every run.
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

/// A future for [`join_all`]. Pass a few thousand at most, because all are polled whenever one wakes.
pub type BoxedFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Runs futures concurrently and returns their outputs. Unlike `futures_util`'s version, it always polls in order.
pub async fn join_all<T: Unpin>(mut futures: Vec<BoxedFuture<'_, T>>) -> Vec<T> {
    let mut done: Vec<Option<T>> = futures.iter().map(|_| None).collect();
    poll_fn(|context| {
        let mut is_ready = true;
        for (future, done) in futures.iter_mut().zip(&mut done) {
            if done.is_some() {
                continue;
            }
            match future.as_mut().poll(context) {
                Poll::Ready(output) => *done = Some(output),
                Poll::Pending => is_ready = false,
            }
        }
        if is_ready { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    done.into_iter().map(|output| output.expect("all are done")).collect()
}
