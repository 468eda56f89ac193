//! A reference model that derives offsets and generations directly from the log, to check the coordinator against.

use std::collections::BTreeMap;

use coordinator::GroupRecord;
use coordinator::group::Replayed;
use record::ProducerId;

/// A record as a reader of the log sees it.
#[derive(Clone, Debug)]
pub enum LogEntry {
    Plain { key: Vec<u8>, value: Option<Vec<u8>> },
    InTransaction { producer_id: ProducerId, key: Vec<u8>, value: Option<Vec<u8>> },
    End { producer_id: ProducerId, committed: bool },
}

impl LogEntry {
    pub fn of(record: &GroupRecord) -> LogEntry {
        match record {
            GroupRecord::Consumer { .. }
            | GroupRecord::GroupMetadata { .. }
            | GroupRecord::OffsetCommit { .. }
            | GroupRecord::Share { .. } => LogEntry::Plain { key: record.key(), value: record.value() },
            GroupRecord::Streams { .. } => LogEntry::Plain { key: record.key(), value: record.value() },
            GroupRecord::TransactionEnd { producer_id, committed, .. } => {
                LogEntry::End { producer_id: *producer_id, committed: *committed }
            }
            GroupRecord::TransactionalOffsetCommit { producer, .. } => {
                LogEntry::InTransaction { producer_id: producer.id, key: record.key(), value: record.value() }
            }
        }
    }
}

/// An offset, with the producer id of its transaction if that is still open.
pub type Found = (Option<ProducerId>, i64);

/// Collects all offsets after the last tombstone that were not aborted, by group and partition index.
pub fn offsets(log: &[LogEntry]) -> BTreeMap<(String, i32), Vec<Found>> {
    let mut offsets: BTreeMap<_, Vec<Found>> = BTreeMap::new();
    for written in log {
        let (producer, record) = match written {
            LogEntry::Plain { key, value } => (None, replay(key, value)),
            LogEntry::InTransaction { producer_id, key, value } => (Some(*producer_id), replay(key, value)),
            LogEntry::End { producer_id, committed } => {
                for of_partition in offsets.values_mut() {
                    of_partition.retain(|(producer, _)| *committed || *producer != Some(*producer_id));
                    let ended = of_partition.iter_mut().filter(|(producer, _)| *producer == Some(*producer_id));
                    ended.for_each(|(producer, _)| *producer = None);
                }
                continue;
            }
        };
        if let GroupRecord::OffsetCommit { group_id, partition, value, .. } = record {
            match value {
                Some(value) => offsets.entry((group_id, partition)).or_default().push((producer, value.offset)),
                None => _ = offsets.remove(&(group_id, partition)),
            }
        }
    }
    offsets
}

/// The newest generation of a group, or -1.
pub fn generation(log: &[LogEntry], group: &str) -> i32 {
    let newest = log.iter().rev().find_map(|written| match written {
        LogEntry::Plain { key, value } => match replay(key, value) {
            GroupRecord::GroupMetadata { group_id, value } if group_id == group => Some(value),
            _ => None,
        },
        LogEntry::InTransaction { .. } | LogEntry::End { .. } => None,
    });
    newest.flatten().map_or(-1, |value| value.generation)
}

fn replay(key: &[u8], value: &Option<Vec<u8>>) -> GroupRecord {
    match GroupRecord::replay(Some(key), value.as_deref()) {
        Ok(Replayed::Record(record)) => record,
        other => panic!("our own record: {other:?}"),
    }
}
