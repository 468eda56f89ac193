//! Bounds the wait of a request for a log directory's disk reader, so that a read that does not return cannot hold up
//! the partitions in other directories. What counts is how long the reader has been busy with one read, and not how
//! long the request has been queued. A read that nobody waits for any more still fills the page cache for the retry.
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Instant};
use storage::{LogDir, LogDirs};

/// The timeout on a broker with several directories. It is below the default of `ottla.replica.stall.timeout.ms`.
const SHARED_TIMEOUT: Duration = Duration::from_secs(1);
/// With one directory, a response only has to come before the client's `request.timeout.ms`.
const SOLE_TIMEOUT: Duration = Duration::from_secs(20);

pub struct ReadTimeout {
    clock: Arc<dyn Clock>,
    timeout: Duration,
}

impl ReadTimeout {
    pub(crate) fn new(clock: Arc<dyn Clock>, directories: &LogDirs) -> Self {
        Self { clock, timeout: if directories.all().len() > 1 { SHARED_TIMEOUT } else { SOLE_TIMEOUT } }
    }

    /// Awaits `read`, or returns `None` once the timeout has expired. If it has already, `read` is never polled, so that
    /// no reads pile up behind a stuck one.
    pub async fn run<T>(&self, directory: &LogDir, read: impl Future<Output = T>) -> Option<T> {
        let mut read = pin!(read);
        while let Some(deadline) = self.deadline(directory) {
            tokio::select! { biased;
                done = &mut read => return Some(done),
                () = self.clock.sleep_until(deadline) => {}
            }
        }
        None
    }

    /// How long one read may take.
    pub fn duration(&self) -> Duration {
        self.timeout
    }

    pub(crate) fn has_expired(&self, directory: &LogDir) -> bool {
        self.deadline(directory).is_none()
    }

    /// When the timeout can expire at the earliest, or `None` if it has expired.
    fn deadline(&self, directory: &LogDir) -> Option<Instant> {
        let now = self.clock.now();
        Some(directory.reading_since().unwrap_or(now) + self.timeout).filter(|deadline| now < *deadline)
    }
}
