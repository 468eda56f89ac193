//! Future logs: replicas being copied here from another log directory. Each has a marker file named `copy`, so that
//! startup can tell an interrupted move from a stray log. The marker says nothing about the log's content.
use std::io::{self, ErrorKind};
use std::sync::Arc;

use env::OpenOptions;

use crate::dangling_links::create_log_directory;
use crate::log::state::AppendGate;
use crate::log::{Log, LogListener};
use crate::log_dir::LogDir;
use crate::log_dir_layout;
use crate::log_dir_shared_state::{LogDirContext, Offline, Ticket};
use crate::settings::{Durability, LogConfig};

impl LogDir {
    /// Whether this log is marked as a future log, which may be incomplete.
    pub fn is_copy(&self, log: &Log) -> bool {
        self.shared().env.disk.open(&log.directory().join(log_dir_layout::COPY), OpenOptions::READ).is_ok()
    }

    /// Marks the log as a future log. The result arrives when the marker file is durable. If the file cannot be
    /// created, the move continues without it.
    pub fn mark_copy(&self, log: &Arc<Log>) -> Ticket<Result<(), Offline>> {
        self.change_mark(log, |shared, log| {
            if log.state().gate() == AppendGate::Deleted {
                return Ok(false);
            }
            let disk = &*shared.env.disk;
            let is_there = |error: &io::Error| error.kind() == ErrorKind::AlreadyExists;
            // The flusher would create the log's directory only with the first segment, and does not mind if it exists.
            create_log_directory(disk, &log.directory())?;
            match disk.open(&log.directory().join(log_dir_layout::COPY), OpenOptions::CREATE_NEW) {
                Err(error) if !is_there(&error) => Err(error),
                _ => Ok(true),
            }
        })
    }

    /// Whether this is a future log whose move was cancelled or has failed.
    pub fn is_abandoned_copy(&self, log: &Log) -> bool {
        let marker = self.shared().env.disk.open(&log.directory().join(log_dir_layout::COPY), OpenOptions::READ);
        marker.and_then(|marker| marker.len()).is_ok_and(|len| len > 0)
    }

    /// Keeps a restart from resuming the move of a marked log. The marker only gets a length, which needs no space.
    pub fn abandon_copy(&self, log: &Arc<Log>) -> Ticket<Result<(), Offline>> {
        self.change_mark(log, |shared, log| {
            match shared.env.disk.open(&log.directory().join(log_dir_layout::COPY), OpenOptions::WRITE) {
                Ok(marker) => marker.set_len(1).and_then(|()| marker.sync_data()).map(|()| false),
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
                Err(error) => Err(error),
            }
        })
    }

    /// Removes the marker file when the future log has become the replica.
    pub fn unmark_copy(&self, log: &Arc<Log>) -> Ticket<Result<(), Offline>> {
        self.change_mark(log, |shared, log| {
            match shared.env.disk.remove_file(&log.directory().join(log_dir_layout::COPY)) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
                other => other.map(|()| true),
            }
        })
    }

    /// Resumes filling a future log found at startup. Returns false unless it is certainly a prefix of the source. A
    /// source with `durability=relaxed` may have lost records in a power failure and reused their offsets; a compacted
    /// source may have been rewritten.
    pub fn adopt_copy(&self, copy: &Log, source: &Log, listener: Arc<dyn LogListener>) -> bool {
        let (start, config) = source.start_and_config();
        let (end, was_compacted, epochs) = (source.ends().log_end, source.was_compacted(), source.epochs());
        let mut state = copy.state();
        let copied = start..state.ends().log_end;
        // Each restart begins a new leader epoch, so records written again at the same offsets have a different epoch.
        let is_same = state.epochs.within(&copied) == epochs.within(&copied);
        let is_beginning =
            state.ends().log_start <= start && start <= state.ends().log_end && state.ends().log_end <= end && is_same;
        // Past compaction matters too: the future log may hold a record whose tombstone the source has dropped.
        let is_rewritten = config.compacts || was_compacted;
        if !is_beginning || is_rewritten || config.durability != Durability::Flush || !state.faulty.is_empty() {
            return false;
        }
        state.configure(LogConfig { durability: Durability::Flush, ..config });
        // As after `create_copy`, an unconfigured log is exempt from retention and compaction.
        state.is_configured = false;
        state.listener = Some(listener);
        true
    }

    /// Changes the marker file on the disk reader thread. `change` returns whether the directory must be synced.
    fn change_mark(
        &self,
        log: &Arc<Log>,
        change: impl FnOnce(&LogDirContext, &Log) -> io::Result<bool> + Send + 'static,
    ) -> Ticket<Result<(), Offline>> {
        let (shared, log) = (self.shared().clone(), log.clone());
        let change = move || {
            match change(&shared, &log) {
                Ok(false) => return Ok(()),
                Ok(true) => {}
                Err(error) => {
                    tracing::warn!(log = %log.name(), "the marker file of a future log cannot be changed: {error}");
                    return if shared.is_offline() { Err(Offline) } else { Ok(()) };
                }
            }
            let disk = &*shared.env.disk;
            shared.sync_log_directory(&log.directory()).and_then(|()| disk.sync_dir(&shared.path)).map_err(|error| {
                shared.go_offline("a sync of a directory failed", &error);
                Offline
            })
        };
        self.shared().read_later(change)
    }
}
