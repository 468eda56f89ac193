//! Computes the target assignment of a consumer group, like Kafka's `TargetAssignmentBuilder`.

use crate::runtime::Now;
use metadata::Image;
use planted_bugs::planted;

use super::assignor::Assignor;
use super::config::ConsumerGroupConfig;
use super::record_helpers::GroupDraft;
use crate::group::modern::is_time_for_target;

impl GroupDraft<'_> {
    /// Computes a new target assignment if the group epoch was bumped and the assignment interval has passed.
    pub fn renew_target(&mut self, config: &ConsumerGroupConfig, image: &Image, now: Now) {
        let interval_ms = config.assignment_interval.as_millis() as i64;
        if self.assignment_epoch < self.epoch && is_time_for_target(self.assignment_ms, interval_ms, now.wall_ms) {
            self.compute_target(image, config.default_assignor(), now.wall_ms);
        }
    }

    /// Runs the assignor, and writes the changed target assignments and the assignment epoch.
    fn compute_target(&mut self, image: &Image, default: Assignor, now_ms: i64) {
        let subscriptions = self.subscriptions(image);
        let targets = self.assignor(default).assign(&subscriptions);
        let mut is_same = true;
        // An assignor returns a target for each member, so both maps have the same order.
        for ((member_id, target), member) in targets.into_iter().zip(subscriptions.members.values()) {
            if target != *member.target {
                is_same = false;
                self.write_target(&member_id, &target);
            }
        }
        planted!(EpochOfSameTargetUnwritten if is_same => return);
        self.write_target_epoch(now_ms);
    }
}
