//! Tracks when each broker last sent a heartbeat. The time is recorded before the heartbeat is queued, so that a busy
//! controller does not fence live brokers (KAFKA-15019).

use std::collections::BTreeMap;
use std::time::Duration;

use env::Instant;
use env::sync::{Mutex, MutexGuard};
use metadata::Image;
use record::BrokerId;

use crate::address_reports::AddressReports;
use crate::broker_loads::BrokerLoads;
use crate::disk_health::DiskHealth;
use crate::move_metrics::MoveMetrics;

#[derive(Debug)]
pub struct BrokerSessions {
    /// `broker.session.timeout.ms`
    pub max: Duration,
    /// The health of the brokers' disks, as reported in heartbeats.
    pub disks: DiskHealth,
    pub addresses: AddressReports,
    pub loads: BrokerLoads,
    pub moves: MoveMetrics,
    /// The last heartbeat of each broker, or `None` while this node is not the active controller.
    contacts: Mutex<Option<BTreeMap<BrokerId, LastHeartbeat>>>,
}

#[derive(Clone, Copy, Debug)]
struct LastHeartbeat {
    /// The broker epoch in the heartbeat.
    epoch: i64,
    at: Instant,
    /// When this controller last received a heartbeat. Unlike `at`, this is neither assumed on activation nor extended.
    received_at: Option<Instant>,
}

impl BrokerSessions {
    pub fn new(max: Duration) -> Self {
        let (loads, moves) = Default::default();
        Self {
            max,
            addresses: Default::default(),
            disks: DiskHealth::default(),
            loads,
            moves,
            contacts: Mutex::default(),
        }
    }

    fn contacts(&self) -> MutexGuard<'_, Option<BTreeMap<BrokerId, LastHeartbeat>>> {
        self.contacts.lock()
    }

    /// Starts tracking when this controller becomes active. Earlier heartbeat times are unknown, so each unfenced
    /// broker gets a full session, after which a dead one is fenced (KAFKA-18138).
    pub fn begin(&self, image: &Image, now: Instant) {
        self.disks.forget_all();
        self.loads.forget_all();
        let unfenced = image.brokers.unfenced();
        *self.contacts() = Some(
            unfenced
                .map(|broker| (broker.id, LastHeartbeat { epoch: broker.epoch, at: now, received_at: None }))
                .collect(),
        );
    }

    /// Stops tracking when this controller is no longer active.
    pub fn end(&self) {
        *self.contacts() = None;
        self.loads.forget_all();
        self.moves.publish(&Default::default());
    }

    /// Records a heartbeat, unless its broker epoch is stale. Returns whether this node is the active controller.
    pub fn on_heartbeat(&self, broker: BrokerId, epoch: i64, image: &Image, now: Instant) -> bool {
        let mut contacts = self.contacts();
        let Some(contacts) = &mut *contacts else { return false };
        if image.brokers.find(broker).is_some_and(|known| known.epoch == epoch) {
            contacts.insert(broker, LastHeartbeat { epoch, at: now, received_at: Some(now) });
        }
        true
    }

    /// Whether the broker has an unexpired session in this broker epoch. A session starts with the first heartbeat.
    pub fn is_live(&self, broker: BrokerId, epoch: i64, now: Instant) -> bool {
        let contacts = self.contacts();
        let contact = contacts.as_ref().and_then(|contacts| contacts.get(&broker));
        contact.is_some_and(|contact| contact.epoch == epoch && now < contact.at + self.max)
    }

    /// Whether this controller has received a heartbeat from the broker since it became active.
    pub fn has_heartbeat(&self, broker: BrokerId) -> bool {
        self.last_heartbeat_at(broker).is_some()
    }

    pub fn last_heartbeat_at(&self, broker: BrokerId) -> Option<Instant> {
        self.contacts().as_ref()?.get(&broker)?.received_at
    }

    pub fn remove(&self, broker: BrokerId) {
        self.disks.forget(broker);
        if let Some(contacts) = &mut *self.contacts() {
            contacts.remove(&broker);
        }
    }

    /// The broker whose session expires first, and when. That time may have passed.
    pub fn next_to_end(&self) -> Option<(BrokerId, Instant)> {
        let contacts = self.contacts();
        let ends = contacts.iter().flatten().map(|(broker, contact)| (*broker, contact.at + self.max));
        ends.min_by_key(|(_, end)| *end)
    }

    /// Extends all sessions by the time for which this process was stalled and missed heartbeats (KAFKA-17793).
    pub fn extend_all(&self, pause: Duration, now: Instant) {
        for contact in self.contacts().iter_mut().flat_map(BTreeMap::values_mut) {
            contact.at = (contact.at + pause).min(now);
        }
    }
}
