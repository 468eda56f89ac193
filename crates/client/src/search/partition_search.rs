//! How far a search has come in one partition. Scans only go forward, so a search for the newest records scans windows
//! of offsets from the end backward.
use std::ops::Range;

use env::Instant;
use search::Scanned;

/// A backward window stops growing at this size, well below what one scan can do.
const WINDOW_BYTES: u64 = 4 << 20;

#[derive(Default)]
pub(super) struct PartitionSearch {
    pub leader: i32,
    /// The offsets that are still to be searched, or `None` if the partition could not be reached at the start.
    pub left: Option<Range<i64>>,
    /// How many offsets the next backward scan covers.
    pub window: Option<i64>,
    /// The number of its last scan. The partition that has waited longest is next.
    pub last_scan: u64,
    pub is_in_flight: bool,
    pub not_before: Instant,
    /// When the search gives up on the partition, unless a scan makes progress before.
    pub deadline: Option<Instant>,
    pub has_failed: bool,
}

impl PartitionSearch {
    pub fn offsets_left(&self) -> u64 {
        self.left.as_ref().map_or(0, |left| (left.end - left.start).max(0) as u64)
    }

    pub fn is_open(&self) -> bool {
        !self.has_failed && self.offsets_left() > 0
    }

    /// Takes note of a scan of `offsets`, and puts its records in the order of the search. Returns false if they must be
    /// discarded, because the scan has stopped before the end of a backward window, so that newer matches may follow.
    pub fn advance(
        &mut self,
        offsets: &Range<i64>,
        scanned: &mut Scanned,
        matches_max: usize,
        is_backward: bool,
    ) -> bool {
        let Some(left) = self.left.as_mut().filter(|_| scanned.next_offset > offsets.start) else { return false };
        if !is_backward {
            left.start = scanned.next_offset;
            return true;
        }
        if scanned.next_offset < offsets.end {
            self.window = Some(((scanned.next_offset - offsets.start) / 2).max(1));
            return false;
        }
        left.end = offsets.start;
        if scanned.scanned_bytes < WINDOW_BYTES {
            let growth = matches_max.checked_div(scanned.records.len()).unwrap_or(4).clamp(1, 4);
            self.window = Some((offsets.end - offsets.start).saturating_mul(growth as i64));
        }
        scanned.records.reverse();
        true
    }
}
