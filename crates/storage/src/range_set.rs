//! A set of ranges, stored as a sorted vector of disjoint ranges.
use std::ops::Range;

/// Adds a range to the set, merging it with the ranges that it overlaps or touches.
pub(crate) fn unite<T: Copy + Ord>(set: &mut Vec<Range<T>>, range: Range<T>) {
    let first = set.partition_point(|known| known.end < range.start);
    let behind = set.partition_point(|known| known.start <= range.end);
    let touched = &set[first..behind];
    let start = touched.first().map_or(range.start, |known| known.start.min(range.start));
    let end = touched.last().map_or(range.end, |known| known.end.max(range.end));
    set.splice(first..behind, std::iter::once(start..end));
}

/// Removes a range from the set.
pub(crate) fn subtract<T: Copy + Ord>(set: &mut Vec<Range<T>>, range: &Range<T>) {
    if range.is_empty() {
        return;
    }
    let around = |known: &Range<T>| [known.start..known.end.min(range.start), known.start.max(range.end)..known.end];
    *set = set.iter().flat_map(around).filter(|left| !left.is_empty()).collect();
}
