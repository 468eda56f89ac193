//! Binds `ottla.console.listener`, and serves the console there once the node has started.
use std::net::SocketAddr;
use std::sync::Arc;

use broker::Broker;
use console::{Console, Settings, WorkMemory};
use controller::ControllerHandle;
use env::tls::ClientAuth;
use env::{Env, Listener};
use http_server::Buffers;
use http_server::server::HttpListener;
use inspection::console_logins::FindConsoleLogin;
use node_config::{Config, ConsoleConfig};
use oauth::openid::OpenIdClient;
use security::sasl::Mechanism;

use super::backend::NodeBackend;
use super::broker_probes::BrokerProbes;
use super::caller_network::BrokerAccess;
use super::remote_logins::RemoteLogins;
use super::single_sign_on::SingleSignOn;
use crate::listeners::socket_server::SocketServer;
use crate::listeners::sockets::{listen_for_http, warn_about_taken_default};
use crate::start_error::StartError;

const KEY: &str = "ottla.console.listener";

/// The bound socket of the console.
pub struct ConsoleListener {
    env: Env,
    config: Config,
    console: ConsoleConfig,
    socket: Box<dyn Listener>,
}

/// The parts of a broker node that its console uses.
pub(crate) struct ConsoleContext {
    pub to_brokers: Env,
    pub buffer_bytes_max: usize,
    pub work_bytes_max: usize,
}

impl ConsoleListener {
    /// The console's tasks will run in `env`, which should not have the threads that serve Produce and Fetch.
    pub async fn bind(env: Env, config: &Config) -> Result<Option<ConsoleListener>, StartError> {
        let Some(console) = config.console.clone() else { return Ok(None) };
        // The default port is claimed last, so that a node which has had another listener there still starts.
        let socket = listen_for_http(&env, &console.listener, KEY, "no console", console.listener.is_default).await?;
        Ok(socket.map(|socket| ConsoleListener { env, config: config.clone(), console, socket }))
    }

    /// Serves the console until the broker stops, and returns its URL.
    pub(crate) fn serve(self, broker: &Arc<Broker>, server: &SocketServer, context: &ConsoleContext) -> Option<String> {
        let (hosts, name) = (self.hosts(), self.console.security_listener.clone()?);
        let ConsoleListener { env: own, config, console, mut socket } = self;
        socket
            .open()
            .map_err(|error| warn_about_taken_default(socket.local_address(), &error, KEY, "no console"))
            .ok()?;
        let env = Env { spawn: own.spawn, ..context.to_brokers.clone() };
        let (security, address) = (config.security.get(&name)?, socket.local_address());
        let mechanisms = security.sasl.as_ref().map_or(&[][..], |sasl| &sasl.mechanisms);
        let asks_for_certificates = security.tls.as_ref().is_some_and(|tls| tls.client_auth != ClientAuth::None);
        let settings = Settings {
            cluster_name: console.cluster_name.clone(),
            node_id: config.node_id,
            cluster_id: broker.cluster_id.clone(),
            is_read_only: console.is_read_only,
            hosts,
            trusted_proxies: console.trusted_proxies,
            has_tls: security.tls.is_some(),
            accepts_certificates: asks_for_certificates && security.sasl.is_none(),
            accepts_passwords: mechanisms
                .iter()
                .any(|mechanism| matches!(mechanism, Mechanism::Plain | Mechanism::Scram(_))),
            accepts_tokens: mechanisms.contains(&Mechanism::OAuthBearer),
            has_sign_on: console.sign_on.is_some(),
            allows_passwords_without_tls: console.allows_passwords_without_tls,
            session_timeout: console.session_timeout,
            failure_delay: security.sasl.as_ref().map(|sasl| sasl.failure_delay).unwrap_or_default(),
        };
        let access = Arc::new(BrokerAccess {
            env: env.clone(),
            broker: broker.clone(),
            inter_broker_listener: config.inter_broker_listener.clone(),
            limits: server.limits.clone(),
            probes: BrokerProbes::new(env.clone()),
        });
        // Handlers and the identity provider must not get the broker's own credentials, which the network of `env` has.
        let plain = Env { net: own.net, ..env.clone() };
        let authenticator = server.authenticator(broker, &name);
        let sign_on = console.sign_on.zip(authenticator.sasl.clone()).map(|(settings, sasl)| {
            let client = OpenIdClient::new(plain.clone(), settings, config.proxies.clone());
            Arc::new(SingleSignOn::new(plain.clone(), client, sasl, console.session_timeout))
        });
        let backend = NodeBackend {
            remote_logins: RemoteLogins::new(access.clone()),
            access,
            authenticator,
            sign_on,
            listener: name.clone(),
            connection_limits: server.connection_limits.clone(),
        };
        let memory = broker.response_memory.clone();
        let charge = move |bytes| -> Box<dyn Send + Sync> {
            let mut reservation = memory.reserve();
            reservation.add(bytes);
            Box::new(reservation)
        };
        let buffers = Buffers::new(context.buffer_bytes_max, Box::new(charge));
        let memory = WorkMemory::new(context.work_bytes_max, env.clock.clone());
        let console = Console::new(plain, settings, Arc::new(backend), buffers, memory);
        let find = console.login_finder();
        let find = move |query: &FindConsoleLogin| {
            (query.listener == name).then(|| find(&query.key, query.is_logout)).flatten()
        };
        drop(broker.console_logins.set(Box::new(find)));
        let closing = server.limits.closing.clone();
        let listener = HttpListener { socket, connections_max: server.http_connections_max };
        let serving = async move {
            tokio::select! { biased;
                _ = closing.acquire() => {}
                () = console.serve(listener) => {}
            }
        };
        env.spawn.task("console", Box::pin(serving));
        Some(url(address, security.tls.is_some()))
    }

    /// Serves a notice that points to the brokers. It names them only if the controller would name them to anybody.
    pub(crate) fn serve_notice(self, controller: ControllerHandle, connections_max: usize) {
        let is_public =
            self.config.access.is_none() && !self.config.security.values().any(|it| it.needs_authentication());
        let remedy = move || {
            let image = controller.image();
            let brokers = image.brokers.iter().filter(|broker| is_public && !broker.fenced).take(10);
            let named =
                brokers.filter_map(|it| Some(format!("; broker {} is on {}", it.id, it.endpoints.first()?.host)));
            format!("open the console of any broker (by default on port 9680){}", named.collect::<String>())
        };
        let hosts = self.hosts();
        let listener = HttpListener { socket: self.socket, connections_max };
        let serving = console::serve_controller_notice(self.env.clone(), listener, hosts, Box::new(remedy));
        self.env.spawn.task("console", Box::pin(serving));
    }

    fn hosts(&self) -> Vec<String> {
        let advertised = self.config.advertised.iter().chain(&self.config.controller_advertised);
        let own = [env::process::host_name(), self.console.listener.host.clone()];
        advertised.filter_map(|it| it.host.clone()).chain(own).chain(self.console.hosts.clone()).collect()
    }
}

fn url(address: SocketAddr, has_tls: bool) -> String {
    let scheme = if has_tls { "https" } else { "http" };
    match address.ip().is_unspecified() {
        true => format!("{scheme}://localhost:{}", address.port()),
        false => format!("{scheme}://{address}"),
    }
}
