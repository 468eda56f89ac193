//! The log cleaner thread. It picks the dirtiest log, writes cleaned segments beside the old ones, syncs their
//! directory, and records the swap in the journal. It goes on to the next group of segments once the swap is durable.
//! Each step does at most one write and one sync. The flusher removes the old segments.
pub(crate) mod log_selection;
mod orphan_files;
mod uncleanable_logs;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use env::{Instant, Next, Worker};
use planted_bugs::planted;
use record::Offset;
use tokio::sync::oneshot::error::TryRecvError;

pub(crate) use self::log_selection::avoids_empty_batches;
pub(crate) use self::uncleanable_logs::CleanerFailure;
use crate::compaction::{CleanedSegment, CleanerProgress, CleanerRun, CompactionError, TransactionFindings};
use crate::log::{AppendGate, Log};
use crate::log_dir_shared_state::{LogDirContext, Ticket};
use crate::log_registry::LogRegistry;
use crate::producer_snapshots;
use crate::segment::{FileKind, Segment};
use crate::settings::CompactionSettings;

pub(crate) struct LogCleaner {
    shared: Arc<LogDirContext>,
    registry: Arc<LogRegistry>,
    stage: CleanerStage,
    /// When the current `log.cleaner.backoff.ms` began. `None` if the cleaner should check the logs at once.
    backoff_since: Option<Instant>,
    /// Ids of the logs whose directories were already searched for files left by a crash during compaction.
    swept: BTreeSet<u64>,
    /// The logs whose directories are searched before the next compaction, last first.
    unswept: Vec<Arc<Log>>,
    /// By log id: the log end offset when the cleaner last removed an entry from the log's aborted transaction list, or
    /// at the first compaction since startup. Older checkpoints and producer snapshots may still have that entry. Once
    /// the log is compacted up to this offset, neither recovery nor a truncation uses them any more.
    forgotten_at: BTreeMap<u64, Offset>,
    /// How many consecutive checks found segments due for compaction that had to wait for a checkpoint.
    blocked_checks: u32,
}

enum CleanerStage {
    Idle,
    Sweep { orphans: Vec<PathBuf> },
    Cleaning { log: Arc<Log>, run: Box<CleanerRun> },
    StoreHorizon { log: Arc<Log>, run: Box<CleanerRun>, finished: CleanedSegment },
    SyncNames { log: Arc<Log>, run: Box<CleanerRun>, finished: CleanedSegment },
    Replacing { log: Arc<Log>, run: Box<CleanerRun>, ticket: Ticket<()> },
    Discard { segment: Arc<Segment> },
}

impl LogCleaner {
    pub fn new(shared: Arc<LogDirContext>, registry: Arc<LogRegistry>) -> Self {
        let backoff_since = Some(shared.env.clock.now());
        Self {
            shared,
            registry,
            stage: CleanerStage::Idle,
            backoff_since,
            swept: BTreeSet::new(),
            unswept: Vec::new(),
            forgotten_at: BTreeMap::new(),
            blocked_checks: 0,
        }
    }

    fn advance(&mut self) -> Next {
        let stops = !self.shared.takes_appends();
        match std::mem::replace(&mut self.stage, CleanerStage::Idle) {
            CleanerStage::Idle | CleanerStage::Sweep { .. } if stops => {
                self.shared.set_cleaner_stopped();
                Next::Stop
            }
            CleanerStage::Cleaning { run, .. } if stops => self.discard(run.unfinished().cloned()),
            CleanerStage::StoreHorizon { finished, .. } | CleanerStage::SyncNames { finished, .. } if stops => {
                self.discard(Some(finished.target))
            }
            CleanerStage::Idle => self.idle(),
            CleanerStage::Sweep { orphans } => self.sweep_one(orphans),
            CleanerStage::Cleaning { log, run } => self.run(log, run),
            CleanerStage::StoreHorizon { log, run, finished } => self.store_horizon(log, run, finished),
            CleanerStage::SyncNames { log, run, finished } => self.sync_names(log, run, finished),
            CleanerStage::Replacing { log, run, mut ticket } => match ticket.try_recv() {
                Err(TryRecvError::Empty) => {
                    self.stage = CleanerStage::Replacing { log, run, ticket };
                    Next::Idle
                }
                Ok(()) => {
                    self.stage = CleanerStage::Cleaning { log, run };
                    Next::Again
                }
                // The log was deleted, with all its files.
                Err(TryRecvError::Closed) => Next::Again,
            },
            CleanerStage::Discard { segment } => {
                if let Err(error) = segment.remove_files() {
                    tracing::warn!("an unfinished segment of a compaction cannot be removed: {error}");
                }
                Next::Again
            }
        }
    }

