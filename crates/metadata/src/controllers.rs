//! The controller registrations in a metadata image, with the endpoints for brokers and tools (KIP-919).

use std::sync::Arc;

use protocol::register_controller_record::RegisterControllerRecord;
use record::BrokerId;

use crate::copy_on_write_map::PersistentMap;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Controllers(PersistentMap<BrokerId, Arc<RegisterControllerRecord>>);

impl Controllers {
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
