//! Acquires records for a member within the fetch and in-flight limits: first released records, then new ones.
use std::ops::Range;

use env::Instant;
use record::Offset;

use super::in_flight_batch::{InFlightBatch, RecordRun, RecordState, common, len};
use super::{MemberId, SharePartition, SharePartitionConfig};

/// Kafka's `ShareAcquireMode`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AcquireMode {
    /// Acquires whole record batches, which may exceed the requested number of records.
    BatchOptimized,
    /// Never acquires more than the requested number of records.
    RecordLimit,
}

/// The parameters of a member's ShareFetch for one partition.
pub struct AcquireRequest<'a> {
    pub member: &'a MemberId,
    pub mode: AcquireMode,
    /// New records are acquired in ranges of about this many records.
    pub batch_records: i32,
    pub records_max: i64,
}

/// Record batches read from the log, starting at the offset that [`SharePartition::next_fetch_offset`] returned.
pub struct FetchedBatches<'a> {
    pub from: Offset,
    pub batches: &'a [LogBatch],
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LogBatch {
    pub offsets: Range<Offset>,
    /// Whether the batch belongs to an aborted transaction and the group uses `read_committed`.
    pub is_aborted: bool,
}

/// A range of records that a member has acquired. The delivery count includes this delivery.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct AcquiredRecords {
    pub offsets: Range<Offset>,
    pub deliveries: i16,
}

/// The parameters of one acquisition: the request, the config, and when the locks expire.
pub(super) struct Acquisition<'a> {
    pub wanted: &'a AcquireRequest<'a>,
    pub config: &'a SharePartitionConfig,
    pub locked_until: Instant,
}

impl SharePartition {
    pub fn acquire(
        &mut self,
        wanted: &AcquireRequest<'_>,
        fetched: &FetchedBatches<'_>,
        config: &SharePartitionConfig,
        now: Instant,
    ) -> Vec<AcquiredRecords> {
        let (Some(first), Some(last)) = (fetched.batches.first(), fetched.batches.last()) else { return Vec::new() };
        let (log_from, log_end) = (first.offsets.start, last.offsets.end);
        let Some((end, records_max)) = self.acquire_limits(wanted, fetched.from, log_end, config) else {
            return Vec::new();
        };
        if log_end <= self.start {
            return Vec::new();
        }
        let locked_until = self.lock(config, now);
        let acquisition = Acquisition { wanted, config, locked_until };
        let mut has_archived = self.archive_compacted(&(fetched.from..log_from));

        let mut acquired = Vec::new();
        let mut left = records_max;
        let mut new_from = log_from.max(self.start);
        for key in self.within(&(log_from..end)) {
            if left <= 0 {
                break;
            }
            let mut batch = self.batches.remove(&key).expect("the key is from this map");
            new_from = new_from.max(batch.offsets().end);
            let throttled = batch.is_throttled(&(log_from..end), config);
            if throttled && !acquired.is_empty() {
                self.batches.insert(key, batch);
                left = 0; // This batch is delivered alone by the next fetch.
                break;
            }
            let before = acquired.len();
            if batch.is_gap() {
                self.acquire_in_gap(&batch.offsets(), fetched, end, left, &acquisition, &mut acquired);
            } else {
                batch.acquire(&(log_from..end), left, throttled, &acquisition, &mut acquired);
                self.batches.insert(key, batch);
            }
            left -= records_of(&acquired[before..]);
            if throttled && acquired.len() > before {
                left = 0;
            }
        }
        if left > 0 && new_from < end {
            self.acquire_new(new_from..end, fetched.batches, left, &acquisition, &mut acquired);
        }
        for aborted in fetched.batches.iter().filter(|batch| batch.is_aborted) {
            has_archived |= self.archive(&aborted.offsets, RecordState::Acquired);
            acquired = without(acquired, &aborted.offsets);
        }
        if has_archived {
            self.advance_start(); // Otherwise a window full of archived records would block forever.
        }
        acquired
    }

    /// Returns the end offset and the maximum number of records that may be acquired.
    fn acquire_limits(
        &self,
        wanted: &AcquireRequest<'_>,
        from: Offset,
        log_end: Offset,
        config: &SharePartitionConfig,
    ) -> Option<(Offset, i64)> {
        let free = config.locks_max - self.in_flight();
        let (end, records_max) = if free > 0 {
            (log_end, free)
        } else {
            (log_end.min(self.end), self.end.0 - from.0) // The in-flight window is full: only released records.
        };
        let records_max = records_max.min(wanted.records_max);
        (records_max > 0).then_some((end, records_max))
    }

    /// Archives offsets whose records were removed by compaction. Returns whether there were any.
    fn archive_compacted(&mut self, offsets: &Range<Offset>) -> bool {
        let mut has_passed = false;
        for key in self.within(offsets) {
            if self.batches[&key].is_gap() {
                let hole = self.batches.remove(&key).expect("the key is from this map").offsets();
                self.insert_gaps([hole.start..offsets.start, offsets.end..hole.end]);
                has_passed = true;
            }
        }
        self.archive(offsets, RecordState::Available) || has_passed
    }

