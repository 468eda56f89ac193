//! Handles a classic JoinGroup to a consumer group. The response is immediate: it has the member epoch as its
//! generation, no leader and no member list. The member gets its partitions through SyncGroup.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::runtime::{Now, Step};
use protocol::ErrorCode;
use protocol::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupMemberMetadataValue,
};
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::join_group_response::JoinGroupResponse;

use super::MigrationPolicy;
use super::consumer_protocol::Subscription;
use super::upgrade::sorted;
use crate::group::classic::{CONSUMER, MEMBER_ID_REQUIRED_VERSION, MemberError, millis};
use crate::group::consumer::ConsumerGroup;
use crate::group::consumer::heartbeat::default_metadata;
use crate::group::consumer::heartbeat_validation::random_member_id;
use crate::group::consumer::member_removal::cancel_timers;
use crate::group::consumer::record_helpers::GroupDraft;
use crate::group::modern::MemberState;
use crate::group::{Caller, GroupResponse, Groups, Timer};

const STALE_ASSIGNMENT: &str = "the group was downgraded while its target assignment was outdated";

#[derive(Clone, Debug, Eq, PartialEq)]
enum JoinError {
    GroupFull,
    /// The protocols do not match, or the migration policy forbids classic members.
    InconsistentProtocol,
    Member(MemberError),
    /// The client must rejoin with this member id (KIP-394).
    MemberIdRequired(Arc<str>),
}

impl JoinError {
    fn response(&self) -> JoinGroupResponse {
        let (error, member_id) = match self {
            JoinError::GroupFull => (ErrorCode::GroupMaxSizeReached, ""),
            JoinError::InconsistentProtocol => (ErrorCode::InconsistentGroupProtocol, ""),
            JoinError::Member(error) => (error.error_code(), ""),
            JoinError::MemberIdRequired(member_id) => (ErrorCode::MemberIdRequired, &**member_id),
        };
        JoinGroupResponse { error_code: error.code(), member_id: member_id.to_owned(), ..Default::default() }
    }
}

struct JoiningMember {
    member_id: Arc<str>,
    /// The id of the existing member with the same instance id.
    known: Option<Arc<str>>,
    /// Whether the request has no member id, so that `known`, if set, belongs to the member's previous process.
    is_restarted: bool,
}

impl<T> Groups<T> {
    /// Handles a JoinGroup to a consumer group that has members.
    pub fn join_consumer_group(
        &mut self,
        caller: &Caller,
        request: &JoinGroupRequest,
        handle: T,
        now: Now,
        step: &mut Step<Self>,
    ) {
        self.operation.reason.clone_from(&request.reason);
        let answer = self.join_as_classic(caller, request, now, step).unwrap_or_else(|error| error.response());
        step.respond(handle, GroupResponse::JoinGroup(answer));
    }

    fn join_as_classic(
        &mut self,
        caller: &Caller,
        request: &JoinGroupRequest,
        now: Now,
        step: &mut Step<Self>,
    ) -> Result<JoinGroupResponse, JoinError> {
        let group_id: Arc<str> = Arc::from(request.group_id.as_str());
        let config = self.config.of_consumer_group(&self.image, &group_id);
        let group = &self.consumers[&group_id];
        if config.migration == MigrationPolicy::Disabled {
            return Err(JoinError::InconsistentProtocol);
        }
        let new_id = || random_member_id(&*self.rng);
        let JoiningMember { member_id, known, is_restarted } =
            group.joining(request, caller.version, new_id, config.members_max)?;
        let protocol = request.protocols.first().ok_or(JoinError::InconsistentProtocol)?;
        let subscription = Subscription::read(&protocol.metadata, &self.image);
        let subscription = subscription.ok_or(JoinError::InconsistentProtocol)?;

        let is_stale = self.stale.contains(&group_id);
        let ends = known.as_ref().is_some_and(|known| group.downgrades_on_replacing(known, &self.config));
        let replaced = known.filter(|_| is_restarted);
        let mut draft = GroupDraft::of(&group_id, Some(group));
        if let Some(replaced) = &replaced {
            draft.replace_static_member(replaced, &member_id);
        }
        let before = draft.members.get(&member_id).map(|member| &member.metadata);
        let changed = draft.write_member(&member_id, metadata(before, caller, request, &subscription));
        draft.renew_epoch(changed.group, is_stale, &self.image);
        if !ends {
            draft.renew_target(&config, &self.image, now);
        }
        // A group that is downgraded while its target assignment is outdated must rebalance at once.
        let is_behind = ends && draft.assignment_epoch < draft.epoch;
        if !is_behind {
            draft.reconcile(&member_id, Some(&subscription.owned), changed.member, &self.image);
        }
        let (generation_id, state) = (draft.members[&member_id].current.epoch, draft.members[&member_id].current.state);
        let ended = if ends {
            Some(draft.downgrade(&BTreeSet::new(), group.epoch, &self.image, now, step))
        } else {
            draft.commit(step);
            None
        };
        self.stale.remove(&group_id);
        if let Some(replaced) = &replaced {
            cancel_timers(&mut self.timers, &group_id, replaced);
        }
        match ended {
            Some(classic) => self.continue_as_classic(classic, is_behind.then_some(STALE_ASSIGNMENT), now, step),
            None => {
                self.timers.cancel(&Timer::ConsumerJoin(group_id.clone(), member_id.clone()));
                if state != MemberState::Unrevoked {
                    self.timers.cancel(&Timer::ConsumerRevocation(group_id.clone(), member_id.clone()));
                }
                let (session, sync) = (millis(request.session_timeout_ms), millis(request.rebalance_timeout_ms));
                self.timers.set(Timer::ConsumerSession(group_id.clone(), member_id.clone()), now.at + session);
                self.timers.set(Timer::ConsumerSync(group_id, member_id.clone()), now.at + sync);
            }
        }
        Ok(JoinGroupResponse {
            generation_id,
            protocol_type: Some(CONSUMER.to_owned()),
            protocol_name: Some(protocol.name.clone()),
            member_id: member_id.to_string(),
            ..Default::default()
        })
    }
}

