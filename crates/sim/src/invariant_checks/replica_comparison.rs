//! Compares the committed records of a partition's in-sync replicas with each other. It needs no history, so it also holds
//! after an unclean election or a restored disk.
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use bytes::Bytes;
use record::{Batches, BrokerId, Decompressor, Offset};
use rustc_hash::FxHasher;
use storage::{Log, ReadError, Slice};

use super::{Invariant, Violation};

const READ_BYTES_MAX: usize = 1 << 20;

/// The records of one replica below the high watermark, by their offsets.
#[derive(Debug)]
pub struct ReplicaRecords {
    broker: BrokerId,
    log_start: i64,
    records: BTreeMap<i64, RecordSummary>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct RecordSummary {
    leader_epoch: i32,
    key: Option<Vec<u8>>,
    is_tombstone: bool,
    /// A hash of the producer, timestamp, value and headers.
    digest: u64,
}

impl ReplicaRecords {
    /// Reads a simulated log up to `end`.
    pub fn read(broker: BrokerId, log: &Log, end: Offset) -> Result<Self, ReadError> {
        let (mut next, end) = (log.ends().log_start, end.min(log.ends().log_end));
        let mut replica = Self { broker, log_start: next.0, records: BTreeMap::new() };
        while next < end {
            let read = log.read_blocking(next, READ_BYTES_MAX, end, true)?;
            for slice in read.slices {
                replica.add(&match slice {
                    Slice::Memory(bytes) => bytes,
                    Slice::File(slice) => slice.read_checked()?,
                });
            }
            if read.end <= next {
                break;
            }
            next = read.end;
        }
        Ok(replica)
    }

    fn add(&mut self, batches: &Bytes) {
        let mut decompressor = Decompressor::default();
        for batch in Batches::new(batches).map_while(Result::ok) {
            let body = decompressor.body(&batch, READ_BYTES_MAX).expect("a valid batch");
            for record in record::Records::new(&batch, body).expect("a valid batch") {
                let (record, mut hasher) = (record.expect("a valid record"), FxHasher::default());
                (batch.producer_id().value(), batch.is_control(), record.timestamp.0, record.value).hash(&mut hasher);
                record.headers.iter().for_each(|header| header.hash(&mut hasher));
                let summary = RecordSummary {
                    leader_epoch: batch.partition_leader_epoch().value(),
                    key: record.key.filter(|_| !batch.is_control()).map(<[u8]>::to_vec),
                    is_tombstone: record.value.is_none(),
                    digest: hasher.finish(),
                };
                self.records.insert(record.offset.value(), summary);
            }
        }
    }

    /// Whether compaction may have removed this record from the replica: a later one has its key, or it is a tombstone and
    /// the replica has nothing older that it would delete.
    fn may_have_compacted(&self, offset: i64, record: &RecordSummary) -> bool {
        let mut of_key = self.records.iter().filter(|(_, other)| record.key.is_some() && other.key == record.key);
        of_key.next_back().map_or(record.is_tombstone, |(latest, _)| *latest > offset)
    }

    /// Whether the latest record of this one's key is a later tombstone, which another replica may have removed with it.
    fn is_deleted(&self, offset: i64, record: &RecordSummary) -> bool {
        let latest = self.records.range(offset + 1..).rfind(|(_, other)| other.key == record.key);
        latest.is_some_and(|(_, latest)| latest.is_tombstone)
    }
}

/// Checks that all replicas have the same record at each offset. Each replica deletes and compacts in its own time, so it
/// may lack what is below its log start, and with `is_compacted` what no reader of the whole log would keep.
pub fn compare(replicas: &[ReplicaRecords], is_compacted: bool) -> Result<(), Violation> {
    for (one, other) in replicas.iter().flat_map(|one| replicas.iter().map(move |other| (one, other))) {
        for (offset, record) in one.records.range(other.log_start..) {
            let found = other.records.get(offset);
            let is_compacted_away =
                || is_compacted && (other.may_have_compacted(*offset, record) || one.is_deleted(*offset, record));
            Invariant::LogMatching.check(found.map_or_else(is_compacted_away, |found| found == record), || {
                format!(
                    "at offset {offset}, broker {} has {record:?}, and broker {} has {found:?}",
                    one.broker, other.broker
                )
            })?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is the key at one offset. A capital letter is a tombstone, and a dash a gap.
    fn replica(log_start: i64, log: &str) -> ReplicaRecords {
        let summary = |key: u8| RecordSummary {
            leader_epoch: 0,
            key: Some(vec![key.to_ascii_lowercase()]),
            is_tombstone: key.is_ascii_uppercase(),
            digest: 0,
        };
        let records =
            (0..).zip(log.bytes()).filter(|(_, key)| *key != b'-').map(|(offset, key)| (offset, summary(key)));
        ReplicaRecords { broker: BrokerId(1), log_start, records: records.collect() }
    }

    fn are_equal(one: &str, other: &str, is_compacted: bool) -> bool {
        compare(&[replica(0, one), replica(0, other)], is_compacted).is_ok()
    }

    #[test]
    fn replicas_may_differ_only_below_a_log_start() {
        assert!(are_equal("abc", "abc", false));
        assert!(compare(&[replica(0, "abc"), replica(2, "--c")], false).is_ok());
        assert!(!are_equal("abc", "axc", false) && !are_equal("abc", "ab", false) && !are_equal("-ba", "aba", false));
    }

    #[test]
    fn compacted_replicas_may_differ_only_in_what_no_reader_keeps() {
        assert!(are_equal("abab", "--ab", true));
        assert!(are_equal("abAb", "---b", true), "one replica has removed the tombstone too");
        assert!(!are_equal("abab", "ab-b", true), "the latest value of a key is missing");
        assert!(!are_equal("abAb", "a--b", true), "a deleted key returns");
        assert!(!are_equal("a--b", "---b", true), "a deleted key returns, and no tombstone is left");
        assert!(!are_equal("abab", "bbab", true));
    }
}
