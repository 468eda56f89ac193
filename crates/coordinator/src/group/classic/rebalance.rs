//! The rebalance of a classic group: starts the join phase, removes members that do not rejoin, and begins the next
//! generation. Also handles the join, sync and session timeouts.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use private_api::rebalances::CauseKind;
use protocol::ErrorCode;
use protocol::join_group_response::{JoinGroupResponse, JoinGroupResponseMember};

use super::GroupContext;
use super::group::{ClassicGroup, ClassicState, InitialDelay};
use crate::group::rebalances::other_cause;
use crate::group::{GroupResponse, Timer};

impl<T> GroupContext<'_, T> {
    /// Starts a rebalance, or tries to complete the running join phase, after a member was added, removed or changed.
    pub fn rebalance_or_complete_join(&mut self, reason: &str) {
        if self.group.state.is_preparing() {
            self.try_complete_join();
        } else {
            self.prepare_rebalance(reason);
        }
    }

    pub fn try_complete_join(&mut self) {
        let waits = matches!(self.group.state, ClassicState::PreparingRebalance { from_empty: false, .. });
        if waits && self.group.has_all_members_joined() {
            self.complete_join();
        }
    }

    /// Moves the group to PreparingRebalance, so that all members must rejoin.
    pub fn prepare_rebalance(&mut self, reason: &str) {
        self.rebalances.record(&self.group.id, Vec::new(), Some(other_cause(reason)));
        if self.group.state == ClassicState::CompletingRebalance {
            self.discard_assignment();
        }
        self.group.unsynced.clear();
        self.timers.cancel(&Timer::Sync(self.group.id.clone()));
        tracing::info!(
            group = &*self.group.id,
            generation = self.group.generation,
            phase = self.group.state.name(),
            "preparing to rebalance: {reason}"
        );
        if self.group.state == ClassicState::Empty {
            let delay = self.config.initial_rebalance_delay;
            let remaining = self.group.rebalance_timeout().saturating_sub(delay);
            self.set_join_timer(delay);
            self.await_first_members(delay, remaining);
        } else {
            self.enter(ClassicState::PreparingRebalance { from_empty: false, initial: None });
            if self.group.has_all_members_joined() {
                self.complete_join();
            } else {
                self.set_join_timer(self.group.rebalance_timeout());
            }
        }
    }

    /// Handles the timeout of the join phase.
    pub fn join_timer(&mut self) {
        match self.group.state {
            ClassicState::PreparingRebalance { initial: Some(initial), .. } => self.initial_delay_passed(initial),
            ClassicState::PreparingRebalance { initial: None, .. } => self.complete_join(),
            ClassicState::Empty | ClassicState::CompletingRebalance | ClassicState::Stable => {}
        }
    }

    /// Handles the timeout of the sync phase: removes the members that have not sent SyncGroup.
    pub fn sync_timer(&mut self) {
        let asked_for = matches!(self.group.state, ClassicState::CompletingRebalance | ClassicState::Stable);
        if !asked_for || self.group.unsynced.is_empty() {
            return;
        }
        let late: Vec<Arc<str>> = self.group.unsynced.iter().cloned().collect();
        for member_id in &late {
            self.note_cause(CauseKind::RebalanceTimeout, member_id, None);
            self.remove_member(member_id);
            self.cancel_session(member_id);
        }
        self.prepare_rebalance(&format!("removing {late:?} on pending sync request expiration"));
    }

    /// Handles the session timeout of a member.
    pub fn session_timer(&mut self, member_id: &str) {
        if self.group.pending_joins.contains(member_id) {
            self.group.remove(member_id);
            self.complete_join_if_last_was_missing();
            return;
        }
        let Some(member) = self.group.members.get(member_id) else { return };
        if member.has_satisfied_heartbeat() {
            return; // The member waits for a response, which will restart its session.
        }
        tracing::info!(group = &*self.group.id, member = member_id, "the member's session has expired");
        self.note_cause(CauseKind::SessionTimeout, member_id, None);
        self.remove_member(member_id);
        if matches!(self.group.state, ClassicState::Stable | ClassicState::CompletingRebalance) {
            self.prepare_rebalance(&format!("removing member {member_id} on heartbeat expiration."));
        } else {
            self.complete_join_if_last_was_missing();
        }
    }

    /// Completes the join phase if only the removed member was missing, even during the initial delay, as in Kafka.
    fn complete_join_if_last_was_missing(&mut self) {
        if self.group.state.is_preparing() && self.group.has_all_members_joined() {
            self.complete_join();
        }
    }

    /// Starts another rebalance after the assignment could not be written. The waiting members already got an error.
    pub fn assignment_refused(&mut self) {
        if self.group.state == ClassicState::CompletingRebalance {
            self.prepare_rebalance("the assignment could not be stored");
        }
    }

    fn initial_delay_passed(&mut self, initial: InitialDelay) {
        if !self.group.member_added || initial.remaining.is_zero() {
            return self.complete_join();
        }
        self.group.member_added = false;
        let delay = self.config.initial_rebalance_delay.min(initial.remaining);
        self.set_join_timer(delay);
        self.await_first_members(delay, initial.remaining.saturating_sub(initial.delay));
    }

    fn await_first_members(&mut self, delay: Duration, remaining: Duration) {
        let initial = InitialDelay { delay, remaining };
        self.enter(ClassicState::PreparingRebalance { from_empty: true, initial: Some(initial) });
    }

    fn complete_join(&mut self) {
        self.timers.cancel(&Timer::Join(self.group.id.clone()));
        self.remove_dynamic_members_that_did_not_join();
        if !self.group.members.is_empty() && !self.elect_leader_of_the_joined() {
            // Only static members are left, and none has rejoined. Keep waiting for them.
            tracing::warn!(group = &*self.group.id, "could not complete the rebalance because no member joined again");
            let timeout = self.group.rebalance_timeout();
            self.set_join_timer(timeout);
            if let ClassicState::PreparingRebalance { initial, .. } = &mut self.group.state {
                *initial = None;
            }
            return;
        }
        self.group.begin_generation(self.now.wall_ms);
        let (group, generation) = (&*self.group.id, self.group.generation);
        if self.group.state == ClassicState::Empty {
            tracing::info!(group, generation, "the group is empty");
            self.step.record(self.group.to_record(&Default::default()));
        } else {
            tracing::info!(group, generation, members = self.group.members.len(), "stabilized the group");
            self.respond_to_joins();
            let timeout = self.group.rebalance_timeout();
            self.timers.set(Timer::Sync(self.group.id.clone()), self.now.at + timeout);
        }
    }

    fn remove_dynamic_members_that_did_not_join(&mut self) {
        let members = self.group.members.values();
        let missing = members.filter(|member| member.awaiting_join.is_none() && member.instance_id.is_none());
        for member_id in missing.map(|member| member.id.clone()).collect::<Vec<_>>() {
            tracing::info!(group = &*self.group.id, member = &*member_id, "removed a member that did not join again");
            self.note_cause(CauseKind::RebalanceTimeout, &member_id, None);
            self.remove_member(&member_id);
            self.cancel_session(&member_id);
        }
    }

    /// Picks a new leader if the current one, a static member, has not rejoined. Returns false if no member has.
    fn elect_leader_of_the_joined(&mut self) -> bool {
        let group = &mut *self.group;
        let leader = group.leader.as_ref().and_then(|leader| group.members.get(leader));
        if leader.is_some_and(|leader| leader.awaiting_join.is_some()) {
            return true;
        }
        let Some(joined) = group.members.values().find(|member| member.awaiting_join.is_some()) else { return false };
        group.leader = Some(joined.id.clone());
        true
    }

    /// Completes all pending JoinGroup requests. Only the leader's response lists the members.
    fn respond_to_joins(&mut self) {
        for member_id in self.group.members.keys().cloned().collect::<Vec<_>>() {
            let is_leader = self.group.is_leader(&member_id);
            let answer = self.group.joined(&member_id, is_leader);
            let member = self.group.members.get_mut(&member_id).expect("the key is from this map");
            member.is_new = false;
            if let Some(handle) = member.awaiting_join.take() {
                self.step.respond(handle, GroupResponse::JoinGroup(answer));
            }
            self.extend_session(&member_id);
            self.group.unsynced.insert(member_id);
        }
    }

    /// Drops the assignments of a generation that ended before it was complete.
    fn discard_assignment(&mut self) {
        if self.group.members.values().any(|member| !member.assignment.is_empty()) {
            self.rebalances.add_moved(&self.group.id, None); // The next assignment has nothing to be compared with.
        }
        for member_id in self.group.members.keys().cloned().collect::<Vec<_>>() {
            let member = self.group.members.get_mut(&member_id).expect("the key is from this map");
            member.assignment = Bytes::new();
            if let Some(handle) = member.awaiting_sync.take() {
                self.fail_sync(handle, ErrorCode::RebalanceInProgress);
                self.extend_session(&member_id);
            }
        }
    }

    fn enter(&mut self, state: ClassicState) {
        self.group.enter(state, self.now.wall_ms);
    }

    fn set_join_timer(&mut self, timeout: Duration) {
        self.timers.set(Timer::Join(self.group.id.clone()), self.now.at + timeout);
    }
}

impl<T> ClassicGroup<T> {
    /// Builds the JoinGroup response for a member of the current generation.
    pub fn joined(&self, member_id: &str, with_members: bool) -> JoinGroupResponse {
        let protocol = self.protocol_name.as_deref().unwrap_or_default();
        let members = self.members.values().filter(|_| with_members).map(|member| JoinGroupResponseMember {
            member_id: member.id.to_string(),
            group_instance_id: member.instance_id.clone(),
            metadata: member.metadata(protocol),
            ..Default::default()
        });
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol_name.clone(),
            leader: self.leader.as_deref().unwrap_or_default().to_owned(),
            member_id: member_id.to_owned(),
            members: members.collect(),
            ..Default::default()
        }
    }
}
