//! Computes a recovery plan for each log before any file is touched, by applying the journal records in order to the
//! log's state in the checkpoint. Does no I/O: damage and inconsistencies are reported, not repaired.
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use record::{Offset, TopicId, TopicPartition};

use crate::TieredState;
use crate::checkpoint::CheckpointEntry;
use crate::journal::JournalPosition;
use crate::journal::record::SegmentPosition;
use crate::journal::scan::{JournalDamage, ScannedBody, ScannedRecord};
use crate::log::damaged_offset_ranges::mark;
use crate::log::state::{LogPosition, StartChange};
use crate::log_dir_layout::log_dir_name;
use crate::segment::SegmentSummary;
use crate::settings::Durability;

/// The recovery plan of one log: its state, and where to find the data above its recovery point.
#[derive(Debug)]
pub(crate) struct RecoveryPlan {
    pub log_id: u64,
    pub topic_id: TopicId,
    pub name: TopicPartition,
    pub durability: Durability,
    /// The start of the partition, if the log is tiered.
    pub tiered_start: Option<Offset>,
    pub log_start: Offset,
    /// The first offset of a log that was created or fully truncated after the checkpoint.
    pub base: Offset,
    pub high_watermark: Offset,
    /// The log's state in the checkpoint, or `None` if the log was created after the checkpoint.
    pub entry: Option<CheckpointEntry>,
    /// The recovery point. A truncation lowers only its offset, and the byte position is then stale.
    pub synced: LogPosition,
    /// The lowest offset to which the log was truncated after the checkpoint.
    pub truncated_to: Option<Offset>,
    /// The last segment after the truncation to `truncated_to`, if the journal record describes it.
    pub left: Option<SegmentSummary>,
    /// Whether the log was emptied and restarted at a new offset after the checkpoint. `entry` is then `None`.
    pub is_reset: bool,
    /// The state at `base`, if the last reset has installed one.
    pub reset_state: Option<Arc<TieredState>>,
    /// The number of the directory in `set-aside/` with the records that the last truncation removed, or 0 if none.
    pub set_aside: u32,
    /// The offset of the last truncation, unless the journal says that the segments were synced since. The files of a
    /// `durability=relaxed` log may still hold the truncated records.
    pub unsynced_truncation: Option<Offset>,
    /// The log's offset ranges in the journal above the recovery point, contiguous and in order.
    pub ranges: Vec<JournaledRange>,
    /// The newest journal commit with a record for this log.
    pub lsn: u64,
    /// Offset ranges that are known to be damaged.
    pub faulty: Vec<Range<Offset>>,
    /// The newest journal commit with a record that confirms the log's end offset.
    confirmed_commit: u64,
    /// Whether an unknown number of acknowledged records may have been lost from the end of the log.
    pub has_unknown_end: bool,
    /// Whether the checkpoint has recorded such a loss, or the operator has just accepted one. The log may then go on
    /// after batches that only its segments have.
    pub had_unknown_end: bool,
    /// Everything below this offset has been compacted.
    pub compacted_end: Offset,
    /// Whether the replayed part of the journal has any record for this log.
    pub is_touched: bool,
}

/// The range of a log's offsets that one journal record holds or refers to.
#[derive(Clone, Debug)]
pub(crate) struct JournaledRange {
    pub commit: u64,
    pub from: Offset,
    pub to: Offset,
    /// The segment position of the batch at offset `from`.
    pub place: SegmentPosition,
    pub source: RangeSource,
    /// The size of these batches as they were written, including any that were truncated later.
    pub size_bytes: u32,
    pub is_truncated: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum RangeSource {
    /// The data is in the journal, at this position.
    Journal(JournalPosition),
    /// The data was written straight to its segment, and has this checksum.
    Direct { crc: u32 },
    /// The journal record is lost, but the segments may have the data.
    Lost,
}

impl RecoveryPlan {
    /// Whether some of the log's segments lie entirely below the log start offset.
    pub fn drops_segments(&self) -> bool {
        let entry = self.entry.iter().flat_map(|entry| entry.segments.iter().map(|summary| summary.base_offset));
        let ranges = self.ranges.iter().filter(|range| !matches!(range.source, RangeSource::Lost));
        let ranges = ranges.map(|range| range.place.segment);
        let bases = || entry.clone().chain(ranges.clone());
        let first = bases().min();
        bases().any(|base| base <= self.log_start && Some(base) > first)
    }

