//! Applies members' acknowledgements, and expires acquisition locks. An acknowledgement takes effect once it is
//! persisted; an expired lock is released at once.
use std::ops::Range;

use env::Instant;
use planted_bugs::planted;
use record::Offset;

use super::in_flight_batch::{PendingChange, RecordRun, RecordState};
use super::{DeadLetterCause, SharePartition, SharePartitionConfig, StateWrite};

/// Kafka's `AcknowledgeType`, with the values used on the wire.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AcknowledgeType {
    /// There is no record at this offset.
    Gap = 0,
    Accept = 1,
    /// The record becomes available for another delivery.
    Release = 2,
    /// The record cannot be processed, and is not delivered again.
    Reject = 3,
    /// The member extends its acquisition lock.
    Renew = 4,
}

impl AcknowledgeType {
    pub fn of_code(code: i8) -> Option<AcknowledgeType> {
        [
            AcknowledgeType::Gap,
            AcknowledgeType::Accept,
            AcknowledgeType::Release,
            AcknowledgeType::Reject,
            AcknowledgeType::Renew,
        ]
        .into_iter()
        .find(|kind| *kind as i8 == code)
    }
}

pub struct Acknowledgement {
    pub offsets: Range<Offset>,
    /// One acknowledge type for all offsets, or one for each offset.
    pub kinds: Vec<AcknowledgeType>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AcknowledgeError {
    /// The range ends after the last in-flight record.
    BeyondAcquired,
    /// The record is not acquired, or its acknowledgement is already being persisted.
    NotAcquired,
    /// Another member has acquired the record.
    NotOwner,
    /// The group's config disables the renewal of locks.
    RenewalDisabled,
}

impl SharePartition {
    /// Applies all acknowledgements; on an error, only lock renewals remain. The caller persists the returned write,
    /// and reports the result to [`SharePartition::written`].
    pub fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        config: &SharePartitionConfig,
        now: Instant,
    ) -> Result<Option<StateWrite>, AcknowledgeError> {
        let mut write = self.begin_write();
        for acknowledgement in acknowledgements {
            if let Err(error) = self.acknowledge_range(member, acknowledgement, &mut write, config, now) {
                self.written(&write, false, config, now);
                return Err(error);
            }
        }
        planted!(AcknowledgedUnwritten => {
            self.written(&write, true, config, now);
            return Ok(None);
        });
        Ok(self.finish_write(write))
    }

    fn acknowledge_range(
        &mut self,
        member: &str,
        acknowledgement: &Acknowledgement,
        write: &mut StateWrite,
        config: &SharePartitionConfig,
        now: Instant,
    ) -> Result<(), AcknowledgeError> {
        let Acknowledgement { offsets, kinds } = acknowledgement;
        if offsets.end <= self.start {
            return Ok(()); // The records are below the start offset, which is not an error.
        }
        if self.batches.range(..=offsets.start.max(self.start)).next_back().is_none() {
            return Err(AcknowledgeError::NotAcquired);
        }
        let last = self.batches.range(..offsets.end).next_back();
        if last.is_none_or(|(_, batch)| batch.offsets().end < offsets.end) {
            return Err(AcknowledgeError::BeyondAcquired);
        }
        let (is_one_by_one, mut start) = (kinds.len() > 1, offsets.start);
        for alike in kinds.chunk_by(|one, other| one == other) {
            let end = if is_one_by_one { Offset(start.0 + alike.len() as i64) } else { offsets.end };
            let part = AcknowledgedRange { offsets: start.max(self.start)..end, kind: alike[0], is_one_by_one };
            self.acknowledge_part(member, &part, write, config, now)?;
            start = end;
        }
        Ok(())
    }

