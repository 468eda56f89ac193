//! The `group.streams.*` configs with Kafka 4.4's defaults, and their per-group overrides.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::Image;

use crate::group::GroupConfig;
use crate::group::dynamic_configs::DynamicConfigs;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct StreamsGroupConfig {
    /// `group.streams.acceptable.recovery.lag`: the largest lag at which a member counts as caught up.
    pub acceptable_recovery_lag: i64,
    /// `group.streams.assignment.interval.ms`: the minimum time between two target assignments of a group.
    pub assignment_interval: Duration,
    /// `group.streams.heartbeat.interval.ms`
    pub heartbeat_interval: Duration,
    /// `group.streams.initial.rebalance.delay.ms`: how long an empty group waits for more members after its first.
    pub initial_rebalance_delay: Duration,
    /// `group.streams.max.size`
    pub members_max: usize,
    /// `group.streams.rack.aware.assignment.tags`
    pub rack_aware_tags: Vec<String>,
    /// `group.streams.session.timeout.ms`
    pub session_timeout: Duration,
    /// `group.streams.num.standby.replicas`
    pub standby_replicas: i32,
    /// `group.streams.task.offset.interval.ms`: how often members report their task offsets.
    pub task_offset_interval: Duration,
}

impl Default for StreamsGroupConfig {
    fn default() -> StreamsGroupConfig {
        StreamsGroupConfig {
            acceptable_recovery_lag: 10_000,
            assignment_interval: Duration::from_secs(1),
            heartbeat_interval: Duration::from_secs(5),
            initial_rebalance_delay: Duration::from_secs(3),
            members_max: i32::MAX as usize,
            rack_aware_tags: Vec::new(),
            session_timeout: Duration::from_secs(45),
            standby_replicas: 0,
            task_offset_interval: Duration::from_secs(60),
        }
    }
}

/// The name of the only assignor.
pub(super) const ASSIGNOR: &str = "sticky";

// The keys of the assignment configs that are stored in the group's metadata record.
pub(super) const STANDBY_REPLICAS: &str = "num.standby.replicas";
const RACK_AWARE_TAGS: &str = "rack.aware.assignment.tags";

impl GroupConfig {
    /// The config of one streams group, with its dynamic overrides applied.
    pub(in crate::group) fn of_streams_group(&self, image: &Image, group_id: &str) -> StreamsGroupConfig {
        let mut config = self.streams.clone();
        let dynamic = DynamicConfigs::new(image, self.node_id, group_id);
        // This is the only one of these broker configs that is dynamic.
        dynamic.apply_broker(&mut config.assignment_interval, "group.streams.assignment.interval.ms");
        dynamic.apply_group(&mut config.assignment_interval, "streams.assignment.interval.ms");
        dynamic.apply_group(&mut config.heartbeat_interval, "streams.heartbeat.interval.ms");
        dynamic.apply_group(&mut config.initial_rebalance_delay, "streams.initial.rebalance.delay.ms");
        dynamic.apply_group(&mut config.session_timeout, "streams.session.timeout.ms");
        let value = |name: &str| dynamic.group_value(name);
        if let Some(count) = value("streams.num.standby.replicas").and_then(|value| value.trim().parse().ok()) {
            config.standby_replicas = count;
        }
        if let Some(tags) = value("streams.rack.aware.assignment.tags") {
            let tags = tags.split(',').map(str::trim).filter(|tag| !tag.is_empty());
            config.rack_aware_tags = tags.map(str::to_owned).collect();
        }
        config
    }
}

impl StreamsGroupConfig {
    /// The configs whose change triggers a new target assignment.
    pub(super) fn of_assignment(&self) -> BTreeMap<String, String> {
        let mut configs = BTreeMap::from([(STANDBY_REPLICAS.to_owned(), self.standby_replicas.to_string())]);
        if !self.rack_aware_tags.is_empty() {
            configs.insert(RACK_AWARE_TAGS.to_owned(), self.rack_aware_tags.join(","));
        }
        configs
    }
}
