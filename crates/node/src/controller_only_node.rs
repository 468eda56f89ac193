//! A controller-only node (`process.roles=controller`). It votes in the quorum, stores the metadata, and is the active
//! controller while it leads. It hosts no partitions and serves no clients.
use std::net::SocketAddr;
use std::sync::Arc;

use broker_services::future_combinators::BoxedFuture;
use broker_services::runtime_log_levels::Loggers;
use controller::ControllerHandle;
use env::Env;
use env::disk::Lock;
use metrics::{ControllerMetrics, QuorumMetrics};
use node_config::Config;
use quorum::kraft::Quorum;
use storage::Identity;

use crate::adoption;
use crate::cluster_time::clock::ClusterClock;
use crate::console::listener::ApiListeners;
use crate::disks::log_dirs::MetadataDir;
use crate::health::ControllerStatus;
use crate::listeners::socket_server::SocketServer;
use crate::node::Resources;
use crate::service_lifecycle::Services;
use crate::settings::component_settings;
use crate::settings::descriptor_budget::DescriptorBudget;
use crate::settings::memory_budget::MemoryBudget;
use crate::shared_server::SharedServer;
use crate::start_error::StartError;

/// A running controller-only node. Dropping it does not stop it: call [`ControllerOnlyNode::stop`].
pub struct ControllerOnlyNode {
    /// The lock that keeps other processes out of the metadata directory.
    _lock: Box<dyn Lock>,
    controller: ControllerHandle,
    quorum: Quorum,
    services: Arc<Services>,
    socket_server: Arc<SocketServer>,
    addresses: Vec<(String, SocketAddr)>,
    http: Option<SocketAddr>,
    cluster_id: String,
}

impl ControllerOnlyNode {
    /// The future is boxed so that it is compiled in this crate, and not in the one that awaits it.
    pub fn start(env: Env, config: &Config, resources: Resources) -> BoxedFuture<'_, Result<Self, StartError>> {
        Box::pin(Self::open(env, config, resources))
    }

    async fn open(env: Env, config: &Config, resources: Resources) -> Result<ControllerOnlyNode, StartError> {
        let (env, clock) = ClusterClock::install(env);
        let memory = MemoryBudget::of(config, resources.memory_bytes);
        let config = &memory.fit(config);
        Box::pin(crate::takeover_check::before_start(&env, config)).await?;
        adoption::adopt(&env, config, &storage::Settings::default()).await?;
        let place = MetadataDir::find(&env, config).await?;
        let descriptors = DescriptorBudget::new(resources.open_files_max, 0);
        let mut shared = SharedServer::start(&env, clock, config, &place, &memory, descriptors).await?;
        let metadata = &shared.metadata;
        let controller = metadata.controller.clone();
        let claimed = async {
            let cluster_id = metadata.cluster_id(&env).await?;
            let identity = Identity { cluster_id: Some(cluster_id.clone()), node_id: config.node_id };
            Ok((cluster_id, place.claim_without_logs(&env, &identity)?))
        };
        let (cluster_id, _lock) = match claimed.await {
            Ok(claimed) => claimed,
            Err(error) => {
                controller.close().await;
                return Err(error);
            }
        };
        shared.start_tier(&cluster_id);
        let metadata = &shared.metadata;
        let services = Arc::new(Services::of_controller(&shared));
        let subscribed = services.clone();
        metadata.subscribers.subscribe(Box::new(move |update| subscribed.apply(update)));
        services.start(&shared);
        let monitors = shared.monitors(Arc::default());
        let metrics = Arc::new(ControllerMetrics {
            controller: controller.clone(),
            quorum: metadata.quorum.clone(),
            quorum_metrics: QuorumMetrics::new(controller.clone(), metadata.quorum.clone(), env.clock.clone()),
            clock: env.clock.clone(),
            cluster_id: cluster_id.clone(),
            node_id: config.node_id.to_string(),
            started_ms: env.clock.wall_ms(),
            node: monitors.clone(),
            default_selection: component_settings::metrics(config),
        });
        let quorum = metadata.quorum.clone();
        let SharedServer { socket_server, http_endpoints, addresses, .. } = shared;
        http_endpoints.show(Arc::new(ControllerStatus { metrics, monitors }));
        let http = http_endpoints.address();
        Ok(ControllerOnlyNode { _lock, controller, quorum, services, socket_server, addresses, http, cluster_id })
    }

    /// The listener name and the bound address of each socket.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    pub fn http(&self) -> Option<SocketAddr> {
        self.http
    }

    /// Tells those who open the console here to use a broker's.
    pub fn serve_console(&self, listener: ApiListeners) {
        listener.serve_notice(self.controller.clone(), self.socket_server.http_connections_max);
    }

    pub fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub fn loggers(&self) -> &Loggers {
        &self.socket_server.loggers
    }

    /// Waits until the controller cannot continue because its metadata log has failed.
    pub async fn failed(&self) {
        self.controller.ended().await;
    }

    /// Resigns as quorum leader, if this node is the leader, and closes the metadata log.
    pub async fn stop(self) {
        self.services.stop();
        self.controller.close().await;
        self.socket_server.of_controllers.closing.close();
    }
}
