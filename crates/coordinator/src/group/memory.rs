//! Estimates the memory that groups and their members take, and what a request would add to it. A request that only
//! replaces state adds nothing, so running members go on unless their group is to grow. The offsets of an open
//! transaction are charged although they exist, since they are kept beside the committed ones.
use env::collections::Collect;
use protocol::Message;
use protocol::join_group_request::JoinGroupRequest;
use protocol::sync_group_request::SyncGroupRequest;

use super::classic::Member;
use super::offsets::PENDING_BYTES;
use super::share::ShareGroup;
use super::{
    Caller, ClassicGroup, ConsumerGroup, GroupRequest, Groups, PatternMatches, ShareGroupRequest, StreamsGroup,
};
use crate::runtime::{Growth, GrowthCause};

/// The memory for an empty group without its id, in a map whose nodes are half full.
const GROUP_BYTES: usize = 768;
/// The memory for the first nodes of a group's maps, which stay allocated after its members have left.
const MEMBERSHIP_BYTES: usize = 3 << 10;
/// The memory for a member and its timers, without its names, its subscription and its assignment.
const MEMBER_BYTES: usize = 1 << 10;
/// The memory for an assigned partition or task: in the target, in the member's assignment and in the group's index.
const ASSIGNED_BYTES: usize = 160;
/// The memory for a share group's partition, with its state on the share coordinator, but without the group's id.
const SHARE_PARTITION_BYTES: usize = 512;
/// The memory for a name in a list or a set, without its text.
const NAME_BYTES: usize = 64;
/// How many times its encoded size a message takes in memory, if it consists of short names.
const DECODED_FACTOR: usize = 4;

impl<T> Groups<T> {
    pub fn size_bytes(&self) -> usize {
        let classic = self.groups.iter().map(|(id, group)| (id, classic_bytes(group)));
        let consumers = self.consumers.iter().map(|(id, group)| (id, consumer_bytes(id, group)));
        let shares = self.shares.iter().map(|(id, group)| (id, share_bytes(id, group)));
        let streams = self.streams.iter().map(|(id, group)| (id, streams_bytes(id, group)));

        let groups = classic.chain(consumers).chain(shares).chain(streams);
        let groups_bytes: usize = groups.map(|(id, size_bytes)| GROUP_BYTES + id.len() + size_bytes).sum();
        groups_bytes + self.streams.soft_entries() * NAME_BYTES + self.offsets.size_bytes()
    }

    pub fn growth(&self, caller: &Caller, request: &GroupRequest) -> Growth {
        let Some((group_id, size_bytes)) = self.added_bytes(caller, request) else { return Growth::default() };
        if let (GroupRequest::TxnOffsetCommit { request, .. }, 0) = (request, size_bytes) {
            let count: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
            return Growth { size_bytes: count * PENDING_BYTES, cause: GrowthCause::PendingOffsets };
        }
        if self.shares.contains(group_id) || self.is_of_another_type(group_id) {
            let cause = if size_bytes > 0 { GrowthCause::Known } else { GrowthCause::Assignment };
            return Growth { size_bytes: size_bytes + self.assignment_growth(group_id, request), cause };
        }
        Growth { size_bytes: GROUP_BYTES + group_id.len() + size_bytes, cause: GrowthCause::Newcomer }
    }

    /// What the names that a group's regexes match would add to it.
    pub fn pattern_growth(&self, group_id: &str, matched: &PatternMatches) -> Growth {
        let known = self.consumers.get(group_id).into_iter().flat_map(|group| group.patterns.values());
        let known_bytes: usize = known.map(|pattern| names_bytes(&pattern.topics)).sum();
        let size_bytes = names_bytes(matched.values().flatten()).saturating_sub(known_bytes);
        Growth { size_bytes, cause: GrowthCause::Assignment }
    }

    /// What a request adds by assigning partitions that its group subscribes to and does not have yet. A regex has matched
    /// them, or a topic has got them since the members joined.
    fn assignment_growth(&self, group_id: &str, request: &GroupRequest) -> usize {
        let may_assign = |epoch: i32, assignment_epoch: i32| assignment_epoch < epoch || self.stale.contains(group_id);
        match request {
            GroupRequest::ConsumerGroupHeartbeat(_) | GroupRequest::JoinGroup(_) => {
                let group = self.consumers.get(group_id).filter(|it| may_assign(it.epoch, it.assignment_epoch));
                let Some(group) = group else { return 0 };
                let assigned: usize = group.members.iter().map(|(id, _)| group.target(id).len()).sum();
                self.partitions_of(group.subscribed_topics()).saturating_sub(assigned) * ASSIGNED_BYTES
            }
            GroupRequest::ShareGroupHeartbeat(_) => {
                let Some(group) = self.shares.get(group_id) else { return 0 };
                let added = self.partitions_of(group.subscribed_topics()).saturating_sub(share_partitions(group));
                added * share_partition_bytes(group_id)
            }
            GroupRequest::StreamsGroupHeartbeat(_) => {
                let group = self.streams.get(group_id).filter(|it| may_assign(it.epoch, it.assignment_epoch));
                group.map_or(0, |group| group.unassigned_tasks(&self.image)) * ASSIGNED_BYTES
            }
            _ => 0,
        }
    }

