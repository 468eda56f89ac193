//! The controller registrations in a metadata image, with the endpoints for brokers and tools (KIP-919).

use std::sync::Arc;

use protocol::register_controller_record::RegisterControllerRecord;
use record::BrokerId;

use crate::copy_on_write_map::PersistentMap;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Controllers(PersistentMap<BrokerId, Arc<RegisterControllerRecord>>);

impl Controllers {
    /// The feature by which a controller states that its process has no broker role. It is never finalized.
    pub const WITHOUT_BROKER_FEATURE: &str = "ottla.config.process.roles=controller";

    /// Whether the node last started without the broker role. Kafka and older releases do not state that.
    pub fn is_without_broker(&self, id: BrokerId) -> bool {
        self.find(id).is_some_and(|it| it.features.iter().any(|feature| feature.name == Self::WITHOUT_BROKER_FEATURE))
    }

    pub fn find(&self, id: BrokerId) -> Option<&Arc<RegisterControllerRecord>> {
        self.0.get(&id)
    }

    /// All registered controllers, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = (BrokerId, &Arc<RegisterControllerRecord>)> + use<'_> {
        self.0.iter().map(|(id, controller)| (*id, controller))
    }

    pub(crate) fn insert(&mut self, controller: RegisterControllerRecord) {
        self.0.insert(BrokerId(controller.controller_id), Arc::new(controller));
    }

    pub(crate) fn remove(&mut self, id: BrokerId) -> bool {
        self.0.remove(&id).is_some()
    }
}
