//! The pause between two steps of a copy, a download or a verification, which leaves the volume to producers.
use env::{Clock, Instant};
use storage::LogDir;

/// Pauses after a step of `size_bytes` that started at `began`, if the directory's volume has lately stalled.
pub async fn pace(clock: &dyn Clock, directory: &LogDir, size_bytes: u64, began: Instant) {
    if let Some(next_step) = directory.next_background_step(size_bytes, began) {
        clock.sleep_until(next_step).await;
    }
}
