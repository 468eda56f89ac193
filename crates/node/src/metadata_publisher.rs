//! Passes each new image of the cluster to the parts of this node that act on it, in order. Images from before this process has
//! registered are not passed on: in them this broker may still lead, in an epoch that belongs to its earlier process.
use std::sync::Arc;

use metadata::{Delta, Resource, Update};
use protocol::Uuid;
use record::BrokerId;
use replication::Replicas;
use server::groups::GroupCoordinators;
use server::share_partitions::SharePartitions;
use server::share_states::ShareStates;
use server::telemetry::Telemetry;
use server::transactions::Transactions;

use crate::cluster::broker_lifecycle::Lifecycle;
use crate::cluster::deleted_topics::RemovedTopicsFile;
use crate::listeners::connection_limits::CurrentLimits;
use crate::settings::broker_configs::NodeConfigs;
use crate::settings::ignored_keys::KeysWithoutEffect;
use crate::settings::log_cleaner::Cleaner;

pub(crate) struct Publisher {
    pub node_id: BrokerId,
    pub replicas: Arc<Replicas>,
    pub groups: GroupCoordinators,
    pub share_partitions: SharePartitions,
    pub share_states: ShareStates,
    pub transactions: Transactions,
    pub configs: Arc<NodeConfigs>,
    pub cleaner: Cleaner,
    pub keys_without_effect: KeysWithoutEffect,
    pub connection_limits: Arc<CurrentLimits>,
    pub telemetry: Arc<Telemetry>,
    pub lifecycle: Arc<Lifecycle>,
    pub removed_topics: Arc<RemovedTopicsFile>,
    /// Whether an image has had the registration of this process.
    pub is_registered: bool,
}

impl Publisher {
    pub fn publish(&mut self, update: &Update) {
        let image = &update.image;
        let found = image.brokers.find(self.node_id);
        let own = found.filter(|found| found.incarnation == self.lifecycle.incarnation());
        if self.is_registered {
            let is_replaced = found.is_some() && own.is_none();
            let has_changed = self.replicas.set_replaced(is_replaced);
            self.tell(update);
            if has_changed {
                if is_replaced {
                    tracing::error!(
                        node_id = self.node_id.0,
                        "another process has registered with this node's id: this one leads and follows nothing any more. \
                         Stop one of the two, and give each broker an id of its own"
                    );
                }
                self.tell(&Update { delta: Delta::of_all(image), image: image.clone() });
            }
        } else if own.is_some() {
            self.is_registered = true;
            self.replicas.settle_strays(&self.removed_topics.complete(image));
            self.tell(&Update { delta: Delta::of_all(image), image: image.clone() });
        }
        self.lifecycle.applied(image.position.offset.value() - 1, own.is_some_and(|own| !own.fenced));
    }

    fn tell(&mut self, update: &Update) {
        let cordoned = self.configs.cordoned_log_dirs(&update.image);
        let directories = self.replicas.directories();
        let ids = cordoned.iter().filter_map(|path| directories.find(path.to_str()?)?.online());
        let can_cordon = update.image.metadata_version().has_cordoned_directories();
        self.lifecycle.cordon(can_cordon.then(|| ids.map(|directory| Uuid(directory.id().0)).collect()));
        self.replicas.placement().cordon(cordoned);
        self.cleaner.reconfigure(&self.configs, update, directories);
        self.keys_without_effect.warn(update);
        self.replicas.apply(update);
        if self.replicas.has_new_reports(update) {
            self.lifecycle.heartbeat_now();
        }
        self.groups.apply(update);
        self.share_partitions.apply(update);
        self.share_states.apply(update);
        self.transactions.apply(update);
        self.connection_limits.refresh(&update.image);
        if update.delta.configs.iter().any(|resource| matches!(resource, Resource::ClientMetrics(_))) {
            self.telemetry.subscriptions_changed();
        }
    }
}
