//! Which of the model's records the topic must have. A record may be absent only if it has expired under the first config, if
//! compaction may have removed it, or if it was excused for a reason that the manual gives.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::plan::Kind;
use super::reader::ReadLog;
use crate::operator::tiering::log_model::{CLOCK_ERROR_MS_MAX, LogModel, Written, live_keys};
use crate::operator::tiering::user::User;
use crate::operator::write_history::PartitionName;

/// A record's offset and id, which it keeps in a topic of another name.
pub type RecordId = (i64, u64);

/// Clones share their state.
#[derive(Clone)]
pub struct ExpectedRecords {
    pub retention_ms: i64,
    kind: Kind,
    model: LogModel,
    marks: Arc<Mutex<Marks>>,
}

#[derive(Default)]
struct Marks {
    uploaded: BTreeSet<RecordId>,
    excused: BTreeSet<RecordId>,
}

impl ExpectedRecords {
    pub fn new(model: &LogModel, kind: Kind, retention_ms: i64) -> Self {
        Self { retention_ms, kind, model: model.clone(), marks: Arc::default() }
    }

    fn marks(&self) -> MutexGuard<'_, Marks> {
        self.marks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn note_uploaded(&self, records: &[RecordId]) {
        self.marks().uploaded.extend(records);
    }

    /// The offset after the last uploaded record.
    pub fn uploaded_end(&self, place: PartitionName) -> i64 {
        let records = self.model.records(place, i64::MAX);
        let last = records.iter().rfind(|(offset, record)| self.marks().uploaded.contains(&(*offset, record.id)));
        last.map_or(0, |(offset, _)| offset + 1)
    }

    /// Excuses the values that have left the log before their upload, and returns their count.
    pub fn excuse_unsaved(&self, place: PartitionName, log_start: i64) -> u64 {
        let uploaded = self.marks().uploaded.clone();
        self.excuse(place, |offset, record| {
            offset < log_start && record.value_digest.is_some() && !uploaded.contains(&(offset, record.id))
        })
    }

    /// Lets the keys return that have been deleted so far.
    pub fn excuse_tombstones(&self, place: PartitionName) {
        self.excuse(place, |_, record| record.value_digest.is_none());
    }

    pub fn excuse(&self, place: PartitionName, applies: impl Fn(i64, &Written) -> bool) -> u64 {
        let records = self.model.records(place, i64::MAX).into_iter().filter(|(offset, it)| applies(*offset, it));
        records.filter(|(offset, record)| self.marks().excused.insert((*offset, record.id))).count() as u64
    }

    /// The records that the log must have if it ends at `end`.
    pub fn required(&self, place: PartitionName, end: i64, now_ms: i64) -> BTreeSet<RecordId> {
        let has_expired = |record: &Written| {
            self.retention_ms >= 0 && record.timestamp_ms + self.retention_ms <= now_ms + CLOCK_ERROR_MS_MAX
        };
        let values = self.in_effect(place, end).into_iter().filter(|(_, it)| it.value_digest.is_some());
        values.filter(|(_, record)| !has_expired(record)).map(|(offset, record)| (offset, record.id)).collect()
    }

    /// The records and tombstones below `end` that are neither excused nor obsolete.
    fn in_effect(&self, place: PartitionName, end: i64) -> Vec<(i64, Written)> {
        let mut records = self.model.records(place, end);
        if self.kind == Kind::Compacted {
            let mut latest = BTreeMap::new();
            latest.extend(
                records.iter().filter(|it| self.has_committed(&it.1) != Some(false)).map(|it| (it.1.key, it.0)),
            );
            records.retain(|(offset, it)| latest.get(&it.key) == Some(offset) && self.has_committed(it) == Some(true));
        }

        let marks = self.marks();
        records.retain(|(offset, record)| !marks.excused.contains(&(*offset, record.id)));
        records
    }

    fn has_committed(&self, record: &Written) -> Option<bool> {
        record.transaction.map_or(Some(true), |transaction| self.model.has_committed(transaction))
    }

    pub fn check(&self, place: PartitionName, log: &ReadLog, user: &User) -> Result<(), String> {
        let found = log.entries.iter().filter_map(|(offset, entry)| Some((*offset, entry.record()?)));
        let mut missing = self.required(place, i64::MAX, user.client.wall_ms());
        user.event_log.count("records compared", missing.len() as u64);

        log.records().for_each(|record| _ = missing.remove(&record));
        if let Some(((first, _), (last, _))) = missing.first().zip(missing.last()) {
            let ReadLog { start, end, .. } = log;
            return Err(format!(
                "the log {start}..{end} lacks {} records from offset {first} to {last}",
                missing.len()
            ));
        }

        let keys = live_keys(found.filter(|(_, record)| self.has_committed(record) == Some(true)));
        let mut tombstones = self.in_effect(place, i64::MAX).into_iter().filter(|(_, it)| it.value_digest.is_none());
        match tombstones.find_map(|(offset, tombstone)| Some((offset, keys.get(&tombstone.key)?))) {
            Some((offset, value)) => {
                Err(format!("the value at offset {value} is back without its tombstone at {offset}"))
            }
            None => Ok(()),
        }
    }
}
