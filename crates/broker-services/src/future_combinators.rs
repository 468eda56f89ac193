//! Helpers for async tasks: running several futures concurrently in one task, and yielding to other tasks.
use std::future::poll_fn;
use std::task::Poll;

pub use env::join::{BoxedFuture, join_all};
use env::{Clock, Instant};

/// Yields once, so that other tasks can run.
pub async fn yield_now() {
    let mut has_waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Returns `None` if the deadline comes before the future's output.
pub async fn before<T>(clock: &dyn Clock, deadline: Instant, future: BoxedFuture<'_, T>) -> Option<T> {
    tokio::select! { biased;
        output = future => Some(output),
        () = clock.sleep_until(deadline) => None,
    }
}
