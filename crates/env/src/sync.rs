//! The locks that tasks and workers share. They are those of `parking_lot`, except in a test build, where they can pause
//! at random and report the order in which they are taken (`race_search`).
#[cfg(not(feature = "race-search"))]
pub use parking_lot::{MappedMutexGuard, Mutex, MutexGuard, RwLock};

#[cfg(feature = "race-search")]
pub use crate::race_search::locks::{MappedMutexGuard, Mutex, MutexGuard, RwLock};
#[cfg(feature = "race-search")]
pub use crate::race_search::{LockEvent, observe_locks};

/// Marks a place where a preemption could expose a race. Only a test build pauses here.
#[inline]
pub fn pause_point() {
    #[cfg(feature = "race-search")]
    crate::race_search::pause_at_random();
}