    /// Where the batches of each intact journal record begin that follows a lost one.
    pub fn resumptions(&self) -> Vec<LogPosition> {
        let is_lost = |range: &JournaledRange| matches!(range.source, RangeSource::Lost);
        let pairs = self.ranges.windows(2).filter(|pair| is_lost(&pair[0]) && !is_lost(&pair[1]));
        pairs.map(|pair| LogPosition { offset: pair[1].from, place: pair[1].place }).collect()
    }

    /// The offsets of a tiered log below all files that the checkpoint lists. `None` if a reset may have left others.
    pub fn remote_only_offsets(&self) -> Option<Range<Offset>> {
        let first = self.entry.as_ref().filter(|_| !self.is_reset)?.segments.first()?;
        Some(self.tiered_start?..first.base_offset)
    }
}

impl JournaledRange {
    /// The position of the data in its journal file, or 0 if it is not in the journal.
    pub fn journal_at(&self) -> u64 {
        match self.source {
            RangeSource::Journal(journal) => journal.at,
            RangeSource::Direct { .. } | RangeSource::Lost => 0,
        }
    }
}

/// An inconsistency within the journal, or between the journal and the checkpoint.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum ReplayError {
    /// Records were acknowledged up to `expected`, but the journal ends earlier.
    EndsEarly { log_id: u64, expected: Offset, end: Offset },
    /// A journal record does not continue at the log's end offset.
    Gap { log_id: u64, commit: u64, expected: Offset, found: Offset },
    /// A journal record refers to a log that was never created.
    UnknownLog { log_id: u64, commit: u64 },
    /// Compaction replaced segments that are not synced according to the checkpoint.
    Replaced { log_id: u64, commit: u64 },
    /// The journal has a record kind that this build does not support.
    Unsupported { commit: u64 },
}

pub(crate) struct RecoveryPlans {
    pub logs: BTreeMap<u64, RecoveryPlan>,
    pub deleted: BTreeSet<u64>,
    /// The names of the directories of the `deleted` logs.
    pub deleted_directories: BTreeSet<String>,
    pub next_log_id: u64,
    /// Ids of logs that have journal records, but whose creation record is missing.
    pub without_creation: BTreeSet<u64>,
    /// Whether the journal may have lost the creation of logs, so that a log that is absent here may have existed.
    pub may_lack_logs: bool,
}

/// The end offset that replay has reached, by log id. It is used to detect gaps, even below the recovery point.
type ReplayedEnds = BTreeMap<u64, Offset>;

impl RecoveryPlans {
    pub fn new(entries: Vec<CheckpointEntry>, next_log_id: u64) -> Self {
        let logs = entries.into_iter().map(|entry| (entry.log_id, RecoveryPlan::of_entry(entry))).collect();
        Self {
            logs,
            deleted: BTreeSet::new(),
            deleted_directories: BTreeSet::new(),
            next_log_id,
            without_creation: BTreeSet::new(),
            may_lack_logs: false,
        }
    }

    /// Takes note that commits after the replayed ones are lost, which may have had records of any log.
    pub fn lose_newest_commits(&mut self) {
        self.may_lack_logs = true;
        for plan in self.logs.values_mut() {
            plan.has_unknown_end |= plan.durability == Durability::Flush;
        }
    }

