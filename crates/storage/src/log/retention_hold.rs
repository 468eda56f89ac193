//! Makes retention and compaction wait for a topic's Iceberg table. The table's position is kept only in memory. A replica
//! that has not been told it holds all records. Retention also waits for the backup of a compacted log, and both for
//! the recovery point of a link.
use std::time::Duration;

use record::Offset;

use super::{Log, LogState};
use crate::LogConfig;

impl Log {
    /// The offset from which neither retention nor compaction may remove records.
    pub fn held_from(&self) -> Option<Offset> {
        self.state().held_from()
    }

    pub fn is_held_for_table(&self) -> bool {
        let state = self.state();
        state.config().table_name_crc.is_some() && !state.is_hold_lifted
    }

    /// The offset from which the topic's table lacks records, if it has a table.
    pub fn table_position(&self) -> Option<Offset> {
        let state = self.state();
        state.config().table_name_crc.map(|_| state.table_position)
    }

    /// It ignores the position of another table than the topic's. Writers of earlier releases name no table.
    pub fn set_table_position(&self, table_name_crc: Option<u32>, position: Offset) {
        let mut state = self.state();
        if table_name_crc.is_none() || table_name_crc == state.config().table_name_crc {
            state.table_position = position;
        }
    }

    pub fn lift_retention_hold(&self, is_lifted: bool) {
        self.state().is_hold_lifted = is_lifted;
    }

    /// Whether the log is compacted, and `next` would give it a new retention.
    pub fn is_compacted_with_other_retention(&self, next: &LogConfig) -> bool {
        let retention = |config: &LogConfig| (config.deletes, config.retention_ms, config.retention_bytes);
        let state = self.state();
        state.config().compacts && next.deletes && retention(state.config()) != retention(next)
    }

    /// Has retention pass over the records from this offset on for that long, unless the disk is short of space.
    pub fn defer_retention(&self, from: Offset, duration: Duration) {
        self.state().deferred_retention = (from, self.shared.env.clock.now() + duration);
    }
}

impl LogState {
    pub(crate) fn held_from(&self) -> Option<Offset> {
        let for_table = (self.config().table_name_crc.is_some() && !self.is_hold_lifted).then_some(self.table_position);
        for_table.into_iter().chain(self.held_for_link()).min()
    }
}
