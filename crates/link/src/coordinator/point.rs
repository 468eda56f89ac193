//! A recovery point, from its reading at the source to its storage as the offsets of the link's reserved group.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use env::collections::Collect;
use metadata::TRANSACTION_STATE_TOPIC;
use private_api::links::{GroupOffsets, LinkedTopic, SourcePartition, SourceReading, SourceTopic, TopicState};

use super::Reports;

pub(super) struct Point {
    pub began_at: Instant,
    pub taken_ms: i64,
    pub reading: SourceReading,
    /// The log start offsets of the reading before, which came before this one's group offsets.
    pub log_starts: BTreeMap<String, Vec<i64>>,
    /// The topics that may join the recovery point with this one, each with its version.
    pub armed: BTreeMap<String, i64>,
    /// For how long each topic has had no new record.
    pub still_for: BTreeMap<String, Duration>,
}

pub(super) struct PendingPoint {
    pub point: Arc<Point>,
    /// When the mirrors were first seen to have reached it.
    pub reached_at: Option<Instant>,
}

pub(super) struct CommittedPoint {
    pub point: Arc<Point>,
    pub inside: BTreeSet<String>,
    pub reports: Arc<Reports>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct StoredPoint {
    pub taken_ms: Option<i64>,
    /// The drill for which the offsets of the groups have been saved.
    pub drill_id: i64,
    pub topics: BTreeMap<String, StoredTopic>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct StoredTopic {
    pub copy_id: i64,
    pub partitions: BTreeMap<i32, StoredPartition>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct StoredPartition {
    /// It is kept only in memory.
    pub log_start: i64,
    pub last_stable_offset: i64,
    pub high_watermark: i64,
}

impl Point {
    /// Returns the topic unless the source has replaced it.
    pub fn topic(&self, name: &str, linked: &LinkedTopic) -> Option<&SourceTopic> {
        self.reading
            .topics
            .get(name)
            .filter(|it| !crate::source::is_replaced(linked.source_id.as_ref(), it.id.as_ref()))
    }

    pub fn partition(&self, topic: &str, index: i32) -> Option<&SourcePartition> {
        self.reading.topics.get(topic)?.partitions.get(index as usize)?.as_ref()
    }

    /// What the point takes of memory, in partitions and offsets.
    pub fn weight(&self) -> usize {
        let partitions = self.reading.topics.values().map(|topic| topic.partitions.len());
        let offsets = self.reading.groups.values().flat_map(|group| group.offsets.values().map(BTreeMap::len));
        partitions.chain(offsets).sum()
    }
}

/// The partitions of a topic that have told their offsets.
pub(super) fn partitions_of(topic: &SourceTopic) -> impl Iterator<Item = (i32, &SourcePartition)> {
    (0..).zip(&topic.partitions).filter_map(|(index, partition)| Some((index, partition.as_ref()?)))
}

impl StoredPoint {
    pub fn topic(&self, name: &str, linked: &LinkedTopic) -> Option<&StoredTopic> {
        self.topics.get(name).filter(|topic| topic.copy_id == linked.copy_id)
    }

    /// Whether a failover takes the topic back to this point. One that was created at the source after the link belongs
    /// to the point from then on, with no records.
    pub fn has(&self, name: &str, linked: &LinkedTopic) -> bool {
        linked.state == TopicState::Mirror && (linked.version == linked.copy_id || self.topic(name, linked).is_some())
    }

    /// A partition's offset is its high watermark, and its metadata is `LSO COPY_ID`. The time and the drill take the
    /// place of a partition that every cluster with a link has.
    pub fn to_offsets(&self) -> GroupOffsets {
        let of_topic = |topic: &StoredTopic| {
            let entry_of =
                |it: &StoredPartition| (it.high_watermark, format!("{} {}", it.last_stable_offset, topic.copy_id));
            topic.partitions.iter().map(|(index, it)| (*index, entry_of(it))).collect_map()
        };
        let mut offsets: GroupOffsets =
            self.topics.iter().map(|(name, topic)| (name.clone(), of_topic(topic))).collect_map();

        offsets.insert(TRANSACTION_STATE_TOPIC.to_owned(), [(0, self.header())].into());
        offsets
    }

    /// The offset and the metadata that stand for the time and the drill. The metadata repeats the time.
    pub fn header(&self) -> (i64, String) {
        let taken_ms = self.taken_ms.unwrap_or(0);
        (taken_ms, format!("{} {taken_ms}", self.drill_id))
    }

    /// A restore lowers each offset to the end of its partition, and so changes the time. The point is void then, since the
    /// backups of the mirrors are from other times.
    pub fn from_offsets(offsets: &GroupOffsets) -> StoredPoint {
        let mut point = StoredPoint::default();
        for (name, partitions) in offsets {
            for (index, (offset, metadata)) in partitions {
                let numbers: Vec<i64> = metadata.split(' ').map_while(|word| word.parse().ok()).collect();
                match numbers[..] {
                    [drill_id, ..] if name == TRANSACTION_STATE_TOPIC => {
                        let is_intact = *offset > 0 && numbers.get(1).is_none_or(|taken_ms| taken_ms == offset);
                        (point.taken_ms, point.drill_id) = (is_intact.then_some(*offset), drill_id);
                    }
                    [last_stable_offset, copy_id, ..] => {
                        let topic = point
                            .topics
                            .entry(name.clone())
                            .or_insert(StoredTopic { copy_id, partitions: BTreeMap::new() });
                        topic.partitions.insert(
                            *index,
                            StoredPartition { log_start: 0, last_stable_offset, high_watermark: *offset },
                        );
                    }
                    _ => {}
                }
            }
        }

        if point.taken_ms.is_none() {
            point.topics.clear();
        }
        point
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_is_stored_in_the_documented_form_and_read_back() {
        let partition = StoredPartition { log_start: 0, last_stable_offset: 7, high_watermark: 9 };
        let topic = StoredTopic { copy_id: 120, partitions: [(3, partition)].into() };
        let point = StoredPoint { taken_ms: Some(1_700), drill_id: 55, topics: [("orders".to_owned(), topic)].into() };

        let offsets = point.to_offsets();
        assert_eq!(offsets["orders"], [(3, (9, "7 120".to_owned()))].into());
        assert_eq!(offsets["__transaction_state"], [(0, (1_700, "55 1700".to_owned()))].into());
        assert_eq!(StoredPoint::from_offsets(&offsets), point);

        for lowered in [0, 12] {
            let mut restored = offsets.clone();
            restored.insert(TRANSACTION_STATE_TOPIC.to_owned(), [(0, (lowered, "55 1700".to_owned()))].into());
            assert_eq!(StoredPoint::from_offsets(&restored), StoredPoint { drill_id: 55, ..StoredPoint::default() });
        }
    }
}
