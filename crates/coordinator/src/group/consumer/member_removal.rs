//! Removes members from a consumer group when they leave, or when their session or rebalance timeout expires.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::runtime::{Now, Step, Timers};
use env::collections::Collect;
use planted_bugs::planted;
use protocol::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use protocol::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;

use super::member::{AssignedPartitions, CurrentAssignment};
use super::record::ConsumerChange;
use super::record_helpers::GroupDraft;
use crate::group::modern::{HeartbeatError, MemberState, STATIC_LEAVE_EPOCH, hash_topics};
use crate::group::{Groups, Timer};

impl<T> Groups<T> {
    pub(super) fn leave_consumer_group(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        now: Now,
        step: &mut Step<Self>,
    ) -> Result<ConsumerGroupHeartbeatResponse, HeartbeatError> {
        let group = self.consumers.get(request.group_id.as_str()).ok_or(HeartbeatError::GroupNotFound)?;
        let (member_id, member) = group.members.leaving(&request.member_id, request.instance_id.as_deref())?;
        if request.member_epoch == STATIC_LEAVE_EPOCH {
            // The session timer keeps running, and removes a static member that does not return in time. Partitions
            // that it had to revoke are released at once.
            let revocation = Timer::ConsumerRevocation(request.group_id.as_str().into(), member_id.clone());
            self.timers.cancel(&revocation);
            planted!(AwayRestartsSession => {
                let session = Timer::ConsumerSession(request.group_id.as_str().into(), member_id.clone());
                self.timers.set(session, now.at + self.config.consumer.session_timeout);
            });
            let assigned = member.current.assigned.keys().map(|partition| (*partition, 0)).collect();
            let away = CurrentAssignment {
                epoch: STATIC_LEAVE_EPOCH,
                assigned,
                revoking: AssignedPartitions::new(),
                ..member.current.clone()
            };
            let mut draft = GroupDraft::of(&request.group_id, Some(group));
            draft.write_current_assignment(member_id, &away);
            draft.commit(step);
        } else {
            let leaving = BTreeSet::from([member_id.clone()]);
            self.remove_consumers(&request.group_id, &leaving, now, step);
        }
        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: request.member_epoch,
            ..Default::default()
        })
    }

    pub fn consumer_session_timer(&mut self, group_id: &str, member_id: &Arc<str>, now: Now, step: &mut Step<Self>) {
        tracing::info!(group_id, %member_id, "removing a member whose session has expired");
        self.remove_consumers(group_id, &BTreeSet::from([member_id.clone()]), now, step);
    }

    /// Removes a member that did not revoke its partitions within the rebalance timeout.
    pub fn consumer_revocation_timer(&mut self, group_id: &str, member_id: &Arc<str>, now: Now, step: &mut Step<Self>) {
        let member = self.consumers.get(group_id).and_then(|group| group.members.get(member_id));
        if member.is_some_and(|member| member.current.state == MemberState::Unrevoked) {
            tracing::info!(group_id, %member_id, "removing a member that did not revoke its partitions in time");
            self.remove_consumers(group_id, &BTreeSet::from([member_id.clone()]), now, step);
        }
    }

    /// Removes members, ignoring unknown ids. If only classic members remain, the group is downgraded.
    pub(super) fn remove_consumers(
        &mut self,
        group_id: &str,
        leaving: &BTreeSet<Arc<str>>,
        now: Now,
        step: &mut Step<Self>,
    ) {
        let Some(group) = self.consumers.get(group_id) else { return };
        let leaving = leaving.iter().filter(|id| group.members.contains_key(*id)).cloned().collect_set();
        if leaving.is_empty() {
            return;
        }
        leaving.iter().for_each(|member_id| cancel_timers(&mut self.timers, group_id, member_id));
        let mut draft = GroupDraft::of(group_id, Some(group));
        if group.downgrades_without(&leaving, &self.config) {
            let classic = draft.downgrade(&leaving, group.epoch, &self.image, now, step);
            let why = Some("the last member of the consumer protocol has left");
            planted!(DowngradeWithoutRebalance => let why = None);
            return self.continue_as_classic(classic, why, now, step);
        }
        leaving.iter().for_each(|member_id| draft.remove_member(member_id));
        draft.remove_unused_patterns();
        draft.write_group(draft.epoch + 1, hash_topics(draft.subscribed_topics(), &self.image));
        if draft.members.is_empty() {
            draft.write_target_epoch(0); // The next member need not wait for the assignment interval.
        }
        draft.commit(step);
    }

    /// Restarts the timers of all members, after the partition is loaded or a write of the group has failed.
    pub fn restart_consumer_timers(&mut self, group_id: &Arc<str>, now: Now) {
        let Some(group) = self.consumers.get(group_id) else { return };
        let session_timeout = self.config.of_consumer_group(&self.image, group_id).session_timeout;
        for (member_id, member) in group.members.iter() {
            self.timers.set(Timer::ConsumerSession(group_id.clone(), member_id.clone()), now.at + session_timeout);
            planted!(RevocationUntimedAfterLoad => continue);
            if member.current.state == MemberState::Unrevoked {
                let timer = Timer::ConsumerRevocation(group_id.clone(), member_id.clone());
                self.timers.set(timer, now.at + member.rebalance_timeout());
            }
        }
    }
}

/// Cancels the timers of a member that was removed, or whose group is no longer a consumer group.
pub(crate) fn cancel_timers(timers: &mut Timers<Timer>, group_id: &str, member_id: &Arc<str>) {
    let group_id: Arc<str> = Arc::from(group_id);
    timers.cancel(&Timer::ConsumerJoin(group_id.clone(), member_id.clone()));
    timers.cancel(&Timer::ConsumerRevocation(group_id.clone(), member_id.clone()));
    timers.cancel(&Timer::ConsumerSession(group_id.clone(), member_id.clone()));
    timers.cancel(&Timer::ConsumerSync(group_id, member_id.clone()));
}

impl GroupDraft<'_> {
    pub(super) fn remove_unused_patterns(&mut self) {
        let used = self.used_patterns();
        let unused = self.patterns.keys().filter(|pattern| !used.contains(&***pattern));
        for pattern in unused.map(|pattern| pattern.to_string()).collect::<Vec<_>>() {
            self.write(ConsumerChange::Pattern { pattern, value: None });
        }
    }
}
