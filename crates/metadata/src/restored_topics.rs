//! Marks a topic that has returned with its old id after a deletion. Logs and offsets from before that may still turn up,
//! so the entries `tier.restored.<topic id>` and `tier.ends.<topic id>.<run>` stay as long as the topic.

use protocol::config_record::ConfigRecord;
use record::{LeaderEpoch, Offset, OffsetAndEpoch, TopicId};

use crate::record_restores::RESTORE_EPOCHS;
use crate::{OperationState, PartitionId, partition_ends};

pub(crate) const RESTORED: &str = "tier.restored.";
const ENDS: &str = "tier.ends.";
/// This entry outlasts another deletion, since the topic may return from that too.
const RENAMED: &str = "tier.renamed.";

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct RestoredTopic {
    /// The records from before the deletion have lower leader epochs, and later ones of the same partitions higher ones.
    pub epoch: LeaderEpoch,
    /// The cluster time of the restore.
    pub restored_ms: i64,
}

impl RestoredTopic {
    /// `ends` has the offset at which each partition continues.
    pub fn records(&self, id: TopicId, ends: &[Offset]) -> Vec<ConfigRecord> {
        let value = format!("{} {}", self.epoch.0, self.restored_ms);
        let mut records = vec![OperationState::record(&format!("{RESTORED}{id}"), Some(&value))];
        records.extend(partition_ends::records(ENDS, (0..).zip(ends).map(|(index, end)| ((id, index), end.0))));
        records
    }

    /// Builds the record that says that the batches up to this leader epoch may have been produced under another name.
    pub fn rename_record(id: TopicId, epoch: LeaderEpoch) -> ConfigRecord {
        OperationState::record(&format!("{RENAMED}{id}"), Some(&epoch.0.to_string()))
    }
}

impl OperationState {
    pub fn restored_topic(&self, id: TopicId) -> Option<RestoredTopic> {
        let (epoch, restored_ms) = self.get(&format!("{RESTORED}{id}"))?.split_once(' ')?;
        Some(RestoredTopic { epoch: LeaderEpoch(epoch.parse().ok()?), restored_ms: restored_ms.parse().ok()? })
    }

    /// The epoch of the restore and the end at which the partition has returned, unless it was added later.
    pub fn restored_partition(&self, id: PartitionId) -> Option<(LeaderEpoch, Offset)> {
        Some((self.restored_topic(id.0)?.epoch, Offset(partition_ends::find(self, ENDS, id)?)))
    }

    /// The end is 0 for a partition that came back empty, or did not come back.
    pub fn end_of_restored(&self, id: PartitionId) -> Offset {
        partition_ends::find(self, ENDS, id).map_or(Offset::ZERO, Offset)
    }

    /// The bounds of the batches that the partition has taken over from a topic of another name.
    pub fn renamed_at(&self, id: PartitionId) -> Option<OffsetAndEpoch> {
        self.with_prefix(RENAMED).next()?;
        let epoch = LeaderEpoch(self.get(&format!("{RENAMED}{}", id.0))?.parse().ok()?);
        let offset = self.restored_topic(id.0).map_or(Offset(i64::MAX), |_| self.end_of_restored(id));
        Some(OffsetAndEpoch { offset, epoch })
    }

    pub fn forget_rename(&self, id: TopicId) -> Vec<ConfigRecord> {
        self.deletions(&format!("{RENAMED}{id}"))
    }

    /// Builds the records that delete the entries of a restored topic.
    pub fn forget_restored_topic(&self, id: TopicId) -> Vec<ConfigRecord> {
        [RESTORED, ENDS, RESTORE_EPOCHS].iter().flat_map(|prefix| self.deletions(&format!("{prefix}{id}"))).collect()
    }
}

#[cfg(test)]
mod tests {
    use protocol::remove_topic_record::RemoveTopicRecord;
    use protocol::topic_record::TopicRecord;
    use protocol::{MetadataRecord, Uuid};

    use super::*;
    use crate::{Delta, Image};

    #[test]
    fn a_snapshot_shows_a_deletion_and_a_restore_as_the_records_do() {
        let (id, topic_id) = (TopicId([7; 16]), Uuid([7; 16]));
        let mut before = Image::default();
        before.topics.insert(id, "letters".into());

        let mut records: Vec<MetadataRecord> = vec![
            RemoveTopicRecord { topic_id, ..Default::default() }.into(),
            TopicRecord { name: "mail".to_owned(), topic_id, ..Default::default() }.into(),
        ];
        let restored = RestoredTopic { epoch: LeaderEpoch(9), restored_ms: 5 };
        records.extend(restored.records(id, &Vec::from_iter((0..70).map(Offset))).into_iter().map(Into::into));
        let (mut after, mut replayed) = (before.clone(), Delta::default());
        records.into_iter().for_each(|record| after.apply(record, &mut replayed).unwrap());

        for delta in [replayed, Delta::between(&before, &after)] {
            assert_eq!(Vec::from_iter(delta.topics_deleted.iter().map(|topic| &*topic.name)), ["letters"]);
            assert_eq!((delta.topics_created, delta.kept_topics), (vec![id], [id].into()));
            assert!(delta.topics_missing.is_empty());
        }
        assert_eq!(after.removed.iter().count(), 0, "the deletion is no longer a reason to delete a log");
        assert_eq!([69, 70].map(|index| after.operations.end_of_restored((id, index)).0), [69, 0]);
    }
}
