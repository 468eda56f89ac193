//! Writes durable data from the logs' in-memory tails to their segments: in large writes, or after a second if there is
//! little. The writes start kernel writeback as they go, so that a checkpoint's syncs have little left to do.
use std::io::{ErrorKind, IoSlice};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use record::Offset;

use super::{FlushError, Flusher, StepResult, Work, fatal, io_error, segment_error};
use crate::dangling_links::create_log_directory;
use crate::hole_marker;
use crate::journal::record::SegmentPosition;
use crate::log::Log;
use crate::log::state::{LogPosition, LogState};
use crate::segment::{FilePosition, Segment, SegmentError};
use crate::shortage::Shortage;

/// The size limit of one segment write, so that other work does not wait long.
const WRITE_BYTES_MAX: usize = 1 << 20;
/// Writeback is started in stripes of this size. For each smaller write it would cost a disk write, and perhaps another
/// for the same page a second later.
const STRIPE_BYTES: u32 = 64 << 10;
const PAGE_BYTES: u32 = 4 << 10;
/// The most buffers in one vectored write.
const PARTS_MAX: usize = 1024;
/// When a log's delay is over, up to this many logs are written whose delay ends within this fraction of it. Otherwise
/// the flusher would wake up for each of them.
const EARLY_LOGS_MAX: usize = 32;
const EARLY_DELAY_DIVISOR: u32 = 4;

impl Log {
    /// Queues the log for the flusher if it has data to write. Returns true if the flusher should be woken.
    pub(crate) fn schedule_flush(self: &Arc<Self>, state: &mut LogState) -> bool {
        if state.queues.is_ready() {
            return false;
        }
        let writable = state.writable_bytes();
        let has_snapshot_due = state.has_snapshot_due() && state.files().directory.is_made;
        if writable == 0 && !has_snapshot_due {
            return false;
        }
        let mut work = self.shared.work.lock();
        if writable >= self.shared.settings.segment_write_bytes || has_snapshot_due {
            let is_new = state.queues.join_ready();
            assert!(is_new, "checked above");
            work.ready.push_back(Arc::downgrade(self));
            return true;
        }
        if state.queues.join_aging() {
            let is_first = work.aging.is_empty();
            work.aging.push_back((
                self.shared.env.clock.now() + self.shared.settings.segment_write_delay,
                Arc::downgrade(self),
            ));
            // The flusher sleeps until the first log in the queue is due, so it is woken only if the queue was empty.
            return is_first || self.shared.budget.is_under_pressure();
        }
        self.shared.budget.is_under_pressure()
    }
}

impl Flusher {
    pub(super) fn step_segment_writes(&mut self) -> StepResult {
        if self.is_waiting_for_space() {
            return Ok(Work::Idle);
        }
        loop {
            if self.leaves_tails() {
                return Ok(Work::Idle);
            }
            if self.writing.is_none() {
                let Some(log) = self.shared.work.lock().ready.pop_front() else { return Ok(Work::Idle) };
                let Some(log) = log.upgrade() else { continue };
                log.state().queues.leave_ready();
                self.writing = Some(log);
            }
            let log = self.writing.clone().expect("just set");
            match self.flush_tail(&log) {
                Ok(Work::Idle) => self.writing = None,
                other => return other,
            }
        }
    }

    /// Moves logs to the ready queue when their data has waited long enough, or at once if memory is short.
    pub(super) fn step_aging(&mut self) -> StepResult {
        let now = self.now();
        if let Some(until) = self.full_until.filter(|until| *until > now) {
            return Ok(Work::Later(until));
        }
        let mut work = self.shared.work.lock();
        let mut moved = false;
        let leaves_tails = self.leaves_tails();
        let early_until = now + self.shared.settings.segment_write_delay / EARLY_DELAY_DIVISOR;
        let mut early_logs = 0;
        while let Some((at, log)) = work.aging.front() {
            if leaves_tails {
                return Ok(Work::Idle);
            }
            if *at > now && !self.shared.budget.is_under_pressure() && self.closing.is_none() {
                if !moved || *at > early_until || early_logs == EARLY_LOGS_MAX {
                    break;
                }
                early_logs += 1;
            }
            let log = log.upgrade();
            work.aging.pop_front();
            let Some(log) = log else { continue };
            // Lock order: the log's lock must be taken before the queue's.
            drop(work);
            {
                let mut state = log.state();
                state.queues.leave_aging();
                if !state.tail().is_empty() && state.queues.join_ready() {
                    self.shared.work.lock().ready.push_back(Arc::downgrade(&log));
                    moved = true;
                }
            }
            work = self.shared.work.lock();
        }
        match work.aging.front() {
            _ if moved => Ok(Work::Done),
            Some((at, _)) => Ok(Work::Later(*at)),
            None => Ok(Work::Idle),
        }
    }

    /// Without file descriptors even work that needs no space has to wait, since it opens directories to sync them.
    pub(super) fn is_waiting_for_descriptors(&mut self) -> bool {
        self.is_waiting_for_space() && self.shared.shortage() == Some(Shortage::Descriptors)
    }

