//! Derives the rebalances of consumer, share and streams groups from their records, as these are applied. A rebalance
//! starts with a new group epoch, and the member records before it in the same batch are its causes.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::runtime::Now;
use private_api::rebalances::{CauseKind, RebalanceCause};

use super::causes::{member_cause, other_cause, topic_cause};
use crate::group::classic::ClassicState;
use crate::group::consumer::ConsumerGroupState;
use crate::group::streams::StreamsGroupState;
use crate::group::{ConsumerChange, GroupRecord, Groups, ShareChange, StreamsChange};

const TOPICS_CHANGED: &str = "the subscribed topics have changed";

/// What is known of the operation whose records are being applied.
#[derive(Debug, Default)]
pub(crate) struct Operation {
    /// The timeout that has expired, if a timer runs the operation.
    pub timeout: Option<CauseKind>,
    /// The reason in the request of a classic member (KIP-800).
    pub reason: Option<String>,
    /// The causes that count if the operation bumps the group epoch.
    causes: Vec<RebalanceCause>,
    /// The partitions that the target assignments of the operation have moved so far.
    moved: usize,
    /// The members of a classic group that is being upgraded, until their records are applied. They have not joined.
    upgraded: BTreeSet<Arc<str>>,
}

/// The fields of a member's record that name the member: its instance id, client id and host.
macro_rules! identity {
    ($metadata:expr) => {
        ($metadata.instance_id.as_deref(), ($metadata.client_id.as_str(), $metadata.client_host.as_str()))
    };
}

type Identity<'a> = (Option<&'a str>, (&'a str, &'a str));

impl Operation {
    /// Notes a member's record. `after` is `None` for a tombstone.
    fn member_changed(
        &mut self,
        id: &str,
        before: Option<Identity<'_>>,
        after: Option<Identity<'_>>,
        resubscribes: bool,
    ) {
        let (mut kind, (instance_id, client)) = match (before, after) {
            (None, Some(member)) if !self.upgraded.contains(id) => (CauseKind::MemberJoined, member),
            (Some(member), None) => (self.timeout.unwrap_or(CauseKind::MemberLeft), member),
            (Some(_), Some(member)) if resubscribes => (CauseKind::SubscriptionChanged, member),
            _ => return,
        };
        // A static member that takes over is written as the removal of its old member id, and then as a new member.
        let has_same_instance = |cause: &mut RebalanceCause| {
            cause.member.as_ref().is_some_and(|member| member.instance_id.as_deref() == instance_id)
        };
        if kind == CauseKind::MemberJoined && instance_id.is_some() && self.causes.pop_if(has_same_instance).is_some() {
            kind = CauseKind::MemberReplaced;
        }
        self.causes.push(member_cause(kind, id, instance_id, client, self.reason.as_deref()));
    }
}

impl<T> Groups<T> {
    /// Must be called before each operation that may write records of a group.
    pub fn begin_operation(&mut self, now: Now) {
        self.rebalances.now = now;
        self.operation = Operation::default();
    }

