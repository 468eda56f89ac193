//! The offsets that replicas cannot read. In a BrokerHeartbeat request they are those of the broker's own replicas, and
//! in the response those that no in-sync replica can read. Kafka and earlier releases skip the field.

use std::collections::BTreeMap;
use std::ops::Range;

use protocol::private_fields::DAMAGE_REPORT;
use protocol::{Reader, TaggedField, Uuid};
use record::{Offset, TopicId};

use crate::{PartitionId, tagged_fields};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct DamageReport {
    ranges: BTreeMap<PartitionId, Vec<Range<Offset>>>,
    /// Whether partitions that are not listed may be damaged too.
    pub is_partial: bool,
}

/// The end of a range that says that the log may lack any record after its last.
pub const UNKNOWN_END: Offset = Offset(i64::MAX);

const PARTITIONS_MAX: usize = 20_000;
/// The last of this many ranges of a partition includes all further ones.
const RANGES_MAX: usize = 16;

impl DamageReport {
    /// Adds the sorted ranges of a partition, if there are any.
    pub fn insert(&mut self, id: PartitionId, mut ranges: Vec<Range<Offset>>) {
        let Some(end) = ranges.last().map(|last| last.end) else { return };
        if self.ranges.len() == PARTITIONS_MAX {
            self.is_partial = true;
            return;
        }
        if ranges.len() > RANGES_MAX {
            ranges.truncate(RANGES_MAX);
            ranges[RANGES_MAX - 1].end = end;
        }
        self.ranges.insert(id, ranges);
    }

    pub fn of(&self, id: PartitionId) -> &[Range<Offset>] {
        self.ranges.get(&id).map_or(&[], Vec::as_slice)
    }

    pub fn has_unknown_end(&self, id: PartitionId) -> bool {
        self.of(id).last().is_some_and(|last| last.end == UNKNOWN_END)
    }

    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.ranges.keys().copied()
    }

    pub fn add_to(&self, fields: &mut Vec<TaggedField>) {
        if self.ranges.is_empty() && !self.is_partial {
            return;
        }
        tagged_fields::set(fields, DAMAGE_REPORT, |out| {
            out.bool(self.is_partial);
            out.unsigned_varint(self.ranges.len() as u32);
            for ((topic, index), ranges) in &self.ranges {
                out.uuid(&Uuid(topic.0));
                out.i32(*index);
                out.unsigned_varint(ranges.len() as u32);
                for range in ranges {
                    out.i64(range.start.0);
                    out.i64(range.end.0);
                }
            }
        });
    }

    /// Without the field, the report is empty.
    pub fn from_fields(fields: &[TaggedField]) -> Self {
        let range = |from: &mut Reader<'_>| Offset(from.i64())..Offset(from.i64());
        let partition = |from: &mut Reader<'_>| {
            let id = (TopicId(from.uuid().0), from.i32());
            (id, tagged_fields::list(from, RANGES_MAX, range))
        };
        let read = |from: &mut Reader<'_>| {
            let is_partial = from.bool();
            Self { ranges: tagged_fields::list(from, PARTITIONS_MAX, partition).into_iter().collect(), is_partial }
        };
        tagged_fields::read(fields, DAMAGE_REPORT, read).unwrap_or_default()
    }
}

/// The offsets that are in both lists of sorted ranges.
pub fn intersection(mut one: &[Range<Offset>], mut other: &[Range<Offset>]) -> Vec<Range<Offset>> {
    let mut both = Vec::new();
    while let (Some(left), Some(right)) = (one.first(), other.first()) {
        let common = left.start.max(right.start)..left.end.min(right.end);
        both.extend(Some(common).filter(|common| !common.is_empty()));
        if left.end <= right.end {
            one = &one[1..];
        } else {
            other = &other[1..];
        }
    }
    both
}

/// Whether each range of `inner` lies within one of `outer`.
pub fn covers(outer: &[Range<Offset>], inner: &[Range<Offset>]) -> bool {
    inner.iter().all(|range| outer.iter().any(|wide| wide.start <= range.start && range.end <= wide.end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_with_too_many_ranges_still_covers_them_after_the_wire() {
        let id = (TopicId([3; 16]), 7);
        let ranges: Vec<_> = (0..40).map(|index| Offset(index * 10)..Offset(index * 10 + 5)).collect();
        let mut report = DamageReport::default();
        report.insert(id, ranges.clone());

        let mut fields = Vec::new();
        report.add_to(&mut fields);
        let received = DamageReport::from_fields(&fields);
        assert!(covers(received.of(id), &ranges) && !covers(&ranges, received.of(id)));
        assert_eq!(intersection(received.of(id), &ranges), ranges);
    }
}
