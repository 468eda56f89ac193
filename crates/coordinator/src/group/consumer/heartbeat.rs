//! Handles ConsumerGroupHeartbeat. The steps follow Kafka's `consumerGroupHeartbeat`: find the member, update its
//! subscription, compute a new target assignment if needed, and reconcile the member with its target.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::runtime::{Now, Step};
use env::collections::{ColdSort, Collect};
use planted_bugs::planted;
use protocol::Uuid;
use protocol::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use protocol::consumer_group_heartbeat_response::{Assignment, ConsumerGroupHeartbeatResponse, TopicPartitions};
use protocol::consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue;

use super::ConsumerGroup;
use super::config::ConsumerGroupConfig;
use super::heartbeat_validation::{check, is_full, owned, random_member_id, refused};
use super::member::{AssignedPartitions, CurrentAssignment, Partitions, by_topic, pattern_of};
use super::member_removal::cancel_timers;
use super::record::ConsumerChange;
use super::record_helpers::GroupDraft;
use crate::group::classic::ClassicState;
use crate::group::modern::{
    HeartbeatError, HeartbeatSender, JOIN_EPOCH, LEAVE_EPOCH, MemberState, STATIC_LEAVE_EPOCH, hash_topics,
};
use crate::group::{Caller, GroupRecord, GroupResponse, Groups, Timer};

/// The heartbeat interval of a member that waits for partitions. It grows with the group, so that a group in which all
/// members wait sends at most 2,000 heartbeats a second more.
const WAITING_INTERVAL_MIN: Duration = Duration::from_millis(100);
const WAITING_INTERVAL_PER_MEMBER: Duration = Duration::from_micros(500);

impl<T> Groups<T> {
    pub fn consumer_heartbeat(
        &mut self,
        caller: &Caller,
        mut request: ConsumerGroupHeartbeatRequest,
        handle: T,
        now: Now,
        step: &mut Step<Self>,
    ) {
        let checked = check(&request, caller.version, &self.config.consumer.assignors);
        if request.member_id.is_empty() {
            request.member_id = random_member_id(&*self.rng);
        }
        let answer = checked.and_then(|()| match request.member_epoch {
            LEAVE_EPOCH | STATIC_LEAVE_EPOCH => self.leave_consumer_group(&request, now, step),
            _ => self.handle_consumer_heartbeat(caller, &request, now, step),
        });
        if let Err(HeartbeatError::FencedEpoch { .. }) = answer {
            self.note_fenced(&request.group_id, &request.member_id, (&caller.client_id, &caller.host));
        }
        let answer = answer.unwrap_or_else(|error| refused(error, &request, self));
        step.respond(handle, GroupResponse::ConsumerGroupHeartbeat(answer));
    }

