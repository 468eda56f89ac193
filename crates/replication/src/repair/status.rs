//! What the repair task has found out about each damaged segment, for health and `ottla topic repair`, and which ranges
//! an operator has allowed it to give up. Nothing here survives a restart.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use env::collections::Collect;
use env::disk::FileStatus;
use env::sync::Mutex;
use env::{Clock, Instant};
use private_api::health::{FaultyRange, RepairState};
use private_api::repair::{RANGES_MAX, RepairTopic, TransactionInDoubt, TransactionPlace};
use record::{BrokerId, Offset};
use storage::{DamagedSegment, Log, RepairError, StatedLoss};

use super::bad_block_searches::BadBlockSearches;
use super::source_selection::MissingRange;
use crate::damage_reports::id_of;
use crate::log_dir_placement::Replica;
use crate::{Partition, Replicas};

pub struct Repairs {
    pub(super) clock: Arc<dyn Clock>,
    /// No other lock is taken under this one.
    logs: Mutex<BTreeMap<Replica, LogStatus>>,
    pub(super) bad_block_searches: BadBlockSearches,
}

#[derive(Default)]
struct LogStatus {
    /// It tells the replica's log from one that has replaced it.
    log_id: u64,
    segments: BTreeMap<Offset, SegmentStatus>,
    /// The last consent, and when it lapses.
    consent: Option<(Arc<Consent>, Instant)>,
}

#[derive(Clone, Default)]
pub(super) struct SegmentStatus {
    pub due_at: Instant,
    /// The faulty ranges to which the findings belong.
    faulty: Vec<Range<Offset>>,
    pub missing: Vec<MissingRange>,
    /// The replicas that have the missing records, but cannot read later offsets whose tombstones this log has removed.
    pub with_deleted_keys: BTreeSet<BrokerId>,
    /// Offsets that are not faulty, and for which the last attempt has needed a source that is away.
    pub awaited: Option<Range<Offset>>,
    /// Whether a read has gone on failing after a verification, which another one would not change.
    pub is_read_failure_verified: bool,
    failure: Option<RepairError>,
    /// The transactions that have stopped the last give-up, each with the outcome that was stated for it.
    pub in_doubt: Vec<(storage::TransactionInDoubt, Option<bool>)>,
    /// The [`DamagedSegment::file_version`] that was verified last.
    pub verified_file: Option<FileStatus>,
    /// Why the missing offsets count as lost although this file or another replica has batches for them.
    pub conflict: Option<RepairError>,
    /// Whether the conflict is with this file. What it has beyond its recorded end is then no source either.
    pub is_file_refused: bool,
    pub preparing_since: Option<Instant>,
    /// The ranges beside the missing ones that were last written in place, as far as they fit.
    pub written_in_place: Vec<Range<Offset>>,
    /// Since when each attempt has failed, or has found only copies that do not fit.
    stuck_since: Option<Instant>,
}

/// An operator's permission to give up offsets that no source has.
#[derive(Eq, PartialEq)]
pub(super) struct Consent {
    pub loss: StatedLoss,
    pub is_forced: bool,
}

/// The command renews its consent while it runs.
const CONSENT_TIME: Duration = Duration::from_secs(10);
/// Two replicas also differ for a moment while a transaction's marker or a truncation has reached only one.
const STUCK_MIN: Duration = Duration::from_secs(12);