    /// Applies the journal records. A gap after one of the places in `damage` counts as data loss, not as an error.
    pub fn replay<'a>(
        &mut self,
        records: impl Iterator<Item = &'a ScannedRecord>,
        damage: &[JournalDamage],
    ) -> Result<(), ReplayError> {
        let known_before = self.next_log_id;
        let mut ends = ReplayedEnds::new();
        let mut unattributed = damage.iter().filter(|damage| damage.is_unattributed).map(|damage| damage.commit).max();
        let first_damage = damage.first().map_or(u64::MAX, |damage| damage.commit);
        for record in records {
            let (log_id, commit) = (record.log_id, record.commit);
            if let ScannedBody::Lost { kind, confirmed_end } = record.body {
                let plan = self.logs.get_mut(&log_id);
                if !plan.is_some_and(|plan| plan.lose(record, kind, confirmed_end, &mut ends)) {
                    unattributed = unattributed.max(Some(commit));
                }
                continue;
            }
            self.next_log_id = self.next_log_id.max(log_id + 1);
            if let ScannedBody::Create { topic_id, name, durability, log_start } = &record.body {
                if !self.deleted.contains(&log_id) {
                    let new = || RecoveryPlan::created(log_id, *topic_id, name.clone(), *durability, *log_start);
                    self.logs.entry(log_id).or_insert_with(new).touch(record);
                }
                continue;
            }
            let Some(plan) = self.logs.get_mut(&log_id) else {
                // The log was deleted before the checkpoint, or by an earlier record.
                if log_id < known_before || self.deleted.contains(&log_id) {
                    continue;
                }
                if commit >= first_damage {
                    self.without_creation.insert(log_id);
                    continue;
                }
                return Err(ReplayError::UnknownLog { log_id, commit });
            };
            plan.touch(record);
            if let ScannedBody::Delete = record.body {
                self.deleted_directories.insert(log_dir_name(&plan.name, log_id));
                self.logs.remove(&log_id);
                self.deleted.insert(log_id);
                continue;
            }
            plan.apply(record, &mut ends, commit >= first_damage || plan.had_unknown_end)?;
        }
        self.may_lack_logs = unattributed.is_some() || !self.without_creation.is_empty();
        for plan in self.logs.values_mut() {
            plan.settle(!damage.is_empty() || plan.had_unknown_end)?;
            // Earlier releases did not journal `durability=relaxed` logs, so the end of such a log is found from its
            // files.
            let is_confirmed = unattributed.is_none_or(|commit| plan.confirmed_commit.max(plan.entry_lsn()) > commit);
            plan.has_unknown_end |= !is_confirmed && plan.durability == Durability::Flush;
        }
        Ok(())
    }
}

impl RecoveryPlan {
    fn of_entry(entry: CheckpointEntry) -> Self {
        Self {
            log_id: entry.log_id,
            topic_id: entry.topic_id,
            name: entry.name.clone(),
            durability: entry.durability,
            tiered_start: entry.tiered_start,
            log_start: entry.log_start,
            reset_state: None,
            base: entry.log_start,
            high_watermark: entry.high_watermark,
            synced: entry.synced,
            truncated_to: None,
            left: None,
            is_reset: false,
            set_aside: 0,
            unsynced_truncation: None,
            ranges: Vec::new(),
            lsn: entry.lsn,
            faulty: entry.faulty.clone(),
            confirmed_commit: 0,
            has_unknown_end: false,
            had_unknown_end: entry.faulty.iter().any(|range| range.end == Offset(i64::MAX)),
            compacted_end: entry.compacted_end,
            is_touched: false,
            entry: Some(entry),
        }
    }

    fn created(
        log_id: u64,
        topic_id: TopicId,
        name: TopicPartition,
        durability: Durability,
        log_start: Offset,
    ) -> Self {
        let place = SegmentPosition { segment: log_start, position: 0 };
        Self {
            log_id,
            topic_id,
            name,
            durability,
            tiered_start: None,
            log_start,
            reset_state: None,
            base: log_start,
            high_watermark: log_start,
            entry: None,
            synced: LogPosition { offset: log_start, place },
            truncated_to: None,
            left: None,
            is_reset: false,
            set_aside: 0,
            unsynced_truncation: None,
            ranges: Vec::new(),
            lsn: 0,
            faulty: Vec::new(),
            confirmed_commit: 0,
            has_unknown_end: false,
            had_unknown_end: false,
            compacted_end: log_start,
            is_touched: true,
        }
    }

