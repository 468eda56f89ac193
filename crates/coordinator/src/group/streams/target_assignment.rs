//! Computes the target: who is to run what once all members have given up what is not theirs. Kafka's
//! `TargetAssignmentBuilder`.

use std::sync::Arc;

use machine::{Now, Step};

use super::assignor::{Targets, Work, Worker};
use super::config::STANDBY_REPLICAS;
use super::configured_topology::Configured;
use super::groups::Live;
use super::record_helpers::Draft;
use super::tasks::TaskSet;
use crate::group::Groups;
use crate::group::modern::is_time_for_target;

impl Draft<'_> {
    /// Writes the target of each member whose target changes, and the epoch that it is for.
    pub(super) fn compute_target(&mut self, configured: &Configured, live: &Live, now_ms: i64) {
        for (member_id, target) in self.next_targets(configured, live) {
            if self.target(&member_id).is_none_or(|known| **known != target) {
                self.write_target(&member_id, &target);
            }
        }
        self.write_target_epoch(now_ms);
    }

    fn next_targets(&self, configured: &Configured, live: &Live) -> Targets {
        if !configured.is_ready() {
            return self.members.keys().map(|member_id| (member_id.clone(), TaskSet::default())).collect();
        }
        let topology = self.topology.as_ref();
        let has_state = |id: &Arc<str>| {
            let subtopology = topology.and_then(|topology| topology.subtopologies.get(id));
            subtopology.is_some_and(|subtopology| !subtopology.state_changelog_topics.is_empty())
        };
        let subtopologies = configured.tasks.iter().map(|(id, count)| (id.clone(), (*count, has_state(id))));
        let members = self.members.iter().map(|(member_id, member)| {
            let offsets = live.offsets.get(member_id).map(|offsets| &offsets.reached);
            let worker = Worker { process_id: member.process_id(), assigned: &member.progress.assigned, offsets };
            (member_id.clone(), worker)
        });
        let standby_replicas = self.configs.get(STANDBY_REPLICAS).and_then(|count| count.parse().ok()).unwrap_or(0);
        Work { subtopologies: subtopologies.collect(), members: members.collect(), standby_replicas }.assign()
    }
}

impl<T> Groups<T> {
    /// Computes the target, as the first members have had time to come. If the topics have not been looked at yet, the
    /// next heartbeat does this.
    pub fn streams_delay_timer(&mut self, group_id: &str, now: Now, step: &mut Step<Self>) {
        let config = self.config.of_streams_group(&self.image, group_id);
        let Some((group, live)) = self.streams.group_and_live(group_id) else { return };
        let interval = config.assignment_interval.as_millis() as i64;
        let is_due = !group.members.is_empty()
            && group.assignment_epoch < group.epoch
            && is_time_for_target(group.assignment_ms, interval, now.wall_ms);
        if let Some(configured) = live.configured.as_ref().filter(|_| is_due) {
            let mut draft = Draft::of(group_id, Some(group));
            draft.compute_target(configured, live, now.wall_ms);
            draft.commit(step);
        }
    }
}
