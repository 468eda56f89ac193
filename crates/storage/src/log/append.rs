//! The part of an append that runs under the log's lock. The batch's CRC and records have been validated before.
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use planted_bugs::planted;
use record::{BatchError, Batches, LeaderEpoch, Offset, ProducerId, Timestamp};

use super::state::{LockedLogState, index_settings};
use super::{AppendGate, Log, LogState};
use crate::batch_validation::{Origin, Validated};
use crate::coverage_counters::RareState;
use crate::producer_memory::StateRefusal;
use crate::producer_state::{ProducerCheck, ProducerError, TransactionVersion};
use crate::segment::{Fault, Segment, SegmentSummary, check_next};
use crate::segment_roll::IncomingBatch;

/// The result of an append.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct AppendedBatch {
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub log_append_time: Option<Timestamp>,
    /// The start of the partition.
    pub log_start: Offset,
    /// The produce response waits until the log is acknowledged up to here: the batch's end or, for a duplicate, the
    /// end of the original.
    pub end: Offset,
    /// The leader epoch of the record before `end`, which tells it from a later record at that offset after a
    /// truncation. It is -1 for the duplicate of a batch that has been deleted.
    pub epoch: LeaderEpoch,
    /// Whether the log already had this batch, so that nothing was appended.
    pub is_duplicate: bool,
    /// Whether the batch adds to the producer state. It is false while little of that memory is in use.
    pub adds_state: bool,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum AppendError {
    /// The log has been deleted.
    Deleted,
    /// The fetched batches do not continue the follower's log.
    NotContiguous { expected: Offset, found: Offset },
    /// The data fetched from the leader has no valid batch at this byte position.
    CorruptBatch { position: usize },
    /// A fetched batch has an older leader epoch than the follower's log.
    OldEpoch { latest: LeaderEpoch, found: LeaderEpoch },
    /// The log directory is offline or shutting down.
    Offline,
    /// The log has run out of offsets.
    Overflow,
    /// A truncation is in progress. `LogDir::capacity_changed` is notified when it ends.
    Paused,
    /// The batch has an invalid producer epoch, sequence number or transaction state.
    Producer(ProducerError),
    /// The memory for producer state is used up.
    StateRefused(StateRefusal),
    /// Disk damage may have lost acknowledged records after this offset, so their offsets must not be reused.
    UnknownEnd { end: Offset },
}

