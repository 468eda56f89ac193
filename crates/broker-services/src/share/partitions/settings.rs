//! The share group configs: the broker's `group.share.*` defaults and bounds, and the overrides of individual groups.
use std::time::Duration;

use coordinator::share_partition::SharePartitionConfig;
use metadata::configs::OffsetReset;
use metadata::{Image, Resource};
use replication::partition::Visibility;

use super::dead_letter_queue;
use crate::features::SHARE_VERSION;

#[derive(Clone, Debug)]
pub struct ShareGroupSettings {
    /// `group.share.delivery.count.limit`
    pub deliveries_max: Bounded,
    /// `group.share.record.lock.duration.ms`
    pub lock_ms: Bounded,
    /// `group.share.partition.max.record.locks`
    pub locks_max: Bounded,
    /// `group.share.max.share.sessions`
    pub sessions_max: usize,
}

/// The broker's default for a group config, and the minimum and maximum that a group may set.
#[derive(Clone, Copy, Debug)]
pub struct Bounded {
    pub default: i32,
    pub least: i32,
    pub most: i32,
}

impl Default for ShareGroupSettings {
    fn default() -> Self {
        let bounded = |default, least, most| Bounded { default, least, most };
        Self {
            deliveries_max: bounded(5, 2, 10),
            lock_ms: bounded(30_000, 15_000, 60_000),
            locks_max: bounded(2000, 100, 4000),
            sessions_max: 2000,
        }
    }
}

impl ShareGroupSettings {
    pub fn rules(&self, image: &Image, group_id: &str) -> SharePartitionConfig {
        let group = Resource::Group(group_id.into());
        let value = |name: &str| image.configs.value(&group, name).map(str::trim);
        let number = |name: &str, of_broker: Bounded| match value(name).and_then(|text| text.parse().ok()) {
            // The value is clamped, because the broker's bounds may have changed since it was set.
            Some(own) => of_broker.most.min(own).max(of_broker.least),
            None => of_broker.default,
        };
        let lock_ms = number("share.record.lock.duration.ms", self.lock_ms).unsigned_abs();
        SharePartitionConfig {
            allows_renewal: !value("share.renew.acknowledge.enable")
                .is_some_and(|text| text.eq_ignore_ascii_case("false")),
            deliveries_max: i16::try_from(number("share.delivery.count.limit", self.deliveries_max))
                .unwrap_or(i16::MAX),
            has_dead_letters: image.features.level(SHARE_VERSION).unwrap_or(0) >= 2
                && dead_letter_queue::topic_of(image, group_id).is_some(),
            lock_duration: Duration::from_millis(lock_ms.into()),
            locks_max: number("share.partition.max.record.locks", self.locks_max).into(),
        }
    }
}

/// Returns which records the group may read, according to its `share.isolation.level`.
pub fn visibility(image: &Image, group_id: &str) -> Visibility {
    match image.configs.value(&Resource::Group(group_id.into()), "share.isolation.level").map(str::trim) {
        Some("read_committed") => Visibility::Committed,
        _ => Visibility::Uncommitted,
    }
}

/// Returns the group's `share.auto.offset.reset`, which decides where it starts in a new partition.
pub fn offset_reset(image: &Image, group_id: &str) -> OffsetReset {
    let own = image.configs.value(&Resource::Group(group_id.into()), "share.auto.offset.reset");
    own.and_then(OffsetReset::parse).unwrap_or(OffsetReset::Latest)
}
