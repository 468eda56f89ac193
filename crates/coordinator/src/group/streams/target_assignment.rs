//! Computes the target assignment of a streams group, like Kafka's `TargetAssignmentBuilder`.

use std::sync::Arc;

use env::collections::Collect;

use crate::runtime::{Now, Step};

use super::assignor::{AssignorInput, MemberSpec, Targets};
use super::config::STANDBY_REPLICAS;
use super::configured_topology::ConfiguredTopology;
use super::groups::StreamsSoftState;
use super::record_helpers::GroupDraft;
use super::tasks::TaskSet;
use crate::group::Groups;
use crate::group::modern::is_time_for_target;

impl GroupDraft<'_> {
    /// Runs the assignor, and writes the changed target assignments and the assignment epoch.
    pub(super) fn compute_target(&mut self, configured: &ConfiguredTopology, soft: &StreamsSoftState, now_ms: i64) {
        for (member_id, target) in self.next_targets(configured, soft) {
            if self.target(&member_id).is_none_or(|known| **known != target) {
                self.write_target(&member_id, &target);
            }
        }
        self.write_target_epoch(now_ms);
    }

    fn next_targets(&self, configured: &ConfiguredTopology, soft: &StreamsSoftState) -> Targets {
        if !configured.is_ready() {
            return self.members.keys().map(|member_id| (member_id.clone(), TaskSet::default())).collect_map();
        }
        let topology = self.topology.as_ref();
        let has_state = |id: &Arc<str>| {
            let subtopology = topology.and_then(|topology| topology.subtopologies.get(id));
            subtopology.is_some_and(|subtopology| !subtopology.state_changelog_topics.is_empty())
        };
        let subtopologies = configured.tasks.iter().map(|(id, count)| (id.clone(), (*count, has_state(id))));
        let members = self.members.iter().map(|(member_id, member)| {
            let offsets = soft.offsets.get(member_id).map(|offsets| &offsets.reached);
            let worker = MemberSpec { process_id: member.process_id(), assigned: &member.current.assigned, offsets };
            (member_id.clone(), worker)
        });
        let standby_replicas = self.configs.get(STANDBY_REPLICAS).and_then(|count| count.parse().ok()).unwrap_or(0);
        AssignorInput { subtopologies: subtopologies.collect(), members: members.collect(), standby_replicas }.assign()
    }
}

impl<T> Groups<T> {
    /// Computes the target assignment when the initial rebalance delay ends. If the topology is not configured yet, the
    /// next heartbeat does it.
    pub fn streams_delay_timer(&mut self, group_id: &str, now: Now, step: &mut Step<Self>) {
        let config = self.config.of_streams_group(&self.image, group_id);
        let Some((group, soft)) = self.streams.group_and_soft_state(group_id) else { return };
        let interval = config.assignment_interval.as_millis() as i64;
        let is_due = !group.members.is_empty()
            && group.assignment_epoch < group.epoch
            && is_time_for_target(group.assignment_ms, interval, now.wall_ms);
        if let Some(configured) = soft.configured.as_ref().filter(|_| is_due) {
            let mut draft = GroupDraft::of(group_id, Some(group));
            draft.compute_target(configured, soft, now.wall_ms);
            draft.commit(step);
        }
    }
}
