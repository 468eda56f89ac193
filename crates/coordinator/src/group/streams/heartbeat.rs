//! Handles StreamsGroupHeartbeat. The steps follow Kafka's `streamsGroupHeartbeat`: find the member, validate the
//! topology, compute a new target assignment if needed, and reconcile the member with its target.

use std::sync::Arc;
use std::time::Duration;

use crate::runtime::{Now, Step, Timers};
use env::collections::ColdSort;
use metadata::Image;
use protocol::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use protocol::streams_group_member_metadata_value::{Endpoint, KeyValue, StreamsGroupMemberMetadataValue};

use super::configured_topology::ConfiguredTopology;
use super::group::NONE;
use super::groups::StreamsSoftState;
use super::heartbeat_response::ResponseBuilder;
use super::heartbeat_status::Status;
use super::heartbeat_validation::{check, check_owned, owned, refused};
use super::member::{CurrentAssignment, Member};
use super::record::StreamsChange;
use super::record_helpers::GroupDraft;
use super::tasks::TaskSet;
use super::topology::{Topology, to_record};
use super::{StreamsGroup, StreamsHeartbeat};
use crate::group::classic::ClassicState;
use crate::group::modern::{
    HeartbeatError, HeartbeatSender, JOIN_EPOCH, LEAVE_EPOCH, MemberState, STATIC_LEAVE_EPOCH, hash_topics,
    is_time_for_target,
};
use crate::group::{Caller, GroupRecord, GroupResponse, Groups, Timer};

impl<T> Groups<T> {
    pub fn streams_heartbeat(
        &mut self,
        caller: &Caller,
        request: &StreamsGroupHeartbeatRequest,
        handle: T,
        now: Now,
        step: &mut Step<Self>,
    ) {
        let answer = check(request).and_then(|()| match request.member_epoch {
            LEAVE_EPOCH | STATIC_LEAVE_EPOCH => self.leave_streams_group(request, step),
            _ => self.handle_streams_heartbeat(caller, request, now, step),
        });
        if let Err(HeartbeatError::FencedEpoch { .. }) = answer {
            self.note_fenced(&request.group_id, &request.member_id, (&caller.client_id, &caller.host));
        }
        let answer = answer.unwrap_or_else(|error| refused(error, request, self));
        step.respond(handle, GroupResponse::StreamsGroupHeartbeat(Box::new(answer)));
    }

