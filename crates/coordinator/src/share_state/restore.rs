//! Removes from the share states what a restore of the cluster has lost, since new records reuse those offsets. Every
//! load does that at the same place in the log, so nothing has to be written, and no later update is affected.
use metadata::restored_ends::RestoredEnds;
use planted_bugs::planted;
use record::{Offset, TopicId};

use super::Snapshot;
use super::state_machine::ShareStates;

/// The delivery states that `delivery_complete_count` counts: acknowledged and archived.
const COMPLETE: [i8; 2] = [2, 4];

impl<T> ShareStates<T> {
    pub fn lower_to(&mut self, ends: RestoredEnds<'_>) {
        planted!(KeepOffsetsOverRestore => return);
        for (share, entry) in &mut self.entries {
            entry.state.lower_to(ends.of((TopicId(share.topic_id.0), share.partition)));
        }
    }
}

impl Snapshot {
    pub(super) fn reaches_beyond(&self, end: Offset) -> bool {
        self.start_offset > end || self.batches.iter().any(|batch| batch.last_offset >= end)
    }

    pub(super) fn lower_to(&mut self, end: Offset) {
        if !self.reaches_beyond(end) {
            return;
        }
        self.start_offset = self.start_offset.min(end);
        self.batches.retain(|batch| batch.first_offset < end);
        self.batches.iter_mut().for_each(|batch| batch.last_offset = batch.last_offset.min(end - 1));
        let complete = self.batches.iter().filter(|batch| COMPLETE.contains(&batch.delivery_state));
        let count: i64 = complete.map(|batch| batch.last_offset.0 - batch.first_offset.0 + 1).sum();
        self.delivery_complete_count = i32::try_from(count).unwrap_or(i32::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::share_state::StateBatch;

    fn state(start: i64, delivery_complete_count: i32, batches: &[(i64, i64, i8)]) -> Snapshot {
        let batch = |&(first, last, delivery_state): &(i64, i64, i8)| StateBatch {
            first_offset: Offset(first),
            last_offset: Offset(last),
            delivery_state,
            delivery_count: 1,
        };
        Snapshot {
            snapshot_epoch: 1,
            state_epoch: 1,
            leader_epoch: 1,
            start_offset: Offset(start),
            delivery_complete_count,
            created_ms: 0,
            written_ms: 0,
            batches: batches.iter().map(batch).collect(),
        }
    }

    #[test]
    fn nothing_is_known_about_offsets_from_the_restored_end_on() {
        for (mut before, after) in [
            (state(-1, -1, &[]), state(-1, -1, &[])),
            (state(40, 5, &[(45, 49, 2)]), state(40, 5, &[(45, 49, 2)])),
            (state(40, 16, &[(40, 44, 0), (45, 55, 2), (56, 60, 4)]), state(40, 5, &[(40, 44, 0), (45, 49, 2)])),
            (state(70, 2, &[(71, 72, 2)]), state(50, 0, &[])),
        ] {
            before.lower_to(Offset(50));
            assert_eq!(before, after);
        }
    }
}
