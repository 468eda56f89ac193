//! Verifies a log's records on the disk, step by step, for the scrubber and for `ottla topic verify`. A step holds nothing
//! that appends, truncations, compaction or retention wait for. Damage becomes a faulty range, which later steps skip.
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use env::collections::Collect;
use record::{BatchView, LeaderEpoch, Offset, ProducerId};

use super::damaged_offset_ranges::is_damage;
use super::{AppendGate, Log, LogState, ReadError};
use crate::given_up_batches::{is_certainly_given_up, is_given_up};
use crate::leader_epochs::LeaderEpochs;
use crate::log_dir_shared_state::Ticket;
use crate::segment::{FilePosition, STEP_BYTES, Segment, SegmentError};

/// What one step has verified: about a MiB, or one batch if that is larger.
pub struct VerifiedStep {
    pub offsets: Range<Offset>,
    /// The batches at these offsets, except empty ones, whose bounds differ between replicas after a give-up.
    pub batches: Vec<VerifiedBatch>,
    /// The offsets of the empty batches and the markers that stand in for records which were given up.
    pub given_up: Vec<Range<Offset>>,
    pub size_bytes: u64,
    /// It has not moved if the log ends there.
    pub next: VerifyCursor,
}

pub struct VerifiedBatch {
    pub offsets: Range<Offset>,
    pub leader_epoch: LeaderEpoch,
    pub crc: u32,
    /// Each replica compacts by itself, which changes a batch's checksum but keeps its offsets and leader epoch.
    pub is_rewritten: bool,
    /// Whether `read_committed` consumers skip it. `None` unless it has records of a transaction that is known to have ended.
    pub is_aborted: Option<bool>,
    transactional_producer: Option<ProducerId>,
}

/// Where the verification of a log goes on.
#[derive(Clone)]
pub struct VerifyCursor {
    offset: Offset,
    /// It saves a lookup in the index, which would go through the page cache.
    known: Option<KnownPosition>,
}

#[derive(Clone)]
struct KnownPosition {
    segment: Weak<Segment>,
    /// The position holds while [`Log::rewrites`] has this value.
    rewrites: u64,
    position: u32,
}

/// The most batches that one step takes from the in-memory tail, under the log's lock.
const TAIL_BATCHES_MAX: usize = 1024;

impl VerifyCursor {
    pub fn at(offset: Offset) -> Self {
        Self { offset, known: None }
    }

    pub fn offset(&self) -> Offset {
        self.offset
    }
}

impl Log {
    /// Takes one step on the disk reader thread, where it queues with the reads of clients.
    pub fn verify_later(self: &Arc<Self>, cursor: VerifyCursor) -> Ticket<Result<VerifiedStep, ReadError>> {
        let log = self.clone();
        self.shared.read_later(move || log.verify_step(&cursor))
    }

    /// Whether compaction may have removed records, here or in the log from which this one was copied.
    pub fn may_be_compacted(&self) -> bool {
        let state = self.state();
        state.config().compacts || state.was_compacted() || state.compaction.horizon.end > state.ends().log_start
    }

    /// Whether a fetch or a repair has brought a batch that may stand in for given-up offsets, since the log was opened.
    pub fn has_got_given_up_batches(&self) -> bool {
        self.has_got_given_up_batches.load(Ordering::Relaxed)
    }

    #[inline]
    pub(super) fn note_if_given_up(&self, batch: &BatchView<'_>) {
        if is_given_up(batch) {
            self.has_got_given_up_batches.store(true, Ordering::Relaxed);
        }
    }

    /// Takes one step (blocking).
    pub(crate) fn verify_step(&self, cursor: &VerifyCursor) -> Result<VerifiedStep, ReadError> {
        // The second attempt sees the damage that the first has marked, or the change of the log that has disturbed it.
        let rewrites = self.rewrites();
        let mut step = self.try_verify_step(cursor).or_else(|_| self.try_verify_step(cursor))?;
        self.add_transaction_outcomes(&mut step.batches, rewrites);
        Ok(step)
    }

    /// `rewrites` is from before the batches were read. The log forgets an aborted transaction once its records are gone.
    fn add_transaction_outcomes(&self, batches: &mut [VerifiedBatch], rewrites: u64) {
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else { return };
        let offsets = first.offsets.start..last.offsets.end;

        let state = self.state();
        if state.compaction.rewrites() != rewrites || offsets.start < state.ends().log_start {
            return;
        }
        let stable_end = state.producers.first_unstable_offset().unwrap_or(offsets.end);
        let aborted = state.producers.aborted_within(offsets);
        drop(state);

        let first_offsets = aborted.iter().map(|it| ((it.producer_id, it.last_offset), it.first_offset)).collect_map();
        for batch in batches.iter_mut().filter(|batch| batch.offsets.end <= stable_end) {
            let Some(id) = batch.transactional_producer else { continue };
            let next_abort = first_offsets.range((id, batch.offsets.start)..=(id, Offset(i64::MAX))).next();
            batch.is_aborted = Some(next_abort.is_some_and(|(_, first)| *first < batch.offsets.end));
        }
    }

