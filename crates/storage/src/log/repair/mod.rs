//! Repairs the faulty ranges of a log, one segment at a time. The segment is written again as a new generation, from its
//! own readable batches and from chunks of other copies. It replaces the old one only once it is whole, synced and
//! read back, so nothing intact is overwritten. The caller finds the other copies, and sets the pace.
//!
//! No journal record clears a range. One that returns after a crash is found intact, and is cleared again.
mod chunk;
mod damaged_bytes;
mod extension;
mod filler;
mod in_place;
mod key_scan;
mod local_verification;
mod moved_markers;
mod open_transaction_check;
mod outcome_correction;
mod postponed_outcomes;
pub(crate) mod prefix_backup;
mod readable_runs;
mod recoverable_batches;
mod restoration;
mod restored_batches;
mod returned_writes;
mod segment_repair;
mod source_checks;
mod transactions_in_doubt;
mod unrecorded_tail;
mod unseen_markers;

use std::ops::Range;
use std::sync::Arc;
use std::{fmt, io};

pub use chunk::{LogChunk, UncommittedTransaction};
use env::disk::is_exhausted;
pub use extension::{ExtensionError, ExtensionSource, LogExtension};
pub(crate) use filler::marker_of;
pub use filler::remote_filler;
pub use in_place::InPlaceWrite;
pub use key_scan::KeyScan;
pub use open_transaction_check::OpenTransactionCheck;
pub use postponed_outcomes::OutcomeConflict;
pub use readable_runs::ReadableRuns;
use record::{BatchView, Offset, Timestamp};
pub use recoverable_batches::RecoverableBatches;
pub use segment_repair::SegmentRepair;
pub use source_checks::{CheckedChunk, Mismatch};
pub use transactions_in_doubt::{StatedLoss, TransactionInDoubt};

use super::damaged_offset_ranges::mark;
use super::segment_replacement::may_replace;
use super::{AppendGate, Log, LogState, ReadError};
use crate::dangling_links::create_log_directory;
use crate::producer_state::ProducerBatch;
use crate::range_set::subtract;
use crate::segment::{Segment, SegmentError};

