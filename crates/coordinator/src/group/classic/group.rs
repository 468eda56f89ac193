//! The state of one classic group. Timers and the log are handled by [`super::GroupContext`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::runtime::Timers;
use bytes::Bytes;
use env::collections::Collect;
use protocol::consumer_protocol_subscription::ConsumerProtocolSubscriptionView;
use protocol::group_metadata_value::{GroupMetadataValue, MemberMetadata};
use protocol::join_group_request::JoinGroupRequestProtocol;
use protocol::join_group_response::JoinGroupResponse;
use protocol::sync_group_response::SyncGroupResponse;
use protocol::{ErrorCode, HashOrder, View};

use super::member::{Member, Protocol, millis};
use crate::group::{GroupRecord, GroupResponse, Timer};

/// The protocol type of members that consume topics. The coordinator decodes member metadata only for this type.
pub(crate) const CONSUMER: &str = "consumer";

#[derive(Debug)]
pub(crate) struct ClassicGroup<T> {
    pub id: Arc<str>,
    /// The generation id. Members learn it from JoinGroup, before it is written to the log at SyncGroup.
    pub generation: i32,
    pub protocol_type: Option<String>,
    pub protocol_name: Option<String>,
    pub leader: Option<Arc<str>>,
    pub state: ClassicState,
    /// The wall-clock time of the last state change. The retention of an empty group's offsets starts at this time.
    pub state_since_ms: Option<i64>,
    pub members: BTreeMap<Arc<str>, Member<T>>,
    // Maps the group instance id of each static member to its id in `members`.
    static_members: BTreeMap<String, Arc<str>>,
    /// Member ids that were returned with MEMBER_ID_REQUIRED (KIP-394) to clients that have not rejoined yet.
    pub pending_joins: BTreeSet<Arc<str>>,
    /// Whether a member has joined during the initial rebalance delay. As in Kafka, the flag may outlive the
    /// generation, and then extends the next delay.
    pub member_added: bool,
    /// The members that have not sent SyncGroup in this generation. A subset of `members`.
    pub unsynced: BTreeSet<Arc<str>>,
    /// The topics that this generation subscribes to; `None` if they are unknown.
    subscribed_topics: Option<BTreeSet<String>>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum ClassicState {
    /// The group has no members. It exists until its offsets expire.
    Empty,
    /// The group waits until all members have joined or the rebalance timeout expires.
    PreparingRebalance {
        /// Whether the group was empty before. Then the join phase runs to its end, even if all members have joined.
        from_empty: bool,
        initial: Option<InitialDelay>,
    },
    /// The leader computes the assignment, and the other members wait for it.
    CompletingRebalance,
    /// All members can get their assignment.
    Stable,
}

/// The initial rebalance delay of a new group. It is extended as long as new members keep joining.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct InitialDelay {
    pub delay: Duration,
    pub remaining: Duration,
}

/// The reason why the sender of a request is not accepted as a member.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum MemberError {
    /// Another process has taken over this static member's instance id.
    FencedInstanceId,
    UnknownMemberId,
}

impl MemberError {
    pub fn error_code(self) -> ErrorCode {
        match self {
            MemberError::FencedInstanceId => ErrorCode::FencedInstanceId,
            MemberError::UnknownMemberId => ErrorCode::UnknownMemberId,
        }
    }
}

impl ClassicState {
    pub fn name(self) -> &'static str {
        match self {
            ClassicState::Empty => "Empty",
            ClassicState::PreparingRebalance { .. } => "PreparingRebalance",
            ClassicState::CompletingRebalance => "CompletingRebalance",
            ClassicState::Stable => "Stable",
        }
    }

    pub fn is_preparing(self) -> bool {
        matches!(self, ClassicState::PreparingRebalance { .. })
    }
}

impl<T> ClassicGroup<T> {
    pub fn new(id: Arc<str>, now_ms: i64) -> ClassicGroup<T> {
        ClassicGroup {
            id,
            generation: 0,
            protocol_type: None,
            protocol_name: None,
            leader: None,
            state: ClassicState::Empty,
            state_since_ms: Some(now_ms),
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_joins: BTreeSet::new(),
            member_added: false,
            unsynced: BTreeSet::new(),
            subscribed_topics: None,
        }
    }

    /// Rebuilds a group from its latest record, which holds only the selected protocol of each member.
    pub fn from_record(id: Arc<str>, value: &GroupMetadataValue) -> ClassicGroup<T> {
        let mut group = ClassicGroup::new(id, 0);
        group.generation = value.generation;
        group.protocol_type = Some(value.protocol_type.clone()).filter(|protocol_type| !protocol_type.is_empty());
        group.protocol_name.clone_from(&value.protocol);
        group.leader = value.leader.as_deref().map(Arc::from);
        group.state = if value.members.is_empty() { ClassicState::Empty } else { ClassicState::Stable };
        group.state_since_ms = Some(value.current_state_timestamp).filter(|&since| since != -1);
        for member in &value.members {
            group.insert(member_from_record(member, value.protocol.as_deref()));
        }
        if group.leader.is_none() {
            group.leader = group.members.keys().next().cloned();
        }
        group.find_subscribed_topics();
        group
    }