    fn run(&mut self, log: Arc<Log>, mut run: Box<CleanerRun>) -> Next {
        // The offset map may have keys of the damaged records, whose older values may be all that is left of them.
        let is_damaged = !log.state().faulty.is_empty();
        // The deletion of a stray would take the new segment for a restored file.
        let is_stray = !log.state().is_configured;
        if is_damaged || is_stray {
            return self.discard(run.unfinished().cloned());
        }

        let began = self.now();
        let progress = run.step();
        let io_bytes = run.take_io_bytes();
        match progress {
            Ok(CleanerProgress::More) => self.stage = CleanerStage::Cleaning { log, run },
            Ok(CleanerProgress::Segment(finished)) => self.stage = CleanerStage::StoreHorizon { log, run, finished },
            Ok(CleanerProgress::Done) => {
                self.shared.counters.compactions.add(1);
                log.forget_cleaner_failure();
                log.state().compaction.may_repeat = !run.is_repeat();
                self.backoff_since = None;
            }
            Err(error) => return self.fail(&log, &run, &error),
        }
        self.after(io_bytes, began)
    }

    /// Waits until the log's removal horizon durably covers what the cleaned segment lacks.
    fn store_horizon(&mut self, log: Arc<Log>, run: Box<CleanerRun>, finished: CleanedSegment) -> Next {
        // A replica has begun to copy the log during this run, and would have to begin again. The next run keeps what
        // that replica needs.
        if finished.removed_end.is_some_and(|end| log.is_copied_below(end.max(log.removal_horizon().end))) {
            return self.discard(Some(finished.target));
        }
        if log.store_removal_horizon(finished.removed_end.unwrap_or(Offset::ZERO)) {
            self.stage = CleanerStage::SyncNames { log, run, finished };
            return Next::Again;
        }
        if self.shared.is_full() {
            return self.discard(Some(finished.target));
        }
        self.stage = CleanerStage::StoreHorizon { log, run, finished };
        Next::At(self.now() + HORIZON_RETRY)
    }

    fn sync_directory(&self, log: &Log) -> io::Result<()> {
        planted!(ReplaceBeforeDirectorySync in self.shared.settings => return Ok(()));
        self.shared.sync_log_directory(&log.directory())
    }

    /// Syncs the directory of the cleaned segment, then asks the committer thread to record the swap in the journal.
    fn sync_names(&mut self, log: Arc<Log>, run: Box<CleanerRun>, finished: CleanedSegment) -> Next {
        if let Some(marker) = finished.findings.dropped_marker
            && let Err(error) = self.remove_snapshots(&log, marker)
        {
            tracing::warn!(log = %log.name(), "an old producer snapshot cannot be removed: {error}");
            return self.discard(Some(finished.target));
        }
        if let Err(error) = self.sync_directory(&log) {
            self.shared.go_offline("a sync of a directory failed", &error);
            return Next::Stop;
        }

        // The old segments are about to be deleted, and another program may have removed the new file meanwhile.
        let condition = finished.target.file_condition(finished.target.summary().size_bytes);
        if !condition.is_ok_and(|condition| condition.is_as_written()) {
            log.note_cleaner_failure("the new segment's file is missing or short".to_owned(), self.settings().backoff);
            return self.discard(Some(finished.target));
        }

        let CleanedSegment { sources, target, compacted_end, removed_end, findings } = finished;
        let bytes = |segment: &Arc<Segment>| u64::from(segment.summary().size_bytes);
        let compacted_end = compacted_end.unwrap_or(Offset::ZERO);
        match log.begin_replace(&sources, target.clone(), run.first_dirty(), compacted_end, removed_end) {
            Some(ticket) => {
                self.shared.counters.compacted_bytes_before.add(sources.iter().map(bytes).sum());
                self.shared.counters.compacted_bytes_after.add(bytes(&target));
                self.forget_aborted(&log, &findings);
                self.stage = CleanerStage::Replacing { log, run, ticket };
                Next::Again
            }
            // Retention removed the segments first, or the log is being truncated. The compaction is retried later.
            None => self.discard(Some(target)),
        }
    }

    /// Removes the producer snapshots older than a transaction marker that compaction drops. A state rebuilt from such
    /// a snapshot would never see the end of the transaction.
    fn remove_snapshots(&self, log: &Log, marker: Offset) -> io::Result<()> {
        let disk = &*self.shared.env.disk;
        let ends = producer_snapshots::list(disk, &log.directory())?;
        let mut older = ends.into_iter().filter(|end| *end <= marker);
        older.try_for_each(|end| producer_snapshots::remove(disk, &log.directory(), end))
    }