    fn handle_consumer_heartbeat(
        &mut self,
        caller: &Caller,
        request: &ConsumerGroupHeartbeatRequest,
        now: Now,
        step: &mut Step<Self>,
    ) -> Result<ConsumerGroupHeartbeatResponse, HeartbeatError> {
        let (group_id, member_id) = (request.group_id.as_str(), request.member_id.as_str());
        let config = self.config.of_consumer_group(&self.image, group_id);
        let group = self.consumers.get(group_id);
        let is_of_another_type = self.shares.contains(group_id) || self.streams.contains(group_id);
        if group.is_none() && request.member_epoch != JOIN_EPOCH && !is_of_another_type && self.may_have_moved_here() {
            return Err(HeartbeatError::UnknownMember);
        }
        if group.is_none() && (request.member_epoch != JOIN_EPOCH || is_of_another_type) {
            return Err(HeartbeatError::GroupNotFound);
        }
        let (owned, mut draft) = (owned(request), GroupDraft::of(group_id, group));
        let classic = self.groups.get_mut(group_id);
        let (was_classic, mut is_new) = (classic.is_some(), group.is_none());
        if let Some(classic) = classic.filter(|classic| classic.state != ClassicState::Empty) {
            draft.upgrade(classic, &config, &self.image, step)?;
            is_new = false;
        }
        let upgraded = was_classic && !is_new;
        let sender = draft.sender(request, owned.as_ref(), config.members_max)?;
        let metadata = updated(draft.metadata_of(&sender, member_id), caller, request);
        draft.check_pattern(&metadata)?;
        if let HeartbeatSender::Returning(old_id) = &sender {
            draft.replace_static_member(old_id, member_id);
            cancel_timers(&mut self.timers, group_id, old_id);
        }
        let assignor = draft.assignor(config.default_assignor());
        let changed = draft.write_member(member_id, metadata);
        let assignor_changed = draft.assignor(config.default_assignor()) != assignor;
        let epoch = draft.epoch;
        draft.renew_epoch(changed.group || assignor_changed, is_new || self.stale.contains(group_id), &self.image);
        if is_new && draft.epoch == epoch {
            draft.write_group(epoch, draft.metadata_hash);
        }
        draft.renew_target(&config, &self.image, now);
        let before = group.and_then(|group| group.members.get(member_id)).map(|member| &member.current.assigned);
        let assigned_before = before.cloned().unwrap_or_default();
        let moved = draft.reconcile(member_id, owned.as_ref(), changed.member, &self.image);

        let member = &draft.members[member_id];
        let (group_id, member_id): (Arc<str>, Arc<str>) = (group_id.into(), member_id.into());
        if upgraded {
            for (id, member) in draft.members.iter() {
                let session_timeout = member.session_timeout(config.session_timeout);
                self.timers.set(Timer::ConsumerSession(group_id.clone(), id.clone()), now.at + session_timeout);
            }
        }
        self.timers.set(Timer::ConsumerSession(group_id.clone(), member_id.clone()), now.at + config.session_timeout);
        // The member may have used the classic protocol until now.
        self.timers.cancel(&Timer::ConsumerJoin(group_id.clone(), member_id.clone()));
        self.timers.cancel(&Timer::ConsumerSync(group_id.clone(), member_id.clone()));
        let revocation = Timer::ConsumerRevocation(group_id.clone(), member_id.clone());
        if member.current.state != MemberState::Unrevoked {
            self.timers.cancel(&revocation);
        } else if moved {
            self.timers.set(revocation, now.at + member.rebalance_timeout());
        }
        let tells =
            request.member_epoch == JOIN_EPOCH || is_full(request) || member.current.assigned != assigned_before;
        planted!(EmptyAssignmentUnsaid if member.current.assigned.is_empty() => let tells = false);
        let answer = ConsumerGroupHeartbeatResponse {
            member_id: Some(member_id.to_string()),
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: draft.heartbeat_interval(&member.current, &config).as_millis() as i32,
            assignment: tells.then(|| assignment(&member.current.assigned)),
            ..Default::default()
        };
        let is_unresolved = member.pattern().is_some_and(|pattern| !draft.patterns.contains_key(pattern));
        let has_matched = !draft.patterns.is_empty();
        if was_classic {
            step.record(GroupRecord::GroupMetadata { group_id: group_id.to_string(), value: None });
        }
        draft.commit(step);
        self.stale.remove(&group_id);
        self.maybe_resolve_patterns(&group_id, is_unresolved, has_matched, &caller.visible_topics, now);
        Ok(answer)
    }
}

/// What a change of a member's metadata affects.
pub(super) struct MemberChanges {
    /// Whether the group needs a new target assignment.
    pub group: bool,
    /// Whether the subscription changed, so that partitions may be revoked. An unresolved regex matches no topic.
    pub member: bool,
}

