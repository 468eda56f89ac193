//! What operators have asked of single brokers, as entries of the [`OperationState`].

use protocol::Uuid;
use protocol::config_record::ConfigRecord;
use record::BrokerId;

use crate::OperationState;

const DRAIN: &str = "drain.";
const MAINTENANCE: &str = "maintenance";
const RETURNING: &str = "returning.";

/// A broker that gives all of its replicas away, and gets no new ones.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Drain {
    Keep,
    /// The broker is unregistered once it is empty, stopped and no voter.
    Remove,
}

/// The cluster's one permission to stop a node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct MaintenanceLease {
    /// The node, which may also be only a controller.
    pub broker: BrokerId,
    /// The broker's epoch when the lease was granted, or -1. A higher one shows that the broker has restarted since.
    pub broker_epoch: i64,
    /// The incarnation id of the node's controller at the grant, or zero. It shows a restart of a node without a broker.
    pub controller_incarnation: Uuid,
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
            controller_incarnation: Uuid(numbers.next().unwrap_or("0").parse::<u128>().ok()?.to_be_bytes()),
        })
    }

    /// The brokers whose maintenance is over, and which are getting their leaderships back.
    pub fn returning(&self) -> impl Iterator<Item = BrokerId> {
        self.with_prefix(RETURNING).filter_map(|(id, _)| id.parse().ok().map(BrokerId))
    }

    pub fn returning_record(broker: BrokerId, is_returning: bool) -> ConfigRecord {
        OperationState::record(&format!("{RETURNING}{broker}"), is_returning.then_some("true"))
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
        let value = lease.map(|lease| {
            let incarnation = u128::from_be_bytes(lease.controller_incarnation.0);
            format!("{},{},{},{incarnation}", lease.broker, lease.broker_epoch, lease.granted_at_offset)
        });
        OperationState::record(MAINTENANCE, value.as_deref())
    }
}
