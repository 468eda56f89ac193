//! Bounds what downloads from the bucket add to the group commits of a log directory, which they share with producers.
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::LogDir;

/// A download appends about 1 MiB in its turn, so this many fill [`env::disk::WRITEBACK_WINDOW_BYTES`].
const TURNS: usize = 2;

pub(crate) struct DownloadTurns(Semaphore);

impl Default for DownloadTurns {
    fn default() -> Self {
        Self(Semaphore::new(TURNS))
    }
}

impl LogDir {
    /// Waits for the right to append one chunk. The caller keeps the permit until that chunk is durable.
    pub async fn download_turn(&self) -> SemaphorePermit<'_> {
        self.shared().download_turns.0.acquire().await.expect("this semaphore is never closed")
    }
}
