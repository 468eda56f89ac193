//! Direct writes: a large append is written straight to its log's segment, and the journal (write-ahead log) records
//! only its position and checksum. The data is written once instead of twice, but the group commit also waits for the
//! segment's sync.
use std::collections::BTreeSet;
use std::io::IoSlice;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use env::Next;
use planted_bugs::planted;
use record::Offset;

use crate::bypass_threshold::BypassingCommit;
use crate::coverage_counters::RareState;
use crate::flusher::FlusherJob;
use crate::fsync_pool::{SyncOwner, SyncProgress, SyncTarget};
use crate::group_commit_thread::{CommitStage, Committer};
use crate::journal::record::{Body, SegmentPosition};
use crate::log::Log;
use crate::log::state::{AppendGate, LogState};
use crate::log_dir_shared_state::LogDirContext;
use crate::segment::{FileCondition, Segment};

/// The range of the number of segment files whose sync one group commit waits for. The limit begins low, and follows the
/// time of the group commits, so that a disk with slow syncs never looks stuck.
pub(crate) const DIRECT_WRITES_MAX_LOWEST: usize = 16;
const DIRECT_WRITES_MAX_HIGHEST: usize = 128;
/// A slower group commit halves that limit. One that reaches the limit in half this time doubles it.
const SLOW_COMMIT: Duration = Duration::from_millis(700);
/// Unless bandwidth is scarce, a group commit writes this many times `commit_bytes_max` straight to segments.
const FAST_DISK_COMMIT_FACTOR: usize = 4;
/// The size limit of one write straight to a segment, which bounds the latency of its group commit.
pub(crate) const WRITE_BYTES_MAX: usize = 16 << 20;
/// No segment file is requested while the flusher has this many jobs. They come before the journal files for which
/// group commits wait, but the files that are requested together share their syncs.
const FLUSHER_JOBS_MAX: usize = 64;

pub(crate) struct DirectWrite {
    pub log: Arc<Log>,
    pub from: Offset,
    pub to: Offset,
    pub size_bytes: u32,
    data: Arc<SegmentWrite>,
    /// Whether the journal record that refers to this segment write has been added to the group commit.
    pub is_recorded: bool,
}

impl DirectWrite {
    /// Whether the write to the segment succeeded.
    pub fn is_written(&self) -> bool {
        self.data.crc.get().is_some()
    }

    pub fn journal_record(&self) -> Body<'static> {
        let crc = *self.data.crc.get().expect("only a completed write is recorded");
        Body::DirectWrite { end: self.to, place: self.data.place, size_bytes: self.size_bytes, crc }
    }
}

/// The part of a direct write that any thread of the pool may carry out.
pub(crate) struct SegmentWrite {
    segment: Arc<Segment>,
    place: SegmentPosition,
    /// How far the file had been written without a gap when this write was planned.
    written_bytes: u32,
    parts: Vec<Bytes>,
    /// The checksum of `parts`, once they are written.
    crc: OnceLock<u32>,
}

