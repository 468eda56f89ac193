//! Writes producer state snapshots beside a log's segments, and removes those that a truncation would not use.
use std::sync::Arc;

use record::Offset;

use super::Flusher;
use crate::log::Log;
use crate::producer_snapshots;
use crate::producer_state::{ProducerState, SnapshotInfo};

/// This many of the newest snapshots are always kept, since most truncations remove little.
const NEWEST: usize = 2;

impl Flusher {
    /// Errors are only logged: without the snapshot, a truncation reads more of the log and gets the same state.
    pub(super) fn write_snapshot(&self, log: &Arc<Log>, producers: &ProducerState, info: &SnapshotInfo) {
        let disk = &*self.shared.env.disk;
        let directory = log.directory();
        let bases: Vec<Offset> = log.state().files().segments.iter().map(|segment| segment.base_offset()).collect();
        let written = producer_snapshots::write(disk, &directory, producers, info).and_then(|()| {
            let ends = producer_snapshots::list(disk, &directory)?;
            superfluous(&ends, &bases).into_iter().try_for_each(|end| producer_snapshots::remove(disk, &directory, end))
        });
        if let Err(error) = written {
            tracing::debug!(log = %log.name(), "a producer snapshot cannot be written: {error}");
        }
    }
}

/// Returns the snapshots that may be deleted, given their end offsets and the segments' base offsets. The first
/// snapshot of each segment and the newest ones are kept.
fn superfluous(ends: &[Offset], bases: &[Offset]) -> Vec<Offset> {
    let segment_of = |end: Offset| bases.partition_point(|base| *base <= end);
    let older = &ends[..ends.len().saturating_sub(NEWEST)];
    let is_needed = |index: usize| {
        let segment = segment_of(older[index]);
        segment > 0 && index.checked_sub(1).is_none_or(|before| segment_of(older[before]) != segment)
    };
    (0..older.len()).filter(|index| !is_needed(*index)).map(|index| older[index]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_snapshot_of_each_segment_stays_and_the_newest_two() {
        let offsets = |offsets: &[i64]| offsets.iter().map(|offset| Offset(*offset)).collect::<Vec<_>>();
        let bases = offsets(&[100, 200, 300]);
        let superfluous = |ends: &[i64]| superfluous(&offsets(ends), &bases);
        assert_eq!(superfluous(&[50, 99, 100, 150, 200, 310, 320, 330, 340]), offsets(&[50, 99, 150, 320]));
        assert_eq!(superfluous(&[310, 320]), []);
        assert_eq!(superfluous(&[]), []);
    }
}
