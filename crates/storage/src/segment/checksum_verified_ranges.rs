//! Tracks which bytes of a segment file are known to be intact: this process wrote or verified them, and they have
//! stayed in the page cache since. Only these may be sent with `sendfile`, without a CRC check.
use std::ops::Range;

use env::sync::Mutex;

use crate::range_set::unite;

#[derive(Default)]
pub struct VerifiedRanges {
    /// The ranges are disjoint and sorted.
    ranges: Mutex<Vec<Range<u32>>>,
}

/// The most ranges that are tracked. Beyond that the shortest is forgotten, and must be verified again.
const RANGES_MAX: usize = 64;
/// The assumed maximum of kernel read-ahead. Bytes in that window may have been evicted unnoticed and reread from the
/// disk, so they no longer count as verified.
const READ_AHEAD_BYTES: u32 = 16 << 20;

impl VerifiedRanges {
    pub fn add(&self, range: Range<u32>) {
        if range.is_empty() {
            return;
        }
        let mut ranges = self.ranges.lock();
        if let Some(last) = ranges.last_mut().filter(|last| last.end == range.start) {
            last.end = range.end;
            return;
        }
        unite(&mut ranges, range);
        if ranges.len() > RANGES_MAX {
            let shortest = (0..ranges.len()).min_by_key(|&index| ranges[index].end - ranges[index].start);
            ranges.remove(shortest.expect("there are more than `RANGES_MAX`"));
        }
    }

    pub fn covers(&self, range: &Range<u32>) -> bool {
        let ranges = self.ranges.lock();
        let index = ranges.partition_point(|known| known.end < range.end);
        ranges.get(index).is_some_and(|known| known.start <= range.start)
    }

    /// Forgets a range that was evicted or is about to be read from disk, plus the kernel's read-ahead window.
    pub fn forget(&self, range: Range<u32>) {
        let (start, end) = (range.start, range.end.saturating_add(READ_AHEAD_BYTES));
        let mut ranges = self.ranges.lock();
        let first = ranges.partition_point(|known| known.end <= start);
        let behind = ranges.partition_point(|known| known.start < end);
        if first >= behind {
            return;
        }
        let before = ranges[first].start..start;
        let after = end..ranges[behind - 1].end;
        let left = [before, after].into_iter().filter(|range| range.start < range.end);
        ranges.splice(first..behind, left);
    }

    pub fn forget_all(&self) {
        self.ranges.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_meet_and_are_forgotten_with_what_is_read_ahead() {
        let verified = VerifiedRanges::default();
        verified.add(0..100);
        verified.add(100..200);
        verified.add(300..400);
        assert!(verified.covers(&(50..200)) && !verified.covers(&(150..301)) && !verified.covers(&(200..201)));
        verified.add(200..300);
        assert!(verified.covers(&(0..400)));
        verified.forget(10..20);
        assert!(verified.covers(&(0..10)) && !verified.covers(&(0..11)) && !verified.covers(&(390..400)));
        verified.add(5..(64 << 20));
        verified.forget(1000..1000);
        let behind = 1000 + READ_AHEAD_BYTES;
        assert!(verified.covers(&(0..1000)) && verified.covers(&(behind..64 << 20)) && !verified.covers(&(999..1001)));
        verified.forget(0..u32::MAX);
        assert!(!verified.covers(&(0..1)));
    }

    #[test]
    fn the_number_of_ranges_is_bounded() {
        let verified = VerifiedRanges::default();
        for index in 0..1000 {
            verified.add(index * 10..index * 10 + 5);
        }
        assert_eq!(verified.ranges.lock().len(), RANGES_MAX);
    }
}
