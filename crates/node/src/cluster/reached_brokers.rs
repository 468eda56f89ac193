//! Which brokers this node has reached at their advertised address since they registered. The failure detector finds
//! that out, and heartbeats tell the controller, which moves no replica to a broker that the others cannot reach.
use std::collections::BTreeMap;

use env::sync::Mutex;
use metadata::Image;
use metadata::load_report::{Reachability, UNREACHED_MAX};
use record::BrokerId;

/// The state of each other registered broker.
#[derive(Default)]
pub(crate) struct ReachedBrokers(Mutex<BTreeMap<BrokerId, BrokerState>>);

struct BrokerState {
    epoch: i64,
    /// Whether a connection to the inter-broker listener has succeeded in this epoch.
    has_connected: bool,
    /// Whether the broker is new, and has yet to pass the check of its client listeners.
    awaits_check: bool,
}

impl ReachedBrokers {
    pub fn follow(&self, image: &Image, own_id: BrokerId) {
        let mut known = self.0.lock();
        known.retain(|id, state| image.brokers.find(*id).is_some_and(|broker| broker.epoch == state.epoch));
        for broker in image.brokers.iter().filter(|broker| broker.id != own_id) {
            known.entry(broker.id).or_insert(BrokerState {
                epoch: broker.epoch,
                has_connected: false,
                awaits_check: false,
            });
        }
    }

    pub fn note_connection(&self, broker: BrokerId, epoch: i64) {
        self.0.lock().entry(broker).and_modify(|state| state.has_connected |= state.epoch == epoch);
    }

    pub fn set_awaits_check(&self, broker: BrokerId, epoch: i64, awaits_check: bool) {
        let mut known = self.0.lock();
        if let Some(state) = known.get_mut(&broker).filter(|state| state.epoch == epoch) {
            state.awaits_check = awaits_check;
        }
    }

    /// Returns `None` if more brokers are unreached than a report holds, which says more about this node than them.
    pub fn report(&self) -> Option<Reachability> {
        let known = self.0.lock();
        let unreached: Vec<BrokerId> =
            known.iter().filter(|(_, state)| !state.has_connected || state.awaits_check).map(|it| *it.0).collect();
        let newest_epoch = known.values().map(|state| state.epoch).max().unwrap_or(-1);
        (unreached.len() <= UNREACHED_MAX).then_some(Reachability { newest_epoch, unreached })
    }
}
