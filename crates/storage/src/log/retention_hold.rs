//! Makes retention and compaction wait for a topic's Iceberg table. The table's position is kept only in memory. A replica
//! that has not been told it holds all records.
use record::Offset;

use super::{Log, LogState};

impl Log {
    /// The offset from which records are retained by [`crate::retention::RetentionRules::doubled`], and are compacted
    /// later.
    pub fn held_from(&self) -> Option<Offset> {
        self.state().held_from()
    }

    pub fn set_table_position(&self, position: Offset) {
        self.state().table_position = position;
    }

    pub fn lift_retention_hold(&self, is_lifted: bool) {
        self.state().is_hold_lifted = is_lifted;
    }
}

impl LogState {
    pub(crate) fn held_from(&self) -> Option<Offset> {
        (self.config().has_table && !self.is_hold_lifted).then_some(self.table_position)
    }
}