    pub(super) fn is_waiting_for_space(&mut self) -> bool {
        let Some(until) = self.full_until else { return false };
        if self.now() < until {
            return true;
        }
        self.full_until = None;
        false
    }

    /// Makes the next disk call to write the log's buffered batches to its segments, if any are left to write.
    pub(super) fn flush_tail(&mut self, log: &Arc<Log>) -> StepResult {
        let snapshot = log.state().take_snapshot(log.log_id(), self.shared.settings.snapshot_bytes);
        if let Some((producers, info)) = snapshot {
            self.write_snapshot(log, &producers, &info);
            return Ok(Work::Done);
        }
        let next = {
            let mut state = log.state();
            // A log's data is flushed until the log's deletion is durable, since a crash could bring the log back.
            // After that its directory may be gone, so nothing is written or synced there.
            if state.is_gone() {
                return Ok(Work::Idle);
            }
            let before = state.ends().written.place.segment;
            if state.step_over_direct(&self.shared.budget) {
                // Data that bypassed the journal is already synced, but only a sync by the flusher advances the
                // recovery point.
                let segments = state.files().segments.iter().filter(|segment| segment.base_offset() >= before);
                let passed = segments.take_while(|segment| segment.base_offset() <= state.ends().written.place.segment);
                self.dirty.extend(passed.map(|segment| ((log.log_id(), segment.base_offset()), segment.clone())));
            }
            next_write(&mut state)
        };
        let (segment, position, end, parts) = match next {
            NextWrite::Nothing => return Ok(Work::Idle),
            NextWrite::Index(segment, written) => {
                return index_outcome(
                    segment.write_indexes(written).or_else(|error| self.skip_indexes(log, &segment, error)),
                );
            }
            NextWrite::Seal(segment, next) => {
                self.end_preallocation(&segment);
                segment.check_modification_time();
                index_outcome(segment.seal().or_else(|error| self.skip_indexes(log, &segment, error)))?;
                log.state().segment_is_sealed(next);
                self.dirty_directories.insert(log.directory());
                return Ok(Work::Done);
            }
            NextWrite::Write { segment, position, end, parts } => (segment, position, end, parts),
        };
        let is_dirty = self.dirty.contains_key(&(log.log_id(), segment.base_offset()));
        if !is_dirty && self.dirty.len() >= self.shared.files.dirty_segments_max() {
            self.sync_some_segments();
            return Ok(Work::Done);
        }
        if self.make_file(log, &segment)? == Work::Done {
            return Ok(Work::Done);
        }
        let size_bytes: usize = parts.iter().map(Bytes::len).sum();
        let slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        // The segment is marked dirty first, because even a failed write may change the file.
        self.dirty.insert((log.log_id(), segment.base_offset()), segment.clone());
        match segment.write_at(&slices, position) {
            Err(error) if error.is_missing() => return Ok(Work::Done), // The next step creates the file again.
            written => written.map_err(|error| segment_error("a write to a segment failed", &error))?,
        }
        let reached = position + size_bytes as u32;
        self.preallocate_segment(&segment, reached);
        if let Some(stripes) = completed_stripes(log.log_id(), position..reached)
            && let Err(error) = segment.start_writeback(stripes)
            && !error.is_missing()
        {
            return Err(fatal("a write to a segment failed", &error));
        }
        {
            let place = SegmentPosition { segment: segment.base_offset(), position: reached };
            log.state().tail_is_written(LogPosition { offset: end, place }, &self.shared.budget);
        }
        self.shared.counters.segment_writes.add(1);
        self.shared.counters.segment_write_bytes.add(size_bytes as u64);
        Ok(Work::Done)
    }

    /// Notes that the log's directory exists. An earlier process may have left unsynced names in it.
    pub(super) fn note_directory(&mut self, log: &Log) {
        log.state().directory_is_made();
        self.dirty_directories.insert(log.directory());
        self.dirty_directories.insert(self.shared.path.clone());
    }

