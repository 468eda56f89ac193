//! A rate limit for a log message that a persistent failure would otherwise repeat endlessly.
use std::time::Duration;

use env::Instant;
use env::sync::Mutex;

const INTERVAL: Duration = Duration::from_secs(60);

/// Allows one log message per minute.
#[derive(Debug, Default)]
pub struct LogLimit {
    /// When the last line was logged, and how many have been suppressed since.
    last: Mutex<Option<(Instant, u64)>>,
}

impl LogLimit {
    /// If a line may be logged now, returns how many were suppressed before it.
    pub fn allow(&self, now: Instant) -> Option<u64> {
        let mut last = self.last.lock();
        match &mut *last {
            Some((at, suppressed)) if now < *at + INTERVAL => {
                *suppressed += 1;
                None
            }
            _ => Some(last.replace((now, 0)).map_or(0, |(_, suppressed)| suppressed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_a_minute_is_allowed_and_counts_the_others() {
        let limit = LogLimit::default();
        let allowed = [0, 1, 59, 60, 61, 200].map(|second| limit.allow(Instant(0) + Duration::from_secs(second)));
        assert_eq!(allowed, [Some(0), None, None, Some(2), None, Some(1)]);
    }
}