    fn acknowledge_part(
        &mut self,
        member: &str,
        part: &AcknowledgedRange,
        write: &mut StateWrite,
        config: &SharePartitionConfig,
        now: Instant,
    ) -> Result<(), AcknowledgeError> {
        let AcknowledgedRange { offsets, kind, is_one_by_one } = part;
        if *kind == AcknowledgeType::Renew && !config.allows_renewal {
            return Err(AcknowledgeError::RenewalDisabled);
        }
        let locked_until = self.lock(config, now);
        for key in self.within(offsets) {
            let batch = self.batches.get_mut(&key).expect("the key is from this map");
            let is_meant = |run: &&RecordRun| run.offsets.start < offsets.end && offsets.start < run.offsets.end;
            batch.runs().iter().filter(is_meant).try_for_each(|run| run.check_owner(member))?;
            let own = batch.offsets();
            if *is_one_by_one || own.start < offsets.start || offsets.end < own.end {
                batch.split();
            }
            batch.change(offsets, |run| match kind {
                AcknowledgeType::Renew => run.locked_until = Some(locked_until),
                AcknowledgeType::Accept => run.begin(RecordState::Acknowledged, None, write),
                AcknowledgeType::Gap => run.begin(RecordState::Archived, None, write),
                AcknowledgeType::Reject => run.begin(config.archive_state(), Some(DeadLetterCause::Rejected), write),
                AcknowledgeType::Release => run.release(config, write),
            });
        }
        Ok(())
    }

    /// Releases the records of a member whose share session has ended. The caller persists the returned write.
    pub fn release(&mut self, member: &str, config: &SharePartitionConfig) -> Option<StateWrite> {
        let mut write = self.begin_write();
        for offsets in self.acquired(|run| run.is_owned_by(member)) {
            self.change(&offsets, |run| run.release(config, &mut write));
        }
        self.finish_write(write)
    }

    /// Releases records whose acquisition lock has expired. Their new state applies even if it cannot be persisted.
    pub fn expire(&mut self, config: &SharePartitionConfig, now: Instant) -> Option<StateWrite> {
        if now < self.next_expiry {
            return None;
        }
        let mut write = self.begin_write().unconditional();
        for offsets in self.acquired(|run| run.locked_until.is_some_and(|until| until <= now)) {
            self.change(&offsets, |run| {
                let (state, cause) = config.after_release(run.deliveries);
                run.settle(state);
                write.add(run, cause);
            });
        }
        // Include the locks of records whose acknowledgement is being persisted, since that write may fail.
        let locks = self.runs().filter_map(|run| run.locked_until).filter(|until| *until > now);
        self.next_expiry = locks.min().unwrap_or(Instant::NEVER);
        self.finish_write(write)
    }

    fn acquired(&self, is_meant: impl Fn(&RecordRun) -> bool) -> Vec<Range<Offset>> {
        let acquired = self.runs().filter(|run| run.state == RecordState::Acquired && is_meant(run));
        acquired.map(|run| run.offsets.clone()).collect()
    }
}

/// Adjacent records that were acknowledged with the same type.
struct AcknowledgedRange {
    offsets: Range<Offset>,
    kind: AcknowledgeType,
    /// Whether the request has one acknowledge type per offset.
    is_one_by_one: bool,
}

impl SharePartitionConfig {
    /// The state of a record that is not delivered again: Archiving with a dead-letter queue, else Archived.
    fn archive_state(&self) -> RecordState {
        if self.has_dead_letters { RecordState::Archiving } else { RecordState::Archived }
    }

    /// The state of a record that is released after this many deliveries.
    fn after_release(&self, deliveries: i16) -> (RecordState, Option<DeadLetterCause>) {
        match deliveries >= self.deliveries_max {
            true => (self.archive_state(), Some(DeadLetterCause::DeliveriesExceeded)),
            false => (RecordState::Available, None),
        }
    }
}

impl RecordRun {
    fn check_owner(&self, member: &str) -> Result<(), AcknowledgeError> {
        match self.state {
            RecordState::Acquired if self.is_owned_by(member) => Ok(()),
            RecordState::Acquired => Err(AcknowledgeError::NotOwner),
            _ => Err(AcknowledgeError::NotAcquired),
        }
    }

    fn release(&mut self, config: &SharePartitionConfig, write: &mut StateWrite) {
        planted!(ReleaseForgetsDelivery => self.deliveries -= 1);
        let (state, cause) = config.after_release(self.deliveries);
        self.begin(state, cause, write);
    }

    /// Starts a state change that takes effect once it is persisted. If the write fails, the member gets the records
    /// back unless its lock has expired.
    fn begin(&mut self, state: RecordState, cause: Option<DeadLetterCause>, write: &mut StateWrite) {
        let owner = self.owner.take().expect("only acquired records have a pending change");
        self.change = Some(PendingChange { write: write.number, owner });
        self.state = state;
        write.add(self, cause);
    }
}
