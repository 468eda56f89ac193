//! Helpers for async tasks: running several futures concurrently in one task, and giving a future a deadline.
pub use env::join::{BoxedFuture, join_all};
use env::{Clock, Instant};

/// Returns `None` if the deadline comes before the future's output.
pub async fn before<T>(clock: &dyn Clock, deadline: Instant, future: BoxedFuture<'_, T>) -> Option<T> {
    tokio::select! { biased;
        output = future => Some(output),
        () = clock.sleep_until(deadline) => None,
    }
}
