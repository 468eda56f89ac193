//! Direct writes: a large append is written straight to its log's segment, and the journal (write-ahead log) records
//! only its position and checksum. The data is written once instead of twice, but the group commit also waits for the
//! segment's sync.
use std::io::IoSlice;
use std::sync::{Arc, Weak};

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
/// The size limit of one write straight to a segment, which bounds the latency of its group commit.
const WRITE_BYTES_MAX: usize = 16 << 20;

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
    pub(crate) fn plan_direct(&mut self, large: &[Weak<Log>]) {
        let bytes_min = self.shared.settings.direct_bytes;
        for log in large {
            let Some(log) = log.upgrade() else { continue };
            let mut state = log.state();
            state.queues.leave_large();
            if state.queues.pending_bytes() < bytes_min
                || state.gate() == AppendGate::Deleted
                || self.direct.len() >= DIRECT_WRITES_MAX
            {
                continue;
            }
            if let Some(write) = plan(&log, &mut state, bytes_min) {
                self.direct.push(write);
            }
        }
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
fn plan(log: &Arc<Log>, state: &mut LogState, bytes_min: usize) -> Option<DirectWrite> {
    let from = state.ends().captured_end;
    let first = state.tail().from(from).next()?;
    let place = first.place;
    if first.bytes.len() < log.shared.settings.direct_batch_bytes {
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
    let (mut parts, mut size_bytes, mut to) = (Vec::new(), 0, from);
    for batch in state.tail().from(from).take_while(|batch| batch.place.segment == place.segment) {
        if size_bytes + batch.bytes.len() > WRITE_BYTES_MAX && !parts.is_empty() {
            break;
        }
        size_bytes += batch.bytes.len();
        to = batch.next;
        parts.push(batch.bytes.clone());
    }
    let is_large = size_bytes >= bytes_min && size_bytes / parts.len() >= log.shared.settings.direct_batch_bytes;
    is_large.then(|| DirectWrite {
        log: log.clone(),
        from,
        to,
        size_bytes: size_bytes as u32,
        place,
        segment,
        parts,
        is_written: false,
        is_recorded: false,
    })
}

/// Asks the flusher to create the active segment's file durably. Until then batches go through the journal.
fn request_file_creation(log: &Arc<Log>, state: &mut LogState, shared: &LogDirContext) {
    if state.begin_file_creation() {
        shared.give(FlusherJob::CreateFile { log: log.clone() });
    }
}
