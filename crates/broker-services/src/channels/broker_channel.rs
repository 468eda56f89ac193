//! Sends inter-broker requests other than replica fetches, over one connection per broker and purpose.
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use connections::{Address, Attempt, CallError, Connection, ConnectionOptions, Links};
use controller::ControllerHandle;
use env::Env;
use protocol::Request;
use record::BrokerId;
use tokio::sync::Mutex;

pub struct BrokerChannel {
    env: Env,
    links: Links,
    node_id: BrokerId,
    controller: ControllerHandle,
    inter_broker_listener: String,
    timeout: Duration,
    connections: env::sync::Mutex<BTreeMap<(BrokerId, Purpose), Slot>>,
}

/// A cached connection. It is locked while connecting, so concurrent requests wait for the same connection.
type Slot = Arc<Mutex<Option<(Address, Connection)>>>;

/// The purpose of a connection. Each has its own, so that one kind of request cannot block another.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Purpose {
    /// Produce requests to the dead letter queue topic of a share group.
    DeadLetters,
    /// Queries from a group coordinator to partition leaders, to measure the lag of its groups.
    GroupLag,
    /// ListOffsets requests to partition leaders, to compute the lag of a share group.
    LatestOffsets,
    /// The steps of a recovery point that the link of another cluster takes.
    LinkPointSteps,
    /// Queries from the coordinator of a link to the leaders of mirrors, and to group coordinators.
    LinkCoordinator,
    /// Queries to the coordinator of a link for its recovery point.
    LinkLimits,
    /// WriteTxnMarkers requests from a transaction coordinator to partition leaders.
    Markers,
    /// Fetch requests of the schema registry to the leader of its topic.
    RegistryFetch,
    /// ListOffsets requests of the schema registry to the replicas of its topic.
    RegistryOffsets,
    /// Writes that the schema registry forwards to the leader of its topic.
    RegistryWrites,
    /// Share state requests from a partition leader or a group coordinator to a share coordinator.
    ShareCoordinators,
    /// Fetch requests of the writers of tables.
    TableFetch,
    /// Flushes of the tables of topics that are about to be deleted, on one of several connections.
    TableFlush { connection: usize },
    /// Queries from the writers of tables to the replicas of partitions.
    TablePositions,
    /// AddPartitionsToTxn requests from a partition leader to a transaction coordinator, on one of several connections.
    Verification { connection: usize },
}

/// How often a request that is waiting to connect checks whether the target broker was fenced or restarted.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl BrokerChannel {
    pub fn new(
        env: Env,
        links: Links,
        node_id: BrokerId,
        controller: ControllerHandle,
        inter_broker_listener: String,
        timeout: Duration,
    ) -> Self {
        Self { env, links, node_id, controller, inter_broker_listener, timeout, connections: Default::default() }
    }

    /// Sends a request at the highest of `versions` that the target broker supports.
    pub async fn call<R: Request>(
        &self,
        broker: BrokerId,
        purpose: Purpose,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, CallError> {
        let closed = |reason: &str| CallError::Closed { peer: format!("broker {broker}"), reason: reason.to_owned() };
        let Some(registered) = self.controller.image().brokers.find(broker).cloned() else {
            return Err(closed("it is not registered"));
        };
        let Some(endpoint) = registered.endpoint(&self.inter_broker_listener) else {
            self.links.lacks_listener(&self.env, broker.0, purpose.name());
            return Err(closed("the cluster knows no address of this broker"));
        };
        let address = Address { host: endpoint.host.clone(), port: endpoint.port };
        let attempt = self.links.attempt(&self.env, Some(broker.0), &address, purpose.name());
        let connection = tokio::select! { biased;
            connection = self.connect(broker, purpose, &address, &attempt) => connection?,
            () = self.until_gone(&registered) => return Err(closed("it was fenced or has restarted")),
        };
        let outcome = connection.call_within(request, versions, self.timeout).await;
        attempt.ended(&outcome);
        outcome
    }

    /// Waits until the broker is fenced or registers again. Its partitions then have new leaders, so the caller should
    /// turn to them without waiting for the connection setup timeout.
    async fn until_gone(&self, before: &metadata::Broker) {
        let is_same = |now: &Arc<metadata::Broker>| now.epoch == before.epoch && (before.fenced || !now.fenced);
        while self.controller.image().brokers.find(before.id).is_some_and(is_same) {
            self.env.clock.sleep_until(self.env.clock.now() + CHECK_INTERVAL).await;
        }
    }

    async fn connect(
        &self,
        broker: BrokerId,
        purpose: Purpose,
        address: &Address,
        attempt: &Attempt,
    ) -> Result<Connection, CallError> {
        let slot = self.connections.lock().entry((broker, purpose)).or_default().clone();
        let mut slot = slot.lock().await;
        // The address is compared, because a broker may have moved and another one may listen at its old address.
        if let Some((_, connection)) = slot.as_ref().filter(|(at, connection)| at == address && !connection.is_closed())
        {
            return Ok(connection.clone());
        }
        let options = ConnectionOptions {
            client_id: format!("broker-{}-{}", self.node_id, purpose.name()),
            request_timeout: self.timeout,
            ..ConnectionOptions::default()
        };
        let connection = attempt.connect(&self.env, address, options).await?;
        *slot = Some((address.clone(), connection.clone()));
        Ok(connection)
    }
}

impl Purpose {
    fn name(self) -> &'static str {
        match self {
            Purpose::DeadLetters => "dead-letters",
            Purpose::GroupLag => "group-lag",
            Purpose::LatestOffsets => "latest-offsets",
            Purpose::LinkPointSteps => "link-recovery-point",
            Purpose::LinkCoordinator => "link-coordinator",
            Purpose::LinkLimits => "link-limits",
            Purpose::Markers => "transaction-markers",
            Purpose::RegistryFetch => "registry-fetch",
            Purpose::RegistryOffsets => "registry-offsets",
            Purpose::RegistryWrites => "registry-writes",
            Purpose::ShareCoordinators => "share-states",
            Purpose::TableFetch => "table-fetch",
            Purpose::TableFlush { .. } => "table-flush",
            Purpose::TablePositions => "table-positions",
            Purpose::Verification { .. } => "transaction-verification",
        }
    }
}
