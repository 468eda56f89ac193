//! In-flight batches of a share partition. A batch consists of runs: ranges of offsets with the same delivery state. A
//! run is split when a part of it changes, and equal neighbours are merged.
use std::ops::Range;
use std::sync::Arc;

use env::Instant;
use planted_bugs::planted;
use record::Offset;

/// Kafka's `RecordState`, with the values used on the wire.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RecordState {
    Available = 0,
    /// The record is locked for the member that has acquired it.
    Acquired = 1,
    Acknowledged = 2,
    /// The record will not be delivered again, and is being written to the dead-letter queue.
    Archiving = 3,
    Archived = 4,
}

impl RecordState {
    pub fn of_code(code: i8) -> Option<RecordState> {
        let all = [Self::Available, Self::Acquired, Self::Acknowledged, Self::Archiving, Self::Archived];
        all.into_iter().find(|state| state.code() == code)
    }

    pub fn code(self) -> i8 {
        self as i8
    }

    /// Whether the record's state does not change any more.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// A range of adjacent records with the same state, delivery count and owner.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct RecordRun {
    pub offsets: Range<Offset>,
    pub state: RecordState,
    pub deliveries: i16,
    /// The member that has acquired the records. It is cleared as soon as an acknowledgement arrives.
    pub owner: Option<Arc<str>>,
    /// When the acquisition lock expires. It is kept while an acknowledgement is persisted, in case that write fails.
    pub locked_until: Option<Instant>,
    pub change: Option<PendingChange>,
}

/// A state change of acquired records that takes effect only once it is persisted.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct PendingChange {
    pub write: u64,
    /// The member that gets the records back if the write fails.
    pub owner: Arc<str>,
}

impl RecordRun {
    pub fn available(offsets: Range<Offset>, deliveries: i16) -> RecordRun {
        let state = RecordState::Available;
        RecordRun { offsets, state, deliveries, owner: None, locked_until: None, change: None }
    }

    pub fn acquired(offsets: Range<Offset>, owner: Arc<str>, locked_until: Instant) -> RecordRun {
        let (state, owner, locked_until) = (RecordState::Acquired, Some(owner), Some(locked_until));
        RecordRun { offsets, state, deliveries: 1, owner, locked_until, change: None }
    }

    pub fn is_available(&self) -> bool {
        planted!(AcquiredIsFree if self.state == RecordState::Acquired => return self.change.is_none());
        self.state == RecordState::Available && self.change.is_none()
    }

    pub fn is_owned_by(&self, member: &str) -> bool {
        self.state == RecordState::Acquired && self.owner.as_deref() == Some(member)
    }

    pub fn is_done(&self) -> bool {
        self.state.is_final() && self.change.is_none()
    }

    /// Sets a state that takes effect at once, and clears the owner, the lock and any pending change.
    pub fn settle(&mut self, state: RecordState) {
        self.state = state;
        (self.owner, self.locked_until, self.change) = (None, None, None);
    }

    fn is_like(&self, other: &RecordRun) -> bool {
        let RecordRun { offsets: _, state, deliveries, owner, locked_until, change } = self;
        (state, deliveries, owner, locked_until, change)
            == (&other.state, &other.deliveries, &other.owner, &other.locked_until, &other.change)
    }
}

/// Records that were first acquired together, or loaded together from the persisted state.
#[derive(Clone, Debug)]
pub(super) struct InFlightBatch {
    /// The batch's ranges of equal state. They are contiguous, and there is at least one.
    runs: Vec<RecordRun>,
    /// Whether the batch has per-offset state, as Kafka calls it. It is then never again acquired as a whole.
    is_split: bool,
    /// The number of records that the batch had when it was created.
    records: i64,
}

impl InFlightBatch {
    pub fn of(run: RecordRun) -> InFlightBatch {
        let records = len(&run.offsets);
        InFlightBatch { runs: vec![run], is_split: false, records }
    }

    /// Creates a batch of which only the first records are acquired, while the others stay available.
    pub fn split_from_the_start(acquired: RecordRun, waiting: RecordRun) -> InFlightBatch {
        let records = len(&acquired.offsets) + len(&waiting.offsets);
        InFlightBatch { runs: vec![acquired, waiting], is_split: true, records }
    }

    pub fn offsets(&self) -> Range<Offset> {
        self.runs[0].offsets.start..self.runs[self.runs.len() - 1].offsets.end
    }

    pub fn records(&self) -> i64 {
        self.records
    }

    pub fn runs(&self) -> &[RecordRun] {
        &self.runs
    }

    /// The single state of the whole batch, or `None` if the batch has per-offset state.
    pub fn whole(&mut self) -> Option<&mut RecordRun> {
        if self.is_split { None } else { self.runs.first_mut() }
    }

    /// Whether the batch is a gap in the persisted state, so that none of its records counts as delivered.
    pub fn is_gap(&self) -> bool {
        !self.is_split && self.runs[0].is_available() && self.runs[0].deliveries == 0
    }

    pub fn split(&mut self) {
        self.is_split = true;
    }

    /// Calls `change` on each run of records within `offsets`, after splitting runs at both ends of the range.
    pub fn change(&mut self, offsets: &Range<Offset>, change: impl FnMut(&mut RecordRun)) {
        self.split_at(offsets.start);
        self.split_at(offsets.end);
        let is_within = |run: &&mut RecordRun| offsets.start <= run.offsets.start && run.offsets.end <= offsets.end;
        self.runs.iter_mut().filter(is_within).for_each(change);
        self.runs.dedup_by(|next, run| {
            let is_like = run.is_like(next);
            if is_like {
                run.offsets.end = next.offsets.end;
            }
            is_like
        });
    }

    /// Drops the records below `start`. Returns `None` if none remain.
    pub fn starting_at(mut self, start: Offset) -> Option<InFlightBatch> {
        if self.offsets().start >= start {
            return Some(self);
        }
        self.split_at(start);
        self.runs.retain(|run| run.offsets.start >= start);
        (!self.runs.is_empty()).then_some(self)
    }

    fn split_at(&mut self, at: Offset) {
        let is_inside = |run: &RecordRun| run.offsets.start < at && at < run.offsets.end;
        if let Some(index) = self.runs.iter().position(is_inside) {
            let mut second = self.runs[index].clone();
            second.offsets.start = at;
            self.runs[index].offsets.end = at;
            self.runs.insert(index + 1, second);
        }
    }
}

pub(super) fn len(offsets: &Range<Offset>) -> i64 {
    (offsets.end.0 - offsets.start.0).max(0)
}

pub(super) fn common(one: &Range<Offset>, other: &Range<Offset>) -> Range<Offset> {
    one.start.max(other.start)..one.end.min(other.end)
}