    /// Clears `has_unknown_end`, because the operator accepts that records may be lost. Returns whether it was set.
    pub fn accept_loss(&mut self) -> bool {
        self.had_unknown_end |= self.has_unknown_end;
        let Some(range) = self.faulty.pop_if(|range| range.end == Offset(i64::MAX)) else {
            return std::mem::take(&mut self.has_unknown_end);
        };

        // Damage just below the log's end is a part of the same range, and may still be repaired.
        let end = self.entry.as_ref().map_or(self.base, |entry| entry.end);
        mark(&mut self.faulty, range.start..end);
        self.has_unknown_end = false;
        true
    }

    pub fn has_open_ended_range(&self) -> bool {
        self.faulty.iter().any(|range| range.end == Offset(i64::MAX))
    }

    /// A record without batches names the log's end too, so the offsets up to there are not silently forgotten.
    fn lose_gap_before(&mut self, record: &ScannedRecord, ends: &mut ReplayedEnds) {
        let recorded = self.entry.as_ref().map_or(self.base, |entry| entry.end);
        let known = ends.get(&self.log_id).copied().unwrap_or(recorded);

        // Until a truncation is applied, records name the end from before it.
        let may_be_stale = self.unsynced_truncation == Some(known) || self.is_reset && known == self.base;
        let is_journaled = self.durability == Durability::Flush && self.is_behind_entry(record.commit);
        if known < record.previous_end && is_journaled && !may_be_stale {
            self.lost(record.commit, known, record.previous_end);
            ends.insert(self.log_id, record.previous_end);
        }
    }

    fn touch(&mut self, record: &ScannedRecord) {
        self.is_touched = true;
        self.lsn = self.lsn.max(record.commit);

        // Each record names the log's end. But a log whose end is unknown writes these too, so they do not confirm it.
        if !matches!(record.body, ScannedBody::Faulty { .. } | ScannedBody::Replace { .. } | ScannedBody::Start(_)) {
            self.confirmed_commit = record.commit;
            self.has_unknown_end = false;
        }
    }

    fn entry_lsn(&self) -> u64 {
        self.entry.as_ref().map_or(0, |entry| entry.lsn)
    }

    /// Attributes a damaged journal record to this log if its offset fits. Returns false if it does not.
    fn lose(
        &mut self,
        record: &ScannedRecord,
        kind: u8,
        confirmed_end: Option<Offset>,
        ends: &mut ReplayedEnds,
    ) -> bool {
        let from = record.previous_end;
        let known = ends.get(&self.log_id).copied().or(self.ranges.last().map(|range| range.to));
        let is_its_own = match (known, &self.entry) {
            (Some(known), _) => known == from,
            (None, Some(entry)) => (entry.log_start..=entry.end).contains(&from),
            (None, None) => from == self.base,
        };
        if !is_its_own {
            return false;
        }
        match (kind, confirmed_end) {
            (2, Some(end)) if end > from => {
                ends.insert(self.log_id, end);
                self.lost(record.commit, from, end);
            }
            // The record's end offset and even its kind are uncertain. A later record may reveal the end offset.
            _ => {
                self.has_unknown_end |= self.durability == Durability::Flush;
                self.confirmed_commit = self.confirmed_commit.min(record.commit);
                self.is_touched = true;
            }
        }
        true
    }

    /// Records that the journal has lost the offsets `from..to`.
    fn lost(&mut self, commit: u64, from: Offset, to: Offset) {
        self.is_touched = true;
        let place = SegmentPosition { segment: from, position: 0 };
        self.ranges.push(JournaledRange {
            commit,
            from,
            to,
            place,
            source: RangeSource::Lost,
            size_bytes: 0,
            is_truncated: false,
        });
    }

    /// Whether this journal commit is newer than the log's state in the checkpoint.
    fn is_behind_entry(&self, commit: u64) -> bool {
        self.entry.as_ref().is_none_or(|entry| commit > entry.lsn)
    }