impl Repairs {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, logs: Mutex::default(), bad_block_searches: BadBlockSearches::default() }
    }

    /// Whether only a copy of the whole log can repair this replica.
    pub fn needs_copy(&self, partition: &Partition) -> bool {
        let now = self.clock.now();
        let needs_copy = |it: &SegmentStatus| it.is_stuck(now) && !it.missing.iter().any(|it| it.has_outcome_conflict);
        self.with_log(&partition.log(), |log| log.segments.values().any(needs_copy)).unwrap_or(false)
    }

    /// Whether a copy of one of these replicas would bring back keys that this replica has deleted.
    pub(crate) fn would_revive_keys(&self, partition: &Partition, sources: &[BrokerId]) -> bool {
        let names_source = |segment: &SegmentStatus| sources.iter().any(|id| segment.with_deleted_keys.contains(id));
        self.with_log(&partition.log(), |log| log.segments.values().any(names_source)).unwrap_or(false)
    }

    /// Counts the faulty ranges of this broker that no replica and no bucket has.
    pub fn lost_ranges(&self) -> usize {
        let logs = self.logs.lock();
        let missing = logs.values().flat_map(|log| log.segments.values()).flat_map(|segment| &segment.missing);
        missing.filter(|it| it.unavailable.is_none() && it.mismatch.is_none()).count()
    }

    /// The ranges of which each other copy has said that it lacks them.
    pub(crate) fn lost_offsets(&self, log: &Arc<Log>) -> Vec<Range<Offset>> {
        let lost = self.describe(log).into_iter().filter(|range| range.repair == Some(RepairState::Lost));
        lost.filter_map(|range| Some(Offset(range.start)..Offset(range.end?))).collect()
    }

    /// Like [`Self::lost_offsets`], but there are none if a damaged file has changed since it was verified.
    pub(crate) async fn verified_lost_offsets(&self, log: &Arc<Log>) -> Vec<Range<Offset>> {
        for segment in log.damaged_segments() {
            if segment.file_version_later().await.ok() != Some(self.verified_file(&segment)) {
                return Vec::new();
            }
        }
        self.lost_offsets(log)
    }

    /// Splits the log's faulty ranges by the state of their repair.
    pub fn describe(&self, log: &Arc<Log>) -> Vec<FaultyRange> {
        let now = self.clock.now();
        let range = |start: Offset, end: Option<i64>, repair: RepairState, detail: Option<String>| FaultyRange {
            topic: log.name().topic.to_string(),
            partition: log.name().partition,
            start: start.0,
            end,
            repair: Some(repair),
            detail,
            may_hide_markers: log.may_hide_markers_from(start),
            ..FaultyRange::default()
        };

        let mut ranges: Vec<FaultyRange> = Vec::new();
        for (_, status) in self.statuses(log) {
            for (offsets, repair, detail) in status.parts(now) {
                let has_outcome_conflict = status.has_outcome_conflict_at(offsets.start);
                let is_continued = |last: &&mut FaultyRange| {
                    let is_alike = last.repair == Some(repair) && last.has_outcome_conflict == has_outcome_conflict;
                    last.end == Some(offsets.start.0) && is_alike && last.detail == detail
                };
                match ranges.last_mut().filter(is_continued) {
                    Some(last) => last.end = Some(offsets.end.0),
                    None => {
                        let part = range(offsets.start, Some(offsets.end.0), repair, detail);
                        ranges.push(FaultyRange { has_outcome_conflict, ..part });
                    }
                }
            }
        }
        if log.faulty_ranges().last().is_some_and(|last| last.end == Offset(i64::MAX)) {
            let detail = "the log may have lost its last records".to_owned();
            ranges.push(range(log.ends().log_end, None, RepairState::NeedsCopy, Some(detail)));
        }
        ranges
    }

    /// Like [`Self::describe`], with the transactions in doubt.
    fn describe_with_doubts(&self, log: &Arc<Log>) -> Vec<FaultyRange> {
        let mut ranges = self.describe(log);
        for (transaction, stated_commit) in self.statuses(log).into_iter().flat_map(|(_, status)| status.in_doubt) {
            let lost_start = transaction.lost_start.0;
            let Some(range) = ranges.iter_mut().rfind(|range| range.start <= lost_start) else { continue };
            range.in_doubt.push(TransactionInDoubt {
                place: TransactionPlace { partition: range.partition, last_offset: transaction.last_offset.0 },
                producer: transaction.producer_id.0,
                first_offset: transaction.first_offset.0,
                lost_start,
                next_marker: transaction.next_marker.map(|(offset, commits)| (offset.0, commits)),
                has_later_records: transaction.has_later_records(),
                stated_commit,
            });
        }
        ranges
    }

    pub(super) fn retain(&self, damaged: &BTreeMap<Replica, Arc<Partition>>) {
        self.logs.lock().retain(|replica, _| damaged.contains_key(replica));
    }

    /// Returns the log's damaged segments, and forgets its others.
    pub(super) fn plan(&self, log: &Arc<Log>) -> Vec<(DamagedSegment, SegmentStatus)> {
        let statuses = self.statuses(log);
        let bases = statuses.iter().map(|(segment, _)| segment.base_offset()).collect_set();

        let mut logs = self.logs.lock();
        let known = logs.entry(id_of(log)).or_default();
        if known.log_id != log.log_id() {
            *known = LogStatus { log_id: log.log_id(), ..LogStatus::default() };
        }
        known.segments.retain(|base, _| bases.contains(base));
        for base in bases {
            known.segments.entry(base).or_default();
        }
        statuses
    }

    pub(super) fn record(&self, segment: &DamagedSegment, status: SegmentStatus) {
        self.with_log(segment.log(), |log| log.segments.insert(segment.base_offset(), status));
    }

    pub(super) fn verified_file(&self, segment: &DamagedSegment) -> Option<FileStatus> {
        self.with_log(segment.log(), |log| log.segments.get(&segment.base_offset())?.verified_file)?
    }

    pub(super) fn is_file_refused(&self, segment: &DamagedSegment) -> bool {
        let is_refused =
            |log: &mut LogStatus| log.segments.get(&segment.base_offset()).is_some_and(|it| it.is_file_refused);
        self.with_log(segment.log(), is_refused).unwrap_or(false)
    }

    /// Why the last attempt to repair the segment has failed.
    pub(super) fn failure(&self, segment: &DamagedSegment) -> Option<RepairError> {
        self.with_log(segment.log(), |log| log.segments.get(&segment.base_offset())?.failure.clone())?
    }

    pub(super) fn due_at(&self, log: &Log) -> Option<Instant> {
        self.with_log(log, |log| log.segments.values().map(|segment| segment.due_at).min())?
    }

    pub(super) fn consent(&self, log: &Log, now: Instant) -> Option<Arc<Consent>> {
        let (consent, until) = self.with_log(log, |log| log.consent.clone())??;
        (now < until).then_some(consent)
    }

    /// A consent that has only lapsed still holds for the segment that is being written.
    pub(super) fn is_withdrawn(&self, log: &Log, consent: &Consent) -> bool {
        self.with_log(log, |log| log.consent.as_ref().is_none_or(|(last, _)| **last != *consent)).unwrap_or(true)
    }

    /// Returns whether the consent is new, and not only renewed.
    fn allow(&self, log: &Log, consent: Consent) -> bool {
        let now = self.clock.now();
        let is_new = self.consent(log, now).is_none_or(|before| *before != consent);
        let is_withdrawal = consent.loss.ranges.iter().all(Range::is_empty);
        self.with_log(log, |log| {
            log.consent = Some((Arc::new(consent), now + CONSENT_TIME));
            for segment in log.segments.values_mut().filter(|_| is_new) {
                segment.due_at = now;
                if !is_withdrawal {
                    segment.verified_file = None;
                    segment.in_doubt.clear();
                }
            }
        })
        .is_some_and(|()| is_new)
    }

    fn statuses(&self, log: &Arc<Log>) -> Vec<(DamagedSegment, SegmentStatus)> {
        let with_status = |segment: DamagedSegment| {
            let known = self.with_log(log, |log| log.segments.get(&segment.base_offset()).cloned());
            let mut status = known.flatten().unwrap_or_default();
            status.follow(&segment.faulty_ranges());
            (segment, status)
        };
        log.damaged_segments().into_iter().map(with_status).collect()
    }

    fn with_log<T>(&self, log: &Log, act: impl FnOnce(&mut LogStatus) -> T) -> Option<T> {
        self.logs.lock().get_mut(&id_of(log)).filter(|known| known.log_id == log.log_id()).map(act)
    }
}

