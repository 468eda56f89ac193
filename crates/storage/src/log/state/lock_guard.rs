//! The mutex guard for a log's state.
use std::ops::{Deref, DerefMut};

use env::sync::MutexGuard;

use super::LogState;

/// A log's locked state. If it was modified, its invariants are checked and its producers are counted
/// when the lock is released.
pub(crate) struct LockedLogState<'a> {
    state: MutexGuard<'a, LogState>,
    is_changed: bool,
}

impl<'a> LockedLogState<'a> {
    pub fn new(state: MutexGuard<'a, LogState>) -> Self {
        Self { state, is_changed: false }
    }
}

impl Deref for LockedLogState<'_> {
    type Target = LogState;

    fn deref(&self) -> &LogState {
        &self.state
    }
}

impl DerefMut for LockedLogState<'_> {
    fn deref_mut(&mut self) -> &mut LogState {
        self.is_changed = true;
        &mut self.state
    }
}

impl Drop for LockedLogState<'_> {
    fn drop(&mut self) {
        if self.is_changed {
            self.state.check();
            self.state.update_producer_charge();
        }
    }
}