impl GroupDraft<'_> {
    /// Transfers a static member that left temporarily, with its assignment, to its new member id.
    pub(super) fn replace_static_member(&mut self, old_id: &str, new_id: &str) {
        let (member, target) = (self.members[old_id].clone(), self.target(old_id));
        self.remove_member(old_id);
        let value = Some(member.metadata.clone());
        self.write(ConsumerChange::Member { member_id: new_id.to_owned(), value });
        self.write_target(new_id, &target);
        self.write_current_assignment(
            new_id,
            &CurrentAssignment { epoch: JOIN_EPOCH, previous_epoch: 0, ..member.current.clone() },
        );
    }

    /// The stored metadata of the member that sent the heartbeat.
    fn metadata_of(&self, sender: &HeartbeatSender, member_id: &str) -> Option<&ConsumerGroupMemberMetadataValue> {
        let id = if let HeartbeatSender::Returning(old_id) = sender { &**old_id } else { member_id };
        self.members.get(id).map(|member| &member.metadata)
    }

    /// Validates a subscription regex, unless another member uses it already.
    fn check_pattern(&self, metadata: &ConsumerGroupMemberMetadataValue) -> Result<(), HeartbeatError> {
        let pattern = pattern_of(metadata).filter(|pattern| self.counts.patterns.of(*pattern) == 0);
        let invalid = pattern.filter(|pattern| !metadata::is_pattern(pattern));
        invalid.map_or(Ok(()), |pattern| Err(HeartbeatError::InvalidPattern(pattern.to_owned())))
    }

    pub(super) fn write_member(
        &mut self,
        member_id: &str,
        metadata: ConsumerGroupMemberMetadataValue,
    ) -> MemberChanges {
        let before = self.members.get(member_id).cloned();
        if before.as_ref().is_some_and(|member| member.metadata == metadata) {
            return MemberChanges { group: false, member: false };
        }
        let before = before.unwrap_or_default();
        let names_changed = before.metadata.subscribed_topic_names != metadata.subscribed_topic_names;
        let pattern = pattern_of(&metadata);
        let pattern_changed = before.pattern() != pattern;
        let is_settled = pattern.is_none_or(|pattern| self.patterns.contains_key(pattern));
        self.write(ConsumerChange::Member { member_id: member_id.to_owned(), value: Some(metadata) });
        self.remove_unused_patterns();
        MemberChanges {
            group: names_changed || pattern_changed && is_settled,
            member: names_changed || pattern_changed,
        }
    }

    /// Bumps the group epoch if the subscriptions or the subscribed topics have changed. `is_stale` means that topic
    /// metadata may have changed since the hash was computed.
    pub(super) fn renew_epoch(&mut self, has_changed: bool, is_stale: bool, image: &metadata::Image) {
        let hash =
            if has_changed || is_stale { hash_topics(self.subscribed_topics(), image) } else { self.metadata_hash };
        if has_changed || hash != self.metadata_hash {
            self.write_group(self.epoch + 1, hash);
        }
    }

    /// Moves the member's current assignment as far towards its target as is possible now. Returns whether it changed.
    pub(super) fn reconcile(
        &mut self,
        member_id: &str,
        owned: Option<&Partitions>,
        subscription_changed: bool,
        image: &metadata::Image,
    ) -> bool {
        let member = self.members[member_id].clone();
        let is_settled = member.current.state == MemberState::Stable && member.current.epoch == self.assignment_epoch;
        if is_settled && !subscription_changed {
            return false;
        }
        let topics = self.existing_topics_of(&member, image);
        let subscribed: BTreeSet<Uuid> = topics.iter().map(|topic| Uuid(topic.id.0)).collect_set();
        let mut wanted = Arc::unwrap_or_clone(self.target(member_id));
        wanted.retain(|(topic_id, _)| subscribed.contains(topic_id));
        let next = self.next_assignment(member_id, &wanted, &subscribed, owned, subscription_changed);
        next.inspect(|next| self.write_current_assignment(member_id, next)).is_some()
    }
}