impl Replicas {
    /// Takes the query's consent to give up records. Returns the partitions for which it is new.
    pub fn allow_give_up(&self, query: &RepairTopic) -> BTreeSet<i32> {
        let mut changed = BTreeSet::new();
        for log in self.damaged_logs_of(query) {
            let index = log.name().partition;
            let allowed = query.give_up.iter().filter(|(partition, _)| *partition == index);
            let ranges: Vec<_> = allowed.map(|(_, offsets)| Offset(offsets.start)..Offset(offsets.end)).collect();
            let outcomes = query.outcomes.iter().filter(|(place, _)| place.partition == index);
            let outcomes = outcomes.map(|(place, commits)| (Offset(place.last_offset), *commits)).collect_map();

            let consent = Consent { loss: StatedLoss { ranges, outcomes }, is_forced: query.is_forced };
            if !consent.loss.ranges.is_empty() && self.repairs().allow(&log, consent) {
                changed.insert(index);
            }
        }
        changed
    }

    pub fn describe_repairs(&self, query: &RepairTopic) -> Vec<FaultyRange> {
        let logs = self.damaged_logs_of(query);
        logs.iter().flat_map(|log| self.repairs().describe_with_doubts(log)).take(RANGES_MAX).collect()
    }

    fn damaged_logs_of(&self, query: &RepairTopic) -> Vec<Arc<Log>> {
        let selected = query.partitions.iter().copied().collect_set();
        let is_selected = |log: &Log| selected.is_empty() || selected.contains(&log.name().partition);
        let logs = self.partitions(&query.topic).into_iter().map(|partition| partition.log());
        logs.filter(|log| is_selected(log) && !log.faulty_ranges().is_empty()).collect()
    }
}