impl ConsumerGroup {
    /// Validates a JoinGroup, with the checks in Kafka's order.
    fn joining(
        &self,
        request: &JoinGroupRequest,
        version: i16,
        new_id: impl FnOnce() -> String,
        members_max: usize,
    ) -> Result<JoiningMember, JoinError> {
        let is_nameless = request.member_id.is_empty();
        let member_id: Arc<str> = if is_nameless { new_id().into() } else { request.member_id.as_str().into() };
        let instance_id = request.group_instance_id.as_deref();
        let known = instance_id.and_then(|instance_id| self.members.static_member(instance_id)).cloned();
        if self.members.len() >= members_max && known.is_none() && !self.members.contains_key(&member_id) {
            return Err(JoinError::GroupFull);
        }
        if !self.supports_classic(&request.protocol_type, &request.protocols) {
            return Err(JoinError::InconsistentProtocol);
        }
        match (instance_id, &known) {
            (None, _) if is_nameless && version >= MEMBER_ID_REQUIRED_VERSION => {
                Err(JoinError::MemberIdRequired(member_id))
            }
            (Some(_), None) if !is_nameless => Err(JoinError::Member(MemberError::UnknownMemberId)),
            (_, Some(known)) if !is_nameless && *known != member_id => {
                Err(JoinError::Member(MemberError::FencedInstanceId))
            }
            _ => Ok(JoiningMember { member_id, known, is_restarted: is_nameless }),
        }
    }

    /// Whether all classic members, possibly including the sender, support one of `protocols`.
    fn supports_classic(&self, protocol_type: &str, protocols: &[JoinGroupRequestProtocol]) -> bool {
        let known_to_all = |name: &str| {
            let mut classic = self.members.values().filter_map(|member| member.classic());
            classic.all(|member| member.supported_protocols.iter().any(|protocol| protocol.name == name))
        };
        protocol_type == CONSUMER && protocols.iter().any(|protocol| known_to_all(&protocol.name))
    }
}

/// Builds the metadata of a classic member, which has neither a server-side assignor nor a subscription regex.
fn metadata(
    before: Option<&ConsumerGroupMemberMetadataValue>,
    caller: &Caller,
    request: &JoinGroupRequest,
    subscription: &Subscription,
) -> ConsumerGroupMemberMetadataValue {
    let before = before.cloned().unwrap_or_else(default_metadata);
    let protocols = request.protocols.iter().map(|protocol| ClassicProtocol {
        name: protocol.name.clone(),
        metadata: protocol.metadata.clone(),
        ..Default::default()
    });
    ConsumerGroupMemberMetadataValue {
        instance_id: request.group_instance_id.clone().or(before.instance_id),
        rack_id: subscription.rack_id.clone().or(before.rack_id),
        client_id: caller.client_id.clone(),
        client_host: caller.host.clone(),
        subscribed_topic_names: sorted(subscription.topics.clone()),
        subscribed_topic_regex: Some(String::new()),
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            -1 => before.rebalance_timeout_ms,
            timeout => timeout,
        },
        classic_member_metadata: Some(ClassicMemberMetadata {
            session_timeout_ms: request.session_timeout_ms,
            supported_protocols: protocols.collect(),
            ..Default::default()
        }),
        ..before
    }
}
