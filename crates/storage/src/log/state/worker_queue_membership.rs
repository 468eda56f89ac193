//! Flags for which queues of the committer and flusher threads contain a log, so that it is in each at most once. If a
//! `join_` method returns true, the log was not in that queue, and the caller must add it.
use std::mem::{replace, take};

#[derive(Debug, Default)]
pub(crate) struct QueueMembership {
    is_with_committer: bool,
    is_large: bool,
    is_ready: bool,
    is_aging: bool,
    pending_bytes: usize,
}

impl QueueMembership {
    /// Whether the log is in the committer thread's queue, waiting for the next group commit.
    pub fn is_with_committer(&self) -> bool {
        self.is_with_committer
    }

    #[must_use]
    pub fn join_committer(&mut self) -> bool {
        !replace(&mut self.is_with_committer, true)
    }

    pub fn leave_committer(&mut self) {
        leave(&mut self.is_with_committer);
    }

    /// Joins the committer's list of logs that may write straight to their segments, if enough bytes are pending.
    #[must_use]
    pub fn join_large(&mut self, bytes_min: usize) -> bool {
        self.pending_bytes >= bytes_min && !replace(&mut self.is_large, true)
    }

    pub fn leave_large(&mut self) {
        leave(&mut self.is_large);
    }

    /// Whether the log is in the flusher's queue for an immediate segment write.
    pub fn is_ready(&self) -> bool {
        self.is_ready
    }

    #[must_use]
    pub fn join_ready(&mut self) -> bool {
        !replace(&mut self.is_ready, true)
    }

    pub fn leave_ready(&mut self) {
        leave(&mut self.is_ready);
    }

    /// Joins the flusher's queue of logs whose data is written after a delay.
    #[must_use]
    pub fn join_aging(&mut self) -> bool {
        !replace(&mut self.is_aging, true)
    }

    pub fn leave_aging(&mut self) {
        leave(&mut self.is_aging);
    }

    /// How many appended bytes have not been added to a group commit yet.
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    pub(super) fn add_pending(&mut self, size_bytes: usize) {
        self.pending_bytes += size_bytes;
    }

    pub(super) fn take_pending(&mut self, size_bytes: usize) {
        self.pending_bytes = self.pending_bytes.saturating_sub(size_bytes);
    }

    pub fn take_all_pending(&mut self) {
        take(&mut self.pending_bytes);
    }
}

fn leave(is_in_queue: &mut bool) {
    assert!(*is_in_queue, "a log leaves a queue that it is in");
    *is_in_queue = false;
}