impl SegmentStatus {
    /// Forgets the findings if the segment's faulty ranges have changed.
    pub fn follow(&mut self, faulty: &[Range<Offset>]) {
        if self.faulty != faulty {
            let Self { verified_file, conflict, is_file_refused, .. } = std::mem::take(self);
            *self = Self { faulty: faulty.to_vec(), verified_file, conflict, is_file_refused, ..Self::default() };
        }
    }

    pub fn note_attempt(&mut self, failure: Option<RepairError>, now: Instant) {
        let has_mismatch = self.missing.iter().any(|missing| missing.mismatch.is_some());
        let is_stuck = has_mismatch || matches!(failure, Some(RepairError::Failed(_)));
        self.stuck_since = is_stuck.then_some(self.stuck_since.unwrap_or(now));
        self.failure = failure;
    }

    /// Why the last attempt has not repaired the segment.
    pub fn cause(&self) -> Option<String> {
        let of_missing = |missing: &MissingRange| {
            let cause = missing.unavailable.as_deref().or(missing.mismatch.as_deref());
            cause.unwrap_or("no replica has them; see `ottla cluster health`").to_owned()
        };
        let error = self.failure.as_ref().or(self.conflict.as_ref());
        error.map(ToString::to_string).or(self.missing.first().map(of_missing))
    }

    fn has_outcome_conflict_at(&self, offset: Offset) -> bool {
        let has_conflict = |it: &MissingRange| it.has_outcome_conflict || self.is_file_refused && it.mismatch.is_none();
        self.missing.iter().any(|missing| missing.offsets.contains(&offset) && has_conflict(missing))
    }

    fn is_stuck(&self, now: Instant) -> bool {
        self.stuck_since.is_some_and(|since| since + STUCK_MIN <= now)
    }

    fn parts(&self, now: Instant) -> Vec<(Range<Offset>, RepairState, Option<String>)> {
        let failure = self.failure.as_ref().map(ToString::to_string);
        let conflict = failure.clone().or(self.conflict.as_ref().map(ToString::to_string));
        let stuck = if self.is_stuck(now) { RepairState::NeedsCopy } else { RepairState::Waiting };
        let recoverable = |offsets| match (&failure, self.missing.first()) {
            (_, Some(missing)) => {
                let detail = format!("offset {} of the same segment must be settled first", missing.offsets.start);
                (offsets, RepairState::Waiting, Some(detail))
            }
            (Some(_), None) => (offsets, stuck, failure.clone()),
            (None, None) => (offsets, RepairState::Repairing, None),
        };

        let mut parts = Vec::new();
        for faulty in &self.faulty {
            let mut next = faulty.start;
            for missing in self.missing.iter().filter(|missing| faulty.contains(&missing.offsets.start)) {
                let (state, detail) = match (&missing.unavailable, &missing.mismatch) {
                    (Some(_), _) => (RepairState::Waiting, &missing.unavailable),
                    (None, Some(_)) if missing.has_outcome_conflict => (RepairState::NeedsCopy, &missing.mismatch),
                    (None, Some(_)) => (stuck, &missing.mismatch),
                    (None, None) if self.has_outcome_conflict_at(missing.offsets.start) => {
                        (RepairState::Lost, &conflict)
                    }
                    (None, None) => (RepairState::Lost, &failure),
                };
                parts.push(recoverable(next..missing.offsets.start));
                parts.push((missing.offsets.clone(), state, detail.clone()));
                next = missing.offsets.end;
            }
            parts.push(recoverable(next..faulty.end));
        }
        parts.retain(|(offsets, ..)| !offsets.is_empty());
        parts
    }
}
