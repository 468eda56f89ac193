//! What operators have asked of single brokers, as entries of the [`OperationState`].

use protocol::config_record::ConfigRecord;
use record::BrokerId;

use crate::OperationState;

const DRAIN: &str = "drain.";
const MAINTENANCE: &str = "maintenance";

/// A broker that gives all of its replicas away, and gets no new ones.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Drain {
    Keep,
    /// The broker is unregistered once it is empty, stopped and no voter.
    Remove,
}

/// The cluster's one permission to stop a broker.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct MaintenanceLease {
    pub broker: BrokerId,
    /// The broker's epoch when the lease was granted. A higher one shows that the broker has restarted since.
    pub broker_epoch: i64,
    /// The metadata offset of the grant or of its last renewal.
    pub granted_at_offset: i64,
}

impl OperationState {
    pub fn drain_of(&self, broker: BrokerId) -> Option<Drain> {
        self.get(&format!("{DRAIN}{broker}")).map(Drain::parse)
    }

    pub fn draining(&self) -> impl Iterator<Item = (BrokerId, Drain)> {
        self.with_prefix(DRAIN).filter_map(|(id, value)| Some((BrokerId(id.parse().ok()?), Drain::parse(value))))
    }

    pub fn maintenance(&self) -> Option<MaintenanceLease> {
        let mut numbers = self.get(MAINTENANCE)?.split(',');
        Some(MaintenanceLease {
            broker: BrokerId(numbers.next()?.parse().ok()?),
            broker_epoch: numbers.next()?.parse().ok()?,
            granted_at_offset: numbers.next()?.parse().ok()?,
        })
    }
}

impl Drain {
    pub fn record(broker: BrokerId, drain: Option<Drain>) -> ConfigRecord {
        let value = drain.map(|drain| if drain == Drain::Remove { "remove" } else { "keep" });
        OperationState::record(&format!("{DRAIN}{broker}"), value)
    }

    fn parse(value: &str) -> Drain {
        if value == "remove" { Drain::Remove } else { Drain::Keep }
    }
}

impl MaintenanceLease {
    pub fn record(lease: Option<MaintenanceLease>) -> ConfigRecord {
        let value = lease.map(|lease| format!("{},{},{}", lease.broker, lease.broker_epoch, lease.granted_at_offset));
        OperationState::record(MAINTENANCE, value.as_deref())
    }
}
