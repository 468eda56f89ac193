//! Persists the state of a share partition at its share coordinator: builds writes, applies their results, and loads
//! the state on a new leader. Acquisitions are not persisted, so acquired records are available again after a leader
//! change.
use std::collections::BTreeMap;
use std::ops::Range;

use env::Instant;
use env::collections::ColdSort;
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

/// A state change that must be persisted with WriteShareGroupState.
#[derive(Debug, Eq, PartialEq)]
pub struct StateWrite {
    pub(super) number: u64,
    pub state_epoch: i32,
    pub start: Offset,
    /// The number of acknowledged or archived records from `start` on.
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
    dead_letters: Vec<DeadLetters>,
    /// Whether the change applies even if this write fails.
    is_unconditional: bool,
}

/// Why a record goes to the dead-letter queue.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DeadLetterCause {
    DeliveriesExceeded,
    Rejected,
}

/// Records for the dead-letter queue. Call [`SharePartition::dead_letters_written`] afterwards, even on failure.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DeadLetters {
    pub offsets: Range<Offset>,
    pub deliveries: i16,
    pub cause: DeadLetterCause,
}

/// The persisted state batches are out of order, or overlap.
#[derive(Debug, Eq, PartialEq)]
pub struct LoadError;

impl SharePartition {
    /// Restores a share partition from its persisted state. Offsets without a state batch count as never delivered.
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
                run.state = *state; // Acquired records become available, since their owner is unknown.
            }
            batches.insert(offsets.start, InFlightBatch::of(run));
            end = offsets.end;
        }
        let mut partition = SharePartition {
            state_epoch,
            start,
            end,
            batches,
            writes: 0,
            unwritten: Vec::new(),
            next_expiry: Instant::NEVER,
        };
        partition.advance_start();
        Ok(partition)
    }

    /// The dead-letter records that the previous leader had not finished writing.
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

    /// Archives records after their write to the dead-letter queue has ended, successfully or not.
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

    /// Commits or rolls back a state write. Returns the records to write to the dead-letter queue now.
    pub fn written(
        &mut self,
        write: &StateWrite,
        is_written: bool,
        config: &SharePartitionConfig,
        now: Instant,
    ) -> Vec<DeadLetters> {
        let mut applied = if write.is_unconditional { write.batches.clone() } else { Vec::new() };
        for batch in write.batches.iter().filter(|_| !write.is_unconditional) {
            self.change(&batch.offsets, |run| {
                if run.change.as_ref().is_some_and(|change| change.write == write.number) {
                    run.end_change(is_written, config, now);
                    applied.push(StateBatch {
                        offsets: run.offsets.clone(),
                        state: run.state,
                        deliveries: run.deliveries,
                    });
                }
            });
        }
        if !is_written {
            self.unwritten.extend(applied.into_iter().filter(|batch| batch.state == RecordState::Archived));
        }

        self.advance_start();
        if is_written || write.is_unconditional { write.dead_letters.clone() } else { Vec::new() }
    }

    /// The write of the records that were archived although an earlier write has failed, if there are any.
    pub fn retry_write(&mut self) -> Option<StateWrite> {
        let mut batches = std::mem::take(&mut self.unwritten);
        batches.cold_sort_by_key(|batch| batch.offsets.start);
        let write = StateWrite { batches, ..self.begin_write().unconditional() };
        self.finish_write(write)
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

    /// Adds a run of records to the write. `cause` is set if they will not be delivered again.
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
            // The lock has expired meanwhile. As in Kafka, this bypasses the dead-letter queue.
            let is_given_up = self.deliveries >= config.deliveries_max;
            self.settle(if is_given_up { RecordState::Archived } else { RecordState::Available });
        } else {
            self.state = RecordState::Acquired;
            self.owner = Some(change.owner);
        }
    }
}
