//! Watches the free space, and preallocates what must still be written when none is left: the checkpoint files, and
//! the active segment of the metadata log.
use std::io::{self, IoSlice};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use std::time::Duration;

use env::Instant;
use env::disk::Space;

use super::{FULL_RETRY, Flusher};
use crate::coverage_counters::RareState;
use crate::log::state::LogState;
use crate::segment::Segment;
use crate::shortage::Shortage;

/// What commits tell the flusher about the space that the directory needs, and what appends learn from it.
#[derive(Default)]
pub(crate) struct SpaceDemand {
    /// An estimate of the next checkpoint's size that is rather too high.
    checkpoint_bytes: AtomicU64,
    /// The space is checked early when `checkpoint_bytes` exceeds this.
    checkpoint_bytes_max: AtomicU64,
    /// The space is checked early when more than this many further bytes have been committed.
    unchecked_bytes_left: AtomicI64,
    /// Whether a new segment could not be preallocated.
    defers_rolls: AtomicBool,
}

const SPACE_CHECK: Duration = Duration::from_secs(1);
const SHORTAGE_AFTERMATH: Duration = Duration::from_secs(300);
const UNCHECKED_BYTES_MIN: u64 = 256 << 10;
/// Segments are preallocated in steps of this size, and with at most this fraction of their volume.
const PREALLOCATION_STEP_BYTES: u64 = 64 << 10;
const PREALLOCATION_DIVISOR: u64 = 64;

/// The most bytes that the fixed fields of a checkpoint's entry take, and each item of its lists.
const ENTRY_BYTES: usize = 448;
const SEGMENT_BYTES: usize = 56;
const EPOCH_BYTES: usize = 12;
const PRODUCER_BYTES: usize = 176;
const ABORTED_TRANSACTION_BYTES: usize = 32;

impl SpaceDemand {
    /// Updates a log's share of the next checkpoint.
    pub fn note_log(&self, state: &mut LogState) {
        let bytes = ENTRY_BYTES
            + SEGMENT_BYTES * (state.files().segments.len() + state.files().dropped.len())
            + EPOCH_BYTES * state.epochs.len()
            + PRODUCER_BYTES * state.producers.len()
            + ABORTED_TRANSACTION_BYTES * state.producers.aborted_len();
        let bytes = if state.is_gone() { 0 } else { u32::try_from(bytes).unwrap_or(u32::MAX) };

        let before = std::mem::replace(&mut state.checkpoint_bytes, bytes);
        if before != bytes {
            self.checkpoint_bytes.fetch_add(bytes.into(), Relaxed);
            self.checkpoint_bytes.fetch_sub(before.into(), Relaxed);
        }
    }

    pub fn checkpoint_bytes(&self) -> u64 {
        self.checkpoint_bytes.load(Relaxed)
    }

    pub fn note_committed(&self, bytes: u64) {
        self.unchecked_bytes_left.fetch_sub(bytes as i64, Relaxed);
    }

    /// Whether so much has been committed that the next check cannot wait for its time.
    pub fn is_check_due(&self) -> bool {
        self.unchecked_bytes_left.load(Relaxed) < 0
            || self.checkpoint_bytes.load(Relaxed) > self.checkpoint_bytes_max.load(Relaxed)
    }

    /// Whether the log stays in its preallocated segment although a roll is due. That ends at twice the usual size.
    pub fn defers_roll(&self, state: &LogState) -> bool {
        self.defers_rolls.load(Relaxed)
            && state.files().active().summary().size_bytes / 2 < state.config().segment_bytes
    }
}