    /// Returns the group of a request that can add state, and what it adds to that group.
    fn added_bytes<'r>(&self, caller: &Caller, request: &'r GroupRequest) -> Option<(&'r str, usize)> {
        let (group_id, size_bytes) = match request {
            GroupRequest::ConsumerGroupHeartbeat(request) if request.member_epoch >= 0 => {
                let group = self.consumers.get(request.group_id.as_str());
                let member = group.and_then(|group| group.members.get(request.member_id.as_str()));
                let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
                let size_bytes = match member {
                    Some(member) => {
                        self.subscription_growth(topics, &member.metadata.subscribed_topic_names, ASSIGNED_BYTES)
                    }
                    None => joining_bytes(caller, request) + self.partitions_of(topics) * ASSIGNED_BYTES,
                };
                (&request.group_id, size_bytes)
            }
            GroupRequest::JoinGroup(request) => (&request.group_id, self.join_growth(caller, request)),
            GroupRequest::OffsetCommit(request) => {
                let topics = request.topics.iter().map(|topic| {
                    let offsets =
                        topic.partitions.iter().map(|it| (it.partition_index, it.committed_metadata.as_deref()));
                    self.offsets.growth(&request.group_id, &topic.name, offsets)
                });
                (&request.group_id, topics.sum())
            }
            GroupRequest::ShareGroup(ShareGroupRequest::AlterOffsets(request)) => {
                let partitions: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
                (&request.group_id, partitions * share_partition_bytes(&request.group_id))
            }
            GroupRequest::ShareGroupHeartbeat(request) if request.member_epoch >= 0 => {
                let group = self.shares.get(&request.group_id);
                let member = group.and_then(|group| group.members.get(request.member_id.as_str()));
                let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
                let partition_bytes = share_partition_bytes(&request.group_id);
                let size_bytes = match member {
                    Some(member) => {
                        self.subscription_growth(topics, &member.metadata.subscribed_topic_names, partition_bytes)
                    }
                    None => joining_bytes(caller, request) + self.partitions_of(topics) * partition_bytes,
                };
                (&request.group_id, size_bytes)
            }
            GroupRequest::StreamsGroupHeartbeat(request) if request.member_epoch > 0 => (&request.group_id, 0),
            GroupRequest::StreamsGroupHeartbeat(request) if request.member_epoch == 0 => {
                let group = self.streams.get(&request.group_id);
                let is_member = group.is_some_and(|group| group.members.contains_key(request.member_id.as_str()));
                (&request.group_id, if is_member { 0 } else { joining_bytes(caller, &**request) })
            }
            GroupRequest::SyncGroup(request) => {
                (&request.group_id, sync_growth(self.find(&request.group_id)?, request))
            }
            GroupRequest::TxnOffsetCommit { request, .. } => {
                let topics = request.topics.iter().map(|topic| {
                    let offsets =
                        topic.partitions.iter().map(|it| (it.partition_index, it.committed_metadata.as_deref()));
                    self.offsets.growth(&request.group_id, &topic.name, offsets)
                });
                (&request.group_id, topics.sum())
            }
            _ => return None,
        };
        Some((group_id.as_str(), size_bytes))
    }

    fn join_growth(&self, caller: &Caller, request: &JoinGroupRequest) -> usize {
        let member_id = request.member_id.as_str();
        if let Some(member) = self.find(&request.group_id).and_then(|group| group.members.get(member_id)) {
            let protocols = request.protocols.iter().map(|it| NAME_BYTES + it.name.len() + it.metadata.len());
            return excess(protocols.sum(), protocols_bytes(member));
        }

        let migrated = self.consumers.get(request.group_id.as_str());
        if migrated.is_some_and(|group| group.members.contains_key(member_id)) {
            0
        } else {
            joining_bytes(caller, request)
        }
    }

    /// What a member adds that subscribes to `topics` now. Without any, its subscription stays as it was.
    fn subscription_growth(&self, topics: &[String], before: &[String], partition_bytes: usize) -> usize {
        if topics.is_empty() {
            return 0;
        }

        let known = before.iter().collect_set();
        let added_partitions = self.partitions_of(topics.iter().filter(|name| !known.contains(name)));
        excess(names_bytes(topics), names_bytes(before)) + added_partitions * partition_bytes
    }

    fn partitions_of(&self, names: impl IntoIterator<Item = impl AsRef<str>>) -> usize {
        let topics = names.into_iter().filter_map(|name| self.image.topics.by_name(name.as_ref()));
        topics.map(|topic| topic.partitions.len()).sum()
    }
}

