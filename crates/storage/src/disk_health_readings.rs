//! Disk health readings that need no I/O: whether journal commits are waiting and completing, and how much free space
//! the flusher last found. The caller decides whether the disk has failed.
use std::sync::atomic::{AtomicBool, Ordering};

use env::Instant;
use env::disk::Space;
use parking_lot::Mutex;

use crate::log_dir::LogDir;
use crate::log_dir_shared_state::LogDirContext;

/// A disk is nearly full when less than a tenth of it is free.
const LOW_SHARE: u64 = 10;

/// A sample of journal activity. The disk has stalled if two samples both have `has_work` and the same `commits`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DiskActivity {
    /// How many journal commits have become durable since startup.
    pub commits: u64,
    /// Whether a journal commit is in progress, or appends are waiting for one.
    pub has_work: bool,
}

#[derive(Default)]
pub(crate) struct DiskObservations {
    /// Whether the committer thread has unfinished work.
    pub is_committing: AtomicBool,
    /// The last reading of the free space, while the disk is nearly full.
    low_space: Mutex<Option<Space>>,
    /// The last reading, and when the next one is due.
    space: Mutex<Option<(Space, Instant)>>,
}

impl LogDir {
    pub fn activity(&self) -> DiskActivity {
        let shared = self.shared();
        let has_work = !shared.queue.lock().touched.is_empty() || shared.observed.is_committing.load(Ordering::Relaxed);
        DiskActivity { commits: shared.counters.commits.value(), has_work: has_work && shared.takes_appends() }
    }

    /// The file system's space, if it was nearly full when the log directory was last written to.
    pub fn low_space(&self) -> Option<Space> {
        *self.shared().observed.low_space.lock()
    }

    /// The file system's space at the flusher's last reading. This never waits for the disk.
    pub fn space(&self) -> Option<Space> {
        self.shared().observed.space.lock().map(|(space, _)| space)
    }

    /// Makes an idle flusher read the space again if that is due, since other programs may use the file system too.
    pub fn refresh_space(&self) {
        let shared = self.shared();
        let due_at = shared.observed.space.lock().map(|(_, due_at)| due_at);
        if due_at.is_none_or(|due_at| due_at <= shared.env.clock.now()) {
            shared.wake_flusher();
        }
    }
}

impl LogDirContext {
    pub fn note_space(&self, space: Space, due_at: Instant) {
        *self.observed.space.lock() = Some((space, due_at));
        let mut low_space = self.observed.low_space.lock();
        *low_space = is_low(space, self.settings.warning_free_bytes, low_space.is_some()).then_some(space);
    }
}

/// Whether the disk is nearly full. If it was before, the limit is 25% higher, so that the warning does not flap.
fn is_low(space: Space, limit_bytes_max: u64, was_low: bool) -> bool {
    let limit = (space.total_bytes / LOW_SHARE).min(limit_bytes_max);
    space.free_bytes < limit + if was_low { limit / 4 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_nearly_full_below_a_tenth_and_until_it_has_clearly_more() {
        let is_low = |free_gib: u64, total_gib: u64, was_low| {
            is_low(
                Space { free_bytes: free_gib << 30, total_bytes: total_gib << 30, used_bytes: 0, file_system_id: 1 },
                20 << 30,
                was_low,
            )
        };
        assert!(is_low(9, 100, false) && !is_low(11, 100, false));
        assert!(is_low(11, 100, true) && !is_low(13, 100, true));
        assert!(is_low(19, 4000, false) && !is_low(21, 4000, false));
        assert!(!is_low(0, 0, false), "a tmpfs without a size says 0 of 0");
    }
}