    fn apply(&mut self, record: &ScannedRecord, ends: &mut ReplayedEnds, has_damage: bool) -> Result<(), ReplayError> {
        let commit = record.commit;
        if has_damage && !matches!(record.body, ScannedBody::Data { .. } | ScannedBody::DirectWrite { .. }) {
            self.lose_gap_before(record, ends);
        }
        let from = record.previous_end;
        let range = |to, place, size_bytes, source| JournaledRange {
            commit,
            from,
            to,
            place,
            source,
            size_bytes,
            is_truncated: false,
        };
        match &record.body {
            ScannedBody::Data { end, place, journal, size_bytes } => {
                self.add(range(*end, *place, *size_bytes, RangeSource::Journal(*journal)), ends, has_damage)?;
            }
            ScannedBody::DirectWrite { end, place, size_bytes, crc } => {
                self.add(range(*end, *place, *size_bytes, RangeSource::Direct { crc: *crc }), ends, has_damage)?;
            }
            ScannedBody::LegacyTruncation { to } => self.truncate(commit, *to, None, ends),
            ScannedBody::Truncation { to, high_watermark, set_aside, left } => {
                self.truncate(commit, *to, Some(*left), ends);
                if self.is_behind_entry(commit) {
                    self.high_watermark = *high_watermark;
                    self.set_aside = *set_aside;
                }
            }
            ScannedBody::Reset { log_start, base, set_aside, tiered } => {
                self.ranges.clear();
                ends.insert(self.log_id, *base);
                if self.is_behind_entry(commit) {
                    self.restart(*log_start, *base, *set_aside, tiered.clone());
                }
            }
            ScannedBody::Start(change) => {
                if self.is_behind_entry(commit) {
                    (self.log_start, self.tiered_start) = change.apply(self.log_start, self.tiered_start);
                    if let StartChange::Local(to) = change {
                        // Only committed records leave the disk.
                        self.high_watermark = self.high_watermark.max(*to);
                    }
                }
            }
            ScannedBody::Synced { end, place, durability } => {
                if self.is_behind_entry(commit) {
                    self.durability = *durability;
                    self.unsynced_truncation = None;
                    self.synced = LogPosition { offset: *end, place: *place };
                }
                ends.insert(self.log_id, *end);
            }
            ScannedBody::Faulty { from, to } => {
                if self.is_behind_entry(commit) {
                    mark(&mut self.faulty, *from..*to);
                }
            }
            ScannedBody::Replace { from, to, compacted_end, summary } => {
                if self.is_behind_entry(commit) && !self.replace(*from..*to, *compacted_end, summary) {
                    return Err(ReplayError::Replaced { log_id: self.log_id, commit });
                }
            }
            ScannedBody::Unsupported => return Err(ReplayError::Unsupported { commit }),
            ScannedBody::Create { .. } | ScannedBody::Delete | ScannedBody::Lost { .. } => {
                unreachable!("handled by the caller")
            }
        }
        Ok(())
    }

    fn add(&mut self, range: JournaledRange, ends: &mut ReplayedEnds, has_damage: bool) -> Result<(), ReplayError> {
        let (commit, from) = (range.commit, range.from);
        if let Some(expected) = ends.insert(self.log_id, range.to)
            && expected != from
        {
            if !has_damage {
                return Err(ReplayError::Gap { log_id: self.log_id, commit, expected, found: from });
            }
            if from > expected {
                self.lost(commit, expected, from);
            }
            // A damaged journal record claimed too large an end offset, so the range of lost offsets is shortened.
            while self.ranges.last().is_some_and(|last| matches!(last.source, RangeSource::Lost) && last.to > from) {
                let last = self.ranges.pop().expect("checked above");
                if last.from < from {
                    self.lost(last.commit, last.from, from);
                }
            }
        }
        self.ranges.push(range);
        Ok(())
    }

    /// Replaces the segments that begin in `range` with a compacted one. Returns false if they are not below the
    /// recovery point, which both checkpoints guaranteed when the replacement was journaled.
    fn replace(&mut self, range: Range<Offset>, compacted_end: Offset, summary: &SegmentSummary) -> bool {
        let Some(entry) = &mut self.entry else { return false };
        if summary.base_offset != range.start || summary.end_offset > range.end || range.end > self.synced.place.segment
        {
            return false;
        }
        entry.segments.retain(|segment| !range.contains(&segment.base_offset));
        let index = entry.segments.partition_point(|segment| segment.base_offset < range.start);
        entry.segments.insert(index, *summary);
        self.compacted_end = self.compacted_end.max(compacted_end);
        true
    }

