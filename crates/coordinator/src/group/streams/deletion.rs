//! Deletes the records of an empty streams group, but not its offsets.

use super::StreamsGroup;
use super::record::StreamsChange;
use crate::group::GroupRecord;
use crate::group::modern::ModernGroup;

impl StreamsGroup {
    /// Tombstones for the group's records, in Kafka's order.
    pub fn delete(&self, group_id: &str) -> Vec<GroupRecord> {
        assert!(self.members.is_empty(), "a group is deleted once it has no members");
        let changes = [StreamsChange::TargetEpoch(None), StreamsChange::Group(None), StreamsChange::Topology(None)];
        changes.into_iter().map(|change| StreamsGroup::record(group_id, change)).collect()
    }
}