impl Log {
    /// Appends a validated batch as the leader. Does not wait for the disk: the batch is safe once
    /// [`Self::acknowledged_end`] reaches [`AppendedBatch::end`].
    pub fn append(
        &self,
        batch: &Validated,
        bytes: &Bytes,
        leader_epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<AppendedBatch, AppendError> {
        let mut state = self.enter()?;
        let base_offset = state.ends().log_end;
        let last_offset = base_offset + i64::from(batch.last_offset_delta);
        if last_offset.0 == i64::MAX {
            return Err(AppendError::Overflow);
        }
        let sequences_start = match &batch.producer {
            Some(producer) if !state.is_mirrored_retry(producer, batch) => {
                state.forget_foreign_producer(producer);
                state.sequences_start(producer.id)
            }
            _ => Offset::ZERO,
        };
        let checked = check_producer(&state, batch, base_offset, sequences_start);
        if state.producers.has_eviction_bound() {
            let is_out_of_order = matches!(checked, Err(AppendError::Producer(ProducerError::OutOfOrder { .. })));
            self.check_evicted(&mut state, batch, is_out_of_order).map_err(AppendError::StateRefused)?;
        }
        if let Some(mut original) = checked? {
            if let Some(producer) = batch.producer.filter(|it| !it.transactional && state.config().link.is_some()) {
                // The batch was refused before the promotion, and has arrived through the link.
                state.verifications.end(producer.id);
            }
            if original.end > state.ends().durable_end {
                self.shared.settings.reached(RareState::DuplicateInFlight);
            }
            planted!(AnswerDuplicateEarly in self.shared.settings => {
                (original.end, original.epoch) = (Offset::ZERO, LeaderEpoch::NONE);
            });
            return Ok(original);
        }
        let adds_state = match &batch.producer {
            Some(producer) if batch.marker.is_none() && !producer.first_sequence.is_none() => {
                self.admit_state(&state, producer).map_err(AppendError::StateRefused)?
            }
            _ => false,
        };
        let header = batch.header_at(base_offset, leader_epoch);
        let new = NewBatch {
            base: base_offset,
            last: last_offset,
            max_timestamp: batch.max_timestamp,
            crc: header.crc(),
            has_data: header.has_data(),
            parts: [header.as_bytes(), batch.body(bytes)],
        };
        self.put(&mut state, &new, now);
        match (&batch.producer, &batch.marker) {
            (Some(producer), Some(marker)) => {
                state.producers.apply_marker(producer.id, producer.epoch, marker, last_offset, batch.max_timestamp);
                match batch.origin {
                    Origin::Marker(TransactionVersion::V2) => {
                        state.verifications.end_before(producer.id, producer.epoch);
                    }
                    _ => state.verifications.end(producer.id),
                }
            }
            (Some(producer), None) => {
                state.producers.apply_batch(producer, base_offset, last_offset, batch.max_timestamp);
                state.verifications.appended(producer);
            }
            (None, _) => state.producers.apply_nothing(last_offset.next()),
        }
        state.epochs.assign(leader_epoch, base_offset);
        let log_start = state.ends().partition_start();
        assert!(state.producers.end() >= state.ends().log_end, "the producers' state covers the whole log");
        self.leave(state);
        if batch.marker.is_some() {
            self.shared.keep_producer_budget();
        }
        self.shared.counters.appended_batches.add(1);
        self.shared.counters.appended_bytes.add(batch.size_bytes() as u64);
        Ok(AppendedBatch {
            base_offset,
            last_offset,
            log_append_time: batch.log_append_time,
            log_start,
            end: last_offset.next(),
            epoch: leader_epoch,
            is_duplicate: false,
            adds_state,
        })
    }

    /// Appends as a follower, keeping the leader's offsets and epochs. Validates the batches and ignores a partial last
    /// one, since the leader cuts its response at the fetch size. Appends all complete batches or none.
    pub fn append_as_follower(&self, batches: &Bytes, now: Timestamp) -> Result<AppendedBatch, AppendError> {
        let batches = &batches.slice(..valid_bytes(batches)?);
        let mut state = self.enter()?;
        let first = state.ends().log_end;
        check_continuation(&state, batches)?;
        state.verifications.clear();
        state.producer_charge.is_leader = false;
        for batch in Batches::new(batches) {
            let batch = batch.expect("all were just parsed");
            let new = NewBatch {
                base: batch.base_offset(),
                last: batch.last_offset(),
                max_timestamp: batch.max_timestamp(),
                crc: batch.crc(),
                has_data: record::BatchHeader::of(&batch).has_data(),
                parts: [batch.bytes(), &[]],
            };
            let is_placeholder = crate::is_placeholder(&batch);
            match is_placeholder {
                true => self.put_placeholder(&mut state, &new, now),
                false => self.put(&mut state, &new, now),
            }
            self.note_if_given_up(&batch);
            state.producers.apply(&batch, batch.body());
            state.epochs.assign(batch.partition_leader_epoch(), batch.base_offset());
            if is_placeholder {
                self.roll(&mut state, batch.next_offset(), now);
            }
            self.shared.counters.appended_batches.add(1);
            self.shared.counters.appended_bytes.add(batch.size_bytes() as u64);
        }
        let (log_start, end) = (state.ends().partition_start(), state.ends().log_end);
        let epoch = state.epochs.latest().map_or(LeaderEpoch::NONE, |latest| latest.epoch);
        assert!(state.producers.end() >= end, "the producers' state covers the whole log");
        self.leave(state);
        self.shared.keep_producer_budget();
        Ok(AppendedBatch {
            base_offset: first,
            last_offset: end - 1,
            log_append_time: None,
            log_start,
            end,
            epoch,
            is_duplicate: false,
            adds_state: false,
        })
    }

    pub(super) fn enter(&self) -> Result<LockedLogState<'_>, AppendError> {
        if !self.shared.takes_appends() {
            return Err(AppendError::Offline);
        }
        let state = self.state();
        match state.gate() {
            AppendGate::Open if state.has_unknown_end() => Err(AppendError::UnknownEnd { end: state.ends().log_end }),
            AppendGate::Open => Ok(state),
            AppendGate::Paused => Err(AppendError::Paused),
            AppendGate::Deleted => Err(AppendError::Deleted),
        }
    }

