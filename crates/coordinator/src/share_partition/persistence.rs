//! The state of a share partition that its share coordinator keeps: what is written, the outcome of writes, and what
//! the next leader reads back. Owners of acquired records are not written: these records are free after a change of
//! leaders.
use std::collections::BTreeMap;
use std::ops::Range;

use env::Instant;
use record::Offset;

use super::in_flight_batch::{InFlightBatch, RecordRun, RecordState, len};
use super::{SharePartition, SharePartitionConfig};

/// A range of records in the same state.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct StateBatch {
    pub offsets: Range<Offset>,
    pub state: RecordState,
    pub deliveries: i16,
}

/// A change of state that is to be written (WriteShareGroupState).
#[derive(Debug, Eq, PartialEq)]
pub struct StateWrite {
    pub(super) number: u64,
    pub state_epoch: i32,
    pub start: Offset,
    /// The number of records from `start` on that are done.
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
    dead_letters: Vec<DeadLetters>,
    /// The state holds even if this write fails.
    is_unconditional: bool,
}

/// Why a record was given up.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DeadLetterCause {
    DeliveriesExceeded,
    Rejected,
}

/// Records that were given up, for the topic of the group's dead letters. Call [`SharePartition::dead_letters_written`] once they are
/// written there, or cannot be.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DeadLetters {
    pub offsets: Range<Offset>,
    pub deliveries: i16,
    pub cause: DeadLetterCause,
}

/// The batches that were read back are not in order, or overlap.
#[derive(Debug, Eq, PartialEq)]
pub struct LoadError;

impl SharePartition {
    /// The partition as the previous leader has left it. Offsets without a written state count as never given out.
    pub fn load(state_epoch: i32, start: Offset, read: &[StateBatch]) -> Result<SharePartition, LoadError> {
        let (mut batches, mut end) = (BTreeMap::new(), start);
        for StateBatch { offsets, state, deliveries } in read {
            if offsets.start < end || offsets.is_empty() {
                return Err(LoadError);
            }
            if offsets.start > end {
                batches.insert(end, InFlightBatch::of(RecordRun::available(end..offsets.start, 0)));
            }
            let mut run = RecordRun::available(offsets.clone(), *deliveries);
            if *state != RecordState::Acquired {
                run.state = *state; // An acquired record is free again: its owner is not known.
            }
            batches.insert(offsets.start, InFlightBatch::of(run));
            end = offsets.end;
        }
        let mut partition = SharePartition { state_epoch, start, end, batches, writes: 0, next_expiry: Instant::NEVER };
        partition.advance_start();
        Ok(partition)
    }

    /// The dead letters that the previous leader had not written when it stopped.
    pub fn pending_dead_letters(&self, config: &SharePartitionConfig) -> Vec<DeadLetters> {
        let pending_dead_letters =
            self.runs().filter(|run| run.state == RecordState::Archiving && run.change.is_none());
        let letters = pending_dead_letters.map(|run| {
            let exceeded = run.deliveries >= config.deliveries_max;
            let cause = if exceeded { DeadLetterCause::DeliveriesExceeded } else { DeadLetterCause::Rejected };
            DeadLetters { offsets: run.offsets.clone(), deliveries: run.deliveries, cause }
        });
        letters.collect()
    }

    /// The dead letters are written, or cannot be.
    pub fn dead_letters_written(&mut self, letters: &DeadLetters) -> Option<StateWrite> {
        let mut write = self.begin_write().unconditional();
        self.change(&letters.offsets, |run| {
            if run.state == RecordState::Archiving {
                run.settle(RecordState::Archived);
                write.add(run, None);
            }
        });
        self.finish_write(write)
    }

    /// Takes the outcome of a write. Returns the dead letters to write now.
    pub fn written(
        &mut self,
        write: &StateWrite,
        is_written: bool,
        config: &SharePartitionConfig,
        now: Instant,
    ) -> Vec<DeadLetters> {
        if !write.is_unconditional {
            for batch in &write.batches {
                self.change(&batch.offsets, |run| {
                    if run.change.as_ref().is_some_and(|change| change.write == write.number) {
                        run.end_change(is_written, config, now);
                    }
                });
            }
        }
        if !is_written && !write.is_unconditional {
            return Vec::new();
        }
        self.advance_start();
        write.dead_letters.clone()
    }

    pub(super) fn begin_write(&mut self) -> StateWrite {
        self.writes += 1;
        StateWrite {
            number: self.writes,
            state_epoch: self.state_epoch,
            start: self.start,
            delivery_complete_count: 0,
            batches: Vec::new(),
            dead_letters: Vec::new(),
            is_unconditional: false,
        }
    }

    pub(super) fn finish_write(&self, mut write: StateWrite) -> Option<StateWrite> {
        let done: i64 = self.runs().filter(|run| run.state.is_final()).map(|run| len(&run.offsets)).sum();
        write.delivery_complete_count = i32::try_from(done).unwrap_or(i32::MAX);
        (!write.batches.is_empty()).then_some(write)
    }
}

impl StateWrite {
    pub(super) fn unconditional(self) -> StateWrite {
        StateWrite { is_unconditional: true, ..self }
    }

    /// `cause` is given if the run is given up.
    pub(super) fn add(&mut self, run: &RecordRun, cause: Option<DeadLetterCause>) {
        let RecordRun { offsets, state, deliveries, .. } = run;
        if let (RecordState::Archiving, Some(cause)) = (state, cause) {
            self.dead_letters.push(DeadLetters { offsets: offsets.clone(), deliveries: *deliveries, cause });
        }
        match self.batches.last_mut() {
            Some(last)
                if last.offsets.end == offsets.start && (last.state, last.deliveries) == (*state, *deliveries) =>
            {
                last.offsets.end = offsets.end;
            }
            _ => self.batches.push(StateBatch { offsets: offsets.clone(), state: *state, deliveries: *deliveries }),
        }
    }

    /// The number of records whose state changes.
    pub fn records(&self) -> i64 {
        self.batches.iter().map(|batch| len(&batch.offsets)).sum()
    }
}

impl RecordRun {
    fn end_change(&mut self, is_written: bool, config: &SharePartitionConfig, now: Instant) {
        let Some(change) = self.change.take() else { return };
        if is_written {
            self.locked_until = None;
        } else if self.locked_until.is_some_and(|until| until <= now) {
            // The lock has run out meanwhile. As in Kafka that is not written, and the record does not become a dead
            // letter.
            let is_given_up = self.deliveries >= config.deliveries_max;
            self.settle(if is_given_up { RecordState::Archived } else { RecordState::Available });
        } else {
            self.state = RecordState::Acquired;
            self.owner = Some(change.owner);
        }
    }
}
