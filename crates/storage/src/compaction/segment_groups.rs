//! Decides which old segments compaction merges into one new segment, like Kafka's `Cleaner.groupSegmentsBySize`.

use std::ops::Range;
use std::sync::Arc;

use record::Offset;

use crate::segment::Segment;

/// Returns index ranges of `segments`, one per new segment. `end` is the base offset of the segment that follows.
pub(super) fn groups(segments: &[Arc<Segment>], end: Offset, segment_bytes_max: u32) -> Vec<Range<usize>> {
    let mut groups: Vec<Range<usize>> = Vec::new();
    let mut group_bytes = 0;
    for (index, segment) in segments.iter().enumerate() {
        let size_bytes = u64::from(segment.summary().size_bytes);
        let next = segments.get(index + 1).map_or(end, |next| next.base_offset());
        let joins = groups.last().is_some_and(|group| {
            // Offsets in a segment are stored as 31-bit deltas from its base offset.
            let distance = next - 1 - segments[group.start].base_offset();
            let is_near = size_bytes == 0 || distance <= i64::from(i32::MAX);
            group_bytes + size_bytes <= u64::from(segment_bytes_max) && is_near
        });
        if joins {
            groups.last_mut().expect("`joins` implies a last group").end = index + 1;
            group_bytes += size_bytes;
        } else {
            groups.push(index..index + 1);
            group_bytes = size_bytes;
        }
    }
    groups
}
