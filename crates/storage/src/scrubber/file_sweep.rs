//! The scrubber's frequent look at the names and sizes of all segment files. It reads no records.
use std::time::Duration;

use env::Instant;

use crate::log_registry::LogRegistry;

pub(super) struct FileSweep {
    pub due_at: Instant,
    /// The size of all logs in the last complete sweep.
    pub total_bytes: u64,
    /// The last log that the current sweep has checked.
    log_id: Option<u64>,
    counted_bytes: u64,
}

/// A step ends with the log that makes it reach this many segments.
const STEP_SEGMENTS: usize = 200;
/// This pause keeps a sweep at about a thousandth of a core, however many segments there are.
const PAUSE_PER_SEGMENT: Duration = Duration::from_millis(5);

impl FileSweep {
    pub fn new(due_at: Instant) -> Self {
        Self { due_at, total_bytes: 0, log_id: None, counted_bytes: 0 }
    }

    /// Checks the next logs (blocking). After the last one, the next sweep is due after `backoff`.
    pub fn step(&mut self, registry: &LogRegistry, now: Instant, backoff: Duration) {
        let mut segments = 0;
        while segments < STEP_SEGMENTS {
            let Some(log) = registry.after(self.log_id, 1).pop() else {
                *self = Self { total_bytes: self.counted_bytes, ..Self::new(now + backoff) };
                return;
            };
            if let Err(error) = log.check_files() {
                // If the error lasts, the reads of the pass meet it too, and take it to health.
                tracing::debug!(log = %log.name(), "the files of a log cannot be checked: {error}");
            }
            segments += log.segments();
            self.counted_bytes += log.size_bytes();
            self.log_id = Some(log.log_id());
        }
        self.due_at = now + PAUSE_PER_SEGMENT * segments as u32;
    }
}
