//! Checks transactions in the committed part of a log: none stays open for ever, and none has records after its marker.
use std::collections::BTreeMap;
use std::time::Duration;

use env::Instant;

use super::{Invariant, Violation};
use crate::invariant_checks::partition_snapshots::{BatchKind, BatchSummary, TopicIdPartition};

/// A transaction that stays open for longer than this is hanging. The limit covers its timeout and its abort.
const TRANSACTION_MAX: Duration = Duration::from_secs(90);

#[derive(Default)]
pub struct MarkerChecker {
    /// The start time of each open transaction, by partition and producer id.
    open: BTreeMap<(TopicIdPartition, i64), Instant>,
    /// The producer epoch of a producer's last marker in a partition.
    ended: BTreeMap<(TopicIdPartition, i64), i16>,
}

impl MarkerChecker {
    pub fn see(&mut self, place: TopicIdPartition, now: Instant, committed: &[BatchSummary]) -> Result<(), Violation> {
        for stamp in committed.iter().filter(|stamp| stamp.content != BatchKind::Plain) {
            self.take(place, now, stamp)?;
        }
        self.is_in_time(now)
    }

    fn take(&mut self, place: TopicIdPartition, now: Instant, stamp: &BatchSummary) -> Result<(), Violation> {
        let Some(key) = stamp.key else { return Ok(()) };
        let transaction = (place, key.producer_id);
        if stamp.content == BatchKind::Marker {
            self.open.remove(&transaction);
            self.ended.insert(transaction, key.producer_epoch);
            return Ok(());
        }
        let ended = self.ended.get(&transaction);
        Invariant::Transactions.check(ended.is_none_or(|ended| key.producer_epoch >= *ended), || {
            format!("{key} comes at {}, after the end of its transaction", stamp.offsets.start)
        })?;
        self.open.entry(transaction).or_insert(now);
        Ok(())
    }

    fn is_in_time(&self, now: Instant) -> Result<(), Violation> {
        let hangs = self.open.iter().find(|(_, since)| **since + TRANSACTION_MAX < now);
        Invariant::Transactions.check(hangs.is_none(), || format!("{hangs:?} is still open at {now:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_fixtures::{self, PLACE};
    use super::*;
    use crate::invariant_checks::record_invariants::BatchKey;

    /// Returns a log of one producer, whose batches have these producer epochs and kinds.
    fn log(entries: &[(i16, BatchKind)]) -> Vec<BatchSummary> {
        let stamps = test_fixtures::log("1abcdefgh").iter().zip(entries).enumerate().map(
            |(at, (stamp, (producer_epoch, content)))| {
                let data =
                    entries[..at].iter().filter(|before| before.0 == *producer_epoch && before.1 != BatchKind::Marker);
                let key = BatchKey { producer_id: 7, producer_epoch: *producer_epoch, sequence: data.count() as i32 };
                BatchSummary { key: Some(key), content: *content, ..stamp.clone() }
            },
        );
        stamps.collect()
    }

    fn broken(checker: &mut MarkerChecker, now: Instant, log: &[BatchSummary]) -> Option<Invariant> {
        checker.see(PLACE, now, log).err().map(|broken| broken.invariant)
    }

    const DATA: BatchKind = BatchKind::Transactional;
    const END: BatchKind = BatchKind::Marker;

    #[test]
    fn what_comes_behind_the_end_of_its_transaction_is_noticed() {
        let see = |entries: &[(i16, BatchKind)]| broken(&mut MarkerChecker::default(), Instant(0), &log(entries));
        assert_eq!(see(&[(1, DATA), (1, DATA), (2, END), (2, DATA), (3, END)]), None);
        assert_eq!(see(&[(1, DATA), (2, END), (1, DATA)]), Some(Invariant::Transactions));
    }

    #[test]
    fn a_transaction_that_hangs_is_noticed() {
        let (checker, log) = (&mut MarkerChecker::default(), log(&[(1, DATA), (2, END), (2, DATA)]));
        let late = Instant(0) + Duration::from_secs(91);
        assert_eq!(broken(checker, Instant(0), &log[..1]), None);
        assert_eq!(broken(checker, late, &log[1..2]), None);
        assert_eq!(broken(checker, late, &log[2..]), None);
        assert_eq!(broken(checker, late + Duration::from_secs(91), &[]), Some(Invariant::Transactions));
    }
}
