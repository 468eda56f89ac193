//! Handles JoinGroup for classic groups, from new members and from rejoining ones.

use std::sync::Arc;
use std::time::Duration;

use env::Rng;
use private_api::rebalances::CauseKind;
use protocol::ErrorCode;
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::join_group_response::JoinGroupResponse;

use super::GroupContext;
use super::group::{ClassicState, MemberError};
use super::member::{Member, Protocol};
use crate::group::{Caller, GroupResponse, Timer};

/// From this version on, a client without a member id gets MEMBER_ID_REQUIRED and must rejoin (KIP-394).
pub(crate) const MEMBER_ID_REQUIRED_VERSION: i16 = 4;
/// From this version on, the response can tell the leader to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_VERSION: i16 = 9;
/// How long a new member may wait for its first generation (`classicGroupNewMemberJoinTimeoutMs`).
const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_secs(300);
/// The maximum number of clients that got MEMBER_ID_REQUIRED and have not rejoined. Kafka has no such limit.
const PENDING_JOINS_MAX: usize = 100_000;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum JoinError {
    GroupFull,
    InconsistentProtocol,
    Member(MemberError),
    MemberIdTooLong,
    /// A pending member id came with an instance id, although static members never get MEMBER_ID_REQUIRED.
    PendingMemberIsStatic,
    TooManyPending,
}

impl JoinError {
    fn error_code(self) -> ErrorCode {
        match self {
            JoinError::GroupFull => ErrorCode::GroupMaxSizeReached,
            JoinError::InconsistentProtocol => ErrorCode::InconsistentGroupProtocol,
            JoinError::Member(error) => error.error_code(),
            JoinError::MemberIdTooLong | JoinError::PendingMemberIsStatic => ErrorCode::UnknownServerError,
            JoinError::TooManyPending => ErrorCode::CoordinatorNotAvailable,
        }
    }
}