    /// Adds the batch to the log's in-memory buffer, after rolling a new segment if necessary.
    pub(super) fn put(&self, state: &mut LogState, new: &NewBatch<'_>, now: Timestamp) {
        let incoming =
            IncomingBatch { size_bytes: new.size_bytes(), max_timestamp: new.max_timestamp, last_offset: new.last };
        // The indexes cannot store an offset that is too far from the segment's base, so that roll is never deferred.
        let overflows = || new.last - state.files().active().base_offset() > i64::from(i32::MAX);
        if state.rolls(&incoming, now) && (!self.shared.demand.defers_roll(state) || overflows()) {
            self.roll(state, new.base, now);
        }
        state.append(new, &self.shared.budget);
        self.shared.reserve.appended(new.size_bytes());
    }

    /// Rolls a new segment that begins at `base`. Its file is created with the first write.
    pub(crate) fn roll(&self, state: &mut LogState, base: Offset, now: Timestamp) {
        let segment = self.make_segment(state.config(), SegmentSummary::empty(base, now));
        state.roll(segment);
        if state.config().compacts {
            self.shared.cleanable.insert(self.log_id());
        }
    }

    /// Has a closed segment sealed and passed by the recovery point, which in an idle log no further write would do.
    pub(crate) fn finish_closed_segment(&self, state: &mut LogState, segment: &Segment) {
        let end = state.offsets_of(segment).end;
        let ends = *state.ends();
        if ends.synced.offset >= end && ends.written.place.segment >= end {
            state.segment_is_synced(segment.base_offset(), ends.written);
        }
        if state.queues.join_ready() {
            self.shared.work.lock().ready.push_back(self.me.clone());
        }
    }

    pub(crate) fn make_segment(&self, config: &crate::LogConfig, summary: SegmentSummary) -> Arc<Segment> {
        Segment::new(&self.shared.files, self.directory(), summary, index_settings(config))
    }

    pub(super) fn leave(&self, mut state: LockedLogState<'_>) {
        self.enqueue(&mut state);
        drop(state);
        self.shared.wake_committer();
    }
}

/// A batch that has its offsets but no position in a segment yet.
pub(super) struct NewBatch<'a> {
    pub base: Offset,
    pub last: Offset,
    pub max_timestamp: Timestamp,
    pub crc: u32,
    pub has_data: bool,
    /// The batch's bytes, as two slices to be concatenated.
    pub parts: [&'a [u8]; 2],
}

impl NewBatch<'_> {
    pub fn size_bytes(&self) -> usize {
        self.parts[0].len() + self.parts[1].len()
    }
}

/// Validates the batch against the producer state. Returns the original append's result if it is a duplicate.
fn check_producer(
    state: &LogState,
    batch: &Validated,
    offset: Offset,
    sequences_start: Offset,
) -> Result<Option<AppendedBatch>, AppendError> {
    let Some(producer) = &batch.producer else { return Ok(None) };
    if let Some(marker) = &batch.marker {
        let version = match batch.origin {
            Origin::Marker(version) => version,
            _ => TransactionVersion::V2,
        };
        return match state.producers.check_marker(producer.id, producer.epoch, marker, offset, version) {
            // The last marker may be that of the source's coordinator, whose epochs say nothing about this one's.
            Err(ProducerError::CoordinatorFenced { .. }) if state.may_share_id(producer.id) => Ok(None),
            checked => checked.map(|()| None).map_err(AppendError::from),
        };
    }
    if producer.transactional
        && let Origin::Verified { guard, .. } = batch.origin
        && !state.producers.has_open_transaction(producer.id, producer.epoch)
        && state.producers.duplicate_of(producer, sequences_start).is_none()
    {
        state.producers.check_epoch(producer, offset)?;
        if !state.verifications.holds(producer.id, guard) {
            return Err(ProducerError::NotInTransaction { id: producer.id, offset }.into());
        }
    }
    if producer.first_sequence.is_none() {
        state.producers.check_coordinator(producer, offset)?;
        return Ok(None);
    }
    match state.producers.check_client(producer, offset, state.verifications.of(producer.id), sequences_start)? {
        ProducerCheck::Append => Ok(None),
        ProducerCheck::Duplicate(original) => Ok(Some(AppendedBatch {
            base_offset: original.first_offset(),
            last_offset: original.last_offset,
            // For a duplicate, Kafka returns the original batch's timestamp, even a CreateTime (`UnifiedLog.append`).
            log_append_time: Some(original.timestamp),
            log_start: state.ends().partition_start(),
            end: original.last_offset.next(),
            epoch: state.epochs.epoch_for(original.last_offset).unwrap_or(LeaderEpoch::NONE),
            is_duplicate: true,
            adds_state: false,
        })),
    }
}