fn classic_bytes<T>(group: &ClassicGroup<T>) -> usize {
    let members = group.members.values().map(|member| {
        let names_bytes = member.client_id.len() + 2 * member.instance_id.as_ref().map_or(0, String::len);
        member_bytes(&group.id, &member.id) + names_bytes + protocols_bytes(member) + member.assignment.len()
    });
    let pending = group.pending_joins.iter().map(|id| member_bytes(&group.id, id));
    let membership_bytes = group.protocol_type.as_ref().map_or(0, |name| MEMBERSHIP_BYTES + name.len());
    membership_bytes + members.chain(pending).sum::<usize>() + names_bytes(group.subscribed_topic_names())
}

fn consumer_bytes(group_id: &str, group: &ConsumerGroup) -> usize {
    let members = group.members.iter().map(|(id, member)| {
        let assigned = member.current.assigned.len().max(group.target(id).len());
        member_bytes(group_id, id) + message_bytes(&member.metadata) + assigned * ASSIGNED_BYTES
    });
    let patterns = group.patterns.values().map(|pattern| names_bytes(&pattern.topics));
    MEMBERSHIP_BYTES + members.chain(patterns).sum::<usize>()
}

fn share_bytes(group_id: &str, group: &ShareGroup) -> usize {
    let members = group.members.iter().map(|(id, member)| member_bytes(group_id, id) + message_bytes(&member.metadata));
    MEMBERSHIP_BYTES + members.sum::<usize>() + share_partitions(group) * share_partition_bytes(group_id)
}

fn share_partitions(group: &ShareGroup) -> usize {
    let topics = group.topics.iter().flat_map(|topics| topics.initialized.values().chain(topics.initializing.values()));
    topics.map(|topic| topic.partitions.len()).sum()
}

/// Each request and record about a share partition has a copy of the group's id.
fn share_partition_bytes(group_id: &str) -> usize {
    SHARE_PARTITION_BYTES + group_id.len()
}

fn streams_bytes(group_id: &str, group: &StreamsGroup) -> usize {
    let members = group.members.iter().map(|(id, member)| {
        let tasks = group.target(id).map_or(0, |tasks| tasks.active.len() + tasks.standby.len() + tasks.warmup.len());
        member_bytes(group_id, id) + message_bytes(&member.metadata) + tasks * ASSIGNED_BYTES
    });
    let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.values()).map(|one| {
        let internal = one.state_changelog_topics.iter().chain(&one.repartition_source_topics);
        let internal_bytes = names_bytes(internal.map(|topic| &topic.name));
        GROUP_BYTES + names_bytes(&one.source_topics) + DECODED_FACTOR * internal_bytes
    });
    MEMBERSHIP_BYTES + members.chain(subtopologies).sum::<usize>()
}

/// The keys of a member's timers have their own copies of both ids.
fn member_bytes(group_id: &str, member_id: &str) -> usize {
    MEMBER_BYTES + 2 * (group_id.len() + member_id.len())
}

fn protocols_bytes<T>(member: &Member<T>) -> usize {
    member.protocols.iter().map(|protocol| NAME_BYTES + protocol.name.len() + protocol.metadata.len()).sum()
}

fn joining_bytes(caller: &Caller, request: &impl Message) -> usize {
    MEMBERSHIP_BYTES + MEMBER_BYTES + DECODED_FACTOR * caller.client_id.len() + message_bytes(request)
}

fn sync_growth<T>(group: &ClassicGroup<T>, request: &SyncGroupRequest) -> usize {
    let size_bytes: usize = request.assignments.iter().map(|part| part.assignment.len()).sum();
    if size_bytes == 0 {
        return 0;
    }
    // An assignment names the topics that the subscriptions do, so one of their size is expected.
    size_bytes.saturating_sub(group.members.values().map(|member| MEMBER_BYTES + 2 * protocols_bytes(member)).sum())
}

/// What a member's new metadata adds. Metadata that is smaller than the member itself may change freely.
fn excess(size_bytes: usize, before_bytes: usize) -> usize {
    size_bytes.saturating_sub(before_bytes.max(MEMBER_BYTES))
}

fn names_bytes(names: impl IntoIterator<Item = impl AsRef<str>>) -> usize {
    names.into_iter().map(|name| NAME_BYTES + name.as_ref().len()).sum()
}

fn message_bytes<M: Message>(message: &M) -> usize {
    let mut encoded = Vec::new();
    message.encode(*M::VERSIONS.end(), &mut encoded).map_or(0, |()| DECODED_FACTOR * encoded.len())
}