    /// Creates a classic group from the members of a downgraded consumer group. They must have a protocol in common.
    pub fn of_consumers(id: Arc<str>, generation: i32, members: Vec<Member<T>>, now_ms: i64) -> ClassicGroup<T> {
        let mut group = ClassicGroup::new(id, now_ms);
        group.generation = generation;
        members.into_iter().for_each(|member| group.add(member, CONSUMER));
        group.protocol_name = group.select_protocol();
        group.find_subscribed_topics();
        group.state = ClassicState::Stable;
        group
    }

    /// Builds the group's metadata record. `assignments` is keyed by member id.
    pub fn to_record(&self, assignments: &BTreeMap<Arc<str>, Bytes>) -> GroupRecord {
        let protocol = self.protocol_name.as_deref();
        let members = self.members.values().map(|member| MemberMetadata {
            member_id: member.id.to_string(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: protocol.map(|protocol| member.metadata(protocol)).unwrap_or_default(),
            assignment: assignments.get(&member.id).cloned().unwrap_or_default(),
            ..Default::default()
        });
        let value = GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol_name.clone(),
            leader: self.leader.as_deref().map(str::to_owned),
            current_state_timestamp: self.state_since_ms.unwrap_or(-1),
            members: members.collect(),
            ..Default::default()
        };
        GroupRecord::GroupMetadata { group_id: self.id.to_string(), value: Some(value) }
    }

    pub fn enter(&mut self, state: ClassicState, now_ms: i64) {
        self.state = state;
        self.state_since_ms = Some(now_ms);
    }

    pub fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    pub fn static_member(&self, instance_id: &str) -> Option<&Arc<str>> {
        self.static_members.get(instance_id)
    }

    /// Checks that the member exists, and that the instance id, if any, belongs to it.
    pub fn check_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<(), MemberError> {
        if let Some(instance_id) = instance_id {
            let known = self.static_member(instance_id).ok_or(MemberError::UnknownMemberId)?;
            if **known != *member_id {
                return Err(MemberError::FencedInstanceId);
            }
        }
        if self.members.contains_key(member_id) { Ok(()) } else { Err(MemberError::UnknownMemberId) }
    }