impl LogState {
    /// A producer numbers its batches by topic name, so those from before a restore under a new name say nothing about its
    /// next one. After an unclean election the log may have continued below the offset of that restore.
    fn sequences_start(&self, id: ProducerId) -> Offset {
        let foreign_end = self.foreign_sequences_end(id).unwrap_or(Offset::ZERO);
        let Some(renamed) = self.config().renamed_at else { return foreign_end };
        let later = self.epochs.iter().find(|it| it.epoch > renamed.epoch);
        later.map_or(renamed.offset, |later| later.start.min(renamed.offset)).max(foreign_end)
    }

    /// Whether the producer may begin at any sequence number.
    pub(crate) fn is_new_producer(&self, id: ProducerId) -> bool {
        self.producers.producer(id).is_none_or(|entry| entry.ends_below(self.sequences_start(id)))
    }
}

/// Returns the length of the complete, valid batches in fetched data. Runs outside the lock, since CRCs are slow.
pub(super) fn valid_bytes(batches: &[u8]) -> Result<usize, AppendError> {
    let (mut position, mut expected_min) = (0, Offset::ZERO);
    for batch in Batches::new(batches) {
        let batch = match batch {
            Ok(batch) => batch,
            Err(BatchError::Truncated { .. }) => break,
            Err(_) => return Err(AppendError::CorruptBatch { position }),
        };
        match check_next(&batch, expected_min) {
            Ok(()) => (position, expected_min) = (position + batch.size_bytes(), batch.next_offset()),
            Err(Fault::Offsets { base, .. }) => {
                return Err(AppendError::NotContiguous { expected: expected_min, found: base });
            }
            Err(_) => return Err(AppendError::CorruptBatch { position }),
        }
    }
    Ok(position)
}

fn check_continuation(state: &LogState, batches: &[u8]) -> Result<(), AppendError> {
    let expected = state.ends().log_end;
    let mut latest = state.epochs.latest().map_or(LeaderEpoch::NONE, |latest| latest.epoch);
    for (index, batch) in Batches::new(batches).enumerate() {
        let batch = batch.expect("all were just parsed");
        // Compaction leaves gaps between batches, but never overlaps.
        if index == 0 && batch.base_offset() < expected {
            return Err(AppendError::NotContiguous { expected, found: batch.base_offset() });
        }
        if batch.partition_leader_epoch() < latest {
            return Err(AppendError::OldEpoch { latest, found: batch.partition_leader_epoch() });
        }
        if batch.last_offset().0 == i64::MAX {
            return Err(AppendError::Overflow);
        }
        latest = batch.partition_leader_epoch();
    }
    Ok(())
}

impl From<ProducerError> for AppendError {
    fn from(error: ProducerError) -> Self {
        AppendError::Producer(error)
    }
}

impl fmt::Display for AppendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AppendError::Deleted => f.write_str("the log is deleted"),
            AppendError::NotContiguous { expected, found } => {
                write!(f, "a batch at offset {found} does not continue a log that ends at {expected}")
            }
            AppendError::CorruptBatch { position } => {
                write!(
                    f,
                    "no valid batch at byte {position} of the fetched data; `ottla topic verify` finds a damaged source"
                )
            }
            AppendError::OldEpoch { latest, found } => {
                write!(f, "a batch of leader epoch {found} after one of epoch {latest}")
            }
            AppendError::Offline => f.write_str("the log directory is offline"),
            AppendError::Overflow => f.write_str("the log has no offset left"),
            AppendError::Paused => f.write_str("the log is paused"),
            AppendError::Producer(error) => error.fmt(f),
            AppendError::StateRefused(refusal) => refusal.fmt(f),
            AppendError::UnknownEnd { end } => write!(f, "acknowledged records after offset {end} may be lost"),
        }
    }
}

impl std::error::Error for AppendError {}