/// A segment with faulty offsets, or with a read that keeps failing.
#[derive(Clone)]
pub struct DamagedSegment {
    log: Arc<Log>,
    segment: Arc<Segment>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum RepairError {
    /// A read or a write has failed.
    Failed(String),
    /// Offsets are given up only once these transactions have stated outcomes for which enough markers can have been lost.
    InDoubt(Vec<TransactionInDoubt>),
    /// The repair may be repeated without these batches.
    OtherOutcome(OutcomeConflict),
    /// The repair may be repeated once this cause has passed.
    Postponed(&'static str),
    /// The repair needs a source that cannot be read now.
    Unavailable(String),
}

const LOG_CHANGED: RepairError = RepairError::Postponed("the log has changed during the repair");
const EARLIER_RANGE: RepairError = RepairError::Postponed("an earlier range must be repaired first");
const NO_SPACE: RepairError = RepairError::Postponed("the disk has no space for a second copy of the segment");

/// A repair leaves this much space to producers, or a twentieth of a small disk.
const SPARE_BYTES: u64 = 128 << 20;
/// No producer is expected to retry a batch that is older than this.
const RETRY_MS_MAX: i64 = 15 * 60_000;

impl Log {
    pub fn has_faulty_offsets(&self) -> bool {
        let state = self.state();
        !state.faulty_within(&(state.ends().log_start..state.ends().log_end)).is_empty()
    }

    /// The segments that need a repair, oldest first.
    pub fn damaged_segments(self: &Arc<Self>) -> Vec<DamagedSegment> {
        let unreadable = self.lasting_read_failure().map(|(offset, _)| offset);
        let state = self.state();
        let is_damaged = |segment: &&Arc<Segment>| {
            let offsets = state.offsets_of(segment);
            unreadable.is_some_and(|offset| offsets.contains(&offset)) || !state.faulty_within(&offsets).is_empty()
        };
        let damaged = state.files().segments.iter().filter(is_damaged);
        damaged.map(|segment| DamagedSegment { log: self.clone(), segment: segment.clone() }).collect()
    }

    /// Whether a faulty range that begins at `start` may have transaction markers that this log has never seen.
    pub fn may_hide_markers_from(&self, start: Offset) -> bool {
        self.state().producers.unseen().is_some_and(|unseen| start < unseen.end)
    }

    /// Serves these offsets of `segment` again, except where damage was found in it meanwhile.
    fn unmark_intact(&self, state: &mut LogState, segment: &Segment, intact: &[Range<Offset>]) {
        for offsets in intact {
            subtract(&mut state.faulty, offsets);
        }
        let log_start = state.ends().log_start;
        for damage in segment.damage() {
            mark(&mut state.faulty, damage.offsets.start.max(log_start)..damage.offsets.end);
        }
        state.settle_unseen();

        if state.faulty.is_empty() {
            self.shared.damaged.remove(self.log_id());
            self.shared.cleanable.insert(self.log_id());
            self.shared.want_checkpoint();
        }
    }

    /// Makes a recovered batch its producer's last one, unless a later one is known. After damage to the journal the
    /// producer state has never seen the batch, and a retry of it would be appended twice.
    fn recall_producer(&self, batch: &BatchView<'_>, rewrites: u64) {
        let Some(producer) = ProducerBatch::of(batch).filter(|it| !it.first_sequence.is_none()) else { return };
        let age_ms = self.shared.env.clock.wall_ms().saturating_sub(batch.max_timestamp().0);

        let mut state = self.state();
        let is_latest = match state.producers.producer(producer.id) {
            Some(known) => {
                known.epoch <= producer.epoch && known.batches().iter().all(|it| it.last_offset < batch.base_offset())
            }
            // A producer that has expired may have written later batches.
            None => age_ms < RETRY_MS_MAX.min(state.config().producer_expiration_ms),
        };
        if is_latest && state.is_unchanged_since(rewrites) {
            let end = state.producers.end();
            let producer = ProducerBatch { transactional: false, ..producer };
            state.producers.apply_batch(&producer, batch.base_offset(), batch.last_offset(), batch.max_timestamp());
            state.producers.apply_nothing(end);
        }
    }
}

impl DamagedSegment {
    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }

    pub fn base_offset(&self) -> Offset {
        self.segment.base_offset()
    }

    pub fn offsets(&self) -> Range<Offset> {
        self.log.state().offsets_of(&self.segment)
    }

    pub fn faulty_ranges(&self) -> Vec<Range<Offset>> {
        let state = self.log.state();
        state.faulty_within(&state.offsets_of(&self.segment))
    }

    /// Whether a read of the segment keeps failing with an I/O error.
    pub fn is_unreadable(&self) -> bool {
        self.log.lasting_read_failure().is_some_and(|(offset, _)| self.offsets().contains(&offset))
    }

    /// Sends further appends to a new segment.
    pub fn roll_if_active(&self) {
        let Self { log, segment } = self;
        let now = Timestamp(log.shared.env.clock.wall_ms());
        let mut state = log.state();
        let end = state.ends().log_end;
        let is_open = log.shared.takes_appends() && state.gate() == AppendGate::Open;
        if is_open && Arc::ptr_eq(state.files().active(), segment) && segment.base_offset() < end {
            log.roll(&mut state, end, now);
        }
    }

    /// Returns whether the segment may be replaced. If not, it has the segment rolled, sealed and checkpointed, and the
    /// caller must ask again.
    pub fn prepare(&self) -> bool {
        self.roll_if_active();
        let Self { log, segment } = self;
        let mut state = log.state();
        if may_replace(&state, std::slice::from_ref(segment)).is_some() {
            return true;
        }
        if !log.shared.takes_appends() || state.gate() != AppendGate::Open || !state.files().holds(segment) {
            return false;
        }

        log.finish_closed_segment(&mut state, segment);
        drop(state);

        log.shared.want_checkpoint();
        false
    }

    fn check_space(&self, needed_bytes: u64) -> Result<(), RepairError> {
        let shared = &self.log.shared;
        let space = shared.env.disk.space(&shared.path)?;
        if space.free_bytes < needed_bytes + SPARE_BYTES.min(space.total_bytes / 20) { Err(NO_SPACE) } else { Ok(()) }
    }

    /// Creates the log's directory, which the operator may have removed (blocking).
    fn create_directory(&self) -> Result<(), RepairError> {
        let log = &self.log;
        if log.shared.is_taken_away() {
            return Err(LOG_CHANGED);
        }
        create_log_directory(&*log.shared.env.disk, &log.directory)?;
        log.state().directory_is_made();
        Ok(())
    }
}

impl LogState {
    /// The offsets for which a segment stands, from the log start offset on.
    pub(super) fn offsets_of(&self, segment: &Segment) -> Range<Offset> {
        let base = segment.base_offset();
        let segments = &self.files().segments;
        let next = segments.get(segments.partition_point(|other| other.base_offset() <= base));
        base.max(self.ends().log_start)..next.map_or(self.ends().log_end, |next| next.base_offset())
    }

    fn faulty_within(&self, offsets: &Range<Offset>) -> Vec<Range<Offset>> {
        self.faulty.iter().filter_map(|range| overlap(range, offsets)).collect()
    }

    /// Whether no truncation, deletion or compaction has changed the log since it had this many [`Log::rewrites`].
    fn is_unchanged_since(&self, rewrites: u64) -> bool {
        self.gate() == AppendGate::Open && self.compaction.rewrites() == rewrites
    }
}

fn overlap(one: &Range<Offset>, other: &Range<Offset>) -> Option<Range<Offset>> {
    Some(one.start.max(other.start)..one.end.min(other.end)).filter(|both| !both.is_empty())
}

impl From<io::Error> for RepairError {
    fn from(error: io::Error) -> Self {
        if is_exhausted(&error) { NO_SPACE } else { Self::Failed(error.to_string()) }
    }
}

impl From<SegmentError> for RepairError {
    fn from(error: SegmentError) -> Self {
        if error.is_out_of_space() { NO_SPACE } else { Self::Failed(error.to_string()) }
    }
}

impl From<ReadError> for RepairError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Cold | ReadError::Deleted | ReadError::Offline | ReadError::OutOfRange { .. } => LOG_CHANGED,
            ReadError::Corrupt { .. } | ReadError::Io(_) => Self::Failed(error.to_string()),
            ReadError::Faulty { .. } => EARLIER_RANGE,
        }
    }
}

impl fmt::Display for RepairError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(error) => write!(f, "the segment cannot be written again: {error}"),
            Self::InDoubt(_) => f.write_str("the outcome of a transaction is in doubt"),
            Self::OtherOutcome(OutcomeConflict { are_given_up: true, .. }) => f.write_str(
                "another replica has given these offsets up, but without a marker that a transaction of this one may need",
            ),
            Self::OtherOutcome(_) => {
                f.write_str("the restored records could change the outcome of a transaction")
            }
            Self::Postponed(cause) => f.write_str(cause),
            Self::Unavailable(cause) => f.write_str(cause),
        }
    }
}

impl std::error::Error for RepairError {}