    /// Notes what a record changes, before it is applied.
    pub fn note_record(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::Consumer { group_id, change } => self.note_consumer_record(group_id, change),
            GroupRecord::GroupMetadata { group_id, value: None } => {
                let members = self.groups.get(group_id.as_str()).into_iter().flat_map(|group| group.members.keys());
                self.operation.upgraded = members.cloned().collect();
                if !self.operation.upgraded.is_empty() {
                    self.operation.causes.push(other_cause("the group was upgraded to the consumer protocol"));
                }
            }
            GroupRecord::Share { group_id, change } => self.note_share_record(group_id, change),
            GroupRecord::Streams { group_id, change } => self.note_streams_record(group_id, change),
            _ => {}
        }
    }

    /// Ends a rebalance that a record has completed, or forgets a group that it has deleted.
    pub fn note_applied_record(&mut self, record: &GroupRecord) {
        let (group_id, may_complete) = match record {
            GroupRecord::Consumer { group_id, change } => (
                group_id,
                matches!(
                    **change,
                    ConsumerChange::Progress { value: Some(_), .. } | ConsumerChange::TargetEpoch(Some(_))
                ),
            ),
            GroupRecord::GroupMetadata { group_id, value } => (group_id, value.is_some()),
            GroupRecord::Share { group_id, change } => (
                group_id,
                matches!(**change, ShareChange::Progress { value: Some(_), .. } | ShareChange::TargetEpoch(Some(_))),
            ),
            GroupRecord::Streams { group_id, change } => (
                group_id,
                matches!(
                    **change,
                    StreamsChange::Progress { value: Some(_), .. } | StreamsChange::TargetEpoch(Some(_))
                ),
            ),
            _ => return,
        };
        let is_converted = self.downgraded.is_some() || !self.operation.upgraded.is_empty();
        if may_complete && self.rebalances.is_under_way(group_id) {
            if let Some((epoch, members)) = self.settled(group_id) {
                self.rebalances.complete(group_id, epoch, members);
            }
        } else if !is_converted && !self.shares.contains(group_id) && !self.is_of_another_type(group_id) {
            self.rebalances.remove(group_id);
        }
    }

    /// Records that a member was fenced. It gives up its partitions and rejoins, which may need no new group epoch.
    pub fn note_fenced(&mut self, group_id: &str, member_id: &str, client: (&str, &str)) {
        let cause = member_cause(CauseKind::MemberFenced, member_id, None, client, None);
        if self.rebalances.last_cause(group_id) == Some(&cause) {
            return; // A client that repeats its heartbeat must not displace the earlier rebalances.
        }
        self.rebalances.record(group_id, vec![cause], None);
        if let Some((epoch, members)) = self.settled(group_id) {
            self.rebalances.complete(group_id, epoch, members);
        }
    }

    /// Remembers changes of topics for the next rebalance of each group that subscribes to them.
    pub fn note_topic_changes(&mut self, changes: &[RebalanceCause]) {
        let rebalances = &mut self.rebalances;
        let mut note = |group_id: &str, is_subscribed_to: &dyn Fn(&str) -> bool| {
            let relevant = changes.iter().filter(|change| change.topic.as_deref().is_some_and(is_subscribed_to));
            relevant.for_each(|change| rebalances.record_pending(group_id, change));
        };
        for group in self.groups.values().filter(|group| !group.members.is_empty() && group.knows_subscribed_topics()) {
            note(&group.id, &|topic| group.is_subscribed_to(topic));
        }
        for (group_id, group) in self.consumers.iter().filter(|(_, group)| !group.members.is_empty()) {
            note(group_id, &|topic| group.is_subscribed_to(topic));
        }
        for (group_id, group) in self.shares.iter().filter(|(_, group)| !group.members.is_empty()) {
            let topics = group.subscribed_topics();
            note(group_id, &|topic| topics.contains(topic));
        }
        for (group_id, group) in self.streams.iter().filter(|(_, group)| !group.members.is_empty()) {
            let topics = group.topology.as_ref().map(|topology| topology.topics()).unwrap_or_default();
            note(group_id, &|topic| topics.contains(topic));
        }
    }

    /// The epoch and the number of members of a group that is empty, or whose members all have their assignment.
    fn settled(&self, group_id: &str) -> Option<(i32, usize)> {
        if let Some(group) = self.consumers.get(group_id) {
            let is_settled = matches!(group.state(), ConsumerGroupState::Empty | ConsumerGroupState::Stable);
            return is_settled.then(|| (group.epoch, group.members.len()));
        }
        if let Some(group) = self.shares.get(group_id) {
            let is_settled = group.members.values().all(|member| member.epoch == group.epoch);
            return is_settled.then_some((group.epoch, group.members.len()));
        }
        if let Some(group) = self.streams.get(group_id) {
            let is_settled = matches!(group.state(), StreamsGroupState::Empty | StreamsGroupState::Stable);
            return is_settled.then(|| (group.epoch, group.members.len()));
        }
        let group = self.groups.get(group_id)?;
        matches!(group.state, ClassicState::Empty | ClassicState::Stable)
            .then_some((group.generation, group.members.len()))
    }

    /// Notes a new group epoch. `reason` explains it if no member and no topic is known to have changed.
    fn note_epoch(&mut self, group_id: &str, has_members: bool, reason: &str) {
        let causes = std::mem::take(&mut self.operation.causes);
        if has_members || !causes.is_empty() {
            self.rebalances.record(group_id, causes, Some(other_cause(reason)));
        }
    }

    fn note_target_epoch(&mut self, group_id: &str) {
        self.rebalances.add_moved(group_id, Some(std::mem::take(&mut self.operation.moved)));
    }

    fn note_consumer_record(&mut self, group_id: &str, change: &ConsumerChange) {
        let group = self.consumers.get(group_id);
        match change {
            ConsumerChange::Group(Some(value)) => {
                let has_members = group.is_some_and(|group| !group.members.is_empty());
                let reason = match group.is_some_and(|group| group.metadata_hash == value.metadata_hash.cast_unsigned())
                {
                    true => "the assignor has changed",
                    false => TOPICS_CHANGED,
                };
                self.note_epoch(group_id, has_members, reason);
            }
            // A downgrade deletes the records of all members, also of those that stay in the classic group.
            ConsumerChange::Group(None) => {
                let Some(classic) = self.downgraded.as_ref().filter(|classic| classic.state.is_preparing()) else {
                    return;
                };
                let mut causes = std::mem::take(&mut self.operation.causes);
                causes.retain(|cause| cause.member.as_ref().is_some_and(|it| !classic.members.contains_key(&*it.id)));
                causes.push(other_cause("the group was downgraded to the classic protocol"));
                self.rebalances.record(group_id, causes, None);
            }
            ConsumerChange::Member { member_id, value } => {
                let before = group.and_then(|group| group.members.get(member_id.as_str())).map(|it| &it.metadata);
                let resubscribes = before.zip(value.as_ref()).is_some_and(|(before, after)| {
                    before.subscribed_topic_names != after.subscribed_topic_names
                        || before.subscribed_topic_regex != after.subscribed_topic_regex
                });
                let (before, after) = (before.map(|it| identity!(it)), value.as_ref().map(|it| identity!(it)));
                self.operation.member_changed(member_id, before, after, resubscribes);
                // A new regex bumps the group epoch only later, once it has been resolved.
                let pattern = value.as_ref().and_then(|value| value.subscribed_topic_regex.as_deref());
                let is_known =
                    |pattern: &str| pattern.is_empty() || group.is_some_and(|it| it.patterns.contains_key(pattern));
                if let Some(cause) = self.operation.causes.last().filter(|_| !pattern.is_none_or(is_known)) {
                    self.rebalances.record_pending(group_id, cause);
                }
            }
            ConsumerChange::Pattern { pattern, value: Some(value) } => {
                let Some(before) = group.and_then(|group| group.patterns.get(pattern.as_str())) else {
                    return self.operation.causes.push(other_cause("a new subscription regex was resolved"));
                };
                let created = value.topics.iter().filter(|topic| !before.topics.contains(topic.as_str()));
                self.operation.causes.extend(created.map(|topic| topic_cause(CauseKind::TopicCreated, topic)));
            }
            // The target that a static member inherits is followed by its current assignment, and has moved nothing.
            ConsumerChange::Progress { .. } => self.operation.moved = 0,
            ConsumerChange::Target { member_id, value: Some(value) } => {
                if self.operation.upgraded.remove(member_id.as_str()) {
                    return;
                }
                let before = group.map(|group| group.target(member_id)).unwrap_or_default();
                let after = value
                    .topic_partitions
                    .iter()
                    .flat_map(|it| it.partitions.iter().map(|&index| (it.topic_id, index)));
                self.operation.moved += after.filter(|partition| !before.contains(partition)).count();
            }
            ConsumerChange::TargetEpoch(Some(_)) => self.note_target_epoch(group_id),
            _ => {}
        }
    }

    fn note_share_record(&mut self, group_id: &str, change: &ShareChange) {
        let group = self.shares.get(group_id);
        match change {
            ShareChange::Group(Some(value)) => {
                let has_members = group.is_some_and(|group| !group.members.is_empty());
                let reason = match group.is_some_and(|group| group.metadata_hash == value.metadata_hash.cast_unsigned())
                {
                    true => "the state of new share partitions was initialized",
                    false => TOPICS_CHANGED,
                };
                self.note_epoch(group_id, has_members, reason);
            }
            ShareChange::Member { member_id, value } => {
                let before = group.and_then(|group| group.members.get(member_id.as_str())).map(|it| &it.metadata);
                let after = value.as_ref();
                let resubscribes =
                    before.map(|it| &it.subscribed_topic_names) != after.map(|it| &it.subscribed_topic_names);
                let [before, after] = [before, after]
                    .map(|member| member.map(|it| (None, (it.client_id.as_str(), it.client_host.as_str()))));
                self.operation.member_changed(member_id, before, after, resubscribes);
            }
            ShareChange::Target { member_id, value: Some(value) } => {
                let before = group.and_then(|group| group.targets.get(member_id.as_str()));
                let after = value
                    .topic_partitions
                    .iter()
                    .flat_map(|it| it.partitions.iter().map(|&index| (it.topic_id, index)));
                self.operation.moved +=
                    after.filter(|partition| before.is_none_or(|it| !it.contains(partition))).count();
            }
            ShareChange::TargetEpoch(Some(_)) => self.note_target_epoch(group_id),
            _ => {}
        }
    }

    fn note_streams_record(&mut self, group_id: &str, change: &StreamsChange) {
        let group = self.streams.get(group_id);
        match change {
            StreamsChange::Group(Some(value)) => {
                let has_members = group.is_some_and(|group| !group.members.is_empty());
                let reason = match group.is_some_and(|group| group.metadata_hash == value.metadata_hash.cast_unsigned())
                {
                    true => "the configuration of the group or of a member has changed",
                    false => TOPICS_CHANGED,
                };
                self.note_epoch(group_id, has_members, reason);
            }
            StreamsChange::Member { member_id, value } => {
                let before = group.and_then(|group| group.members.get(member_id.as_str())).map(|it| &it.metadata);
                let resubscribes = before.map(|it| it.topology_epoch) != value.as_ref().map(|it| it.topology_epoch);
                let (before, after) = (before.map(|it| identity!(it)), value.as_ref().map(|it| identity!(it)));
                self.operation.member_changed(member_id, before, after, resubscribes);
            }
            StreamsChange::Progress { .. } => self.operation.moved = 0,
            StreamsChange::Target { member_id, value: Some(value) } => {
                let before = group.and_then(|group| group.target(member_id));
                for tasks in &value.active_tasks {
                    let subtopology: Arc<str> = tasks.subtopology_id.as_str().into();
                    let is_new =
                        |index: &&i32| before.is_none_or(|it| !it.active.contains(&(subtopology.clone(), **index)));
                    self.operation.moved += tasks.partitions.iter().filter(is_new).count();
                }
            }
            StreamsChange::TargetEpoch(Some(_)) => self.note_target_epoch(group_id),
            _ => {}
        }
    }
}
