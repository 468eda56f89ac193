//! All share groups of one shard, with their in-memory state that is not persisted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::runtime::Now;
use env::Instant;
use protocol::list_groups_response::ListedGroup;

use super::record::ShareChange;
use super::{ShareGroup, ShareInitialization, SharePartitions};
use crate::group::Groups;
use crate::group::modern::ModernGroup;

/// The group type of share groups, and the protocol type of their members.
const SHARE: &str = "share";

#[derive(Debug, Default)]
pub(crate) struct ShareGroups {
    groups: BTreeMap<Arc<str>, ShareGroup>,
    /// The groups whose metadata hash must be recomputed, because topics may have changed.
    stale: BTreeSet<Arc<str>>,
    /// When each group last started to initialize share partitions.
    initialized_at: BTreeMap<Arc<str>, Instant>,
    /// Initializations to send to the share coordinators once their records are committed.
    uninitialized: Vec<ShareInitialization>,
}

impl ShareGroups {
    pub fn get(&self, group_id: &str) -> Option<&ShareGroup> {
        self.groups.get(group_id)
    }

    pub fn contains(&self, group_id: &str) -> bool {
        self.groups.contains_key(group_id)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &ShareGroup)> {
        self.groups.iter()
    }

    pub fn remove(&mut self, group_id: &str) {
        self.groups.remove(group_id);
        self.stale.remove(group_id);
        self.initialized_at.remove(group_id);
    }

    pub fn topics_changed(&mut self) {
        self.stale = self.groups.keys().cloned().collect();
    }

    pub fn is_stale(&self, group_id: &str) -> bool {
        self.stale.contains(group_id)
    }

    pub fn mark_refreshed(&mut self, group_id: &str) {
        self.stale.remove(group_id);
    }

    /// Whether the group's last initialization may still be in flight, so that it is too early to retry.
    pub fn initializes(&self, group_id: &str, retry_interval: Duration, now: Instant) -> bool {
        self.initialized_at.get(group_id).is_some_and(|at| now < *at + retry_interval)
    }

    pub fn note_initialization(&mut self, group_id: &str, now: Instant) {
        self.initialized_at.insert(group_id.into(), now);
    }

    /// Queues an initialization whose records are being written.
    pub fn initialize(&mut self, initialization: ShareInitialization, now: Instant) {
        self.note_initialization(&initialization.group_id, now);
        self.uninitialized.push(initialization);
    }

    pub fn has_uninitialized(&self) -> bool {
        !self.uninitialized.is_empty()
    }

    pub fn take_uninitialized(&mut self) -> Vec<ShareInitialization> {
        std::mem::take(&mut self.uninitialized)
    }

    pub fn list(&self) -> impl Iterator<Item = ListedGroup> {
        self.groups.iter().map(|(group_id, group)| ListedGroup {
            group_id: group_id.to_string(),
            protocol_type: SHARE.to_owned(),
            group_state: group.state().to_owned(),
            group_type: SHARE.to_owned(),
            ..Default::default()
        })
    }
}

impl<T> Groups<T> {
    pub fn apply_to_shares(&mut self, group_id: &str, change: &ShareChange) {
        if let ShareChange::Group(None) = change {
            return self.shares.remove(group_id);
        }
        match self.shares.groups.get_mut(group_id) {
            Some(group) => group.apply(change),
            None if change.is_tombstone() => {} // The record that this tombstone deletes was compacted away.
            None => {
                let mut group = ShareGroup::default();
                group.apply(change);
                self.shares.groups.insert(group_id.into(), group);
                self.groups.remove(group_id); // Any classic group with this id must have been deleted before.
            }
        }
    }

    /// Finishes the load. The previous coordinator's initializations may be in flight, so their retry timer starts now.
    pub fn shares_loaded(&mut self, now: Now) {
        self.shares.topics_changed();
        for group_id in self.shares.stale.clone() {
            self.shares.note_initialization(&group_id, now.at);
            self.restart_share_timers(&group_id, now);
        }
    }

    /// Repairs the in-memory state of a share group after a failed write.
    pub fn share_group_refused(&mut self, group_id: &str, now: Now) {
        let group_id: Arc<str> = group_id.into();
        self.restart_share_timers(&group_id, now);
        self.shares.uninitialized.retain(|initialization| initialization.group_id != group_id);
        self.shares.stale.insert(group_id);
    }

    /// The partitions for which a share group has initialized state.
    pub fn share_partitions(&self, group_id: &str) -> SharePartitions {
        let topics = self.shares.get(group_id).and_then(|group| group.topics.as_deref());
        let initialized = topics.into_iter().flat_map(|topics| &topics.initialized);
        initialized.map(|(topic_id, topic)| (*topic_id, topic.partitions.clone())).collect()
    }

    pub fn is_of_another_type(&self, group_id: &str) -> bool {
        self.groups.contains_key(group_id) || self.consumers.contains_key(group_id) || self.streams.contains(group_id)
    }
}
