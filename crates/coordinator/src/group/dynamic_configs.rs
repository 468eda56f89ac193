//! Applies dynamic broker and group configs, which the controller has validated, on top of the static ones.

use std::time::Duration;

use metadata::{Configs, Image, Resource};
use record::BrokerId;

pub(super) struct DynamicConfigs<'a> {
    configs: &'a Configs,
    node_id: BrokerId,
    group: Resource,
}

impl<'a> DynamicConfigs<'a> {
    pub fn new(image: &'a Image, node_id: BrokerId, group_id: &str) -> Self {
        Self { configs: &image.configs, node_id, group: Resource::Group(group_id.into()) }
    }

    pub fn group_value(&self, name: &str) -> Option<&'a str> {
        self.configs.value(&self.group, name)
    }

    /// Overrides `field` if the group has a config of this name.
    pub fn apply_group(&self, field: &mut Duration, name: &str) {
        apply(field, self.group_value(name));
    }

    /// Overrides `field` if this key was set at runtime for this broker or for all brokers.
    pub fn apply_broker(&self, field: &mut Duration, name: &str) {
        apply(field, self.configs.dynamic_broker_value(self.node_id, name));
    }
}

fn apply(field: &mut Duration, ms: Option<&str>) {
    if let Some(ms) = ms.and_then(|ms| ms.trim().parse().ok()) {
        *field = Duration::from_millis(ms);
    }
}
