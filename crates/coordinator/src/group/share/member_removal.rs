//! Removes members from a share group when they leave or their session expires. The partition leaders release the
//! records that these members had acquired.

use std::sync::Arc;

use crate::runtime::{Now, Step};
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::share_group_heartbeat_response::ShareGroupHeartbeatResponse;

use super::record_helpers::GroupDraft;
use crate::group::modern::{HeartbeatError, hash_topics};
use crate::group::{Groups, Timer};

impl<T> Groups<T> {
    pub(super) fn leave_share_group(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        step: &mut Step<Self>,
    ) -> Result<ShareGroupHeartbeatResponse, HeartbeatError> {
        let group = self.shares.get(&request.group_id).ok_or(HeartbeatError::GroupNotFound)?;
        let member = group.members.get_key_value(request.member_id.as_str()).ok_or(HeartbeatError::UnknownMember)?;
        let member_id = member.0.clone();
        self.remove_share_member(&request.group_id, &member_id, step);
        Ok(ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: request.member_epoch,
            ..Default::default()
        })
    }

    pub fn share_session_timer(&mut self, group_id: &str, member_id: &Arc<str>, step: &mut Step<Self>) {
        tracing::info!(group_id, %member_id, "removing a share group member whose session has expired");
        self.remove_share_member(group_id, member_id, step);
    }

    fn remove_share_member(&mut self, group_id: &str, member_id: &Arc<str>, step: &mut Step<Self>) {
        let Some(group) = self.shares.get(group_id).filter(|group| group.members.contains_key(member_id)) else {
            return;
        };
        self.timers.cancel(&Timer::ShareSession(group_id.into(), member_id.clone()));
        let mut draft = GroupDraft::of(group_id, Some(group));
        draft.remove_member(member_id);
        draft.write_group(draft.epoch + 1, hash_topics(draft.subscribed_topics(), &self.image));
        if draft.members.is_empty() {
            draft.write_target_epoch(0); // The next member need not wait for the assignment interval.
        }
        draft.commit(step);
    }

    /// Restarts the session timers of all members, after the partition is loaded or a write of the group has failed.
    pub fn restart_share_timers(&mut self, group_id: &Arc<str>, now: Now) {
        let Some(group) = self.shares.get(group_id) else { return };
        let session_timeout = self.config.of_share_group(&self.image, group_id).session_timeout;
        for member_id in group.members.keys() {
            self.timers.set(Timer::ShareSession(group_id.clone(), member_id.clone()), now.at + session_timeout);
        }
    }
}
