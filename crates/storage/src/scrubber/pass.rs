//! The scrubber's passes over all records of a log directory, and their schedule. A pass is spread over half of the
//! interval, so a record is verified within the interval even if it comes first in one pass and last in the next.
use std::time::Duration;

use record::Offset;

use super::position::ScrubPosition;
use crate::log::{Log, ReadError, VerifyCursor};
use crate::log_dir_shared_state::LogDirContext;
use crate::log_registry::LogRegistry;
use crate::segment::STEP_BYTES;

pub(super) struct ScrubPass {
    pub position: ScrubPosition,
    // cursor.offset() == position.offset
    cursor: VerifyCursor,
    /// How many steps have failed at the cursor.
    failures: u32,
}

/// After this many failed steps the rest of a segment is left to the next pass, so that it holds up no other.
const FAILURES_MAX: u32 = 3;

impl ScrubPass {
    pub fn at(position: ScrubPosition) -> Self {
        Self { position, cursor: VerifyCursor::at(position.offset), failures: 0 }
    }

    /// How long ago the pass began. A clock that has gone back does not postpone it by more than its length.
    pub fn age(&mut self, wall_ms: i64) -> Duration {
        self.position.began_ms = self.position.began_ms.min(wall_ms);
        Duration::from_millis(wall_ms.abs_diff(self.position.began_ms))
    }

    /// The age of the pass at which its next step is due.
    pub fn due_age(&self, interval: Duration, total_bytes: u64) -> Duration {
        let share = (self.position.read_bytes as f64 + STEP_BYTES as f64) / total_bytes.max(1) as f64;
        (interval / 2).mul_f64(share.min(1.0))
    }

    /// Verifies some records, or moves on to the next log or pass (blocking). Returns the bytes that it has read, or
    /// `None` after a failure.
    pub fn step(&mut self, shared: &LogDirContext, registry: &LogRegistry) -> Option<u64> {
        let ScrubPosition { log_id, offset, end, .. } = self.position;
        if let Some(log) = registry.by_id(log_id).filter(|_| offset < end) {
            return self.verify(&log);
        }

        match registry.after(Some(log_id), 1).pop() {
            Some(log) => {
                let end = log.state().ends().written.offset;
                *self = Self::at(ScrubPosition { log_id: log.log_id(), offset: Offset::ZERO, end, ..self.position });
            }
            None => {
                shared.counters.scrub_passes.add(1);
                *self = Self::at(ScrubPosition::start(shared.env.clock.wall_ms()));
            }
        }
        Some(0)
    }

    fn verify(&mut self, log: &Log) -> Option<u64> {
        match log.verify_step(&self.cursor) {
            Ok(step) => {
                log.shared.counters.scrubbed_bytes.add(step.size_bytes);
                self.position.read_bytes = self.position.read_bytes.saturating_add(step.size_bytes);
                self.move_to(step.next);
                Some(step.size_bytes)
            }
            Err(ReadError::Deleted) => {
                self.move_to(VerifyCursor::at(self.position.end));
                Some(0)
            }
            Err(error) => {
                self.failures += 1;
                if self.failures == FAILURES_MAX {
                    tracing::warn!(log = %log.name(), "the scrubber skips the rest of a segment: {error}");
                    let state = log.state();
                    self.move_to(VerifyCursor::at(state.segment_end(self.position.offset.max(state.ends().log_start))));
                }
                None
            }
        }
    }

    fn move_to(&mut self, next: VerifyCursor) {
        // A log that was truncated ends before the end that the pass has noted.
        let has_ended = next.offset() <= self.position.offset;
        self.cursor = if has_ended { VerifyCursor::at(self.position.end) } else { next };
        self.position.offset = self.cursor.offset();
        self.failures = 0;
    }
}
