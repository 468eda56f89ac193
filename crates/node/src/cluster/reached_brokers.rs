//! Which brokers this node has reached at their advertised address since they registered. The failure detector finds
//! that out, and heartbeats tell the controller, which moves no replica to a broker that the others cannot reach.
use std::collections::BTreeMap;

use env::sync::Mutex;
use metadata::Image;
use metadata::load_report::{Reachability, UNREACHED_MAX};
use record::BrokerId;

/// The epoch of each other registered broker, and whether a connection to it has succeeded in that epoch.
#[derive(Default)]
pub(crate) struct ReachedBrokers(Mutex<BTreeMap<BrokerId, (i64, bool)>>);

impl ReachedBrokers {
    pub fn follow(&self, image: &Image, own_id: BrokerId) {
        let mut known = self.0.lock();
        known.retain(|id, (epoch, _)| image.brokers.find(*id).is_some_and(|broker| broker.epoch == *epoch));
        for broker in image.brokers.iter().filter(|broker| broker.id != own_id) {
            known.entry(broker.id).or_insert((broker.epoch, false));
        }
    }

    pub fn note_connection(&self, broker: BrokerId, epoch: i64) {
        self.0.lock().entry(broker).and_modify(|(known, is_reached)| *is_reached |= *known == epoch);
    }

    /// Returns `None` if more brokers are unreached than a report holds, which says more about this node than them.
    pub fn report(&self) -> Option<Reachability> {
        let known = self.0.lock();
        let unreached: Vec<BrokerId> =
            known.iter().filter(|(_, (_, is_reached))| !is_reached).map(|it| *it.0).collect();
        let newest_epoch = known.values().map(|(epoch, _)| *epoch).max().unwrap_or(-1);
        (unreached.len() <= UNREACHED_MAX).then_some(Reachability { newest_epoch, unreached })
    }
}
