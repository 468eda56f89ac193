//! Remembers what keeps consumers from reading remote records, for the health report.
use std::collections::BTreeMap;
use std::time::Duration;

use env::Instant;
use record::Offset;

use super::RemoteError;
use crate::format::PartitionKey;

const PROBLEMS_MAX: usize = 64;
/// A failure that may pass is reported once it has lasted this long, and until nobody has met it for twice as long.
const PASSING_MAX: Duration = Duration::from_secs(30);
/// Consumers stop at lost records or skip them, so those are reported for long after their last attempt.
const LOSS_REPORTED_FOR: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub struct Problems(BTreeMap<PartitionKey, Problem>);

struct Problem {
    text: String,
    offset: Offset,
    is_loss: bool,
    first_at: Instant,
    last_at: Instant,
}

impl Problems {
    pub fn failed(&mut self, key: PartitionKey, name: &str, offset: Offset, error: &RemoteError, now: Instant) {
        self.0.retain(|_, problem| problem.is_current(now));
        let is_loss = matches!(error, RemoteError::Faulty { .. });
        let first_at = match self.0.get(&key) {
            Some(known) if known.is_loss && !is_loss => return,
            Some(known) => known.first_at,
            None if self.0.len() >= PROBLEMS_MAX => return,
            None => now,
        };
        let text = format!("Offset {} of {name} cannot be read from the bucket. {error}", offset.0);
        if is_loss && self.0.get(&key).is_none_or(|known| !known.is_loss) {
            tracing::error!(partition = name, offset = offset.0, %error, "remote records cannot be read");
        }
        self.0.insert(key, Problem { text, offset, is_loss, first_at, last_at: now });
    }

    pub fn succeeded(&mut self, key: PartitionKey, offset: Offset) {
        if self.0.get(&key).is_some_and(|problem| problem.offset == offset) {
            self.0.remove(&key);
        }
    }

    /// Describes one problem, a loss if there is any.
    pub fn describe(&self, now: Instant) -> Option<String> {
        let lasts = |problem: &&Problem| problem.is_loss || problem.last_at.since(problem.first_at) >= PASSING_MAX;
        let shown = || self.0.values().filter(|problem| problem.is_current(now)).filter(lasts);
        let text = &shown().min_by_key(|problem| !problem.is_loss)?.text;
        Some(match shown().count() {
            1 => text.clone(),
            count => format!("{text} At least {count} partitions have such a problem."),
        })
    }
}

impl Problem {
    fn is_current(&self, now: Instant) -> bool {
        now.since(self.last_at) < if self.is_loss { LOSS_REPORTED_FOR } else { 2 * PASSING_MAX }
    }
}
