//! Syncs the segments and directories that the flusher has changed, and advances the recovery points of their logs. A
//! few files are synced in parallel, and thousands by one sync of their file system.
use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use planted_bugs::planted;
use record::Offset;

use super::Flusher;
use crate::fsync_pool::{SyncOwner, SyncProgress, SyncTarget};
use crate::log::Log;
use crate::log::state::LogPosition;
use crate::segment::Segment;

/// A segment to be synced: its key (log id and base offset), its log, and the segment.
pub(super) type DirtySegment = ((u64, Offset), Weak<Log>, Arc<Segment>);

/// A segment sync in progress, and the log position that it will make durable.
pub(super) struct SegmentSync {
    log: Arc<Log>,
    segment: Offset,
    written: LogPosition,
}

/// The most files handed to the sync threads at once, about two per thread. The flusher waits for all of them.
pub(super) const SYNCS_MAX: usize = 16;
/// A sync of the file system also waits for the data of other programs. If it takes longer than this for each of our
/// files, they are synced one by one during the backoff, since truncations and segment writes can come between those.
const SLOW_PER_FILE: Duration = Duration::from_millis(1);
const FILE_SYSTEM_BACKOFF: Duration = Duration::from_secs(60);

impl Flusher {
    /// Helps with the syncs in progress, and records them once all have returned.
    pub(super) fn advance_syncs(&mut self) -> SyncProgress {
        let is_left_to_pool = self.file_system_sync_slow_at.is_some() && self.shared.settings.syncers > 0;
        if is_left_to_pool && !self.shared.has_synced_all(SyncOwner::Flusher) {
            return SyncProgress::Running;
        }
        let progress = self.shared.sync_next(SyncOwner::Flusher);
        if progress == SyncProgress::Nothing {
            if self.file_system_sync_slow_at.take().is_some_and(|slow_at| slow_at < self.now()) {
                self.file_system_backoff_until = self.now() + FILE_SYSTEM_BACKOFF;
            }
            for SegmentSync { log, segment, written } in std::mem::take(&mut self.covered) {
                // The sync of an unlinked file succeeds too, and the next checkpoint releases the journal's copy.
                let synced = log.state().files().segment(segment).cloned();
                if let Some(synced) = synced {
                    self.check_file(&log, &synced);
                }
                log.state().segment_is_synced(segment, written);
            }
        }
        if self.shared.is_offline() { SyncProgress::Failed } else { progress }
    }

    pub(super) fn segments_to_sync(&self, max: usize) -> VecDeque<DirtySegment> {
        let log = |log_id: u64| self.registry.by_id(log_id).as_ref().map(Arc::downgrade).unwrap_or_default();
        self.dirty.iter().take(max).map(|(key, segment)| (*key, log(key.0), segment.clone())).collect()
    }

    /// Syncs some segments ahead of the next checkpoint, since each unsynced segment keeps a file open.
    pub(super) fn sync_some_segments(&mut self) {
        self.sync_file_system_if_many();
        let mut segments = self.segments_to_sync(SYNCS_MAX);
        // A checkpoint that is past its directories records the new recovery points too, so the names must be durable.
        if self.is_checkpointing() {
            segments.iter().for_each(|(.., segment)| self.sync_directory(segment.directory().clone()));
            self.sync_directory(self.shared.path.clone());
        }
        self.sync_segments(&mut segments);
    }

    /// Starts syncing the next segments. A sync covers only what was written before it began.
    pub(super) fn sync_segments(&mut self, segments: &mut VecDeque<DirtySegment>) {
        while self.covered.len() < SYNCS_MAX
            && let Some(dirty) = segments.pop_front()
        {
            if let Some(segment) = self.cover(dirty) {
                planted!(CheckpointBeforeSegmentSync in self.shared.settings => continue);
                self.shared.sync_soon(SyncOwner::Flusher, SyncTarget::Segment(segment));
            }
        }
    }

    pub(super) fn sync_directory(&mut self, directory: Arc<Path>) {
        if self.dirty_directories.remove(&directory) {
            planted!(CheckpointBeforeDirectorySync in self.shared.settings => return);
            self.shared.sync_soon(SyncOwner::Flusher, SyncTarget::Directory(directory));
        }
    }

    /// Starts one sync for all changed segments and directories, if they are many. A sync of each would make the disk
    /// flush its cache for each.
    pub(super) fn sync_file_system_if_many(&mut self) {
        let (count, now) = (self.dirty.len() + self.dirty_directories.len(), self.now());
        let is_possible = self.shared.file_system.is_some() && now >= self.file_system_backoff_until;
        if count < self.shared.settings.file_system_sync_min || !is_possible {
            return;
        }
        let segments = self.segments_to_sync(usize::MAX).into_iter().filter_map(|dirty| self.cover(dirty)).collect();
        let directories = std::mem::take(&mut self.dirty_directories).into_iter().collect();
        self.file_system_sync_slow_at = Some(now + SLOW_PER_FILE * count as u32);
        planted!(CheckpointBeforeSegmentSync in self.shared.settings => return);
        self.shared.sync_soon(SyncOwner::Flusher, SyncTarget::FileSystem(segments, directories));
    }

    /// Notes how far the coming sync of a segment will reach. Returns `None` if the segment was synced, truncated,
    /// dropped or deleted meanwhile.
    fn cover(&mut self, (key, log, segment): DirtySegment) -> Option<Arc<Segment>> {
        self.dirty.remove(&key)?;
        let log = log.upgrade()?;
        let written = log.state().ends().written;
        self.covered.push(SegmentSync { log, segment: key.1, written });
        Some(segment)
    }
}
