//! The logs that should be compacted and are not (KIP-346): those with a faulty range, until it is repaired, and those whose
//! compaction fails. Kafka gives a log up until its next start. Here a failed compaction is retried with a backoff.
use std::sync::Arc;
use std::time::Duration;

use env::Instant;

use crate::{Log, LogDir};

/// Why the last compactions of a log have failed.
#[derive(Debug)]
pub(crate) struct CleanerFailure {
    error: String,
    /// How many compactions have failed in a row.
    count: u32,
    pub retry_at: Instant,
}

/// One failure may have a passing cause. This many in a row make a log uncleanable.
const FAILURES_MIN: u32 = 2;
const BACKOFF_MAX: Duration = Duration::from_secs(3600);

impl Log {
    /// Postpones the next compaction by `backoff`, doubled for each failure in a row.
    pub(super) fn note_cleaner_failure(&self, error: String, backoff: Duration) {
        let now = self.shared.env.clock.now();
        let count = self.state().compaction.failure.as_ref().map_or(0, |failure| failure.count) + 1;
        if count < FAILURES_MIN {
            tracing::warn!(log = %self.name(), "a compaction has failed and will be retried: {error}");
        } else {
            tracing::error!(log = %self.name(), "the log cannot be compacted: {error}");
            self.shared.uncleanable.insert(self.log_id());
        }

        let retry_at = now + backoff.saturating_mul(2_u32.saturating_pow(count)).min(BACKOFF_MAX);
        self.state().compaction.failure = Some(Box::new(CleanerFailure { error, count, retry_at }));
    }

    pub(super) fn forget_cleaner_failure(&self) {
        if self.state().compaction.failure.take().is_some() {
            self.shared.uncleanable.remove(self.log_id());
        }
    }
}

impl LogDir {
    /// Kafka's `uncleanable-partitions-count`.
    pub fn uncleanable_count(&self) -> usize {
        let awaits_repair = |log: &Arc<Log>| {
            let state = log.state();
            state.config().compacts && !state.faulty.is_empty()
        };
        let damaged = self.logs_among(&self.shared().damaged).into_iter().filter(awaits_repair);
        damaged.count() + self.failed_compactions().len()
    }

    /// The health notice about logs whose compaction keeps failing. Faulty ranges have a notice of their own.
    pub fn uncleanable_notice(&self) -> Option<String> {
        let failed = self.failed_compactions();
        let (log, error) = failed.first()?;
        let others = if failed.len() > 1 { format!(" (one of {} such replicas)", failed.len()) } else { String::new() };
        Some(format!(
            "{}{others} cannot be compacted, so it grows: {error}; the cleaner tries again at least once an hour. Check \
             the disk, and the replicas with `ottla topic verify {}`",
            log.name(),
            log.name().topic
        ))
    }

    fn failed_compactions(&self) -> Vec<(Arc<Log>, String)> {
        let with_error = |log: Arc<Log>| {
            let state = log.state();
            let failure =
                state.compaction.failure.as_ref().filter(|_| state.config().compacts && state.faulty.is_empty());
            failure.map(|failure| (log.clone(), failure.error.clone()))
        };
        self.logs_among(&self.shared().uncleanable).into_iter().filter_map(with_error).collect()
    }
}
