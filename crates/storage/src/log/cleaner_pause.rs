//! Keeps the cleaner away from a log while it is backed up: a copy that spans a compaction could have a key but miss its
//! tombstone. A move between log directories pauses the cleaner too, and neither ends the pause of the other.
use std::sync::Arc;

use record::Offset;

use super::Log;

/// No compaction of the log begins until this is dropped. One that is running goes on, and changes [`Log::rewrites`].
pub struct CleanerPause(Arc<Log>);

impl Log {
    pub fn pause_cleaner(self: &Arc<Self>) -> CleanerPause {
        self.state().compaction.pauses += 1;
        CleanerPause(self.clone())
    }

    /// The offset below which this replica's cleaner has compacted the log.
    pub fn compacted_end(&self) -> Offset {
        self.state().compaction.compacted_end()
    }
}

impl Drop for CleanerPause {
    fn drop(&mut self) {
        self.0.state().compaction.pauses -= 1;
    }
}