    fn handle_streams_heartbeat(
        &mut self,
        caller: &Caller,
        request: &StreamsGroupHeartbeatRequest,
        now: Now,
        step: &mut Step<Self>,
    ) -> Result<StreamsHeartbeat, HeartbeatError> {
        let (group_id, member_id) = (request.group_id.as_str(), request.member_id.as_str());
        let joins = request.member_epoch == JOIN_EPOCH;
        let config = self.config.of_streams_group(&self.image, group_id);
        let classic = self.groups.get(group_id);
        let can_join = joins
            && !self.consumers.contains_key(group_id)
            && !self.shares.contains(group_id)
            && classic.is_none_or(|classic| classic.state == ClassicState::Empty);
        let has_moved_here = request.member_epoch != JOIN_EPOCH && self.may_have_moved_here();
        // A new group's first heartbeat uses temporary in-memory state; only its records are kept.
        let mut unlasting = StreamsSoftState::default();
        let (group, soft) = match self.streams.group_and_soft_state(group_id) {
            Some((group, soft)) => (Some(group), soft),
            None if can_join => (None, &mut unlasting),
            None if has_moved_here => return Err(HeartbeatError::UnknownMember),
            None => return Err(HeartbeatError::GroupNotFound),
        };
        let owned = owned(request);
        let mut draft = GroupDraft::of(group_id, group);
        let was_empty = draft.members.is_empty();
        let sender = draft.sender(request, owned.as_ref(), config.members_max)?;
        if let HeartbeatSender::Returning(old_id) = &sender {
            draft.replace_static_member(old_id, member_id);
            self.timers.cancel(&Timer::StreamsSession(group_id.into(), old_id.clone()));
        }
        let before = draft.members.get(member_id).cloned().unwrap_or_default();
        let is_new = draft.update_member(&before, caller, request);
        let mut statuses = Vec::new();
        let had_topology = draft.topology.is_some();
        let topology = draft.update_topology(request)?;
        let member_topology = draft.members[member_id].metadata.topology_epoch;
        if member_topology < topology.epoch {
            statuses.push(Status::StaleTopology { member: member_topology, group: topology.epoch });
        }

        let hash =
            draft.configure_topology(&topology, had_topology, self.stale.contains(group_id), soft, &self.image)?;
        let configured = soft.configured.clone().unwrap_or_default();
        let validated = if configured.is_ready() { topology.epoch } else { NONE };
        if let Some(owned) = owned.as_ref().filter(|_| configured.is_ready()) {
            check_owned(owned, &configured)?;
        }
        if request.task_offsets.is_some() || request.task_end_offsets.is_some() {
            let offsets = soft.offsets.entry(draft.members.id_of(member_id)).or_default();
            offsets.update(request.task_offsets.as_deref(), request.task_end_offsets.as_deref())?;
        }
        let configs = config.of_assignment();
        let has_topic_news = hash != draft.metadata_hash || validated != draft.validated_topology_epoch;
        if is_new || has_topic_news || configs != draft.configs {
            draft.write_next_epoch(hash, validated, &configs);
        }

        let delay = Timer::StreamsDelay(group_id.into());
        if was_empty && !config.initial_rebalance_delay.is_zero() && !self.timers.is_set(&delay) {
            self.timers.set(delay.clone(), now.at + config.initial_rebalance_delay);
        }
        let interval_ms = config.assignment_interval.as_millis() as i64;
        let is_delayed = self.timers.is_set(&delay);
        if is_delayed {
            statuses.push(Status::AssignmentDelayed("initial rebalance delay"));
        } else if draft.assignment_epoch < draft.epoch {
            match is_time_for_target(draft.assignment_ms, interval_ms, now.wall_ms) {
                true => draft.compute_target(&configured, soft, now.wall_ms),
                false => statuses.push(Status::AssignmentDelayed("assignment interval")),
            }
        }
        let target = draft.target(member_id).filter(|_| !is_delayed).cloned().unwrap_or_default();
        let has_moved = draft.reconcile(member_id, &target, owned.as_ref())?;

        let member = draft.members[member_id].clone();
        let member_key = draft.members.id_of(member_id);
        set_timers(&mut self.timers, group_id, &member_key, &member, has_moved, config.session_timeout, now);
        if request.shutdown_application {
            soft.shutdown_requester.get_or_insert(member_key);
        }
        statuses.extend(configured.problem.clone());
        let (version, owned, group_is_known) = (caller.version, owned.as_ref(), group.is_some());
        let builder = ResponseBuilder {
            request,
            version,
            owned,
            config: &config,
            before: &before,
            member: &member,
            group_is_known,
        };
        let response = builder.build(soft, statuses, || draft.endpoints(member_id, &topology, &self.image));
        if group.is_none() && classic.is_some() {
            step.record(GroupRecord::GroupMetadata { group_id: group_id.to_owned(), value: None });
        }
        draft.commit(step);
        self.stale.remove(group_id);
        Ok(StreamsHeartbeat { response, missing_topics: configured.missing.clone() })
    }
}

impl GroupDraft<'_> {
    /// Transfers a static member that left temporarily, with its tasks, to its new member id.
    fn replace_static_member(&mut self, old_id: &str, new_id: &str) {
        let (member, target) = (self.members[old_id].clone(), self.target(old_id).cloned().unwrap_or_default());
        self.remove_member(old_id);
        let value = Some(member.metadata.clone());
        self.write(StreamsChange::Member { member_id: new_id.to_owned(), value });
        self.write_target(new_id, &target);
        self.write_current_assignment(
            new_id,
            &CurrentAssignment { epoch: JOIN_EPOCH, previous_epoch: JOIN_EPOCH, ..member.current.clone() },
        );
    }

    /// Updates a member's metadata. Returns whether the change may affect the target assignment.
    fn update_member(&mut self, before: &Member, caller: &Caller, request: &StreamsGroupHeartbeatRequest) -> bool {
        let member_id = request.member_id.as_str();
        let metadata = updated(&before.metadata, caller, request);
        if self.members.contains_key(member_id) && before.metadata == metadata {
            return false;
        }
        let old = &before.metadata;
        let concerns_target = old.topology_epoch != metadata.topology_epoch
            || old.rack_id != metadata.rack_id
            || old.client_tags != metadata.client_tags
            || old.process_id != metadata.process_id;
        self.write(StreamsChange::Member { member_id: member_id.to_owned(), value: Some(metadata) });
        request.instance_id.is_none() || concerns_target
    }

    /// Returns the group's topology, which the first member sets. A different topology needs a new group.
    fn update_topology(&mut self, request: &StreamsGroupHeartbeatRequest) -> Result<Arc<Topology>, HeartbeatError> {
        let Some(topology) = &request.topology else {
            let missing = HeartbeatError::Unexpected("The group has no topology.");
            return self.topology.clone().ok_or(missing);
        };
        let value = to_record(topology);
        let said = Topology::from_record(&value);
        if said.epoch < 0 || said.subtopologies.len() != value.subtopologies.len() {
            return Err(HeartbeatError::Unexpected("The topology has a negative epoch, or a subtopology twice."));
        }
        match &self.topology {
            Some(known) if known.epoch > said.epoch || **known == said => Ok(known.clone()),
            Some(_) => Err(HeartbeatError::Invalid("Topology updates are not supported yet.".to_owned())),
            None => {
                self.write(StreamsChange::Topology(Some(value)));
                Ok(Arc::new(said))
            }
        }
    }

    /// Configures the topology against the current topics, unless that is cached. Returns the metadata hash.
    fn configure_topology(
        &self,
        topology: &Topology,
        had_topology: bool,
        may_have_changed: bool,
        soft: &mut StreamsSoftState,
        image: &Image,
    ) -> Result<u64, HeartbeatError> {
        if had_topology && !may_have_changed && soft.configured.is_some() {
            return Ok(self.metadata_hash);
        }
        let hash = hash_topics(topology.topics(), image);
        if !had_topology || hash != self.metadata_hash || soft.configured.is_none() {
            soft.configured = Some(Arc::new(ConfiguredTopology::of(topology, image)?));
        }
        Ok(hash)
    }

    /// Moves the member's current assignment as far towards its target as is possible now. Returns whether it changed.
    fn reconcile(
        &mut self,
        member_id: &str,
        target: &TaskSet,
        owned: Option<&TaskSet>,
    ) -> Result<bool, HeartbeatError> {
        let member = &self.members[member_id];
        let next = self.next_assignment(member, target, self.assignment_epoch, owned)?;
        let has_moved = next != member.current;
        if has_moved {
            self.write_current_assignment(member_id, &next);
        }
        Ok(has_moved)
    }
}

