//! Admits appends only while the journal files that exist can take them. So whenever the disk fills up, every accepted
//! append still becomes durable, and a reserve is left for the commits of deletions and restarts.
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};

use crate::journal::JournalFiles;
use crate::log_dir::LogDir;
use crate::log_dir_shared_state::LogDirContext;
use crate::settings::Settings;

#[derive(Default)]
pub(crate) struct JournalReserve {
    /// The size of the batches that are appended and not yet durable. A direct write counts too, since it may fail.
    pending_bytes: AtomicU64,
    /// How many bytes of batches the journal can take without its reserve.
    usable_bytes: AtomicU64,
    /// The `usable_bytes` that refused appends ask the flusher for.
    wanted_bytes: AtomicU64,
    has_waiters: AtomicBool,
    /// Whether less than half of the reserve is left.
    is_low: AtomicBool,
}

/// The journal does not grow for more pending bytes than this.
const WANTED_BYTES_MAX: u64 = 64 << 20;

impl JournalReserve {
    pub fn appended(&self, bytes: usize) {
        self.pending_bytes.fetch_add(bytes as u64, Relaxed);
    }

    /// Whether appends wait for another journal file, which may be a new or a recycled one.
    pub fn wants_file(&self) -> bool {
        self.usable_bytes.load(SeqCst) < self.wanted_bytes.load(SeqCst)
    }

    fn fits(&self, bytes: u64) -> bool {
        self.pending_bytes.load(SeqCst).saturating_add(bytes) <= self.usable_bytes.load(SeqCst)
    }
}

impl LogDirContext {
    /// Whether the journal can take this many more bytes. If not, `capacity_changed` is notified when that may change.
    pub fn journal_admits(&self, bytes: usize) -> bool {
        self.reserve.fits(bytes as u64) || self.ask_for_journal_space(bytes as u64)
    }

    #[cold]
    fn ask_for_journal_space(&self, bytes: u64) -> bool {
        // A request that no journal of this size can cover would wait for ever.
        let bytes_max = wanted_bytes_max(&self.settings);
        let bytes = bytes.min(bytes_max);

        let reserve = &self.reserve;
        reserve.has_waiters.store(true, SeqCst);
        if reserve.fits(bytes) || !self.takes_appends() {
            return true;
        }

        let wanted_bytes = (reserve.pending_bytes.load(SeqCst) + bytes).min(bytes_max);
        reserve.wanted_bytes.fetch_max(wanted_bytes, SeqCst);
        if reserve.wants_file() {
            self.wake_flusher();
        }
        false
    }

    /// Counts the journal's space again after it has changed. `durable_bytes` of the pending ones have become durable.
    pub fn note_journal_space(&self, journal: &JournalFiles, durable_bytes: u64) {
        let (current, written_bytes) = journal.current();

        // A commit never spans two files, so the end of each may stay empty. The end of the last is the reserve.
        let mut usable_bytes = 0;
        let mut last_bytes = current.size_bytes.saturating_sub(written_bytes);
        for file in &journal.free {
            usable_bytes += last_bytes.saturating_sub(commit_bytes(&self.settings));
            last_bytes = file.size_bytes;
        }
        usable_bytes += last_bytes.saturating_sub(reserve_bytes(&self.settings));

        let reserve = &self.reserve;
        reserve.is_low.store(last_bytes < reserve_bytes(&self.settings) / 2, Relaxed);
        reserve.usable_bytes.store(usable_bytes, SeqCst);
        let pending_bytes = reserve.pending_bytes.fetch_sub(durable_bytes, SeqCst);
        assert!(durable_bytes <= pending_bytes, "only appended bytes become durable");

        // Those that still do not fit ask again.
        if reserve.has_waiters.swap(false, SeqCst) {
            reserve.wanted_bytes.store(0, SeqCst);
            self.budget.capacity_changed.notify_waiters();
        }
    }

    /// Whether the rest of the journal is kept for commits that free space.
    pub fn is_journal_reserve_low(&self) -> bool {
        self.is_full() && self.reserve.is_low.load(Relaxed)
    }
}

impl LogDir {
    /// Whether an append of this size would take the journal's reserve on a full disk. Writers that go on while Produce
    /// requests are refused, such as coordinators, must stop then.
    pub fn would_use_reserve(&self, bytes: usize) -> bool {
        self.shared().is_full() && !self.shared().reserve.fits(bytes as u64)
    }
}

fn commit_bytes(settings: &Settings) -> u64 {
    (settings.commit_bytes_max as u64).min(settings.journal_file_bytes / 2)
}

fn reserve_bytes(settings: &Settings) -> u64 {
    commit_bytes(settings).max(settings.journal_file_bytes / 4)
}

/// Half of what the largest journal has usable after two checkpoints, which free all files but the current one.
fn wanted_bytes_max(settings: &Settings) -> u64 {
    let free_files = (settings.journal_bytes_max / settings.journal_file_bytes).saturating_sub(1);
    let usable_bytes = free_files * (settings.journal_file_bytes - reserve_bytes(settings));
    (usable_bytes / 2).min(WANTED_BYTES_MAX)
}
