//! Starts the acceptors of the client and controller listeners, and holds what their connections share: the authorizer,
//! the quotas and the limits. The counterpart of Kafka's `SocketServer`.
use std::sync::Arc;
use std::time::Duration;

use broker_services::Broker;
use broker_services::authorizer::Authorizer;
use broker_services::health_queries::HealthQueriesRef;
use broker_services::request_sender::Peer;
use broker_services::request_sender::Requester;
use broker_services::runtime_log_levels::Loggers;
use env::Env;
use handlers::broker_apis::BrokerConnection;
use handlers::broker_apis::impersonation::SwitchableConnection;
use handlers::controller_apis::{ControllerConnection, ControllerNode};
use network::acceptor::{Acceptor, accept};
use network::audit_events::Audit;
use network::authentication::Authenticator;
use network::connection::ConnectionSettings;
use network::connection_quotas::{ConnectionCounts, ListenerCounts};
use network::handler_memory::{HandlerLimits, HandlerMemory};
use network::quotas::{Quotas, Windows};
use network::request_memory::RequestMemory;
use node_config::{Config, QuotaConfig};
use record::BrokerId;
use security::Principal;
use tokio::sync::{Semaphore, oneshot};

use crate::auth::connection_security::ListenerSecurities;
use crate::cluster::cluster_metadata::ClusterMetadata;
use crate::listeners::connection_limits::DynamicConnectionLimits;
use crate::listeners::sockets::Listeners;
use crate::settings::broker_configs::NodeConfigs;
use crate::settings::component_settings;
use crate::settings::descriptor_budget::DescriptorBudget;
use crate::settings::memory_budget::MemoryBudget;

pub(crate) struct SocketServer {
    env: Env,
    /// `None` if no authorizer is configured, so that all requests are allowed.
    pub authorizer: Option<Arc<Authorizer>>,
    pub audit: Option<Arc<dyn Audit>>,
    pub connection_limits: Arc<DynamicConnectionLimits>,
    /// The counts of client connections. Controller listeners have their own, so clients cannot lock out nodes.
    pub counts: Arc<ConnectionCounts>,
    pub controller_counts: Arc<ConnectionCounts>,
    pub http_connections_max: usize,
    pub rest_connections_max: usize,
    /// The limit on the connections that the REST proxy opens to other brokers.
    pub proxy_connections_max: usize,
    pub quotas: Arc<Quotas>,
    pub loggers: Arc<Loggers>,
    pub health: Arc<HealthQueriesRef>,
    pub limits: ConnectionSettings,
    /// The limits of the controller listeners, which stay open until this node has left the quorum.
    pub of_controllers: ConnectionSettings,
    handler_limits: HandlerLimits,
    securities: ListenerSecurities,
    inter_broker_listener: String,
}

/// The tasks that accept the connections of one listener. Dropping this does not stop them.
pub(crate) struct Acceptors {
    pub counts: Arc<ListenerCounts>,
    stop: Arc<Semaphore>,
    /// Each acceptor task drops its sender once it has closed its socket.
    stopped: Vec<oneshot::Receiver<()>>,
}

impl SocketServer {
    pub fn new(
        env: &Env,
        config: &Config,
        configs: &Arc<NodeConfigs>,
        memory: &MemoryBudget,
        descriptors: DescriptorBudget,
        securities: ListenerSecurities,
        audit: Option<Arc<dyn Audit>>,
    ) -> Self {
        let windows = windows(&config.quotas);
        let counts = ConnectionCounts::new(windows);
        let limits = ConnectionSettings {
            frame_bytes_max: config.network.request_bytes_max,
            idle_max: config.network.connections_max_idle.unwrap_or(Duration::MAX),
            memory: RequestMemory::new(memory.requests_bytes),
            clock: env.clock.clone(),
            closing: Arc::new(Semaphore::new(0)),
        };
        let mutations = Windows { count: config.quotas.mutation_windows, length: config.quotas.mutation_window };
        Self {
            env: env.clone(),
            authorizer: config
                .access
                .clone()
                .map(|access| Arc::new(component_settings::authorizer(access, audit.clone(), env))),
            audit,
            connection_limits: DynamicConnectionLimits::new(
                env.clone(),
                configs.clone(),
                counts.clone(),
                descriptors.connections_max(),
            ),
            counts,
            controller_counts: ConnectionCounts::new(windows),
            http_connections_max: descriptors.http_connections_max,
            rest_connections_max: descriptors.rest_connections_max.min(memory.rest_connections_max()),
            proxy_connections_max: descriptors.proxy_connections_max,
            quotas: Arc::new(Quotas::new(windows, mutations)),
            loggers: Arc::default(),
            health: Arc::default(),
            of_controllers: ConnectionSettings { closing: Arc::new(Semaphore::new(0)), ..limits.clone() },
            limits,
            handler_limits: memory.handler_limits(),
            securities,
            inter_broker_listener: config.inter_broker_listener.clone(),
        }
    }

