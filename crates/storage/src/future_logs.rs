//! Marks of copies. A log that is being filled from another directory has a file in its own that says so. If a start
//! finds the mark where the metadata has the replica elsewhere, the log is no leftover: a move was cut short. The mark
//! says nothing of what the log holds, and a copy is deleted like any other log.
use std::io::{self, ErrorKind};
use std::sync::Arc;

use env::OpenOptions;

use crate::context::{LogDirContext, Offline, Ticket};
use crate::layout;
use crate::log::state::AppendGate;
use crate::log::{Log, LogListener};
use crate::log_dir::LogDir;
use crate::settings::{Durability, LogConfig};

impl LogDir {
    /// Whether this log is marked as a copy, which may be incomplete.
    pub fn is_copy(&self, log: &Log) -> bool {
        self.shared().env.disk.open(&log.directory().join(layout::COPY), OpenOptions::READ).is_ok()
    }

    /// Marks the log as a copy. The ticket comes when a start would find the mark. If the mark cannot be made, the copy
    /// goes on without one.
    pub fn mark_copy(&self, log: &Arc<Log>) -> Ticket<Result<(), Offline>> {
        self.change_mark(log, |shared, log| {
            if log.state().gate() == AppendGate::Deleted {
                return Ok(false);
            }
            let disk = &*shared.env.disk;
            let is_there = |error: &io::Error| error.kind() == ErrorKind::AlreadyExists;
            // Otherwise the flusher makes the directory for the first segment. It takes one that is there.
            disk.create_dir(&log.directory()).or_else(|error| if is_there(&error) { Ok(()) } else { Err(error) })?;
            match disk.open(&log.directory().join(layout::COPY), OpenOptions::CREATE_NEW) {
                Err(error) if !is_there(&error) => Err(error),
                _ => Ok(true),
            }
        })
    }

    /// Removes the mark: the copy has become the replica.
    pub fn unmark_copy(&self, log: &Arc<Log>) -> Ticket<Result<(), Offline>> {
        self.change_mark(log, |shared, log| match shared.env.disk.remove_file(&log.directory().join(layout::COPY)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            other => other.map(|()| true),
        })
    }

    /// Goes on with a copy that a start has found. False if it is not surely a beginning of the source. A relaxed
    /// source may have lost its end to a power loss, and have other records at the same offsets since; a compacted one
    /// may have been rewritten.
    pub fn adopt_copy(&self, copy: &Log, source: &Log, listener: Arc<dyn LogListener>) -> bool {
        let (start, config) = source.start_and_config();
        let (end, was_compacted, epochs) = (source.ends().log_end, source.was_compacted(), source.epochs());
        let mut state = copy.state();
        let copied = start..state.ends().log_end;
        // Every start has a leader epoch of its own, so records that were written anew at the same offsets have another
        // one.
        let is_same = state.epochs.within(&copied) == epochs.within(&copied);
        let is_beginning =
            state.ends().log_start <= start && start <= state.ends().log_end && state.ends().log_end <= end && is_same;
        // A source that is no longer compacted counts too: the copy may have the record of a key whose tombstone is
        // gone.
        let is_rewritten = config.compacts || was_compacted;
        if !is_beginning || is_rewritten || config.durability != Durability::Flush || !state.faulty.is_empty() {
            return false;
        }
        state.configure(LogConfig { durability: Durability::Flush, ..config });
        // As after `create_copy`: neither retention nor compaction touches it.
        state.is_configured = false;
        state.listener = Some(listener);
        true
    }

    /// Changes a mark on the reader's thread, one after the other. `change` says whether names have changed.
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
            disk.sync_dir(&log.directory()).and_then(|()| disk.sync_dir(&shared.path)).map_err(|error| {
                shared.go_offline("a sync of a directory failed", &error);
                Offline
            })
        };
        self.shared().read_later(change)
    }
}
