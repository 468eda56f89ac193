//! Handles ShareGroupHeartbeat. Since partitions are shared, nothing has to be revoked first: a member reaches its
//! target assignment with its next heartbeat.

use std::collections::BTreeSet;

use crate::runtime::{Now, Step};
use env::collections::{ColdSort, Collect};
use metadata::Image;
use protocol::Uuid;
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::share_group_heartbeat_response::{Assignment, ShareGroupHeartbeatResponse, TopicPartitions};
use protocol::share_group_member_metadata_value::ShareGroupMemberMetadataValue;

use super::ShareGroup;
use super::assignor::{Subscriber, assign};
use super::group::{Member, Partitions};
use super::heartbeat_validation::{check, refused};
use super::record::ShareChange;
use super::record_helpers::GroupDraft;
use crate::group::consumer::by_topic;
use crate::group::modern::{HeartbeatError, JOIN_EPOCH, LEAVE_EPOCH, hash_topics, is_time_for_target};
use crate::group::{Caller, GroupResponse, Groups, Timer};

impl<T> Groups<T> {
    pub fn share_heartbeat(
        &mut self,
        caller: &Caller,
        request: &ShareGroupHeartbeatRequest,
        handle: T,
        now: Now,
        step: &mut Step<Self>,
    ) {
        let answer = check(request).and_then(|()| match request.member_epoch {
            LEAVE_EPOCH => self.leave_share_group(request, step),
            _ => self.handle_share_heartbeat(caller, request, now, step),
        });
        if let Err(HeartbeatError::FencedEpoch { .. }) = answer {
            self.note_fenced(&request.group_id, &request.member_id, (&caller.client_id, &caller.host));
        }
        let answer = answer.unwrap_or_else(|error| refused(error, request, self));
        step.respond(handle, GroupResponse::ShareGroupHeartbeat(answer));
    }

    fn handle_share_heartbeat(
        &mut self,
        caller: &Caller,
        request: &ShareGroupHeartbeatRequest,
        now: Now,
        step: &mut Step<Self>,
    ) -> Result<ShareGroupHeartbeatResponse, HeartbeatError> {
        let (group_id, member_id) = (request.group_id.as_str(), request.member_id.as_str());
        let config = self.config.of_share_group(&self.image, group_id);
        let group = self.shares.get(group_id);
        // Groups of other types are never converted to share groups, not even when empty.
        if group.is_none() && self.is_of_another_type(group_id) {
            return Err(HeartbeatError::GroupNotFound);
        }
        if group.is_none() && request.member_epoch != JOIN_EPOCH {
            return Err(if self.may_have_moved_here() {
                HeartbeatError::UnknownMember
            } else {
                HeartbeatError::GroupNotFound
            });
        }
        let mut draft = GroupDraft::of(group_id, group);
        draft.check_member(request, config.members_max)?;
        let assigned_before = draft.members.get(member_id).map(|member| member.assigned.clone()).unwrap_or_default();
        let mut has_changed = draft.update_member(caller, request);
        has_changed |= draft.assignment_epoch >= draft.epoch && draft.has_unassigned();
        if has_changed || self.shares.is_stale(group_id) {
            let hash = hash_topics(draft.subscribed_topics(), &self.image);
            has_changed |= hash != draft.metadata_hash;
            if has_changed {
                draft.write_group(draft.epoch + 1, hash);
            }
        }
        let interval_ms = config.assignment_interval.as_millis() as i64;
        if draft.assignment_epoch < draft.epoch && is_time_for_target(draft.assignment_ms, interval_ms, now.wall_ms) {
            draft.compute_target(&self.image, now.wall_ms);
        }
        draft.reconcile(member_id, has_changed, &self.image);

        let member = draft.members[member_id].clone();
        let timer = Timer::ShareSession(group_id.into(), member_id.into());
        self.timers.set(timer, now.at + config.session_timeout);
        let is_full = request.subscribed_topic_names.is_some();
        let tells = request.member_epoch == JOIN_EPOCH || is_full || member.assigned != assigned_before;
        let is_under_way = self.shares.initializes(group_id, config.initialize_retry_interval, now.at);
        let initialization = draft.initialize_topics(group_id, is_under_way, &self.image);
        draft.commit(step);
        self.shares.mark_refreshed(group_id);
        if let Some(initialization) = initialization {
            self.shares.initialize(initialization, now.at);
        }
        Ok(ShareGroupHeartbeatResponse {
            member_id: Some(member_id.to_owned()),
            member_epoch: member.epoch,
            heartbeat_interval_ms: config.heartbeat_interval.as_millis() as i32,
            assignment: tells.then(|| assignment(&member.assigned)),
            ..Default::default()
        })
    }
}

