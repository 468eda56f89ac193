//! Finds the led partitions whose last stable offset has not moved for longer than any transaction may last. It goes by
//! this broker's clock, since records may have any timestamp. Only the coordinators can tell if the transaction hangs.
use std::collections::BTreeMap;
use std::time::Duration;

use env::Instant;
use env::sync::Mutex;
use record::{Offset, TopicPartition};
use replication::{Partition, Replicas};

/// A check visits all replicas. A coordinator also gets this long to abort a transaction that has timed out.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct LateTransactions(Mutex<LastCheck>);

#[derive(Default)]
struct LastCheck {
    at: Option<Instant>,
    /// When a check first found each partition's last stable offset at the same open transaction.
    open_since: BTreeMap<(TopicPartition, Offset), Instant>,
}

impl LateTransactions {
    /// Logs the notice once a minute. It must be called periodically.
    pub fn check(&self, replicas: &Replicas, timeout_max: Duration, now: Instant) {
        let checked_at = *self.0.lock().at.get_or_insert(now);
        if now < checked_at + CHECK_INTERVAL {
            return;
        }

        let mut open_since = BTreeMap::new();
        for replica in replicas.all() {
            let Some(start) = open_transaction_start(&replica) else { continue };
            let key = (replica.name().clone(), start);
            let since = self.0.lock().open_since.get(&key).copied();
            open_since.insert(key, since.unwrap_or(now));
        }
        *self.0.lock() = LastCheck { at: Some(now), open_since };

        if let Some(notice) = self.notice(replicas, timeout_max, now) {
            tracing::warn!("{notice}");
        }
    }

    /// For how long the checks have seen this transaction hold back the partition's consumers.
    pub fn open_for(&self, name: &TopicPartition, start: Offset, now: Instant) -> Duration {
        self.0.lock().open_since.get(&(name.clone(), start)).map_or(Duration::ZERO, |since| now.since(*since))
    }

    pub fn notice(&self, replicas: &Replicas, timeout_max: Duration, now: Instant) -> Option<String> {
        let open_max = timeout_max + CHECK_INTERVAL;
        let late: Vec<_> = {
            let check = self.0.lock();
            check.open_since.iter().filter(|(_, at)| **at + open_max <= now).map(|(key, _)| key.clone()).collect()
        };

        let (name, start) = late.iter().find(|(name, start)| {
            let replica = replicas.partition(&name.topic, name.partition);
            replica.is_some_and(|replica| open_transaction_start(&replica) == Some(*start))
        })?;
        Some(format!(
            "the transaction at offset {start} of {name} is open beyond transaction.max.timeout.ms, and read_committed \
             consumers wait for it; `ottla cluster health` says whether it hangs, and what to do"
        ))
    }
}

/// The first offset of the transaction that holds back the consumers of a partition that this broker leads.
fn open_transaction_start(replica: &Partition) -> Option<Offset> {
    // The transactions of a mirror are the source's to end.
    let ends = replica.ends(None).ok().filter(|_| !replica.link_role().is_mirror())?;
    (ends.last_stable_offset < ends.high_watermark).then_some(ends.last_stable_offset)
}