    fn try_verify_step(&self, cursor: &VerifyCursor) -> Result<VerifiedStep, ReadError> {
        let state = self.state();
        if state.gate() == AppendGate::Deleted {
            return Err(ReadError::Deleted);
        }
        let from = cursor.offset.max(state.ends().log_start);
        if let Some(faulty) = state.faulty_at(from) {
            return Ok(VerifiedStep::without_batches(faulty.end..faulty.end));
        }
        if from >= state.ends().written.offset {
            return Ok(step_in_tail(&state, from));
        }

        let segment = state.files().segments[state.files().index_of(from)].clone();
        let written = state.written_of(&segment);
        if from >= written.offset {
            return Ok(VerifiedStep::without_batches(from..state.segment_end(from)));
        }
        let rewrites = state.compaction.rewrites();
        drop(state);

        let is_current = |known: &&KnownPosition| {
            from == cursor.offset && known.rewrites == rewrites && known.segment.as_ptr() == Arc::as_ptr(&segment)
        };
        let position = cursor.known.as_ref().filter(is_current).map(|known| known.position);
        let error = match self.step_in_segment(&segment, from, position, written, rewrites) {
            Ok(step) => return Ok(step),
            Err(error) => error,
        };

        // A truncation or a replacement changes the files on purpose.
        if self.is_paused() || self.rewrites() != rewrites || self.leave_check_to_flusher() {
            return Err(error.into());
        }
        if is_damage(&error) {
            // The page cache may still have the right bytes, so the scan must read the disk too.
            self.scan_file_for_damage(&segment, Some(Arc::new(segment.open_uncached()?)))?;
        } else if let Some(error) = error.io() {
            self.note_read_failure(from, STEP_BYTES, error);
        }
        Err(error.into())
    }

    fn step_in_segment(
        &self,
        segment: &Arc<Segment>,
        from: Offset,
        position: Option<u32>,
        written: FilePosition,
        rewrites: u64,
    ) -> Result<VerifiedStep, SegmentError> {
        let mut start = match position {
            Some(position) => FilePosition { position, offset: from },
            None if from <= segment.base_offset() => FilePosition { position: 0, offset: segment.base_offset() },
            None => match segment.place_reaching(from, written)? {
                Some(place) => FilePosition { position: place.position, offset: place.base_offset.min(from) },
                None => written,
            },
        };

        let mut limit = written;
        for damage in segment.damage() {
            if damage.positions.contains(&start.position) {
                start = FilePosition { position: damage.positions.end, offset: damage.offsets.end };
            } else if damage.positions.start > start.position {
                limit.position = limit.position.min(damage.positions.start);
            }
        }
        if start.position >= limit.position {
            return Ok(VerifiedStep::without_batches(from..written.offset));
        }

        let mut batches = Vec::new();
        let mut given_up = Vec::new();
        let (epochs, is_compacted) = (self.epochs(), self.state().config().compacts);
        let end = segment.verify_some(start, limit, &epochs, &mut |batch| {
            given_up.extend(given_up_offsets(batch, &epochs, is_compacted));
            batches.extend(VerifiedBatch::unless_empty(batch));
        })?;
        let known = KnownPosition { segment: Arc::downgrade(segment), rewrites, position: end.position };
        Ok(VerifiedStep {
            offsets: start.offset..end.offset,
            batches,
            given_up,
            size_bytes: (end.position - start.position).into(),
            next: VerifyCursor { offset: end.offset, known: Some(known) },
        })
    }
}

impl LogState {
    /// The end of the written offsets that belong to the segment of `offset`, with any gap after its last batch.
    pub(crate) fn segment_end(&self, offset: Offset) -> Offset {
        let next = self.files().segments.get(self.files().index_of(offset) + 1);
        let written_end = self.ends().written.offset;
        next.map_or(written_end, |next| next.base_offset().min(written_end))
    }
}

/// Lists batches that no segment has yet. They were validated when they were appended.
fn step_in_tail(state: &LogState, from: Offset) -> VerifiedStep {
    let mut step = VerifiedStep::without_batches(from..from);
    for batch in state.tail().from(from).take(TAIL_BATCHES_MAX) {
        let view = BatchView::parse(&batch.bytes).expect("a tail holds whole batches");
        step.batches.extend(VerifiedBatch::unless_empty(&view));
        step.given_up.extend(given_up_offsets(&view, &state.epochs, state.config().compacts));
        step.size_bytes += batch.bytes.len() as u64;
        step.offsets.end = batch.next;
        step.next.offset = batch.next;
    }
    step
}

fn given_up_offsets(batch: &BatchView<'_>, epochs: &LeaderEpochs, is_compacted: bool) -> Option<Range<Offset>> {
    let offsets = is_given_up(batch).then(|| batch.base_offset()..batch.next_offset())?;

    // The compaction of earlier releases has left a similar batch at the start of each leader epoch.
    let may_be_compacted = is_compacted && epochs.iter().any(|epoch| offsets.contains(&epoch.start));
    (is_certainly_given_up(batch) || !may_be_compacted).then_some(offsets)
}

impl VerifiedStep {
    fn without_batches(offsets: Range<Offset>) -> Self {
        Self { next: VerifyCursor::at(offsets.end), offsets, batches: Vec::new(), given_up: Vec::new(), size_bytes: 0 }
    }
}

impl VerifiedBatch {
    pub fn unless_empty(batch: &BatchView<'_>) -> Option<Self> {
        let offsets = batch.base_offset()..batch.next_offset();
        let has_all_records = i64::from(batch.record_count()) == offsets.end - offsets.start;
        let is_rewritten = !has_all_records || batch.delete_horizon().is_some();
        (batch.record_count() > 0).then(|| Self {
            offsets,
            leader_epoch: batch.partition_leader_epoch(),
            crc: batch.crc(),
            is_rewritten,
            is_aborted: None,
            transactional_producer: (batch.is_transactional() && !batch.is_control()).then(|| batch.producer_id()),
        })
    }
}