    fn insert_gaps(&mut self, holes: [Range<Offset>; 2]) {
        for hole in holes.into_iter().filter(|hole| !hole.is_empty()) {
            self.batches.insert(hole.start, InFlightBatch::of(RecordRun::available(hole, 0)));
        }
    }

    /// Archives the records in `offsets` that are in `state`. A new leader would do the same, so it is not persisted.
    fn archive(&mut self, offsets: &Range<Offset>, state: RecordState) -> bool {
        let mut has_archived = false;
        let is_in_state = |run: &RecordRun| run.state == state && !common(&run.offsets, offsets).is_empty();
        if self.runs().any(is_in_state) {
            self.change(offsets, |run| {
                if run.state == state {
                    run.settle(RecordState::Archived);
                    has_archived = true;
                }
            });
        }
        has_archived
    }

    /// Acquires records in a gap of the persisted state as if they were new. The rest of the gap remains.
    fn acquire_in_gap(
        &mut self,
        hole: &Range<Offset>,
        fetched: &FetchedBatches<'_>,
        end: Offset,
        records_max: i64,
        acquisition: &Acquisition<'_>,
        acquired: &mut Vec<AcquiredRecords>,
    ) {
        let log_from = fetched.batches.first().map_or(end, |batch| batch.offsets.start);
        let taken = common(hole, &(log_from..end));
        let taken_end = self.acquire_new(taken.clone(), fetched.batches, records_max, acquisition, acquired);
        self.insert_gaps([hole.start..taken.start, taken_end..hole.end]);
    }

    /// Acquires records that were never delivered. Returns the end of the range that is now in flight.
    fn acquire_new(
        &mut self,
        mut offsets: Range<Offset>,
        batches: &[LogBatch],
        records_max: i64,
        acquisition: &Acquisition<'_>,
        acquired: &mut Vec<AcquiredRecords>,
    ) -> Offset {
        let Range { start, end } = offsets.clone();
        if records_max < len(&offsets) {
            // Extend the range to the end of the record batch that contains the last record.
            let last = Offset(start.0 + records_max - 1);
            let whole = batches.iter().find(|batch| batch.offsets.contains(&last));
            offsets.end = whole.map_or(Offset(last.0 + 1), |batch| batch.offsets.end).min(end);
        }
        let acquire = |offsets: Range<Offset>| {
            RecordRun::acquired(offsets, acquisition.wanted.member.clone(), acquisition.locked_until)
        };
        let mut give =
            |offsets: &Range<Offset>| acquired.push(AcquiredRecords { offsets: offsets.clone(), deliveries: 1 });
        match acquisition.wanted.mode {
            AcquireMode::RecordLimit if records_max < len(&offsets) => {
                let split_at = Offset(start.0 + records_max);
                let (taken, waiting) = (acquire(start..split_at), RecordRun::available(split_at..offsets.end, 0));
                give(&taken.offsets);
                self.batches.insert(start, InFlightBatch::split_from_the_start(taken, waiting));
            }
            AcquireMode::RecordLimit => {
                give(&offsets);
                self.batches.insert(start, InFlightBatch::of(acquire(offsets.clone())));
            }
            AcquireMode::BatchOptimized => {
                for offsets in in_ranges(&offsets, batches, acquisition.wanted.batch_records) {
                    give(&offsets);
                    self.batches.insert(offsets.start, InFlightBatch::of(acquire(offsets)));
                }
            }
        }
        if self.batches.first_key_value().is_some_and(|(first, _)| *first == start) {
            self.start = start;
        }
        self.end = self.end.max(offsets.end);
        offsets.end
    }
}

/// Splits `offsets` at record batch boundaries into ranges of at least `batch_records` records.
fn in_ranges(offsets: &Range<Offset>, batches: &[LogBatch], batch_records: i32) -> Vec<Range<Offset>> {
    let records = i64::from(batch_records.max(1));
    let (mut ranges, mut start) = (Vec::new(), offsets.start);
    if len(offsets) > records {
        for batch in batches.iter().take_while(|batch| batch.offsets.start < offsets.end) {
            if batch.offsets.start.0 - start.0 >= records {
                ranges.push(start..batch.offsets.start);
                start = batch.offsets.start;
            }
        }
    }
    ranges.push(start..offsets.end);
    ranges
}

fn records_of(acquired: &[AcquiredRecords]) -> i64 {
    acquired.iter().map(|acquired| len(&acquired.offsets)).sum()
}

fn without(acquired: Vec<AcquiredRecords>, aborted: &Range<Offset>) -> Vec<AcquiredRecords> {
    let mut left = Vec::with_capacity(acquired.len());
    for AcquiredRecords { offsets, deliveries } in acquired {
        let (before, behind) =
            (offsets.start..offsets.end.min(aborted.start), offsets.start.max(aborted.end)..offsets.end);
        let rest = [before, behind].into_iter().filter(|range| !range.is_empty());
        left.extend(rest.map(|offsets| AcquiredRecords { offsets, deliveries }));
    }
    left
}
