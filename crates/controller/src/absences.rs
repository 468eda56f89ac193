//! Since when each broker has been fenced or unfenced, and each log directory offline, by this node's monotonic clock.
//! Every controller notes this as it applies records, so that a failover does not restart the wait for healing.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Instant;
use metadata::{Brokers, Image, Partition};
use protocol::{MetadataRecord, Uuid};
use record::BrokerId;

/// A standby does not learn when the last replica has left a removed broker or directory. Beyond this many entries it
/// forgets those, which can only lengthen a wait.
const ENTRIES_MAX: usize = 100_000;

#[derive(Clone, Debug, Default)]
pub struct Absences {
    /// The registrations at the last observation.
    brokers: Brokers,
    changed_at: BTreeMap<Location, Instant>,
    /// How long each unfenced broker had been fenced before.
    last_absences: BTreeMap<BrokerId, Duration>,
}

/// A whole broker, or one of its log directories.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Location {
    pub broker: BrokerId,
    pub directory: Option<Uuid>,
}

impl Absences {
    /// Whether a record can change which brokers and directories are online.
    pub fn is_affected_by(record: &MetadataRecord) -> bool {
        match record {
            MetadataRecord::BrokerRegistrationChange(change) => change.fenced != 0 || !change.log_dirs.is_empty(),
            MetadataRecord::RegisterBroker(_)
            | MetadataRecord::UnregisterBroker(_)
            | MetadataRecord::FenceBroker(_)
            | MetadataRecord::UnfenceBroker(_) => true,
            _ => false,
        }
    }

    /// Notes the differences between these registrations and the last ones.
    pub fn observe(&mut self, brokers: &Brokers, now: Instant) {
        for broker in brokers.iter() {
            let before = self.brokers.find(broker.id);
            if before.is_none_or(|before| before.fenced != broker.fenced) {
                let since = self.changed_at.insert(Location::of_broker(broker.id), now);
                match since.filter(|_| before.is_some() && !broker.fenced) {
                    Some(since) => self.last_absences.insert(broker.id, now - since),
                    None => self.last_absences.remove(&broker.id),
                };
            }
            let known = before.iter().flat_map(|before| &before.directories);
            for gone in known.filter(|directory| !broker.directories.contains(directory)) {
                self.changed_at.insert(Location { broker: broker.id, directory: Some(*gone) }, now);
            }
        }
        for unregistered in self.brokers.unfenced().filter(|before| brokers.find(before.id).is_none()) {
            self.changed_at.insert(Location::of_broker(unregistered.id), now);
            self.last_absences.remove(&unregistered.id);
        }
        self.brokers = brokers.clone();
        if self.changed_at.len() > ENTRIES_MAX {
            self.set_offline(&BTreeMap::new(), now);
        }
    }

    /// Starts the wait for locations with offline replicas whose failure this node has not seen, and forgets removed
    /// brokers and directories that have none.
    pub fn set_offline(&mut self, offline: &BTreeMap<Location, u64>, now: Instant) {
        self.changed_at.retain(|location, _| match (self.brokers.find(location.broker), location.directory) {
            (Some(_), None) => true,
            // The replicas of a fenced broker count for the whole broker, whatever their directory.
            (Some(broker), Some(_)) if broker.fenced => true,
            _ => offline.contains_key(location),
        });
        for location in offline.keys() {
            self.changed_at.entry(*location).or_insert(now);
        }
    }

    /// When a broker was last fenced or unfenced, or when a directory went offline. It is `now` if that is not known.
    pub fn since(&self, location: Location, now: Instant) -> Instant {
        self.changed_at.get(&location).copied().unwrap_or(now)
    }

    /// Whether a broker was fenced for at least `span`, and has been back for less than that.
    pub fn has_just_returned(&self, broker: BrokerId, span: Duration, now: Instant) -> bool {
        self.last_absences.get(&broker).is_some_and(|absence| *absence >= span)
            && now - self.since(Location::of_broker(broker), now) < span
    }
}

impl Location {
    pub fn of_broker(broker: BrokerId) -> Self {
        Self { broker, directory: None }
    }

    /// What keeps a replica offline: its broker, which is fenced or unregistered, or else its directory.
    pub fn of_offline_replica(image: &Image, partition: &Partition, id: BrokerId) -> Option<Self> {
        let Some(broker) = image.brokers.find(id).filter(|broker| !broker.fenced) else {
            return Some(Self::of_broker(id));
        };
        let directory = partition.directory_of(id).filter(|directory| !broker.has_online_directory(*directory))?;
        Some(Self { broker: id, directory: Some(directory) })
    }
}

impl std::fmt::Display for Location {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.directory {
            None => write!(f, "broker {}", self.broker),
            Some(_) => write!(f, "a log directory of broker {}", self.broker),
        }
    }
}
