//! The partitions of a topic whose replicas somebody has chosen explicitly, and which move only to heal or to drain.
//! Each topic has one entry in the [`OperationState`], with ranges such as `0-11,14`.

use std::fmt;

use protocol::config_record::ConfigRecord;
use record::TopicId;

use crate::OperationState;
use crate::operation_state::VALUE_BYTES_MAX;

const PINNED: &str = "pinned.";
const PROVISIONAL: &str = "pinning.";

/// A set of partition indexes, as inclusive ranges that are sorted and do not touch each other.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct PinnedPartitions(Vec<(i32, i32)>);

impl OperationState {
    /// Parses the topic's entry, so a caller that visits many partitions should do it once for each topic.
    pub fn pinned(&self, topic: TopicId) -> PinnedPartitions {
        self.partitions_in(PINNED, topic)
    }

    /// The pins that were added by reassignments, which take them back if they are cancelled. The entry is not updated
    /// when a reassignment completes.
    pub fn provisional_pins(&self, topic: TopicId) -> PinnedPartitions {
        self.partitions_in(PROVISIONAL, topic)
    }

    fn partitions_in(&self, prefix: &str, topic: TopicId) -> PinnedPartitions {
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some((first.parse().ok()?, last.parse().ok()?))
        };
        let value = self.get(&format!("{prefix}{topic}")).unwrap_or_default();
        PinnedPartitions::of_ranges(value.split(',').filter_map(range).collect(), 0)
    }

    /// The topics that have an entry. A controller of Kafka or of an older release leaves those of deleted topics.
    pub fn pinned_topics(&self) -> impl Iterator<Item = TopicId> {
        self.with_prefix(PINNED).filter_map(|(id, _)| id.parse().ok())
    }
}

impl PinnedPartitions {
    pub fn contains(&self, index: i32) -> bool {
        let place = self.0.partition_point(|(_, last)| *last < index);
        self.0.get(place).is_some_and(|(first, _)| *first <= index)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = i32> {
        self.0.iter().flat_map(|(first, last)| *first..=*last)
    }

    /// Adds partitions. If the ranges no longer fit an entry, the smallest gaps between them are pinned too: a pin too
    /// many costs some balance, whereas a missing one would undo an operator's choice.
    pub fn with(&self, indexes: impl IntoIterator<Item = i32>) -> Self {
        let added = indexes.into_iter().map(|index| (index, index));
        let (mut pinned, mut gap_max) = (Self::of_ranges(self.0.iter().copied().chain(added).collect(), 0), 1);
        while !pinned.fits() {
            pinned = Self::of_ranges(pinned.0, gap_max);
            gap_max *= 2;
        }
        pinned
    }

    /// Removes partitions. Returns `None` if that splits the ranges into more than an entry can hold.
    pub fn without(&self, indexes: &[i32]) -> Option<Self> {
        let mut removed = indexes.to_vec();
        removed.sort_unstable();
        let mut ranges = Vec::new();
        for &(first, last) in &self.0 {
            let mut next = i64::from(first);
            let inside = &removed[removed.partition_point(|index| *index < first)..];
            for &index in inside.iter().take_while(|index| **index <= last) {
                if next < i64::from(index) {
                    ranges.push((next as i32, index - 1));
                }
                next = i64::from(index) + 1;
            }
            if next <= i64::from(last) {
                ranges.push((next as i32, last));
            }
        }
        Some(Self(ranges)).filter(Self::fits)
    }

    /// Builds the record that stores this set for a topic, or deletes the topic's entry if the set is empty.
    pub fn record(&self, topic: TopicId) -> ConfigRecord {
        self.record_in(PINNED, topic)
    }

    pub fn provisional_record(&self, topic: TopicId) -> ConfigRecord {
        self.record_in(PROVISIONAL, topic)
    }

    fn record_in(&self, prefix: &str, topic: TopicId) -> ConfigRecord {
        let value = (!self.is_empty()).then(|| self.to_string());
        OperationState::record(&format!("{prefix}{topic}"), value.as_deref())
    }

    /// Sorts ranges, and joins those that have at most `gap_max` partitions between them.
    fn of_ranges(mut ranges: Vec<(i32, i32)>, gap_max: i64) -> Self {
        ranges.retain(|(first, last)| (0..=*last).contains(first));
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let joins = i64::from(next.0) - i64::from(kept.1) - 1 <= gap_max;
            if joins {
                kept.1 = kept.1.max(next.1);
            }
            joins
        });
        Self(ranges)
    }

    fn fits(&self) -> bool {
        self.to_string().len() <= VALUE_BYTES_MAX
    }
}

impl fmt::Display for PinnedPartitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (first, last)) in self.0.iter().enumerate() {
            write!(f, "{}{first}", if place == 0 { "" } else { "," })?;
            if last > first {
                write!(f, "-{last}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: TopicId = TopicId([7; 16]);

    fn stored(value: &str) -> PinnedPartitions {
        let mut state = OperationState::default();
        state.set(&format!("{PINNED}{TOPIC}"), Some(value.to_owned()));
        assert_eq!(state.pinned_topics().collect::<Vec<_>>(), [TOPIC]);
        state.pinned(TOPIC)
    }

    #[test]
    fn pins_are_stored_as_ranges() {
        let pinned = PinnedPartitions::default().with([14, 2, 0, 1, 2, 3]);
        assert_eq!(pinned.record(TOPIC).value.as_deref(), Some("0-3,14"));
        assert_eq!(stored("0-3,14"), pinned);
        assert_eq!((-1..16).filter(|index| pinned.contains(*index)).collect::<Vec<_>>(), [0, 1, 2, 3, 14]);
        assert_eq!(pinned.without(&[14, 1, 1, 9]).unwrap().to_string(), "0,2-3");
        assert_eq!(pinned.without(&[0, 1, 2, 3, 14]).unwrap().record(TOPIC).value, None);
    }

    #[test]
    fn malformed_ranges_are_skipped() {
        assert_eq!(stored("x,5-2,,-3,7,1-2147483647,9-").without(&[i32::MAX]).unwrap().to_string(), "1-2147483646");
    }

    #[test]
    fn an_entry_that_would_be_too_long_loses_no_pin() {
        let every_other: Vec<i32> = (0..10_000).map(|half| half * 2).collect();
        let pinned = PinnedPartitions::default().with(every_other.iter().copied().chain([50_000]));
        assert_eq!(pinned.to_string(), "0-19998,50000");
        assert_eq!(pinned.without(&every_other), None);
    }
}