impl SegmentWrite {
    /// Writes the batches, and starts their writeback. After a failure they go through the journal instead. The flusher
    /// will then meet the same error, and report it.
    pub fn run(&self, shared: &LogDirContext) {
        if shared.is_offline() {
            return;
        }
        // The journal takes the batches of a file that was removed or truncated, and the flusher marks the loss.
        let is_as_written = self.segment.file_condition(self.written_bytes).is_ok_and(FileCondition::is_as_written);
        if !is_as_written || self.segment.is_disturbed() {
            return;
        }

        let slices: Vec<IoSlice<'_>> = self.parts.iter().map(|part| IoSlice::new(part)).collect();
        let start = self.place.position;
        let end = start + self.parts.iter().map(Bytes::len).sum::<usize>() as u32;
        match self.segment.write_at(&slices, start).and_then(|()| self.segment.start_writeback(start..end)) {
            Ok(()) => {
                self.crc.get_or_init(|| record::crc32c_of_parts(self.parts.iter().map(|part| &part[..])));
                shared.counters.direct_writes.add(1);
            }
            Err(error) => {
                shared.settings.reached(RareState::DirectWriteFailed);
                tracing::debug!("a direct write to a segment failed: {error}");
            }
        }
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
        let (bytes_max, batch_bytes_min) = if is_bandwidth_scarce {
            (settings.commit_bytes_max, 0)
        } else {
            (FAST_DISK_COMMIT_FACTOR * settings.commit_bytes_max, settings.direct_batch_bytes)
        };
        // Where syncs are slow and bytes are not, the journal takes the other logs.
        let defers_further_logs = is_bandwidth_scarce || self.direct_writes_max >= self.direct_writes_max_highest();
        let write_bytes_min = limits.write_bytes_min(self.deferred.len());
        let mut total_bytes = 0;
        self.deferred.retain(|weak| {
            let has_all_writes = self.direct.len() >= self.direct_writes_max;
            let is_full = total_bytes >= bytes_max || has_all_writes && defers_further_logs;
            if is_full && is_bandwidth_scarce {
                return true; // Nearly all qualify, and they may be thousands.
            }
            let Some(log) = weak.upgrade() else { return false };
            let mut state = log.state();
            // An operation such as a new log start offset cannot share a group commit with a direct write of its log.
            let qualifies = state.queues.pending_bytes() >= bytes_min
                && state.gate() != AppendGate::Deleted
                && !state.has_operations();
            if qualifies && is_full {
                return true;
            }
            state.queues.leave_large();
            if !qualifies || has_all_writes {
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

    /// Each segment keeps its file descriptor until it is synced.
    fn direct_writes_max_highest(&self) -> usize {
        (self.shared.files.dirty_segments_max() / 4).clamp(DIRECT_WRITES_MAX_LOWEST, DIRECT_WRITES_MAX_HIGHEST)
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

    /// Tells the threshold what a completed group commit has written, and how long that took.
    pub(crate) fn measure_commit(&mut self, journal_bytes: usize, time: Duration) {
        if self.direct.is_empty() {
            return self.threshold.journaled(journal_bytes, time);
        }
        if time > SLOW_COMMIT {
            self.direct_writes_max = (self.direct_writes_max / 2).max(DIRECT_WRITES_MAX_LOWEST);
        } else if time < SLOW_COMMIT / 2 && self.direct.len() >= self.direct_writes_max {
            self.direct_writes_max = (2 * self.direct_writes_max).min(self.direct_writes_max_highest());
        }
        let sizes = self.direct.iter().map(|write| write.size_bytes as usize);
        let small_sizes = sizes.clone().filter(|bytes| *bytes < self.shared.settings.direct_bytes);
        let commit = BypassingCommit {
            segments: self.direct.len(),
            bytes: journal_bytes + sizes.sum::<usize>(),
            small_bytes: journal_bytes + small_sizes.sum::<usize>(),
        };
        self.threshold.bypassed(commit, time);
    }

    /// Hands the planned writes to the pool, so that large group commits use several cores.
    pub(crate) fn begin_direct_writes(&mut self) -> Next {
        for write in &self.direct {
            self.shared.sync_later(SyncOwner::Committer, SyncTarget::Write(write.data.clone()));
        }
        let bytes: usize = self.direct.iter().map(|write| write.size_bytes as usize).sum();
        self.wake_helpers((bytes / self.shared.settings.direct_bytes).min(self.direct.len() - 1));
        self.stage = CommitStage::WriteDirect;
        self.write_direct()
    }

    pub(crate) fn write_direct(&mut self) -> Next {
        match self.shared.sync_next(SyncOwner::Committer) {
            SyncProgress::Synced => Next::Again,
            SyncProgress::Running => Next::Idle,
            SyncProgress::Nothing => self.build(),
            SyncProgress::Failed => Next::Stop,
        }
    }

    /// Hands the syncs of the segments to the pool. They begin after the journal write, which the disk has queued behind
    /// their data. One commit of the file system's own journal then covers all the files.
    pub(crate) fn begin_direct_syncs(&self) {
        planted!(DirectWithoutSync in self.shared.settings => return);
        for write in &self.direct {
            self.shared.sync_later(SyncOwner::Committer, SyncTarget::Segment(write.data.segment.clone()));
        }
        self.wake_helpers(self.direct.len());
    }

    fn wake_helpers(&self, count: usize) {
        (0..count.min(self.shared.settings.syncers)).for_each(|number| self.shared.wake_syncer(number));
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
        data: Arc::new(SegmentWrite {
            written_bytes: state.written_of(&segment).position,
            segment,
            place,
            parts: state.tail().from(from).take(count).map(|batch| batch.bytes.clone()).collect(),
            crc: OnceLock::new(),
        }),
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
