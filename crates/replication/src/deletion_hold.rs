//! Holds back the deletions that only this broker's static defaults would cause, and those of its peers would not
//! ([`metadata::shared_configs`]). The hold follows from the image by which logs are configured, and a log deletes
//! nothing before it is configured. So it is in force before the first deletion, however this broker gets a replica.
use std::sync::Arc;

use env::sync::Mutex;
use metadata::configs::BrokerConfigs;
use metadata::shared_configs::ConfigMismatch;
use metadata::{Image, Resource, Update};
use record::BrokerId;

pub(crate) struct DeletionHold {
    node: BrokerId,
    fixed: BrokerConfigs,
    state: Mutex<HoldState>,
}

struct HoldState {
    held: Vec<ConfigMismatch>,
    /// The static configs, with the held values in place of this broker's own.
    configs: Arc<BrokerConfigs>,
}

impl DeletionHold {
    pub fn new(node: BrokerId, fixed: &BrokerConfigs) -> Self {
        let state = HoldState { held: Vec::new(), configs: Arc::new(fixed.clone()) };
        Self { node, fixed: fixed.clone(), state: Mutex::new(state) }
    }

    /// The static configs from which the configs of logs must be resolved.
    pub fn configs(&self) -> Arc<BrokerConfigs> {
        self.state.lock().configs.clone()
    }

    /// The number that this broker follows in place of its own value of a static config, if that is held back.
    pub fn held_number(&self, key: &str) -> Option<u64> {
        self.state.lock().held.iter().find(|it| it.key == key)?.held_at.as_ref()?.parse().ok()
    }

    pub fn update(&self, before: &Image, update: &Update) {
        // A broker that was unregistered states nothing until it has registered again, and keeps its hold meanwhile.
        if !may_change_hold(before, update) || update.image.brokers.find(self.node).is_none() {
            return;
        }
        let (held, mut state) = (update.image.held_deletions(self.node), self.state.lock());
        if held == state.held {
            return;
        }
        held.iter().filter(|it| !state.held.contains(it)).for_each(|mismatch| tracing::warn!("{mismatch}"));
        if held.is_empty() {
            tracing::info!("this broker no longer holds back any deletion or expiry");
        }
        let values = held.iter().filter_map(|it| Some((it.key.as_str(), it.held_at.as_deref()?)));
        let configs = Arc::new(self.fixed.iter().chain(values).collect());
        *state = HoldState { held, configs };
    }

    /// Makes tiering resolve all configs again, which it does whenever [`Self::configs`] returns another value.
    pub fn mark_changed(&self) {
        let mut state = self.state.lock();
        state.configs = Arc::new(BrokerConfigs::clone(&state.configs));
    }

    pub fn notices(&self) -> Vec<String> {
        self.state.lock().held.iter().map(ToString::to_string).collect()
    }
}

/// Most changes of a registration, such as fencing and new journal positions, leave its configs as they are.
fn may_change_hold(before: &Image, Update { image, delta }: &Update) -> bool {
    let epoch_in = |image: &Image, id: BrokerId| image.brokers.find(id).map(|broker| broker.epoch);
    delta.brokers.iter().any(|id| epoch_in(before, *id) != epoch_in(image, *id))
        || delta.configs.iter().any(|resource| matches!(resource, Resource::Broker(_) | Resource::BrokerDefault))
        || !before.operations.differing().eq(image.operations.differing())
}
