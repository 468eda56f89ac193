//! Remembers when each broker last sent a heartbeat. The time is noted before the heartbeat waits for its decision: a
//! busy controller must not take living brokers for dead (KAFKA-15019).

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::Instant;
use metadata::Image;
use record::BrokerId;

use crate::disk_health::DiskHealth;

#[derive(Debug)]
pub struct BrokerSessions {
    /// `broker.session.timeout.ms`
    pub max: Duration,
    /// What the heartbeats have said about the brokers' disks.
    pub disks: DiskHealth,
    /// `None` while this node does not lead.
    contacts: Mutex<Option<BTreeMap<BrokerId, LastHeartbeat>>>,
}

#[derive(Clone, Copy, Debug)]
struct LastHeartbeat {
    /// The epoch of the registration that the heartbeat named.
    epoch: i64,
    at: Instant,
    /// Whether this controller has had a heartbeat itself, and not only an earlier controller.
    has_heartbeat: bool,
}

impl BrokerSessions {
    pub fn new(max: Duration) -> Self {
        Self { max, disks: DiskHealth::default(), contacts: Mutex::default() }
    }

    fn contacts(&self) -> MutexGuard<'_, Option<BTreeMap<BrokerId, LastHeartbeat>>> {
        self.contacts.lock().unwrap_or_else(PoisonError::into_inner) // A map of times is right after any panic.
    }

    /// Begins when this node starts to lead. It does not know when the brokers last sent a heartbeat, so each unfenced
    /// one gets a whole session, even if it is dead and will never send one (KAFKA-18138).
    pub fn begin(&self, image: &Image, now: Instant) {
        self.disks.forget_all();
        let unfenced = image.brokers.unfenced();
        *self.contacts() = Some(
            unfenced
                .map(|broker| (broker.id, LastHeartbeat { epoch: broker.epoch, at: now, has_heartbeat: false }))
                .collect(),
        );
    }

    /// Ends when this node leads no more.
    pub fn end(&self) {
        *self.contacts() = None;
    }

    /// Notes a heartbeat, unless it names an old registration. Returns whether this node leads.
    pub fn on_heartbeat(&self, broker: BrokerId, epoch: i64, image: &Image, now: Instant) -> bool {
        let mut contacts = self.contacts();
        let Some(contacts) = &mut *contacts else { return false };
        if image.brokers.find(broker).is_some_and(|known| known.epoch == epoch) {
            contacts.insert(broker, LastHeartbeat { epoch, at: now, has_heartbeat: true });
        }
        true
    }

    /// Whether the session of this registration lasts. It begins with the first heartbeat.
    pub fn is_live(&self, broker: BrokerId, epoch: i64, now: Instant) -> bool {
        let contacts = self.contacts();
        let contact = contacts.as_ref().and_then(|contacts| contacts.get(&broker));
        contact.is_some_and(|contact| contact.epoch == epoch && now < contact.at + self.max)
    }

    /// Whether this node has had a heartbeat of the broker since it leads.
    pub fn has_heartbeat(&self, broker: BrokerId) -> bool {
        self.contacts().as_ref().and_then(|contacts| contacts.get(&broker)).is_some_and(|contact| contact.has_heartbeat)
    }

    pub fn remove(&self, broker: BrokerId) {
        self.disks.forget(broker);
        if let Some(contacts) = &mut *self.contacts() {
            contacts.remove(&broker);
        }
    }

    /// The broker whose session ends first, and when. That time may have passed.
    pub fn next_to_end(&self) -> Option<(BrokerId, Instant)> {
        let contacts = self.contacts();
        let ends = contacts.iter().flatten().map(|(broker, contact)| (*broker, contact.at + self.max));
        ends.min_by_key(|(_, end)| *end)
    }

    /// Prolongs all sessions by a pause in which this process did not run, and so could hear no broker (KAFKA-17793).
    pub fn extend_all(&self, pause: Duration, now: Instant) {
        for contact in self.contacts().iter_mut().flat_map(BTreeMap::values_mut) {
            contact.at = (contact.at + pause).min(now);
        }
    }
}
