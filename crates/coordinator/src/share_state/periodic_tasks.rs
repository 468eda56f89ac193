//! The periodic tasks of the share coordinator: snapshots of cold partitions, and pruning of redundant records.
//! `__share_group_state` is not compacted, so one old snapshot prevents the pruning of all later records.
use std::ops::Bound;
use std::time::Duration;

use crate::runtime::{Now, Step};

use super::state_machine::ShareStates;
use super::{ShareStateRecord, Snapshot, StateChange};

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Timer {
    Pruning,
    Snapshots,
}

/// The snapshot scan yields after this many records, so that requests are served in between.
const RECORDS_MAX: usize = 1000;
/// It also yields once the group ids in its records take this many bytes.
const GROUP_ID_BYTES_MAX: usize = 1 << 20;
const CONTINUE_DELAY: Duration = Duration::from_millis(1);

impl<T> ShareStates<T> {
    pub fn timer(&mut self, timer: Timer, now: Now, step: &mut Step<Self>) {
        match timer {
            Timer::Pruning => {
                let oldest = self.entries.values().map(|entry| entry.snapshot_at).min();
                self.needed_from = Some(oldest.unwrap_or(self.next_offset));
                self.timers.set(Timer::Pruning, now.at + self.config.prune_interval);
            }
            Timer::Snapshots => self.snapshot_cold_partitions(now, step),
        }
    }

    fn snapshot_cold_partitions(&mut self, now: Now, step: &mut Step<Self>) {
        step.set_non_atomic();
        let from = self.snapshotted_up_to.take();
        // If every partition already has a cold snapshot, new ones would not free enough to be worth writing.
        let is_cold = |state: &Snapshot| state.created_ms != state.written_ms;
        let is_quiet = from.is_none() && self.entries.values().all(|entry| is_cold(&entry.state));
        let interval_ms = self.config.cold_snapshot_interval.as_millis() as i64;
        let from = from.map_or(Bound::Unbounded, Bound::Excluded);
        let mut group_id_bytes = 0;
        for (share, entry) in self.entries.range((from, Bound::Unbounded)).filter(|_| !is_quiet) {
            if now.wall_ms.saturating_sub(entry.state.written_ms) < interval_ms {
                continue;
            }
            let snapshot_epoch = entry.state.snapshot_epoch.wrapping_add(1);
            let snapshot = Snapshot { snapshot_epoch, written_ms: now.wall_ms, ..entry.state.clone() };
            step.record(ShareStateRecord { share: share.clone(), change: StateChange::Snapshot(snapshot) });

            group_id_bytes += share.group_id.len();
            if step.records().len() >= RECORDS_MAX || group_id_bytes >= GROUP_ID_BYTES_MAX {
                self.snapshotted_up_to = Some(share.clone());
                break;
            }
        }
        let pause = if self.snapshotted_up_to.is_some() { CONTINUE_DELAY } else { self.config.cold_snapshot_interval };
        self.timers.set(Timer::Snapshots, now.at + pause);
    }
}