impl Flusher {
    /// Marks the disk as full, which rejects produce requests, if data that was already accepted might not fit. If the
    /// free space is unknown, the disk counts as not full until a write fails.
    pub(super) fn check_space(&mut self) {
        let now = self.now();
        if now < self.space_at && !self.shared.demand.is_check_due() {
            return;
        }
        self.space_at = now + SPACE_CHECK;

        if self.shared.is_full() {
            self.note_lack_of_space();
        } else if now >= self.short_of_space_until {
            self.shared.was_short_of_space.store(false, Relaxed);
        }

        let of_checkpoints = self.preallocate_checkpoints().err().map(|error| Shortage::of(&error));
        let space = match self.shared.env.disk.space(&self.shared.path) {
            Ok(space) => space,
            Err(error) => {
                self.shared.demand.unchecked_bytes_left.store(i64::MAX, Relaxed);
                self.shared.leave_if_gone(&error);
                return;
            }
        };
        self.shared.note_space(space, self.space_at);
        self.plan_segment_preallocation(space);

        // A byte may take space in the journal too, and more bytes are on their way.
        let needed_bytes = self.shared.settings.free_bytes_min + self.shared.budget.used() as u64;
        let unchecked_bytes = (space.free_bytes.saturating_sub(needed_bytes) / 4).max(UNCHECKED_BYTES_MIN);
        self.shared.demand.unchecked_bytes_left.store(unchecked_bytes as i64, Relaxed);

        let lacks_bytes = space.lacks(needed_bytes);
        let retry_at = self.full_until.or(self.journal_file_retry_at).or(self.checkpoint_retry_at);
        let of_last_write = retry_at.and_then(|_| self.shared.shortage());
        self.shared.set_shortage(of_last_write.or(of_checkpoints).or(lacks_bytes.then_some(Shortage::Bytes)));
    }

    pub(super) fn note_lack_of_space(&mut self) {
        self.short_of_space_until = self.now() + SHORTAGE_AFTERMATH;
        self.shared.was_short_of_space.store(true, Relaxed);
    }

    /// Reports that a write has met a shortage, and returns when to retry it.
    pub(super) fn note_shortage(&self, shortage: Shortage) -> Instant {
        self.shared.settings.reached(RareState::DiskFull);
        self.shared.set_shortage(Some(shortage));
        self.now() + FULL_RETRY
    }

    /// Keeps both checkpoint files ahead of the logs' state, by a margin for what is appended before the next check.
    fn preallocate_checkpoints(&mut self) -> io::Result<()> {
        let bytes = self.shared.demand.checkpoint_bytes.load(Relaxed);
        let margin_bytes = bytes / 4 + self.shared.settings.journal_file_bytes / 64;
        self.shared.demand.checkpoint_bytes_max.store(bytes + margin_bytes / 4, Relaxed);

        if bytes + margin_bytes > self.checkpoint_allocated_bytes {
            let wanted_bytes = bytes + 2 * margin_bytes;
            self.checkpoints.files.iter().try_for_each(|file| file.preallocate(0..wanted_bytes))?;
            self.checkpoint_allocated_bytes = wanted_bytes;
        }
        Ok(())
    }

    /// Lengthens the older checkpoint file unless it is known to have this much space. A checkpoint that does not fit
    /// then fails before it has destroyed its predecessor.
    pub(super) fn extend_checkpoint_file(&self, size_bytes: u64) -> io::Result<()> {
        const CHUNK_BYTES: usize = 64 << 10;
        if size_bytes <= self.checkpoint_allocated_bytes {
            return Ok(());
        }

        // On a full XFS only a write shows whether an earlier process has preallocated the range.
        let file = &self.checkpoints.files[self.checkpoints.older];
        let zeroes = vec![0; CHUNK_BYTES];
        for at in (file.len()?..size_bytes).step_by(CHUNK_BYTES) {
            let len = CHUNK_BYTES.min((size_bytes - at) as usize);
            file.write_all_at(&[IoSlice::new(&zeroes[..len])], at)?;
        }
        Ok(())
    }

    fn plan_segment_preallocation(&mut self, space: Space) {
        let shared = &self.shared;
        let bytes = shared.settings.segment_preallocation_bytes.min(space.total_bytes / PREALLOCATION_DIVISOR);
        let is_short = || space.free_bytes < bytes || shared.env.disk.free_inodes(&shared.path) == Some(0);
        shared.demand.defers_rolls.store(bytes > 0 && is_short(), Relaxed);
        self.segment_preallocation_bytes = bytes;
    }

    /// Preallocates the segment beyond `position`. After a failure, its writes use up what it has.
    pub(super) fn preallocate_segment(&self, segment: &Segment, position: u32) {
        if self.segment_preallocation_bytes > 0
            && let Ok(file) = segment.file()
        {
            let start = u64::from(position);
            let end = (start + self.segment_preallocation_bytes).next_multiple_of(PREALLOCATION_STEP_BYTES);
            drop(file.preallocate(start..end));
        }
    }

    /// Frees the blocks beyond the end of a full segment. After a failure they stay until the segment is deleted.
    pub(super) fn end_preallocation(&self, segment: &Segment) {
        if self.segment_preallocation_bytes > 0
            && let Ok(file) = segment.file()
        {
            drop(file.len().and_then(|len| file.set_len(len)));
        }
    }
}