impl<T> GroupContext<'_, T> {
    pub fn join_group(&mut self, caller: &Caller, request: JoinGroupRequest, handle: T) {
        let echoed = request.member_id.clone();
        let checked = self.check_join(&request);
        let (error, member_id) = match checked {
            Ok(()) if request.member_id.is_empty() => return self.join_new_member(caller, request, handle),
            Ok(()) => return self.join_known_member(caller, request, handle),
            Err(JoinError::GroupFull) => {
                self.remove_member(&request.member_id);
                (JoinError::GroupFull, "")
            }
            // Kafka does not expect this error, and responds without a member id.
            Err(JoinError::PendingMemberIsStatic) => (JoinError::PendingMemberIsStatic, ""),
            Err(error) => (error, &*echoed),
        };
        self.fail_join(handle, member_id, error.error_code());
    }

    fn check_join(&self, request: &JoinGroupRequest) -> Result<(), JoinError> {
        if !self.has_capacity_for(&request.member_id) {
            return Err(JoinError::GroupFull);
        }
        if !self.group.supports_protocols(&request.protocol_type, &request.protocols) {
            return Err(JoinError::InconsistentProtocol);
        }
        if request.member_id.is_empty() {
            return Ok(());
        }
        let instance_id = request.group_instance_id.as_deref();
        match (self.group.pending_joins.contains(&*request.member_id), instance_id) {
            (true, None) => Ok(()),
            (true, Some(_)) => Err(JoinError::PendingMemberIsStatic),
            (false, _) => self.group.check_member(&request.member_id, instance_id).map_err(JoinError::Member),
        }
    }

    /// Checks `group.max.size`. During a rebalance, the members that rejoin first are the ones that stay.
    fn has_capacity_for(&self, member_id: &str) -> bool {
        let member = self.group.members.get(member_id);
        match self.group.state {
            ClassicState::Empty => true,
            ClassicState::PreparingRebalance { .. } => {
                member.is_some_and(|member| member.awaiting_join.is_some())
                    || self.group.awaiting_join_count() < self.config.members_max
            }
            ClassicState::CompletingRebalance | ClassicState::Stable => {
                member.is_some() || self.group.members.len() < self.config.members_max
            }
        }
    }

    fn join_new_member(&mut self, caller: &Caller, request: JoinGroupRequest, handle: T) {
        let instance_id = request.group_instance_id.as_deref();
        let member_id = format!("{}-{}", instance_id.unwrap_or(&caller.client_id), text_of(random_uuid(self.rng)));
        if member_id.len() > protocol::STRING_BYTES_MAX {
            return self.fail_join(handle, "", JoinError::MemberIdTooLong.error_code());
        }
        let member_id: Arc<str> = Arc::from(member_id);
        let known = instance_id.and_then(|instance_id| self.group.static_member(instance_id)).cloned();
        if let Some(old_id) = known {
            return self.rejoin_static_member(caller, request, handle, &old_id, member_id);
        }
        if instance_id.is_some() || caller.version < MEMBER_ID_REQUIRED_VERSION {
            return self.add_member(caller, request, handle, member_id);
        }
        if self.group.pending_joins.len() >= PENDING_JOINS_MAX {
            return self.fail_join(handle, "", JoinError::TooManyPending.error_code());
        }
        let timeout = super::member::millis(request.session_timeout_ms);
        self.timers.set(Timer::Session(self.group.id.clone(), member_id.clone()), self.now.at + timeout);
        self.fail_join(handle, &member_id, ErrorCode::MemberIdRequired);
        self.group.pending_joins.insert(member_id);
    }

    fn join_known_member(&mut self, caller: &Caller, request: JoinGroupRequest, handle: T) {
        let member_id: Arc<str> = Arc::from(request.member_id.as_str());
        if self.group.pending_joins.contains(&member_id) {
            return self.add_member(caller, request, handle, member_id);
        }
        let is_leader = self.group.is_leader(&member_id);
        let member = &self.group.members[&member_id];
        let state = self.group.state.name();
        let reason = if member.matches(&request.protocols) { "joining" } else { "updating metadata" };
        let why = format!("member {member_id} is {reason} during {state}; client reason: {}", reason_of(&request));
        let changes_nothing = match self.group.state {
            // The response to an earlier JoinGroup may have been lost.
            ClassicState::CompletingRebalance => member.matches(&request.protocols),
            // A rejoining leader triggers a rebalance, since it may have seen new partitions.
            ClassicState::Stable => !is_leader && member.matches(&request.protocols),
            ClassicState::Empty | ClassicState::PreparingRebalance { .. } => false,
        };
        if changes_nothing {
            let answer = self.group.joined(&member_id, is_leader);
            return self.step.respond(handle, GroupResponse::JoinGroup(answer));
        }
        self.note_rejoin(&request);
        self.update_member(&member_id, request, Some(handle));
        self.rebalance_or_complete_join(&why);
    }

    fn add_member(&mut self, caller: &Caller, request: JoinGroupRequest, handle: T, member_id: Arc<str>) {
        if matches!(self.group.state, ClassicState::PreparingRebalance { from_empty: true, .. }) {
            self.group.member_added = true;
        }
        let why = format!(
            "adding new member {member_id} with group instance id {:?}; client reason: {}",
            request.group_instance_id,
            reason_of(&request)
        );
        let member = Member {
            id: member_id.clone(),
            instance_id: request.group_instance_id,
            client_id: caller.client_id.clone(),
            client_host: caller.host.clone(),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocols: protocols_of(request.protocols),
            assignment: Default::default(),
            awaiting_join: Some(handle),
            awaiting_sync: None,
            is_new: true,
        };
        self.group.add(member, &request.protocol_type);
        self.note_cause(CauseKind::MemberJoined, &member_id, request.reason.as_deref());
        self.timers.set(Timer::Session(self.group.id.clone(), member_id), self.now.at + NEW_MEMBER_JOIN_TIMEOUT);
        self.rebalance_or_complete_join(&why);
    }

    /// Lets a restarted static member replace its old member id, without a rebalance if the protocol stays the same.
    fn rejoin_static_member(
        &mut self,
        caller: &Caller,
        request: JoinGroupRequest,
        handle: T,
        old_id: &Arc<str>,
        new_id: Arc<str>,
    ) {
        let leader_before = self.group.leader.clone();
        let (join, sync) = self.group.replace_static_member(old_id, new_id.clone());
        if let Some(handle) = join {
            let error_code = ErrorCode::FencedInstanceId.code();
            let fenced = JoinGroupResponse {
                error_code,
                member_id: old_id.to_string(),
                protocol_name: None,
                ..Default::default()
            };
            self.step.respond(handle, GroupResponse::JoinGroup(fenced));
        }
        if let Some(handle) = sync {
            self.fail_sync(handle, ErrorCode::FencedInstanceId);
        }
        self.cancel_session(old_id);
        self.extend_session(&new_id);
        let why = format!("static member {new_id} took the place of {old_id}; client reason: {}", reason_of(&request));
        let reason = request.reason.clone();
        if self.group.state != ClassicState::Stable {
            self.note_cause(CauseKind::MemberReplaced, &new_id, reason.as_deref());
        }
        match self.group.state {
            ClassicState::Stable => {
                self.update_member(&new_id, request, None);
                if self.group.select_protocol() == self.group.protocol_name {
                    self.keep_generation(caller, handle, &new_id, leader_before);
                } else {
                    self.await_join(&new_id, handle);
                    self.note_cause(CauseKind::MemberReplaced, &new_id, reason.as_deref());
                    self.prepare_rebalance(&why);
                }
            }
            ClassicState::CompletingRebalance => {
                self.update_member(&new_id, request, Some(handle));
                self.prepare_rebalance(&why);
            }
            ClassicState::Empty | ClassicState::PreparingRebalance { .. } => {
                self.update_member(&new_id, request, Some(handle));
                self.try_complete_join();
            }
        }
    }

    /// Responds to a returning static member without a rebalance, and writes its new member id to the log.
    fn keep_generation(&mut self, caller: &Caller, handle: T, member_id: &str, leader_before: Option<Arc<str>>) {
        let members = self.group.members.values();
        let assignments = members.map(|member| (member.id.clone(), member.assignment.clone())).collect();
        self.step.record(self.group.to_record(&assignments));
        let knows_to_skip = caller.version >= SKIP_ASSIGNMENT_VERSION;
        let is_leader = self.group.is_leader(member_id);
        let mut answer = self.group.joined(member_id, knows_to_skip && is_leader);
        if knows_to_skip {
            answer.skip_assignment = is_leader;
        } else {
            // If an older client learned that it is the leader, it would compute an assignment that is never used.
            answer.leader = leader_before.as_deref().unwrap_or_default().to_owned();
        }
        self.step.respond(handle, GroupResponse::JoinGroup(answer));
    }

    fn update_member(&mut self, member_id: &str, request: JoinGroupRequest, handle: Option<T>) {
        let member = self.group.members.get_mut(member_id).expect("the caller has found it");
        member.protocols = protocols_of(request.protocols);
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
        member.session_timeout_ms = request.session_timeout_ms;
        if let Some(handle) = handle {
            self.await_join(member_id, handle);
        }
    }

    /// Defers a member's JoinGroup until the join phase ends. An earlier pending JoinGroup of the member gets an error;
    /// Kafka never responds to it.
    fn await_join(&mut self, member_id: &str, handle: T) {
        let member = self.group.members.get_mut(member_id).expect("the caller has found it");
        if let Some(before) = member.awaiting_join.replace(handle) {
            self.fail_join(before, member_id, ErrorCode::RebalanceInProgress);
        }
    }
}

impl<T> Member<T> {
    fn matches(&self, protocols: &[JoinGroupRequestProtocol]) -> bool {
        let own = self.protocols.iter().map(|own| (&own.name, &own.metadata));
        own.eq(protocols.iter().map(|other| (&other.name, &other.metadata)))
    }
}

fn protocols_of(protocols: Vec<JoinGroupRequestProtocol>) -> Vec<Protocol> {
    let own = |protocol: JoinGroupRequestProtocol| Protocol { name: protocol.name, metadata: protocol.metadata };
    protocols.into_iter().map(own).collect()
}

fn reason_of(request: &JoinGroupRequest) -> &str {
    request.reason.as_deref().filter(|reason| !reason.is_empty()).unwrap_or("not provided")
}

/// A random version 4 UUID, which Kafka uses to make member ids unique.
pub(crate) fn random_uuid(rng: &dyn Rng) -> [u8; 16] {
    let mut bytes = [0; 16];
    rng.fill(&mut bytes);
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    bytes
}

/// Formats a UUID like Java's `UUID.toString`.
fn text_of(uuid: [u8; 16]) -> String {
    let hex: String = uuid.iter().map(|byte| format!("{byte:02x}")).collect();
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}
