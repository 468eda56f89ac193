//! The registered brokers according to the metadata: which are eligible for an ISR, and their inter-broker endpoints.
use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::{Endpoint, Image};
use protocol::Uuid;
use record::{BrokerId, Offset};

use crate::failing_disks::FailingDisks;

#[derive(Clone, Debug, Default)]
pub struct LiveBrokers {
    by_id: BTreeMap<BrokerId, LiveBroker>,
    disks: Arc<FailingDisks>,
    /// The end offset of the metadata that these brokers are from.
    metadata_end: Offset,
    is_takeover_open: bool,
}

#[derive(Clone, Debug, PartialEq)]
struct LiveBroker {
    epoch: i64,
    /// The broker is neither fenced nor in controlled shutdown.
    is_active: bool,
    runs_kafka: bool,
    has_rack: bool,
    /// The endpoint of the broker's inter-broker listener.
    endpoint: Option<Endpoint>,
}

impl LiveBrokers {
    pub fn of(image: &Image, inter_broker_listener: &str) -> Self {
        let live = |broker: &Arc<metadata::Broker>| {
            let endpoint = broker.endpoint(inter_broker_listener).cloned();
            let runs_kafka = !broker.features.contains_key(metadata::ottla_version::FEATURE);
            let (is_active, has_rack) = (broker.is_active(), broker.rack.is_some());
            (broker.id, LiveBroker { epoch: broker.epoch, is_active, runs_kafka, has_rack, endpoint })
        };
        Self {
            by_id: image.brokers.iter().map(live).collect(),
            disks: Arc::default(),
            metadata_end: image.position.offset,
            is_takeover_open: image.is_takeover_open(),
        }
    }

    /// Attaches the list of failing disks, which changes independently of the metadata.
    pub fn with_disks(self, disks: Arc<FailingDisks>) -> Self {
        Self { disks, ..self }
    }

    pub fn is_older_than(&self, other: &Self) -> bool {
        self.metadata_end < other.metadata_end
    }

    /// Whether the brokers are being taken over from Kafka.
    pub fn is_takeover_open(&self) -> bool {
        self.is_takeover_open
    }

    pub fn has_rack(&self, broker: BrokerId) -> bool {
        self.by_id.get(&broker).is_some_and(|broker| broker.has_rack)
    }

    /// Whether both have the same brokers, with the same epochs, states and endpoints.
    pub fn has_same_brokers(&self, other: &Self) -> bool {
        self.by_id == other.by_id
    }

    /// Whether the controller keeps the replica that `broker` has in `directory` out of the ISR because of its disk.
    pub fn is_demoted(&self, broker: BrokerId, directory: Uuid) -> bool {
        self.disks.is_demoted(broker, directory)
    }

    /// Whether a follower that fetches with this broker epoch may join the ISR (`Partition.isReplicaIsrEligible`). -1
    /// means that the Fetch has no broker epoch.
    pub fn is_eligible(&self, broker: BrokerId, epoch: i64) -> bool {
        self.by_id.get(&broker).is_some_and(|live| live.is_active && (epoch == -1 || epoch == live.epoch))
    }

    pub fn is_active(&self, broker: BrokerId) -> bool {
        self.by_id.get(&broker).is_some_and(|live| live.is_active)
    }

    pub fn runs_kafka(&self, broker: BrokerId) -> bool {
        self.by_id.get(&broker).is_some_and(|live| live.runs_kafka)
    }

    /// Returns the broker epoch, or -1 if the broker is not registered.
    pub fn epoch_of(&self, broker: BrokerId) -> i64 {
        self.by_id.get(&broker).map_or(-1, |live| live.epoch)
    }

    pub fn endpoint_of(&self, broker: BrokerId) -> Option<&Endpoint> {
        self.by_id.get(&broker)?.endpoint.as_ref()
    }
}
