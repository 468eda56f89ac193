//! The partitions of one fetcher whose Fetches have brought no progress since an error or a truncation. Such failures
//! are normal during a failover, so only those that last are logged and shown in health.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;

use super::{PartitionKey, key_of};
use crate::Partition;

#[derive(Default)]
pub(super) struct FailingPartitions {
    failures: BTreeMap<PartitionKey, Failure>,
    is_logged: bool,
}

struct Failure {
    partition: Arc<Partition>,
    since: Instant,
    last_at: Instant,
    reason: String,
}

const LASTS_AFTER: Duration = Duration::from_secs(30);

impl FailingPartitions {
    pub fn note(&mut self, partition: &Arc<Partition>, reason: String, now: Instant) {
        let since = self.failures.get(&key_of(partition)).map_or(now, |failure| failure.since);
        self.failures.insert(key_of(partition), Failure { partition: partition.clone(), since, last_at: now, reason });
    }

    pub fn forget(&mut self, key: PartitionKey) {
        self.failures.remove(&key);
    }

    /// Logs the notice once each time that it appears.
    pub fn log(&mut self, now: Instant) {
        let notice = self.notice(now);
        if !std::mem::replace(&mut self.is_logged, notice.is_some())
            && let Some(notice) = notice
        {
            tracing::warn!("{notice}");
        }
    }

    pub fn notice(&self, now: Instant) -> Option<String> {
        // A partition that has failed once and then waits for its turn to catch up is not failing.
        let goes_on = |failure: &Failure| now < failure.last_at + LASTS_AFTER / 2 || failure.partition.is_truncating();
        let mut lasting = self.failures.values().filter(|it| now >= it.since + LASTS_AFTER && goes_on(it));
        let Failure { partition, reason, .. } = lasting.next()?;
        let others = match lasting.count() {
            0 => String::new(),
            more => format!(", like {more} more of the same leader,"),
        };
        let (name, seconds) = (partition.name(), LASTS_AFTER.as_secs());
        Some(format!(
            "the follower of {name}{others} has made no progress for over {seconds} s, and keeps trying: {reason}"
        ))
    }
}