    /// Creates the log's directory and then the segment's file, one per step. What an earlier file held is marked first.
    pub(super) fn make_file(&mut self, log: &Arc<Log>, segment: &Arc<Segment>) -> StepResult {
        let leaves_hole = self.check_file(log, segment);
        if self.shared.is_offline() {
            return Ok(Work::Done);
        }
        if !log.state().files().directory.is_made {
            return self.make_directory(log);
        }

        match segment.open_or_create() {
            Ok(false) => {}
            Ok(true) => {
                self.dirty_directories.insert(log.directory());
                return Ok(Work::Done);
            }
            Err(error) if error.is_missing() && !self.shared.is_taken_away() => {
                return self.make_directory(log);
            }
            Err(error) => return Err(segment_error("a segment cannot be made", &error)),
        }

        if leaves_hole {
            match hole_marker::create(&*self.shared.env.disk, &log.directory()) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Work::Done),
                created => created.map_err(|error| io_error("a damaged log cannot be marked", &error))?,
            }
        }
        Ok(Work::Idle)
    }

    fn make_directory(&mut self, log: &Log) -> StepResult {
        let created = create_log_directory(&*self.shared.env.disk, &log.directory());
        created.map_err(|error| io_error("a log's directory cannot be made", &error))?;
        self.note_directory(log);
        Ok(Work::Done)
    }

    /// See [`Log::check_file`]. If the disk cannot tell, the next write or sync finds out whether it has failed.
    pub(super) fn check_file(&self, log: &Log, segment: &Arc<Segment>) -> bool {
        if self.shared.settings.restores_unlinked_segments {
            log.restore_unlinked_files();
        }
        log.check_file(segment).unwrap_or(false)
    }

    /// Drops the index entries that cannot be written because the segment is missing. Any other error is passed on.
    fn skip_indexes(&self, log: &Log, segment: &Arc<Segment>, error: SegmentError) -> Result<(), SegmentError> {
        if !error.is_missing() {
            return Err(error);
        }
        self.check_file(log, segment);
        let written = log.state().written_of(segment);
        segment.invalidate_indexes(written)
    }
}

/// Index entries for which there is no space stay in memory. They can be rebuilt, so no batch waits for them.
fn index_outcome(written: Result<(), SegmentError>) -> StepResult {
    match written.map_err(|error| segment_error("an index cannot be written", &error)) {
        Ok(()) => Ok(Work::Done),
        Err(FlushError::Full(shortage)) if shortage != Shortage::Descriptors => Ok(Work::Idle),
        Err(error) => Err(error),
    }
}

/// The stripes that this write completes. Their borders depend on the log, so that partitions which grow evenly do not
/// all reach one at the same time.
fn completed_stripes(log_id: u64, written: Range<u32>) -> Option<Range<u32>> {
    let shift = (log_id % u64::from(STRIPE_BYTES / PAGE_BYTES)) as u32 * PAGE_BYTES;
    let border_below = |position: u32| position.saturating_sub((position + shift) % STRIPE_BYTES);
    Some(border_below(written.start)..border_below(written.end)).filter(|stripes| !stripes.is_empty())
}

enum NextWrite {
    /// The log has no durable data left to write.
    Nothing,
    /// Enough index entries are pending to be worth a write.
    Index(Arc<Segment>, FilePosition),
    /// The segment is full and completely written, so its indexes can be finished. The offset is the next segment's
    /// base.
    Seal(Arc<Segment>, Offset),
    /// Write these batches, which end at offset `end`, at this byte position of the segment.
    Write { segment: Arc<Segment>, position: u32, end: Offset, parts: Vec<Bytes> },
}

fn next_write(state: &mut LogState) -> NextWrite {
    state.step_over_roll();
    if state.files().sealed_below < state.ends().written.place.segment {
        let index =
            state.files().segments.partition_point(|segment| segment.base_offset() < state.files().sealed_below);
        if let (Some(segment), Some(next)) = (state.files().segments.get(index), state.files().segments.get(index + 1))
            && segment.base_offset() < state.ends().written.place.segment
        {
            return NextWrite::Seal(segment.clone(), next.base_offset());
        }
    }
    let place = state.ends().written.place;
    if let Some(first) = state.tail().from(state.ends().written.offset).next() {
        assert!(first.place == place || first.in_file, "the tail continues where the files end");
    }
    let (mut size_bytes, mut end, mut parts) = (0, state.ends().written.offset, Vec::new());
    for batch in state.tail().from(state.ends().written.offset) {
        let fits = parts.is_empty() || size_bytes + batch.bytes.len() <= WRITE_BYTES_MAX && parts.len() < PARTS_MAX;
        let belongs = batch.place.segment == place.segment && !batch.in_file;
        if !fits || !belongs || batch.next > state.ends().durable_end {
            break;
        }
        size_bytes += batch.bytes.len();
        end = batch.next;
        parts.push(batch.bytes.clone());
    }
    let segment = state.files().segment(place.segment).expect("what is to be written has a segment").clone();
    if parts.is_empty() {
        let written = state.written_of(&segment);
        return if segment.indexes_due(written) { NextWrite::Index(segment, written) } else { NextWrite::Nothing };
    }
    NextWrite::Write { segment, position: place.position, end, parts }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_of_any_size_leave_less_than_a_stripe_for_the_checkpoint() {
        for (log_id, size_bytes) in [(0, 100), (1, 5_000), (15, 60_000), (21, 300_000)] {
            let mut written_back = 0;
            for position in (0..1 << 20).step_by(size_bytes as usize) {
                if let Some(stripes) = completed_stripes(log_id, position..position + size_bytes) {
                    assert_eq!((stripes.start, stripes.end % PAGE_BYTES), (written_back, 0));
                    written_back = stripes.end;
                }
                assert!(position + size_bytes - written_back < STRIPE_BYTES);
            }
        }
    }
}
