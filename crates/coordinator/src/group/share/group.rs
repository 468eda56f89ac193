//! The persistent state of one share group, as replayed from its records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::collections::Collect;
use protocol::Uuid;
use protocol::share_group_member_metadata_value::ShareGroupMemberMetadataValue;

use super::record::ShareChange;
use super::state_partition_metadata::ShareTopics;
use crate::group::GroupRecord;
use crate::group::modern::ModernGroup;

/// A set of (topic id, partition index) pairs.
pub(super) type Partitions = BTreeSet<(Uuid, i32)>;

/// A share group. Members are behind `Arc`s, so that cloning a large group for each change is cheap.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ShareGroup {
    /// The group epoch. It is bumped by every change that may affect the assignment.
    pub epoch: i32,
    /// The metadata hash of the subscribed topics at `epoch`, or 0 if none of them exists.
    pub metadata_hash: u64,
    pub members: BTreeMap<Arc<str>, Arc<Member>>,
    /// The group epoch that the target assignment was computed for: `assignment_epoch <= epoch`.
    pub assignment_epoch: i32,
    /// When the target assignment was computed, or 0 if the next one need not wait for the assignment interval.
    pub assignment_ms: i64,
    pub targets: BTreeMap<Arc<str>, Arc<Partitions>>,
    /// The state partition metadata. It is `None` until a member subscribes to an existing topic.
    pub topics: Option<Arc<ShareTopics>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Member {
    pub metadata: ShareGroupMemberMetadataValue,
    pub epoch: i32,
    pub previous_epoch: i32,
    pub assigned: Partitions,
}

impl Default for ShareGroup {
    fn default() -> Self {
        ShareGroup {
            epoch: 1, // The first member therefore gets epoch 2 (KAFKA-20268).
            metadata_hash: 0,
            members: BTreeMap::new(),
            assignment_epoch: 1,
            assignment_ms: 0,
            targets: BTreeMap::new(),
            topics: None,
        }
    }
}

impl ModernGroup for ShareGroup {
    type Change = ShareChange;

    /// Applies a record. A compacted log may begin with any record, and may have tombstones for records that are gone.
    fn apply(&mut self, change: &ShareChange) {
        match change {
            ShareChange::Group(Some(value)) => {
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash.cast_unsigned());
            }
            ShareChange::Group(None) => *self = ShareGroup::default(),
            ShareChange::Member { member_id, value: Some(value) } => {
                self.change(member_id, |member| member.metadata = value.clone());
            }
            ShareChange::Member { member_id, value: None } => _ = self.members.remove(member_id.as_str()),
            ShareChange::Progress { member_id, value: Some(value) } => {
                let topics = value.assigned_partitions.iter();
                let assigned = topics.flat_map(|topic| topic.partitions.iter().map(|&index| (topic.topic_id, index)));
                let assigned = assigned.collect();
                self.change(member_id, |member| {
                    (member.epoch, member.previous_epoch) = (value.member_epoch, value.previous_member_epoch);
                    member.assigned = assigned;
                });
            }
            ShareChange::Progress { member_id, value: None } => {
                if self.members.contains_key(member_id.as_str()) {
                    let gone = |member: &mut Member| {
                        *member = Member { metadata: std::mem::take(&mut member.metadata), ..Member::default() };
                    };
                    self.change(member_id, gone);
                }
            }
            ShareChange::Target { member_id, value: Some(value) } => {
                let topics = value.topic_partitions.iter();
                let partitions = topics.flat_map(|topic| topic.partitions.iter().map(|&index| (topic.topic_id, index)));
                self.targets.insert(self.id_of(member_id), Arc::new(partitions.collect()));
            }
            ShareChange::Target { member_id, value: None } => _ = self.targets.remove(member_id.as_str()),
            ShareChange::TargetEpoch(Some(value)) => {
                (self.assignment_epoch, self.assignment_ms) = (value.assignment_epoch, value.assignment_timestamp);
            }
            ShareChange::TargetEpoch(None) => (self.assignment_epoch, self.assignment_ms) = (0, 0),
            ShareChange::Topics(value) => {
                self.topics = value.as_ref().map(|value| Arc::new(ShareTopics::from_record(value)));
            }
        }
    }

    fn record(group_id: &str, change: ShareChange) -> GroupRecord {
        GroupRecord::Share { group_id: group_id.to_owned(), change: Box::new(change) }
    }
}

impl ShareGroup {
    /// The name of Kafka's `ShareGroupState`. Share groups need no revocation, and so have no intermediate states.
    pub fn state(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// The names of the topics that the members subscribe to, even if they do not exist.
    pub fn subscribed_topics(&self) -> BTreeSet<&str> {
        let members = self.members.values();
        members.flat_map(|member| member.metadata.subscribed_topic_names.iter().map(String::as_str)).collect_set()
    }

    /// Changes a member, creating it if it does not exist.
    fn change(&mut self, member_id: &str, change: impl FnOnce(&mut Member)) {
        let id = self.id_of(member_id);
        change(Arc::make_mut(self.members.entry(id).or_default()));
    }

    /// Returns the stored `Arc` of a member id, so that both maps share one allocation.
    fn id_of(&self, member_id: &str) -> Arc<str> {
        let known = self.members.get_key_value(member_id).map(|(id, _)| id.clone());
        known.unwrap_or_else(|| Arc::from(member_id))
    }
}