impl GroupDraft<'_> {
    /// Updates a member's metadata. Returns whether its subscription has changed.
    fn update_member(&mut self, caller: &Caller, request: &ShareGroupHeartbeatRequest) -> bool {
        let member_id = request.member_id.as_str();
        let before = self.members.get(member_id).map(|member| member.metadata.clone());
        let mut metadata = before.clone().unwrap_or_else(default_metadata);
        (metadata.client_id, metadata.client_host) = (caller.client_id.clone(), caller.host.clone());
        if request.rack_id.is_some() {
            metadata.rack_id.clone_from(&request.rack_id);
        }
        if let Some(names) = &request.subscribed_topic_names {
            metadata.subscribed_topic_names.clone_from(names);
            metadata.subscribed_topic_names.cold_sort();
            metadata.subscribed_topic_names.dedup();
        }
        if before.as_ref() == Some(&metadata) {
            return false;
        }
        let before = before.unwrap_or_else(default_metadata);
        let topics_changed = before.subscribed_topic_names != metadata.subscribed_topic_names;
        self.write(ShareChange::Member { member_id: member_id.to_owned(), value: Some(metadata) });
        topics_changed
    }

    /// Runs the assignor, and writes the changed target assignments and the assignment epoch.
    fn compute_target(&mut self, image: &Image, now_ms: i64) {
        let members = self.members.iter().map(|(member_id, member)| {
            let target = self.targets.get(member_id).cloned().unwrap_or_default();
            (member_id.clone(), Subscriber { topics: existing_topics_of(member, image), target })
        });
        let targets = assign(&members.collect_map(), &self.assignable(image));
        for (member_id, target) in targets {
            // A new member's target assignment is written even if it is empty.
            if self.targets.get(&member_id).is_none_or(|before| **before != target) {
                self.write_target(&member_id, &target);
            }
        }
        self.write_target_epoch(now_ms);
    }

    fn reconcile(&mut self, member_id: &str, has_changed: bool, image: &Image) {
        let member = &self.members[member_id];
        let moves = member.epoch != self.assignment_epoch;
        if !moves && !has_changed {
            return;
        }
        let topics = existing_topics_of(member, image);
        let mut assigned = self.targets.get(member_id).map(|target| Partitions::clone(target)).unwrap_or_default();
        assigned.retain(|(topic_id, _)| topics.contains(topic_id)); // The target may predate the subscription.
        let mut next = Member { assigned, ..Member::clone(member) };
        if moves {
            (next.epoch, next.previous_epoch) = (self.assignment_epoch, member.epoch);
        }
        if next != **member {
            self.write_current_assignment(member_id, &next);
        }
    }
}

impl ShareGroup {
    fn check_member(&self, request: &ShareGroupHeartbeatRequest, members_max: usize) -> Result<(), HeartbeatError> {
        let member = self.members.get(request.member_id.as_str());
        if self.members.len() >= members_max && member.is_none() {
            return Err(HeartbeatError::GroupFull { members_max });
        }
        match (member, request.member_epoch) {
            (_, JOIN_EPOCH) => Ok(()),
            (None, _) => Err(HeartbeatError::UnknownMember),
            // The response that bumped the epoch may have been lost, so the previous epoch is accepted too.
            (Some(member), epoch) if epoch == member.epoch => Ok(()),
            (Some(member), epoch) if epoch < member.epoch && epoch == member.previous_epoch => Ok(()),
            (Some(member), _) => {
                Err(HeartbeatError::FencedEpoch { current: member.epoch, previous: member.previous_epoch })
            }
        }
    }
}

/// The metadata of a new member. The schema's default for the rack is an empty string instead of null.
fn default_metadata() -> ShareGroupMemberMetadataValue {
    ShareGroupMemberMetadataValue { rack_id: None, ..Default::default() }
}

fn existing_topics_of(member: &Member, image: &Image) -> BTreeSet<Uuid> {
    let names = member.metadata.subscribed_topic_names.iter();
    names.filter_map(|name| Some(Uuid(image.topics.by_name(name)?.id.0))).collect_set()
}

fn assignment(assigned: &Partitions) -> Assignment {
    let topics = by_topic(assigned).into_iter();
    let topics = topics.map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions, ..Default::default() });
    Assignment { topic_partitions: topics.collect(), ..Default::default() }
}
