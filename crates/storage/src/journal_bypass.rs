//! Direct writes: a large append is written straight to its log's segment, and the journal (write-ahead log) records
//! only its position and checksum. The data is written once instead of twice, but the group commit also waits for the
//! segment's sync.
use std::collections::BTreeSet;
use std::io::IoSlice;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use env::Next;
use record::Offset;

use crate::coverage_counters::RareState;
use crate::flusher::FlusherJob;
use crate::fsync_pool::{SyncOwner, SyncProgress, SyncTarget};
use crate::group_commit_thread::{CommitStage, Committer};
use crate::journal::record::{Body, SegmentPosition};
use crate::log::Log;
use crate::log::state::{AppendGate, LogState};
use crate::log_dir_shared_state::LogDirContext;
use crate::segment::Segment;
use crate::settings::Mutant;

/// The most segment files whose sync one group commit waits for. Further data goes through the journal.
const DIRECT_WRITES_MAX: usize = 16;
/// The same while bandwidth is scarce. Further data then waits for the next group commit.
const SMALL_DIRECT_WRITES_MAX: usize = 256;
/// The size limit of one write straight to a segment, which bounds the latency of its group commit.
const WRITE_BYTES_MAX: usize = 16 << 20;
/// No segment file is requested while the flusher has this many jobs. They come before the journal files for which
/// group commits wait.
const FLUSHER_JOBS_MAX: usize = 16;

pub(crate) struct DirectWrite {
    pub log: Arc<Log>,
    pub from: Offset,
    pub to: Offset,
    pub size_bytes: u32,
    place: SegmentPosition,
    segment: Arc<Segment>,
    parts: Vec<Bytes>,
    /// Whether the write to the segment succeeded.
    pub is_written: bool,
    /// Whether the journal record that refers to this segment write has been added to the group commit.
    pub is_recorded: bool,
}

impl DirectWrite {
    pub fn journal_record(&self) -> Body<'static> {
        let crc = record::crc32c_of_parts(self.parts.iter().map(|part| &part[..]));
        Body::DirectWrite { end: self.to, place: self.place, size_bytes: self.size_bytes, crc }
    }
}

impl Committer {
    /// Chooses which logs write their data straight to their segments in the next group commit.
    pub(crate) fn plan_direct(&mut self) {
        if self.deferred.is_empty() {
            return;
        }
        let settings = &self.shared.settings;
        let Some(limits) = self.threshold.limits(settings) else {
            // This group commit is a probe. The logs for which it has no room may still bypass the journal in the next.
            self.shared.queue.lock().large.append(&mut self.deferred);
            return;
        };
        let bytes_min = limits.log_bytes;
        let is_bandwidth_scarce = bytes_min < settings.direct_bytes / 2;
        let (writes_max, batch_bytes_min) = if is_bandwidth_scarce {
            // Each segment keeps its file descriptor until it is synced.
            ((self.shared.files.dirty_segments_max() / 4).clamp(DIRECT_WRITES_MAX, SMALL_DIRECT_WRITES_MAX), 0)
        } else {
            (DIRECT_WRITES_MAX, settings.direct_batch_bytes)
        };
        // The write of a single log must reach the total by itself, or it would be planned only to be dropped.
        let write_bytes_min = if self.deferred.len() == 1 { bytes_min.max(limits.total_bytes) } else { bytes_min };
        let mut total_bytes = 0;
        self.deferred.retain(|weak| {
            let is_full = total_bytes >= settings.commit_bytes_max || self.direct.len() >= writes_max;
            if is_bandwidth_scarce && is_full {
                return true;
            }
            let Some(log) = weak.upgrade() else { return false };
            let mut state = log.state();
            state.queues.leave_large();
            if state.queues.pending_bytes() < bytes_min
                || state.gate() == AppendGate::Deleted
                || self.direct.len() >= writes_max
            {
                return false;
            }
            if let Some(write) = plan(&log, &mut state, write_bytes_min, batch_bytes_min) {
                total_bytes += write.size_bytes as usize;
                self.direct.push(write);
            }
            false
        });
        if self.deferred.is_empty() && total_bytes < limits.total_bytes {
            self.direct.clear();
        }
    }

    /// Takes the deferred logs out of the backlog, so that this group commit does not journal their data.
    pub(crate) fn take_deferred_from_backlog(&mut self) -> Vec<Weak<Log>> {
        if self.deferred.is_empty() {
            return Vec::new();
        }
        let deferred: BTreeSet<_> = self.deferred.iter().map(Weak::as_ptr).collect();
        self.backlog.extract_if(.., |log| deferred.contains(&log.as_ptr())).collect()
    }