    /// Says that connections have recently taken all the file descriptors that they may, if they have.
    pub fn notice(&self) -> Option<String> {
        [&self.counts, &self.controller_counts].into_iter().find_map(|counts| counts.notice(self.env.clock.now()))
    }

    /// Serves the controller listeners, early in the startup: the initial voters need them to form the cluster.
    pub fn serve_controllers(
        &self,
        node_id: BrokerId,
        metadata: &ClusterMetadata,
        listeners: Listeners,
    ) -> Arc<ControllerNode> {
        let node = Arc::new(ControllerNode {
            env: self.env.clone(),
            node_id,
            controller: metadata.controller.clone(),
            quorum: metadata.quorum.clone(),
            authorizer: self.authorizer.clone(),
            audit: self.audit.clone(),
            quotas: self.quotas.clone(),
            loggers: self.loggers.clone(),
            handler_memory: HandlerMemory::new(self.handler_limits, self.env.clock.clone()),
            health: self.health.clone(),
        });
        for (name, listener) in listeners {
            let (node, listener_name): (_, Arc<str>) = (node.clone(), name.into());
            let name = listener_name.clone();
            let controller = metadata.controller.clone();
            let entrance = self.securities.of(&name, move || controller.image());
            let door = self.door(name, &self.controller_counts, &Arc::default(), entrance);
            let service = move |connection: &env::Connection| {
                let asker = Requester {
                    principal: Arc::new(Principal::anonymous()),
                    is_by_token: false,
                    address: connection.peer.ip(),
                    listener: listener_name.clone(),
                    was_forwarded: false,
                };
                ControllerConnection { node: node.clone(), requester: asker }
            };
            let accepting = accept(listener, self.env.clone(), door, self.of_controllers.clone(), service);
            self.env.spawn.task("listener", Box::pin(accepting));
        }
        node
    }

    /// Serves clients on the sockets of one listener. `added` has the security setup of a dynamically added listener.
    pub fn serve_clients(
        &self,
        broker: &Arc<Broker>,
        name: &str,
        sockets: Listeners,
        added: Option<&ListenerSecurities>,
    ) -> Acceptors {
        let mut acceptors =
            Acceptors { counts: Arc::default(), stop: Arc::new(Semaphore::new(0)), stopped: Vec::new() };
        for (_, socket) in sockets {
            let (broker, name): (_, Arc<str>) = (broker.clone(), name.into());
            let controller = broker.controller.clone();
            let entrance = added.unwrap_or(&self.securities).of(&name, move || controller.image());
            let door = self.door(name.clone(), &self.counts, &acceptors.counts, entrance);
            let is_inter_broker = *name == *self.inter_broker_listener;
            let service = move |connection: &env::Connection| {
                let peer = Arc::new(Peer::new(Arc::new(Principal::anonymous()), connection.peer, name.clone()));
                SwitchableConnection::new(BrokerConnection { broker: broker.clone(), peer }, is_inter_broker)
            };
            let accepting = Box::pin(accept(socket, self.env.clone(), door, self.limits.clone(), service));
            let (stop, (has_stopped, stopped)) = (acceptors.stop.clone(), oneshot::channel());
            acceptors.stopped.push(stopped);
            let until_stopped = async move {
                tokio::select! { biased;
                    _ = stop.acquire() => {}
                    () = accepting => {}
                }
                drop(has_stopped);
            };
            self.env.spawn.task("listener", Box::pin(until_stopped));
        }
        acceptors
    }

    /// Returns the TLS and SASL setup of a configured listener. It follows the reloads of the listener's certificates.
    pub fn authenticator(&self, broker: &Broker, listener: &str) -> Arc<Authenticator> {
        let controller = broker.controller.clone();
        self.securities.of(listener, move || controller.image())
    }

    /// Closes the sockets of a listener, so that its port is free, and then its connections.
    pub async fn close_listener(&self, name: &str, acceptors: Acceptors) {
        acceptors.stop.close();
        for stopped in acceptors.stopped {
            let _ = stopped.await;
        }
        self.counts.close_listener(name, &acceptors.counts);
    }

    fn door(
        &self,
        name: Arc<str>,
        counts: &Arc<ConnectionCounts>,
        of_listener: &Arc<ListenerCounts>,
        entrance: Arc<Authenticator>,
    ) -> Acceptor {
        let connection_limits = self.connection_limits.clone();
        let present = Box::new(move || connection_limits.now());
        Acceptor {
            name,
            counts: counts.clone(),
            of_listener: of_listener.clone(),
            security: entrance,
            audit: self.audit.clone(),
            limits: present,
        }
    }
}

fn windows(config: &QuotaConfig) -> Windows {
    Windows { count: config.windows, length: config.window }
}
