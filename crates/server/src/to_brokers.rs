//! Connections to the other brokers of the cluster, for what brokers ask of each other beside replication.
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use client::{Address, CallError, Connection, ConnectionOptions};
use controller::Handle;
use env::Env;
use protocol::Request;
use record::BrokerId;
use tokio::sync::Mutex;

pub struct ToBrokers {
    env: Env,
    node_id: BrokerId,
    controller: Handle,
    inter_broker_listener: String,
    timeout: Duration,
    connections: parking_lot::Mutex<BTreeMap<(BrokerId, Purpose), Slot>>,
}

/// Locked while the connection is being made: requests that come meanwhile wait for the same one.
type Slot = Arc<Mutex<Option<(Address, Connection)>>>;

/// What a connection is for: one kind of request does not wait behind the other.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Purpose {
    /// Records that a share group has given up.
    DeadLetters,
    /// From whoever describes a share group to the leaders of its partitions.
    LatestOffsets,
    /// The end of a transaction, to the leaders of its partitions.
    Markers,
    /// From the leader of a partition that a share group consumes, or the group's coordinator, to a share coordinator.
    ShareStates,
    /// From the leader of a partition to the coordinator of a transaction.
    Verification,
}

/// A broker that does not take a connection for this long is taken to be away.
const CONNECT_MAX: Duration = Duration::from_secs(3);

impl ToBrokers {
    pub fn new(
        env: Env,
        node_id: BrokerId,
        controller: Handle,
        inter_broker_listener: String,
        timeout: Duration,
    ) -> Self {
        Self { env, node_id, controller, inter_broker_listener, timeout, connections: parking_lot::Mutex::default() }
    }

    /// Asks at the highest of `versions` that the broker knows.
    pub async fn call<R: Request>(
        &self,
        broker: BrokerId,
        purpose: Purpose,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, CallError> {
        let slot = self.connections.lock().entry((broker, purpose)).or_default().clone();
        let connection = self.connect(broker, purpose, &slot).await?;
        connection.call_within(request, versions, self.timeout).await
    }

    async fn connect(&self, broker: BrokerId, purpose: Purpose, slot: &Slot) -> Result<Connection, CallError> {
        let mut slot = slot.lock().await;
        let image = self.controller.image();
        let endpoint = image.brokers.find(broker).and_then(|found| found.endpoint(&self.inter_broker_listener));
        let Some(endpoint) = endpoint else {
            let reason = "the cluster knows no address of this broker".to_owned();
            return Err(CallError::Closed { peer: format!("broker {broker}"), reason });
        };
        let address = Address { host: endpoint.host.clone(), port: endpoint.port };
        // If the broker has moved, another one may be at its old address.
        if let Some((_, connection)) =
            slot.as_ref().filter(|(at, connection)| *at == address && !connection.is_closed())
        {
            return Ok(connection.clone());
        }
        let options = ConnectionOptions {
            client_id: format!("broker-{}-{}", self.node_id, purpose.name()),
            request_timeout: self.timeout,
            connect_timeout: CONNECT_MAX,
            ..ConnectionOptions::default()
        };
        let connection = Connection::open(&self.env, &address, &options).await?;
        *slot = Some((address, connection.clone()));
        Ok(connection)
    }
}

impl Purpose {
    fn name(self) -> &'static str {
        match self {
            Purpose::DeadLetters => "dead-letters",
            Purpose::LatestOffsets => "latest-offsets",
            Purpose::Markers => "transaction-markers",
            Purpose::ShareStates => "share-states",
            Purpose::Verification => "transaction-verification",
        }
    }
}