    /// Moves the logs with a direct write to the front of the backlog. If the group commit had no room for them, their
    /// data would be written again.
    pub(crate) fn put_direct_writes_first(&mut self) {
        if self.direct.len() < self.backlog.len() && !self.direct.is_empty() {
            let written: BTreeSet<_> = self.direct.iter().map(|write| Arc::as_ptr(&write.log)).collect();
            self.backlog.sort_by_key(|log| !written.contains(&log.as_ptr()));
        }
    }

    /// Tells the threshold what a completed group commit has written, and how long its journal write and sync took.
    pub(crate) fn measure_commit(&mut self, journal_bytes: usize, time: Duration) {
        if self.direct.is_empty() {
            return self.threshold.journaled(journal_bytes, time);
        }
        let sizes = self.direct.iter().map(|write| write.size_bytes as usize);
        let small_bytes: usize = sizes.filter(|bytes| *bytes < self.shared.settings.direct_bytes).sum();
        self.threshold.bypassed(journal_bytes + small_bytes);
    }

    pub(crate) fn write_direct(&mut self) -> Next {
        let CommitStage::WriteDirect { next } = &mut self.stage else { unreachable!("called only in this stage") };
        let Some(write) = self.direct.get_mut(*next) else { return self.build() };
        *next += 1;
        let slices: Vec<IoSlice<'_>> = write.parts.iter().map(|part| IoSlice::new(part)).collect();
        let segment = write.segment.clone();
        match segment.write_at(&slices, write.place.position) {
            Ok(()) => {
                write.is_written = true;
                self.shared.counters.direct_writes.add(1);
                if self.shared.settings.has(Mutant::DirectWithoutSync) {
                    return Next::Again;
                }
                if self.direct.len() > 1 {
                    self.shared.sync_soon(SyncOwner::Committer, SyncTarget::Segment(segment));
                } else {
                    self.shared.sync_later(SyncOwner::Committer, SyncTarget::Segment(segment));
                }
            }
            // The data goes through the journal instead. The flusher will hit the same error and report it.
            Err(error) => {
                self.shared.settings.reached(RareState::DirectWriteFailed);
                tracing::debug!(log = %write.log.name(), "a direct write to a segment failed: {error}");
            }
        }
        Next::Again
    }

    pub(crate) fn sync_direct(&mut self) -> Next {
        match self.shared.sync_next(SyncOwner::Committer) {
            SyncProgress::Synced => Next::Again,
            SyncProgress::Running => Next::Idle,
            SyncProgress::Nothing => self.complete(),
            SyncProgress::Failed => Next::Stop,
        }
    }
}

/// Plans writing the log's next unjournaled batches straight to their segment, if they are large enough and the
/// segment's file is ready.
fn plan(log: &Arc<Log>, state: &mut LogState, bytes_min: usize, batch_bytes_min: usize) -> Option<DirectWrite> {
    let from = state.ends().captured_end;
    let first = state.tail().from(from).next()?;
    let place = first.place;
    if first.bytes.len() < batch_bytes_min {
        return None;
    }
    let segment = state.files().segment(place.segment)?.clone();
    if segment.generation() > 0 {
        return None; // The journal record of a direct write cannot refer to a segment that compaction has written.
    }
    if state.files().durable_segment != Some(place.segment) {
        request_file_creation(log, state, &log.shared);
        return None;
    }
    let (mut count, mut size_bytes, mut to) = (0_usize, 0, from);
    for batch in state.tail().from(from).take_while(|batch| batch.place.segment == place.segment) {
        if size_bytes + batch.bytes.len() > WRITE_BYTES_MAX && count > 0 {
            break;
        }
        size_bytes += batch.bytes.len();
        to = batch.next;
        count += 1;
    }
    let is_large = size_bytes >= bytes_min && size_bytes / count >= batch_bytes_min;
    is_large.then(|| DirectWrite {
        log: log.clone(),
        from,
        to,
        size_bytes: size_bytes as u32,
        place,
        segment,
        parts: state.tail().from(from).take(count).map(|batch| batch.bytes.clone()).collect(),
        is_written: false,
        is_recorded: false,
    })
}

/// Asks the flusher to create the active segment's file durably. Until then batches go through the journal.
fn request_file_creation(log: &Arc<Log>, state: &mut LogState, shared: &LogDirContext) {
    let has_room = shared.work.lock().jobs.len() < FLUSHER_JOBS_MAX;
    if has_room && state.begin_file_creation() {
        shared.give(FlusherJob::CreateFile { log: log.clone() });
    }
}