    /// Adds a member. The first member sets the group's protocol type and becomes the leader.
    pub fn add(&mut self, member: Member<T>, protocol_type: &str) {
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.to_owned());
        }
        self.pending_joins.remove(&member.id);
        self.leader.get_or_insert_with(|| member.id.clone());
        self.insert(member);
    }

    /// Removes a member, and picks a new leader if needed. The caller must complete the member's pending requests.
    pub fn remove(&mut self, member_id: &str) -> Option<Member<T>> {
        let removed = self.members.remove(member_id);
        if let Some(instance_id) = removed.as_ref().and_then(|member| member.instance_id.as_ref()) {
            self.static_members.remove(instance_id);
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_joins.remove(member_id);
        self.unsynced.remove(member_id);
        removed
    }

    /// Gives a static member a new member id. Returns the pending JoinGroup and SyncGroup of its previous process.
    pub fn replace_static_member(&mut self, old_id: &str, new_id: Arc<str>) -> (Option<T>, Option<T>) {
        let mut member = self.members.remove(old_id).expect("a static member id belongs to a member");
        let waiting = (member.awaiting_join.take(), member.awaiting_sync.take());
        member.id = new_id.clone();
        member.is_new = false;
        if self.is_leader(old_id) {
            self.leader = Some(new_id.clone());
        }
        if self.unsynced.remove(old_id) {
            self.unsynced.insert(new_id);
        }
        self.insert(member);
        waiting
    }

    /// Cancels the timers of a group that was deleted or is no longer a classic group.
    pub fn cancel_timers(&self, timers: &mut Timers<Timer>) {
        timers.cancel(&Timer::Join(self.id.clone()));
        timers.cancel(&Timer::Sync(self.id.clone()));
        for member_id in self.members.keys().chain(&self.pending_joins) {
            timers.cancel(&Timer::Session(self.id.clone(), member_id.clone()));
        }
    }

    /// Removes all pending JoinGroup and SyncGroup requests, each with a response that carries `error`.
    pub fn take_waiting(&mut self, error: ErrorCode) -> Vec<(T, GroupResponse)> {
        let (error_code, mut waiting) = (error.code(), Vec::new());
        for member in self.members.values_mut() {
            if let Some(handle) = member.awaiting_join.take() {
                let member_id = member.id.to_string();
                let answer = JoinGroupResponse { error_code, member_id, ..Default::default() };
                waiting.push((handle, GroupResponse::JoinGroup(answer)));
            }
            if let Some(handle) = member.awaiting_sync.take() {
                waiting
                    .push((handle, GroupResponse::SyncGroup(SyncGroupResponse { error_code, ..Default::default() })));
            }
        }
        waiting
    }

    pub fn awaiting_join_count(&self) -> usize {
        self.members.values().filter(|member| member.awaiting_join.is_some()).count()
    }

    pub fn has_all_members_joined(&self) -> bool {
        self.pending_joins.is_empty() && self.members.values().all(|member| member.awaiting_join.is_some())
    }

    /// The group's rebalance timeout, which is the largest one of its members.
    pub fn rebalance_timeout(&self) -> Duration {
        millis(self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0))
    }

    /// Whether a member with these protocols may join. An empty group accepts any member that has a protocol.
    pub fn supports_protocols(&self, protocol_type: &str, protocols: &[JoinGroupRequestProtocol]) -> bool {
        if self.state == ClassicState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|protocol| self.members.values().all(|member| member.supports(&protocol.name)))
    }

    /// Selects the protocol: each member votes for the first of its protocols that all support. A tie goes to the
    /// protocol that comes first in Kafka's hash map of the votes, and within a bucket to the one that the leader
    /// prefers.
    pub fn select_protocol(&self) -> Option<String> {
        let leader = self.leader.as_ref().and_then(|leader| self.members.get(leader));
        let first = leader.or_else(|| self.members.values().next())?;
        let supported_by_all = |name: &str| self.members.values().all(|member| member.supports(name));
        let names = first.protocols.iter().map(|protocol| protocol.name.as_str());
        let candidates: Vec<&str> = names.filter(|name| supported_by_all(name)).collect();
        let mut votes = vec![0; candidates.len()];
        for member in self.members.values() {
            let mut ranked = member.protocols.iter().map(|protocol| protocol.name.as_str());
            if let Some(vote) = ranked.find_map(|name| candidates.iter().position(|candidate| *candidate == name)) {
                votes[vote] += 1;
            }
        }
        let most = votes.iter().max()?;
        let order = HashOrder::grown(votes.iter().filter(|&&count| count > 0).count());
        let equals = (0..candidates.len()).filter(|&at| votes[at] == *most);
        let chosen = equals.min_by_key(|&at| order.place(candidates[at]))?;
        Some(candidates[chosen].to_owned())
    }

    /// Begins the next generation with the members that have joined.
    pub fn begin_generation(&mut self, now_ms: i64) {
        self.generation = self.generation.wrapping_add(1).max(0);
        self.protocol_name = self.select_protocol();
        self.find_subscribed_topics();
        self.unsynced.clear();
        let state = if self.members.is_empty() { ClassicState::Empty } else { ClassicState::CompletingRebalance };
        self.enter(state, now_ms);
    }

    pub fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    pub fn knows_subscribed_topics(&self) -> bool {
        self.subscribed_topics.is_some()
    }

    pub fn subscribed_topic_names(&self) -> impl Iterator<Item = &String> {
        self.subscribed_topics.iter().flatten()
    }

    /// The topics of the current generation. There are none if the members' subscriptions cannot be read.
    pub fn known_subscribed_topics(&self) -> BTreeSet<&str> {
        self.subscribed_topics.iter().flatten().map(String::as_str).collect_set()
    }

    /// Whether the group subscribes to a topic. If subscriptions cannot be decoded, all topics count as subscribed.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribed_topics.as_ref().map_or(self.uses_consumer_protocol(), |topics| topics.contains(topic))
    }

    fn insert(&mut self, member: Member<T>) {
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), member.id.clone());
        }
        self.members.insert(member.id.clone(), member);
    }

    fn find_subscribed_topics(&mut self) {
        self.subscribed_topics = match &self.protocol_name {
            _ if !self.uses_consumer_protocol() => None,
            _ if self.members.is_empty() => Some(BTreeSet::new()),
            None => None,
            Some(protocol) => {
                let topics = self.members.values().map(|member| subscribed_topics(&member.metadata(protocol)));
                topics.collect::<Option<Vec<_>>>().map(|topics| topics.into_iter().flatten().collect())
            }
        };
    }
}

/// Decodes the topics of a subscription as version 0, which is a prefix of every later version.
pub(super) fn subscribed_topics(metadata: &[u8]) -> Option<Vec<String>> {
    let (_version, body) = metadata.split_first_chunk::<2>()?;
    let subscription = ConsumerProtocolSubscriptionView::decode(0, body).ok()?;
    Some(subscription.topics.iter().map(str::to_owned).collect())
}

fn member_from_record<T>(member: &MemberMetadata, protocol: Option<&str>) -> Member<T> {
    let rebalance_timeout_ms = match member.rebalance_timeout {
        -1 => member.session_timeout, // Version 0 of the record, like JoinGroup 0, has no rebalance timeout.
        timeout => timeout,
    };
    let name = protocol.unwrap_or_default().to_owned();
    Member {
        id: Arc::from(member.member_id.as_str()),
        instance_id: member.group_instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms,
        session_timeout_ms: member.session_timeout,
        protocols: vec![Protocol { name, metadata: member.subscription.clone() }],
        assignment: member.assignment.clone(),
        awaiting_join: None,
        awaiting_sync: None,
        is_new: false,
    }
}
