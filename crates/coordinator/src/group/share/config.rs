//! The keys `group.share.*` that are about members, with Kafka 4.4's defaults, and the settings of single groups.

use std::time::Duration;

use metadata::Image;

use crate::group::GroupConfig;
use crate::group::dynamic_configs::DynamicConfigs;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ShareGroupConfig {
    /// `group.share.assignment.interval.ms`: the shortest time between two targets of one group.
    pub assignment_interval: Duration,
    /// `group.share.heartbeat.interval.ms`
    pub heartbeat_interval: Duration,
    /// `group.share.initialize.retry.interval.ms`: a share coordinator that has not answered for this long is told of a
    /// new partition again.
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
    /// The configuration of one group, which may have times of its own.
    pub(super) fn of_share_group(&self, image: &Image, group_id: &str) -> ShareGroupConfig {
        let mut config = self.share.clone();
        let dynamic = DynamicConfigs::new(image, self.node_id, group_id);
        // Of the broker's keys only this one may change at runtime.
        dynamic.apply_broker(&mut config.assignment_interval, "group.share.assignment.interval.ms");
        dynamic.apply_group(&mut config.assignment_interval, "share.assignment.interval.ms");
        dynamic.apply_group(&mut config.heartbeat_interval, "share.heartbeat.interval.ms");
        dynamic.apply_group(&mut config.session_timeout, "share.session.timeout.ms");
        config
    }
}
