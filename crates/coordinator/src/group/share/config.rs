//! The `group.share.*` configs that concern membership, with Kafka 4.4's defaults, and their per-group overrides.

use std::time::Duration;

use metadata::Image;

use crate::group::GroupConfig;
use crate::group::dynamic_configs::DynamicConfigs;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ShareGroupConfig {
    /// `group.share.assignment.interval.ms`: the minimum time between two target assignments of a group.
    pub assignment_interval: Duration,
    /// `group.share.heartbeat.interval.ms`
    pub heartbeat_interval: Duration,
    /// `group.share.initialize.retry.interval.ms`: an unconfirmed initialization is retried after this time.
    pub initialize_retry_interval: Duration,
    /// `group.share.max.size`
    pub members_max: usize,
    /// `group.share.session.timeout.ms`
    pub session_timeout: Duration,
}

impl Default for ShareGroupConfig {
    fn default() -> ShareGroupConfig {
        ShareGroupConfig {
            assignment_interval: Duration::from_secs(1),
            heartbeat_interval: Duration::from_secs(5),
            initialize_retry_interval: Duration::from_secs(30),
            members_max: 200,
            session_timeout: Duration::from_secs(45),
        }
    }
}

impl GroupConfig {
    /// The config of one share group, with its dynamic overrides applied.
    pub(super) fn of_share_group(&self, image: &Image, group_id: &str) -> ShareGroupConfig {
        let mut config = self.share.clone();
        let dynamic = DynamicConfigs::new(image, self.node_id, group_id);
        // This is the only one of these broker configs that is dynamic.
        dynamic.apply_broker(&mut config.assignment_interval, "group.share.assignment.interval.ms");
        dynamic.apply_group(&mut config.assignment_interval, "share.assignment.interval.ms");
        dynamic.apply_group(&mut config.heartbeat_interval, "share.heartbeat.interval.ms");
        dynamic.apply_group(&mut config.session_timeout, "share.session.timeout.ms");
        config
    }
}
