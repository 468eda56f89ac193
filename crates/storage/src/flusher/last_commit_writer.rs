//! Keeps the file `last-commit` close behind the journal. An idle directory costs no write and no timer.
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::Instant;

use super::{Flusher, StepResult, Work};
use crate::last_commit;

/// How long the file lags behind a commit, and so the shortest time between two writes.
const DELAY: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct LastCommitWriter {
    due_at: Option<Instant>,
    is_failing: bool,
}

impl Flusher {
    pub(super) fn step_last_commit(&mut self) -> StepResult {
        if self.shared.unnoted_commit.load(Ordering::Acquire) == 0 {
            return Ok(Work::Idle);
        }
        let now = self.now();
        let due_at = *self.last_commit.due_at.get_or_insert(now + DELAY);
        if now < due_at && self.closing.is_none() {
            return Ok(Work::Later(due_at));
        }

        let number = self.shared.unnoted_commit.swap(0, Ordering::AcqRel);
        let written = last_commit::write(&*self.shared.env.disk, &self.shared.path, number);
        if let Err(error) = &written
            && !self.last_commit.is_failing
        {
            tracing::warn!(directory = %self.shared.path.display(), "the file last-commit cannot be written: {error}");
        }
        self.last_commit = LastCommitWriter { due_at: None, is_failing: written.is_err() };
        Ok(Work::Done)
    }
}
