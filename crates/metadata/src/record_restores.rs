//! The restore of records that a topic has discarded. While its entry `tier.restoring.<topic id>` is in the
//! [`OperationState`], no log start of the topic rises, so that no replica takes back what another has restored.

use protocol::config_record::ConfigRecord;
use record::{LeaderEpoch, TopicId};

use crate::restored_topics::RESTORED;
use crate::{OperationState, PartitionId, Topic, partition_ends};

pub(crate) const RESTORING: &str = "tier.restoring.";
pub(crate) const RESTORE_EPOCHS: &str = "tier.restore-epochs.";
const DISCARDED_ONLY: &str = "discarded";

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct RecordRestore {
    /// When it began, by the cluster's clock.
    pub began_ms: i64,
    /// What was discarded from this time on returns.
    pub since_ms: i64,
    /// The reserved id to which the records are copied. Without one they return to the topic itself.
    pub copy: Option<TopicId>,
    /// Whether the copy lacks the records that the topic still has.
    pub is_discarded_only: bool,
}

impl RecordRestore {
    pub fn record(topic: TopicId, restore: Option<RecordRestore>) -> ConfigRecord {
        let text = |restore: RecordRestore| {
            let copy = restore.copy.map_or("-".to_owned(), |id| id.to_string());
            let scope = if restore.is_discarded_only { DISCARDED_ONLY } else { "all" };
            format!("{} {} {copy} {scope}", restore.began_ms, restore.since_ms)
        };
        OperationState::record(&format!("{RESTORING}{topic}"), restore.map(text).as_deref())
    }

    /// Builds the records that note the leader epochs which follow a restore in place.
    pub fn epoch_records(topic: &Topic) -> Vec<ConfigRecord> {
        let epochs = topic.partitions.iter().map(|(index, it)| ((topic.id, index), i64::from(it.leader_epoch.0) + 1));
        partition_ends::records(RESTORE_EPOCHS, epochs)
    }
}

impl OperationState {
    /// The first leader epoch after the partition's last restore, in place or from a deletion. Both may lower its log start
    /// offset. It formats no key unless a topic has had one.
    pub fn epoch_after_restore(&self, id: PartitionId) -> Option<LeaderEpoch> {
        let in_place =
            self.with_prefix(RESTORE_EPOCHS).next().and_then(|_| partition_ends::find(self, RESTORE_EPOCHS, id));
        let in_place = in_place.and_then(|epoch| epoch.try_into().ok()).map(LeaderEpoch);

        let from_deletion = self.with_prefix(RESTORED).next().and_then(|_| self.restored_partition(id));
        in_place.max(from_deletion.map(|(epoch, _)| epoch))
    }

    pub fn record_restore(&self, topic: TopicId) -> Option<RecordRestore> {
        let mut fields = self.get(&format!("{RESTORING}{topic}"))?.split(' ');
        Some(RecordRestore {
            began_ms: fields.next()?.parse().ok()?,
            since_ms: fields.next()?.parse().ok()?,
            copy: fields.next()?.parse().ok(),
            is_discarded_only: fields.next()? == DISCARDED_ONLY,
        })
    }

    /// The topic whose records are being copied to this reserved id.
    pub fn copied_topic(&self, copy: TopicId) -> Option<TopicId> {
        self.restoring_topics().find(|topic| self.record_restore(*topic).is_some_and(|it| it.copy == Some(copy)))
    }

    pub fn restoring_topics(&self) -> impl Iterator<Item = TopicId> {
        self.with_prefix(RESTORING).filter_map(|(id, _)| id.parse().ok())
    }
}
