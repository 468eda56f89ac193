//! Applies each new metadata image to the broker's services, like Kafka's `BrokerMetadataPublisher`. Images from before
//! this process registered are skipped: in them this broker may still be a leader, in an epoch of its earlier process.
use std::sync::Arc;

use broker_services::Broker;
use metadata::{Delta, Update};
use record::BrokerId;
use replication::{LocalMetadataLog, Replicas};

use crate::cluster::broker_lifecycle::BrokerLifecycle;
use crate::cluster::cluster_metadata::ClusterMetadata;
use crate::cluster::deleted_topics::DeletedTopicsFile;
use crate::disks::failure_handler::FatalFailure;
use crate::service_lifecycle::Services;

const HAS_GONE_BACK: &str = "the metadata log has failed: the controllers have forgotten changes that this broker has \
                             applied, and it must be started again to check its logs";

pub(crate) struct MetadataPublisher {
    node_id: BrokerId,
    replicas: Arc<Replicas>,
    lifecycle: Arc<BrokerLifecycle>,
    services: Arc<Services>,
    removed_topics: Arc<DeletedTopicsFile>,
    failure: FatalFailure,
    has_old_metadata_log: bool,
    metadata_log: LocalMetadataLog,
    /// Whether this process's registration has appeared in a metadata image yet.
    is_registered: bool,
}

impl MetadataPublisher {
    pub fn subscribe(
        metadata: &ClusterMetadata,
        broker: &Broker,
        lifecycle: &Arc<BrokerLifecycle>,
        services: &Arc<Services>,
        failure: &FatalFailure,
    ) {
        let quorum = metadata.quorum.clone();
        let metadata_log = LocalMetadataLog {
            directory_id: quorum.directory_id(),
            recovered_end: quorum.recovered_end(),
            crc_before: Arc::new(move |end| quorum.crc_before(end)),
        };

        let mut publisher = Self {
            node_id: broker.node_id,
            replicas: broker.replicas.clone(),
            lifecycle: lifecycle.clone(),
            services: services.clone(),
            removed_topics: metadata.removed_topics.clone(),
            has_old_metadata_log: metadata.has_old_log,
            failure: failure.clone(),
            metadata_log,
            is_registered: false,
        };
        metadata.subscribers.subscribe(Box::new(move |update: &Update| publisher.publish(update)));
    }

    fn publish(&mut self, update: &Update) {
        let image = &update.image;
        // Its logs may have leader epochs that the metadata has not reached. Only the election after a start raises those.
        if self.is_registered && self.replicas.has_gone_back(image) {
            return self.failure.set(HAS_GONE_BACK.to_owned());
        }

        let found = image.brokers.find(self.node_id);
        let own = found.filter(|found| found.incarnation == self.lifecycle.incarnation());
        if self.is_registered {
            let is_replaced = found.is_some() && own.is_none();
            let has_changed = self.replicas.set_replaced(is_replaced);
            self.services.apply(update);
            if has_changed {
                if is_replaced {
                    tracing::error!(
                        node_id = self.node_id.0,
                        "another process has registered with this node's id: this one no longer leads or follows any partition. \
                         Stop one of the two, and give each broker an id of its own"
                    );
                }
                self.services.apply(&Update { delta: Delta::of_all(image), image: image.clone() });
            }
        } else if own.is_some() {
            self.is_registered = true;
            self.replicas.check_for_rollback(image, &self.metadata_log);
            self.replicas.settle_strays(&self.removed_topics.complete(image), self.has_old_metadata_log);
            self.services.apply(&Update { delta: Delta::of_all(image), image: image.clone() });
            self.replicas.start_rollback_tasks();
        }
        self.lifecycle.applied(image.position.offset.value() - 1, own.is_some_and(|own| !own.fenced));
    }
}
