//! Sends health queries to other nodes, and probes their addresses for them. Each query has a new connection, because
//! one that was opened earlier does not show that the address can still be reached.
use std::time::Duration;

use connections::{Address, CallError, Connection, ConnectionOptions, queries};
use controller::ControllerHandle;
use env::Env;
use handlers::wall_clock_exchange::ClockReport;
use metadata::Image;
use node_config::Config;
use private_api::Query;
use private_api::advertised_addresses::{AddressProbe, EndpointType, IdentifyEndpoint, ProbeAddresses};
use quorum::kraft::Quorum;
use record::BrokerId;

use crate::auth::connection_security::OutboundEnvs;
use crate::cluster::cluster_metadata::ClusterMetadata;

/// The timeout of each step of a probe: the DNS lookup, the connection setup, and each request.
const STEP_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a probe waits for the metadata that its caller has.
const METADATA_WAIT_MAX: Duration = Duration::from_secs(2);
const METADATA_WAIT_STEP: Duration = Duration::from_millis(10);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub(crate) struct PeerQueries {
    pub node_id: BrokerId,
    /// A random number, by which this process recognises itself in a probe.
    pub process: u64,
    pub quorum: Quorum,
    pub controller: ControllerHandle,
    pub controller_listener: String,
    broker_listener: String,
    to_brokers: Env,
    to_controllers: Env,
}

impl PeerQueries {
    pub fn new(outbound: &OutboundEnvs, config: &Config, metadata: &ClusterMetadata) -> PeerQueries {
        PeerQueries {
            node_id: BrokerId(config.node_id),
            process: outbound.to_controllers.rng.next_u64(),
            quorum: metadata.quorum.clone(),
            controller: metadata.controller.clone(),
            controller_listener: config.cluster.controller_listener(),
            broker_listener: config.inter_broker_listener.clone(),
            to_brokers: outbound.to_brokers.clone(),
            to_controllers: outbound.to_controllers.clone(),
        }
    }

    pub fn env(&self, endpoint_type: EndpointType) -> &Env {
        match endpoint_type {
            EndpointType::Broker => &self.to_brokers,
            EndpointType::Controller => &self.to_controllers,
        }
    }

    pub fn broker_address(&self, image: &Image, id: BrokerId) -> Option<Address> {
        let endpoint = image.brokers.find(id)?.endpoint(&self.broker_listener)?;
        Some(Address::new(endpoint.host.clone(), endpoint.port))
    }

    /// The address to which this node sends its vote requests.
    pub fn voter_address(&self, id: BrokerId) -> Option<Address> {
        self.quorum.voters().endpoints(id).of(&self.controller_listener).cloned()
    }

    /// The advertised address of a controller, which it announces to all nodes when it is elected.
    pub fn registered_address(&self, image: &Image, id: BrokerId) -> Option<Address> {
        let endpoint = image.controllers.find(id)?.end_points.iter().find(|it| it.name == self.controller_listener)?;
        Some(Address::new(endpoint.host.clone(), endpoint.port))
    }

    /// Sends a query to a node. Returns `None` if the node responds, but does not serve the query to this one. The
    /// error says why the node cannot be reached.
    pub async fn ask<Q: Query>(
        &self,
        endpoint_type: EndpointType,
        (id, address): &(BrokerId, Address),
        query: &Q,
        timeout: Duration,
    ) -> Result<Option<Q::Result>, String> {
        let asking = async {
            let connection = self.connect(endpoint_type, address).await?;
            // Kafka would log a query as an error or a denial, so the kind of node is found out first.
            let versions = ClockReport::VERSION..=ClockReport::VERSION;
            let response = connection.call_within(&ClockReport::request(), versions, STEP_TIMEOUT).await;
            match ClockReport::of(&response.map_err(|error| error.to_string())?) {
                None => Ok(None),
                Some(other) if other.node_id != *id => Err(format!("node {} responds there", other.node_id)),
                Some(_) => match queries::ask(&connection, id.0, query, timeout).await {
                    Err(error) if error.code.is_none() => Err(error.message),
                    result => Ok(result.ok()),
                },
            }
        };
        let clock = &self.to_controllers.clock;
        tokio::select! { biased;
            outcome = Box::pin(asking) => outcome,
            () = clock.sleep_until(clock.now() + timeout) => Err(format!("no response within {} ms", timeout.as_millis())),
        }
    }

    /// Connects to each address at which this node would look for the caller.
    pub async fn probe(&self, endpoint_type: EndpointType, query: ProbeAddresses) -> Vec<AddressProbe> {
        let clock = &self.to_controllers.clock;
        let deadline = clock.now() + METADATA_WAIT_MAX;
        while self.quorum.role().log_end.0 < query.log_end
            || self.controller.image().position.offset.0 < query.applied_end
        {
            if clock.now() >= deadline {
                return Vec::new();
            }
            clock.sleep_until(clock.now() + METADATA_WAIT_STEP).await;
        }
        let mut probes = Vec::new();
        for address in self.addresses_of(endpoint_type, BrokerId(query.node)) {
            let identify = async {
                let connection = self.connect(endpoint_type, &address).await?;
                queries::ask(&connection, query.node, &IdentifyEndpoint {}, STEP_TIMEOUT)
                    .await
                    .map_err(|error| error.code.map_or(error.message, |_| "another node responds there".to_owned()))
            };
            let found = Box::pin(identify).await;
            probes.push(AddressProbe { address: address.to_string(), found });
        }
        probes
    }

    fn addresses_of(&self, endpoint_type: EndpointType, id: BrokerId) -> Vec<Address> {
        let image = self.controller.image();
        let mut addresses: Vec<Address> = match endpoint_type {
            EndpointType::Broker => self.broker_address(&image, id).into_iter().collect(),
            // The voters of a static quorum come from each node's configuration, and need not be the advertised ones.
            EndpointType::Controller => {
                let registered = self.registered_address(&image, id).filter(|_| self.quorum.kraft_version() == 0);
                self.voter_address(id).into_iter().chain(registered).collect()
            }
        };
        addresses.dedup();
        addresses
    }

    async fn connect(&self, endpoint_type: EndpointType, address: &Address) -> Result<Connection, String> {
        let options = ConnectionOptions {
            client_id: format!("node-{}-health", self.node_id),
            connect_timeout: STEP_TIMEOUT,
            request_timeout: STEP_TIMEOUT,
            response_bytes_max: RESPONSE_BYTES_MAX,
            ..ConnectionOptions::default()
        };
        Box::pin(Connection::open(self.env(endpoint_type), address, &options)).await.map_err(|error| match error {
            CallError::Connect { reason, .. } => reason,
            error => error.to_string(),
        })
    }
}