    fn truncate(&mut self, commit: u64, to: Offset, left: Option<SegmentSummary>, ends: &mut ReplayedEnds) {
        self.truncate_ranges(to);
        ends.insert(self.log_id, to);
        if !self.is_behind_entry(commit) {
            return; // The log's state in the checkpoint already reflects this truncation.
        }
        self.faulty.retain_mut(|range| {
            range.end = range.end.min(to);
            !range.is_empty()
        });
        if self.truncated_to.is_none_or(|cut| to < cut) {
            (self.truncated_to, self.left) = (Some(to), left);
        }
        self.unsynced_truncation = Some(to);
        self.set_aside = 0;
        self.compacted_end = self.compacted_end.min(to);
        self.synced.offset = self.synced.offset.min(to);
    }

    /// Empties the log and restarts it at a new offset, which discards all earlier state.
    fn restart(&mut self, log_start: Offset, base: Offset, set_aside: u32, tiered: Option<Arc<TieredState>>) {
        self.entry = None;
        self.tiered_start = tiered.as_ref().map(|tiered| tiered.start).or(self.tiered_start.map(|_| log_start));
        self.reset_state = tiered;
        (self.log_start, self.base, self.high_watermark) = (log_start, base, log_start);
        self.synced = LogPosition::start_of(base);
        (self.truncated_to, self.left, self.unsynced_truncation) = (None, None, None);
        self.faulty.clear();
        self.compacted_end = base;
        (self.is_reset, self.set_aside) = (true, set_aside);
    }

    fn truncate_ranges(&mut self, to: Offset) {
        while self.ranges.last().is_some_and(|range| range.from >= to) {
            self.ranges.pop();
        }
        if let Some(last) = self.ranges.last_mut().filter(|last| last.to > to) {
            last.to = to;
            last.is_truncated = true;
        }
    }

    /// Keeps only the offset ranges above the recovery point, and checks that they reach the last acknowledged offset
    /// without a gap.
    fn settle(&mut self, has_damage: bool) -> Result<(), ReplayError> {
        let synced = self.synced.offset;
        self.ranges.retain(|range| range.to > synced);
        let mut expected = synced;
        let mut index = 0;
        while let Some(range) = self.ranges.get(index) {
            let (from, to, commit, log_id) = (range.from, range.to, range.commit, self.log_id);
            if from > expected && has_damage {
                let place = SegmentPosition { segment: expected, position: 0 };
                let source = RangeSource::Lost;
                let lost = JournaledRange {
                    commit,
                    from: expected,
                    to: from,
                    place,
                    source,
                    size_bytes: 0,
                    is_truncated: false,
                };
                self.ranges.insert(index, lost);
                index += 1;
            } else if from > expected || (from < expected && expected != synced) {
                return Err(ReplayError::Gap { log_id, commit, expected, found: from });
            }
            expected = to;
            index += 1;
        }
        let acknowledged = self.entry.as_ref().map_or(Offset(i64::MIN), |entry| entry.end);
        if self.truncated_to.is_none() && expected < acknowledged {
            if !has_damage {
                return Err(ReplayError::EndsEarly { log_id: self.log_id, expected: acknowledged, end: expected });
            }
            self.lost(u64::MAX, expected, acknowledged);
            self.has_unknown_end |= self.durability == Durability::Flush;
        }
        Ok(())
    }
}

impl fmt::Display for ReplayError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReplayError::EndsEarly { log_id, expected, end } => {
                write!(f, "log {log_id:x} was acknowledged up to offset {expected}, and the journal ends at {end}")
            }
            ReplayError::Gap { log_id, commit, expected, found } => {
                write!(
                    f,
                    "commit batch {commit} continues at offset {found} of log {log_id:x}, which ends at {expected}"
                )
            }
            ReplayError::UnknownLog { log_id, commit } => {
                write!(f, "commit batch {commit} refers to log {log_id:x}, which was never created")
            }
            ReplayError::Replaced { log_id, commit } => {
                write!(f, "commit batch {commit} replaces segments of log {log_id:x} that the checkpoint does not know")
            }
            ReplayError::Unsupported { commit } => {
                write!(f, "commit batch {commit} holds a record of a later version of Ottla")
            }
        }
    }
}
