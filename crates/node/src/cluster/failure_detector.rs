//! Detects a crashed broker process immediately. Each node keeps an idle connection to every unfenced broker. If it
//! closes and the reconnect is refused, the controller can move the broker's leaderships without waiting for its
//! session to expire. A dead host or network refuses nothing, so there the session timeout still applies.
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_services::suspected_dead_brokers::SuspectedBrokers;
use connections::{Address, CallError, ConnectFailure, Links};
use controller::ControllerHandle;
use env::Env;
use env::sync::Mutex;
use metadata::Image;
use node_config::SecurityProtocol;
use protocol::api_versions_request::ApiVersionsRequest;
use record::BrokerId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::oneshot;

use crate::cluster::client_listener_check::ClientListenerCheck;
use crate::cluster::reached_brokers::ReachedBrokers;

pub(crate) struct FailureDetector {
    env: Env,
    /// The environment without TLS and SASL. A controller-only node has none, since it reports no reachability.
    bare_env: Option<Env>,
    /// Whether `env` has credentials for the brokers' listener, which that of a controller-only node usually lacks.
    has_credentials: bool,
    links: Links,
    /// This node's own id. It keeps no connection to itself.
    node_id: BrokerId,
    /// The value of `inter.broker.listener.name`.
    listener: String,
    controller: OnceLock<ControllerHandle>,
    doubts: Arc<SuspectedBrokers>,
    connections: Mutex<BTreeMap<BrokerId, LivenessConnection>>,
    pub reached: Arc<ReachedBrokers>,
}

/// The idle connection to one broker process, which is identified by its broker epoch.
struct LivenessConnection {
    epoch: i64,
    /// Dropping this sender closes the connection.
    _cancel: oneshot::Sender<()>,
}

/// A firewall may silently drop an idle connection, so each one is replaced after this time.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(240);
/// The same for a connection that makes no handshake, which a broker would close and log after 30 s.
const SILENT_AGE_MAX: Duration = Duration::from_secs(20);
/// The backoff is the time since the connection was lost divided by this, so it adds only that share to a failover.
const BACKOFF_DIVISOR: u32 = 8;
const BACKOFF_MIN: Duration = Duration::from_millis(2);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

impl FailureDetector {
    pub fn new(
        env: &Env,
        bare_env: Option<Env>,
        has_credentials: bool,
        links: Links,
        node_id: BrokerId,
        listener: &str,
        doubts: Arc<SuspectedBrokers>,
    ) -> Arc<Self> {
        let (listener, controller, connections) = (listener.to_owned(), OnceLock::new(), Mutex::default());
        Arc::new(Self {
            env: env.clone(),
            bare_env,
            has_credentials,
            links,
            node_id,
            listener,
            controller,
            doubts,
            connections,
            reached: Arc::default(),
        })
    }

    /// Sets the controller to which crashed brokers are reported.
    pub fn report_to(&self, controller: ControllerHandle) {
        drop(self.controller.set(controller));
    }

    /// Keeps a connection to each broker that is unfenced in this metadata image, and closes all others.
    pub fn follow(self: &Arc<Self>, image: &Arc<Image>) {
        self.reached.follow(image, self.node_id);
        let mut connections = self.connections.lock();
        connections.retain(|id, connections| {
            let serves =
                image.brokers.find(*id).is_some_and(|broker| !broker.fenced && broker.epoch == connections.epoch);
            if !serves {
                self.doubts.end_with(*id, image);
            }
            serves
        });
        for broker in image.brokers.unfenced().filter(|broker| broker.id != self.node_id) {
            let named = broker.endpoints.iter().find(|endpoint| *endpoint.listener == *self.listener);
            let Some(endpoint) = named.or(broker.endpoints.first()) else { continue };
            connections.entry(broker.id).or_insert_with(|| {
                let address = Address { host: endpoint.host.to_string(), port: endpoint.port };
                let (cancel, mut dropped) = oneshot::channel();
                let (lines, id, epoch) = (self.clone(), broker.id, broker.epoch);
                let check = self
                    .bare_env
                    .as_ref()
                    .and_then(|env| ClientListenerCheck::of(env, image, self.node_id, broker, &endpoint.listener));
                self.reached.set_awaits_check(id, epoch, check.is_some());
                let is_silent =
                    !self.has_credentials && endpoint.security_protocol != SecurityProtocol::Plaintext.code();
                let monitor = async move {
                    tokio::select! { biased;
                        _ = &mut dropped => {}
                        () = lines.monitor(id, epoch, &address, is_silent) => {}
                        () = lines.check_client_listeners(id, epoch, check) => {}
                    }
                };
                self.env.spawn.task("lifeline", Box::pin(monitor));
                LivenessConnection { epoch, _cancel: cancel }
            });
        }
    }

    /// Never returns, so that the liveness connection outlasts the check.
    async fn check_client_listeners(&self, broker: BrokerId, epoch: i64, check: Option<ClientListenerCheck>) {
        if let Some(check) = check {
            check.until_passed().await;
            self.reached.set_awaits_check(broker, epoch, false);
        }
        std::future::pending::<()>().await;
    }

    /// Returns when the connection closes. A dying process may still accept a connection, so a suspicion ends only with
    /// the response to a request, which is sent if `asks`.
    async fn until_closed(&self, broker: BrokerId, connection: &mut env::Connection, asks: bool) {
        if asks {
            let request = protocol::encode_request(&ApiVersionsRequest::default(), 0, 0, Some("liveness"));
            let request = request.expect("version 0 has no fields");
            if connection.sender.write_all(&request).await.is_err() || connection.sender.flush().await.is_err() {
                return;
            }
        }
        let mut response = [0; 256];
        while connection.receiver.read(&mut response).await.is_ok_and(|bytes| bytes > 0) {
            self.doubts.end(broker);
        }
    }

    /// Keeps reconnecting to one broker, and reports it to the controller when a connection is refused.
    async fn monitor(&self, broker: BrokerId, epoch: i64, address: &Address, is_silent: bool) {
        let age_max = if is_silent { SILENT_AGE_MAX } else { CONNECTION_AGE_MAX };
        // If this node has never reached the address, a refused connection does not show that the broker has crashed.
        let mut was_reached = false;
        let mut lost_at = self.env.clock.now();
        loop {
            let began = self.env.clock.now();
            let attempt = self.links.attempt(&self.env, Some(broker.0), address, "liveness");
            match attempt.reach(&self.env, address).await {
                Ok(mut connection) => {
                    attempt.succeeded();
                    self.reached.note_connection(broker, epoch);
                    let asks = std::mem::replace(&mut was_reached, true) && !is_silent;
                    tokio::select! { biased;
                        () = self.until_closed(broker, &mut connection, asks) => {
                            self.doubts.begin(broker, epoch, self.env.clock.now());
                        }
                        () = self.env.clock.sleep_until(began + age_max) => {}
                    }
                    if self.env.clock.now() - began >= BACKOFF_MAX {
                        lost_at = self.env.clock.now();
                        continue;
                    }
                }
                // The report is repeated at each attempt, until an active controller can act on it.
                Err(CallError::Connect { kind: ConnectFailure::Refused, .. }) if was_reached => {
                    if let Some(controller) = self.controller.get() {
                        controller.suspect(broker, epoch).await;
                    }
                }
                Err(_) => {}
            }
            let backoff = (self.env.clock.now().since(lost_at) / BACKOFF_DIVISOR).clamp(BACKOFF_MIN, BACKOFF_MAX);
            self.env.clock.sleep_until(began + backoff).await;
        }
    }
}