impl ConsumerGroup {
    /// When a member is to send its next heartbeat. Nobody reads the partitions that a member waits for until it asks
    /// again, so it asks sooner than Kafka would have it.
    fn heartbeat_interval(&self, current: &CurrentAssignment, config: &ConsumerGroupConfig) -> Duration {
        let awaits_target = self.assignment_epoch < self.epoch && current.assigned.is_empty();
        if current.state != MemberState::Unreleased && !awaits_target {
            return config.heartbeat_interval;
        }
        let members = u32::try_from(self.members.len()).unwrap_or(u32::MAX);
        (WAITING_INTERVAL_PER_MEMBER * members).max(WAITING_INTERVAL_MIN).min(config.heartbeat_interval)
    }

    fn sender(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
        owned: Option<&Partitions>,
        members_max: usize,
    ) -> Result<HeartbeatSender, HeartbeatError> {
        let (member_id, instance_id) = (request.member_id.as_str(), request.instance_id.as_deref());
        let joins = request.member_epoch == JOIN_EPOCH;
        if self.members.len() >= members_max && self.members.is_new_member(member_id, instance_id) {
            return Err(HeartbeatError::GroupFull { members_max });
        }
        let sender = self.members.sender(member_id, instance_id, joins)?;
        let member = self.members.get(member_id).filter(|_| sender == HeartbeatSender::Member && !joins);
        match member.map(|member| &member.current) {
            Some(current) if !current.accepts(request.member_epoch, owned) => {
                Err(HeartbeatError::FencedEpoch { current: current.epoch, previous: current.previous_epoch })
            }
            _ => Ok(sender),
        }
    }
}

impl CurrentAssignment {
    /// Whether a heartbeat with this member epoch is valid. The response that bumped the epoch may have been lost, so
    /// the previous epoch is accepted if the member owns only partitions that are assigned to it.
    fn accepts(&self, epoch: i32, owned: Option<&Partitions>) -> bool {
        let owns_too_much = |owned: &Partitions| owned.iter().any(|partition| !self.assigned.contains_key(partition));
        planted!(OldEpochUnproved if self.state != MemberState::Unknown && epoch == self.previous_epoch => return true);
        match self.state {
            MemberState::Unknown => owned.is_some_and(Partitions::is_empty),
            _ if epoch == self.epoch => true,
            _ => epoch == self.previous_epoch && epoch < self.epoch && owned.is_some_and(|owned| !owns_too_much(owned)),
        }
    }
}

/// The metadata of a new member. The schema's defaults are empty strings, but only the regex should not be null.
pub(super) fn default_metadata() -> ConsumerGroupMemberMetadataValue {
    ConsumerGroupMemberMetadataValue {
        instance_id: None,
        rack_id: None,
        subscribed_topic_regex: Some(String::new()),
        server_assignor: None,
        classic_member_metadata: None,
        ..Default::default()
    }
}

/// Merges a heartbeat into the member's metadata. Null fields leave the old values unchanged.
fn updated(
    before: Option<&ConsumerGroupMemberMetadataValue>,
    caller: &Caller,
    request: &ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupMemberMetadataValue {
    let mut metadata = before.cloned().unwrap_or_else(default_metadata);
    metadata.classic_member_metadata = None;
    (metadata.client_id, metadata.client_host) = (caller.client_id.clone(), caller.host.clone());
    let take = |field: &mut Option<String>, news: &Option<String>| {
        if news.is_some() {
            field.clone_from(news);
        }
    };
    take(&mut metadata.instance_id, &request.instance_id);
    take(&mut metadata.rack_id, &request.rack_id);
    take(&mut metadata.server_assignor, &request.server_assignor);
    take(&mut metadata.subscribed_topic_regex, &request.subscribed_topic_regex);
    if request.rebalance_timeout_ms != -1 {
        metadata.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(names) = &request.subscribed_topic_names {
        metadata.subscribed_topic_names.clone_from(names);
        metadata.subscribed_topic_names.cold_sort();
        metadata.subscribed_topic_names.dedup();
    }
    metadata
}

fn assignment(assigned: &AssignedPartitions) -> Assignment {
    let topics = by_topic(assigned.keys()).into_iter();
    let topics = topics.map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions, ..Default::default() });
    Assignment { topic_partitions: topics.collect(), ..Default::default() }
}
