//! Lowers the offsets from before a restore of the cluster to where their partitions ended after it. Every load does
//! that at the same place in the log, so nothing has to be written, and no later commit is affected.

use metadata::restored_ends::RestoredEnds;
use planted_bugs::planted;
use record::{ProducerId, TopicId};

use super::{OffsetAndMetadata, Offsets};

impl Offsets {
    /// Returns the producers whose transactions are open. Their coordinators' state was not restored.
    pub fn lower_to(&mut self, ends: RestoredEnds<'_>) -> Vec<ProducerId> {
        for (topic, partitions) in self.groups.values_mut().flatten() {
            for (index, found) in partitions {
                for offset in found.committed.iter_mut().chain(found.pending.values_mut()) {
                    offset.lower_to(ends, topic, *index);
                }
            }
        }
        self.transactions.keys().copied().collect()
    }
}

impl OffsetAndMetadata {
    fn lower_to(&mut self, ends: RestoredEnds<'_>, topic: &str, index: i32) {
        planted!(KeepOffsetsOverRestore => return);
        let id = match self.topic_id.is_zero() {
            true => ends.image.topics.by_name(topic).map(|topic| topic.id),
            false => Some(TopicId(self.topic_id.0)),
        };
        let end = id.map_or(0, |id| ends.of((id, index)).0);
        if self.offset > end {
            // The leader epoch was that of a lost record, and a consumer would take it for a sign of truncation.
            (self.offset, self.leader_epoch) = (end, -1);
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::{Delta, Image, restored_ends};
    use protocol::Uuid;
    use protocol::offset_commit_value::OffsetCommitValue;
    use record::{LeaderEpoch, Offset};

    use super::*;

    #[test]
    fn only_offsets_beyond_the_restored_end_are_lowered() {
        let (id, mut image) = (TopicId([7; 16]), Image::default());
        image.topics.insert(id, "letters".into());
        for record in restored_ends::records(&image, LeaderEpoch(9), &[((id, 0), Offset(50))].into()) {
            image.apply(record.into(), &mut Delta::default()).unwrap();
        }
        for (topic_id, index, offset, lowered) in [
            (Uuid(id.0), 0, 50, (50, 4)),
            (Uuid(id.0), 0, 51, (50, -1)),
            (Uuid::ZERO, 0, 70, (50, -1)),
            (Uuid(id.0), 1, 70, (0, -1)),
            (Uuid(id.0), 1, -1, (-1, 4)),
        ] {
            let value = OffsetCommitValue { offset, leader_epoch: 4, topic_id, ..Default::default() };
            let mut offsets = Offsets::default();
            offsets.apply("plain", "letters", index, Some(&value));
            offsets.put_pending(ProducerId(3), "transactional", "letters", index, &value);
            assert_eq!(offsets.lower_to(image.restores()[0]), [ProducerId(3)]);
            offsets.end_transaction(ProducerId(3), true);
            for group in ["plain", "transactional"] {
                let found = offsets.find(group, "letters", index).unwrap().committed.as_ref().unwrap();
                assert_eq!((found.offset, found.leader_epoch), lowered, "{group} {index} {offset}");
            }
        }
    }
}
