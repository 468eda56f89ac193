//! The context of one operation on a classic group: the group, its config, its timers and the records to write. The
//! other files of this module implement the requests and timers on it.

use std::sync::Arc;

use crate::runtime::{Now, Step, Timers};
use env::Rng;
use protocol::ErrorCode;
use protocol::join_group_response::JoinGroupResponse;
use protocol::sync_group_response::SyncGroupResponse;

use super::ClassicGroup;
use super::member::Member;
use crate::group::rebalances::RebalanceLog;
use crate::group::{GroupConfig, GroupResponse, Groups, Timer};

pub(crate) struct GroupContext<'a, T> {
    pub config: &'a GroupConfig,
    pub group: &'a mut ClassicGroup<T>,
    pub now: Now,
    pub rebalances: &'a mut RebalanceLog,
    pub rng: &'a dyn Rng,
    pub step: &'a mut Step<Groups<T>>,
    pub timers: &'a mut Timers<Timer>,
}

impl<T> GroupContext<'_, T> {
    /// Restarts a member's session timeout.
    pub fn extend_session(&mut self, member_id: &str) {
        if let Some(member) = self.group.members.get(member_id) {
            let key = Timer::Session(self.group.id.clone(), member.id.clone());
            self.timers.set(key, self.now.at + member.session_timeout());
        }
    }

    pub fn cancel_session(&mut self, member_id: &str) {
        self.timers.cancel(&Timer::Session(self.group.id.clone(), Arc::from(member_id)));
    }

    pub fn fail_join(&mut self, handle: T, member_id: &str, error: ErrorCode) {
        let member_id = member_id.to_owned();
        let answer = JoinGroupResponse { error_code: error.code(), member_id, ..Default::default() };
        self.step.respond(handle, GroupResponse::JoinGroup(answer));
    }

    pub fn fail_sync(&mut self, handle: T, error: ErrorCode) {
        let answer = SyncGroupResponse { error_code: error.code(), ..Default::default() };
        self.step.respond(handle, GroupResponse::SyncGroup(answer));
    }

    /// Removes a member, and fails its pending requests.
    pub fn remove_member(&mut self, member_id: &str) {
        if let Some(Member { awaiting_join, awaiting_sync, .. }) = self.group.remove(member_id) {
            if let Some(handle) = awaiting_join {
                self.fail_join(handle, "", ErrorCode::UnknownMemberId);
            }
            // Kafka drops a pending SyncGroup here, so its client waits for the request timeout.
            if let Some(handle) = awaiting_sync {
                self.fail_sync(handle, ErrorCode::UnknownMemberId);
            }
        }
    }
}