impl StreamsGroup {
    fn sender(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        owned: Option<&TaskSet>,
        members_max: usize,
    ) -> Result<HeartbeatSender, HeartbeatError> {
        let (member_id, instance_id) = (request.member_id.as_str(), request.instance_id.as_deref());
        let joins = request.member_epoch == JOIN_EPOCH;
        if joins && self.members.len() >= members_max && self.members.is_new_member(member_id, instance_id) {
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
    /// the previous epoch is accepted if the member owns only tasks that are assigned to it.
    fn accepts(&self, epoch: i32, owned: Option<&TaskSet>) -> bool {
        epoch == self.epoch
            || epoch == self.previous_epoch
                && epoch < self.epoch
                && owned.is_some_and(|owned| self.assigned.has_all(owned))
    }
}

/// Restarts the member's session timer, and sets or cancels its revocation timer.
fn set_timers(
    timers: &mut Timers<Timer>,
    group_id: &str,
    member_id: &Arc<str>,
    member: &Member,
    has_moved: bool,
    session_timeout: Duration,
    now: Now,
) {
    let group_id: Arc<str> = group_id.into();
    timers.set(Timer::StreamsSession(group_id.clone(), member_id.clone()), now.at + session_timeout);
    let revocation = Timer::StreamsRevocation(group_id, member_id.clone());
    match member.current.state {
        _ if !has_moved => {}
        MemberState::Unrevoked => timers.set(revocation, now.at + member.rebalance_timeout()),
        _ => timers.cancel(&revocation),
    }
}

/// Merges a heartbeat into the member's metadata. Null fields change nothing, except a joining member's endpoint.
fn updated(
    before: &StreamsGroupMemberMetadataValue,
    caller: &Caller,
    request: &StreamsGroupHeartbeatRequest,
) -> StreamsGroupMemberMetadataValue {
    let mut metadata = before.clone();
    (metadata.client_id, metadata.client_host) = (caller.client_id.clone(), caller.host.clone());
    if request.instance_id.is_some() {
        metadata.instance_id.clone_from(&request.instance_id);
    }
    if request.rack_id.is_some() {
        metadata.rack_id.clone_from(&request.rack_id);
    }
    if request.rebalance_timeout_ms != -1 {
        metadata.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topology) = &request.topology {
        metadata.topology_epoch = topology.epoch;
    }
    if let Some(process_id) = &request.process_id {
        metadata.process_id.clone_from(process_id);
    }
    let endpoint = request.user_endpoint.as_ref();
    let endpoint = endpoint.map(|one| Endpoint { host: one.host.clone(), port: one.port, ..Default::default() });
    if endpoint.is_some() || request.member_epoch == JOIN_EPOCH {
        metadata.user_endpoint = endpoint;
    }
    if let Some(tags) = &request.client_tags {
        let tags =
            tags.iter().map(|tag| KeyValue { key: tag.key.clone(), value: tag.value.clone(), ..Default::default() });
        metadata.client_tags = tags.collect();
        metadata.client_tags.cold_sort_by(|left, right| left.key.cmp(&right.key));
    }
    metadata
}
