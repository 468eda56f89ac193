//! The `group.consumer.*` configs with Kafka 4.4's defaults, and their per-group overrides.

use std::time::Duration;

use metadata::Image;

use super::assignor::Assignor;
use super::migration::MigrationPolicy;
use crate::group::GroupConfig;
use crate::group::dynamic_configs::DynamicConfigs;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ConsumerGroupConfig {
    /// `group.consumer.assignment.interval.ms`: the minimum time between two target assignments of a group.
    pub assignment_interval: Duration,
    /// `group.consumer.assignors`, the default one first; never empty.
    pub assignors: Vec<Assignor>,
    /// `group.consumer.heartbeat.interval.ms`
    pub heartbeat_interval: Duration,
    /// `group.consumer.max.size`
    pub members_max: usize,
    pub migration: MigrationPolicy,
    /// `group.consumer.session.timeout.ms`
    pub session_timeout: Duration,
}

impl Default for ConsumerGroupConfig {
    fn default() -> ConsumerGroupConfig {
        ConsumerGroupConfig {
            assignment_interval: Duration::from_secs(1),
            assignors: vec![Assignor::Uniform, Assignor::Range],
            heartbeat_interval: Duration::from_secs(5),
            members_max: i32::MAX as usize,
            migration: MigrationPolicy::default(),
            session_timeout: Duration::from_secs(45),
        }
    }
}

impl ConsumerGroupConfig {
    pub(super) fn default_assignor(&self) -> Assignor {
        self.assignors.first().copied().unwrap_or(Assignor::Uniform)
    }
}

impl GroupConfig {
    /// The config of one consumer group, with its dynamic overrides applied.
    pub(in crate::group) fn of_consumer_group(&self, image: &Image, group_id: &str) -> ConsumerGroupConfig {
        let mut config = self.consumer.clone();
        let dynamic = DynamicConfigs::new(image, self.node_id, group_id);
        // This is the only one of these broker configs that is dynamic.
        dynamic.apply_broker(&mut config.assignment_interval, "group.consumer.assignment.interval.ms");
        dynamic.apply_group(&mut config.assignment_interval, "consumer.assignment.interval.ms");
        dynamic.apply_group(&mut config.heartbeat_interval, "consumer.heartbeat.interval.ms");
        dynamic.apply_group(&mut config.session_timeout, "consumer.session.timeout.ms");
        config
    }
}