    /// Removes from the log's aborted transaction list those of which only the marker remains. The markers stay for
    /// now, since recovery may restore an older list.
    fn forget_aborted(&mut self, log: &Log, findings: &TransactionFindings) {
        if !findings.marker_only.is_empty() {
            let mut state = log.state();
            state.producers.forget_aborted(&findings.marker_only);
            self.forgotten_at.insert(log.log_id(), state.ends().log_end);
        }
    }

    fn discard(&mut self, segment: Option<Arc<Segment>>) -> Next {
        if let Some(segment) = segment {
            self.stage = CleanerStage::Discard { segment };
        }
        self.backoff_since = Some(self.now());
        Next::Again
    }

    fn fail(&mut self, log: &Arc<Log>, run: &CleanerRun, error: &CompactionError) -> Next {
        let source = run.source();
        let reported = match (error, source) {
            (CompactionError::Segment(error), _) if error.is_out_of_space() => {
                tracing::warn!(log = %log.name(), "no space for a compaction");
                return self.discard(run.unfinished().cloned());
            }
            (CompactionError::Segment(error), Some(source)) if error.path == source.path(FileKind::Log) => {
                log.report_read_error(source, error)
            }
            (CompactionError::Segment(error), _)
                if error.io_kind().is_some_and(|kind| kind != io::ErrorKind::NotFound) =>
            {
                self.shared.go_offline("a compaction failed", error);
                return Next::Stop;
            }
            (CompactionError::Source { .. }, Some(source)) => log.scan_for_damage(source),
            _ => Ok(false),
        };

        // A log with a faulty range is compacted again after its repair. Retention or a deletion may have removed the files.
        let is_explained = {
            let state = log.state();
            // The next run skips damage below the log start offset, such as a hole.
            let hole_end = source.and_then(|source| source.hole_end(state.ends().log_start));
            let is_deleted = matches!((error, hole_end), (CompactionError::Source { position, .. }, Some(end)) if *position < end.position);
            is_deleted
                || !state.faulty.is_empty()
                || state.gate() == AppendGate::Deleted
                || source.is_some_and(|source| !state.files().holds(source))
        };
        if !is_explained {
            let cause = reported.map_or_else(|of_scan| of_scan.to_string(), |_| error.to_string());
            log.note_cleaner_failure(cause, self.settings().backoff);
        }
        self.discard(run.unfinished().cloned())
    }

    /// Throttles the cleaner to `log.cleaner.io.max.bytes.per.second`, and below the limit of the volume.
    fn after(&self, io_bytes: u64, began: Instant) -> Next {
        let now = self.now();
        let seconds = (io_bytes as f64 / self.settings().bytes_per_second_max).max(0.0);
        let throttle = Duration::try_from_secs_f64(seconds).unwrap_or(PAUSE_MAX).min(PAUSE_MAX);

        let pause = throttle.max(self.shared.pacer.lock().pause_after(io_bytes, began, now));
        if pause < PAUSE_MIN { Next::Again } else { Next::At(now + pause) }
    }

    /// Forgets the ids of deleted logs. All ids are visited only once there are more of them than logs.
    fn forget_deleted_logs(&mut self) {
        let registry = &self.registry;
        if self.swept.len() > registry.len() + registry.strays_count() {
            let exists = |log_id: &u64| registry.by_id(*log_id).is_some();
            self.swept.retain(exists);
            self.forgotten_at.retain(|log_id, _| exists(log_id));
        }
    }

    fn settings(&self) -> CompactionSettings {
        *self.shared.compaction.lock()
    }

    fn now(&self) -> Instant {
        self.shared.env.clock.now()
    }
}

/// A write of the removal horizons wakes the cleaner if it succeeds, and is retried after this time if not.
const HORIZON_RETRY: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_micros(50);
const PAUSE_MAX: Duration = Duration::from_secs(60);

impl Worker for LogCleaner {
    fn step(&mut self) -> Next {
        if self.shared.is_offline() {
            return Next::Stop;
        }
        self.advance()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use env::sim::{World, simulate};

    use super::*;
    use crate::settings::Settings;

    #[test]
    fn the_ids_of_deleted_logs_are_forgotten() {
        simulate(env::sim::Settings::seed(1), |world: World| async move {
            let shared = LogDirContext::new(&world.host("node").env(), Path::new("/data").into(), Settings::default());
            let mut cleaner = LogCleaner::new(Arc::new(shared), Arc::new(LogRegistry::new(2)));
            cleaner.swept.insert(1);
            cleaner.forgotten_at.insert(1, Offset::ZERO);
            cleaner.shared.want_compaction();
            cleaner.step();
            assert!(cleaner.swept.is_empty() && cleaner.forgotten_at.is_empty());
        });
    }
}
