//! Serves the broker's client listeners, and opens and closes listeners as dynamic configs add, move and remove them. A
//! listener that cannot be opened is reported and retried.
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_services::Broker;
use broker_services::logging_rate_limit::LogLimit;
use env::Env;
use env::collections::ColdSort;
use env::sync::Mutex;
use metadata::{Overrides, Update};
use network::connection_quotas::ListenerCounts;
use node_config::dynamic_listeners::fixed_security_configs;
use node_config::listener_reconfiguration::check_against_configuration;
use node_config::listener_warnings;
use node_config::{Config, Listener, ListenerSecurity, SecurityProtocol};
use tokio::sync::Notify;

use crate::auth::connection_security::ListenerSecurities;
use crate::cluster::metadata_subscribers::Subscribers;
use crate::listeners::socket_server::{Acceptors, SocketServer};
use crate::listeners::sockets::{Listeners, addresses, listen};
use crate::settings::broker_configs::NodeConfigs;
use crate::start_error::StartError;

/// The backoff after a listener could not be opened.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The connection counters and the errors of the client listeners, for the metrics and the health check.
#[derive(Default)]
pub(crate) struct ListenerStatus {
    counts: Mutex<BTreeMap<String, Arc<ListenerCounts>>>,
    problems: Mutex<Vec<String>>,
}

impl ListenerStatus {
    /// The connection counters of each open listener, by listener name.
    pub fn counts(&self) -> Vec<(String, Arc<ListenerCounts>)> {
        self.counts.lock().clone().into_iter().collect()
    }

    pub fn problems(&self) -> Vec<String> {
        self.problems.lock().clone()
    }
}

pub(crate) struct ClientListeners {
    env: Env,
    configs: Arc<NodeConfigs>,
    socket_server: Arc<SocketServer>,
    broker: Arc<Broker>,
    status: Arc<ListenerStatus>,
    /// The non-advertised listeners that should be open. An invalid dynamic config leaves this list unchanged.
    wanted: Vec<Listener>,
    /// The non-advertised listeners that are currently open.
    open: Vec<OpenListener>,
    log_limit: LogLimit,
}

struct OpenListener {
    listener: Listener,
    /// The dynamic security configs with which the listener was opened.
    security: Overrides,
    addresses: Vec<(String, SocketAddr)>,
    acceptors: Acceptors,
}

/// The dynamic configs of this broker in the newest image.
#[derive(Default)]
struct DynamicConfigs {
    newest: Mutex<Overrides>,
    changed: Notify,
}

impl ClientListeners {
    /// The advertised listeners, which must be bound before the broker registers and cannot change at runtime.
    pub fn advertised(config: &Config) -> Vec<Listener> {
        config.listeners.iter().filter(|listener| config.is_advertised(&listener.name)).cloned().collect()
    }

    /// Serves the `advertised` sockets and opens the other listeners, until the node stops. The broker must have caught
    /// up with the metadata, or a listener that was removed would open. Returns the address of each socket.
    pub async fn start(
        configs: &Arc<NodeConfigs>,
        socket_server: &Arc<SocketServer>,
        broker: &Arc<Broker>,
        subscribers: &Subscribers,
        advertised: Listeners,
    ) -> Result<(Arc<ListenerStatus>, Vec<(String, SocketAddr)>), StartError> {
        let config = configs.config();
        let dynamic = DynamicConfigs::follow(configs.clone(), subscribers);
        let mut this = ClientListeners {
            env: broker.env.clone(),
            configs: configs.clone(),
            socket_server: socket_server.clone(),
            broker: broker.clone(),
            status: Arc::default(),
            wanted: config.listeners.iter().filter(|listener| !config.is_advertised(&listener.name)).cloned().collect(),
            open: Vec::new(),
            log_limit: LogLimit::default(),
        };
        // A dynamically added SASL listener may have to wait for an OAuth provider, which must not delay the startup.
        let may_wait = |listener: &Listener| {
            config.listener(&listener.name).is_none()
                && matches!(listener.protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl)
        };
        let failed = this.apply(&dynamic, |listener| !may_wait(listener)).await;
        if this.wanted.iter().any(may_wait) {
            dynamic.changed.notify_one();
        }
        if let Some((_, error)) = failed.into_iter().find(|(listener, _)| config.listeners.contains(listener)) {
            return Err(error);
        }
        let mut all = addresses(&advertised);
        all.extend(this.open.iter().flat_map(|open| open.addresses.clone()));
        all.cold_sort_by_key(|(name, _)| {
            config.listeners.iter().position(|one| one.name == *name).unwrap_or(usize::MAX)
        });
        let mut by_name: BTreeMap<String, Listeners> = BTreeMap::new();
        for (name, socket) in advertised {
            by_name.entry(name.clone()).or_default().push((name, socket));
        }
        for (name, sockets) in by_name {
            let acceptors = socket_server.serve_clients(broker, &name, sockets, None);
            this.status.counts.lock().insert(name, acceptors.counts.clone());
        }
        let status = this.status.clone();
        broker.env.spawn.task("dynamic listeners", Box::pin(this.run(dynamic)));
        Ok((status, all))
    }

    async fn run(mut self, dynamic: Arc<DynamicConfigs>) {
        loop {
            let (clock, has_problems) = (&self.env.clock, !self.status.problems.lock().is_empty());
            tokio::select! { biased;
                _ = self.socket_server.limits.closing.acquire() => return,
                () = dynamic.changed.notified() => {}
                () = clock.sleep_until(clock.now() + RETRY_INTERVAL), if has_problems => {}
            }
            self.apply(&dynamic, |_| true).await;
        }
    }

    /// Closes and opens listeners to match the dynamic configs. Returns the listeners that could not be opened.
    async fn apply(
        &mut self,
        dynamic: &DynamicConfigs,
        may_open: impl Fn(&Listener) -> bool,
    ) -> Vec<(Listener, StartError)> {
        let (configs, dynamic) = (self.configs.clone(), dynamic.newest.lock().clone());
        let config = configs.config();
        let checked = config.dynamic_listeners(&dynamic).and_then(|listeners| {
            let may_change = |listener: &&Listener| !config.is_advertised(&listener.name);
            self.wanted = listeners.iter().filter(may_change).cloned().collect();
            check_against_configuration(config, &dynamic, &listeners)
        });
        let security_of = |listener: &Listener| match config.listener(&listener.name) {
            Some(_) => Overrides::default(),
            None => fixed_security_configs(&dynamic, &listener.name),
        };
        let is_outdated = |open: &mut OpenListener| {
            !self.wanted.contains(&open.listener) || open.security != security_of(&open.listener)
        };
        let outdated: Vec<OpenListener> = self.open.extract_if(.., is_outdated).collect();
        for open in outdated {
            self.close(open).await;
        }
        let mut failed = Vec::new();
        for listener in self.wanted.clone() {
            if may_open(&listener) && self.open.iter().all(|open| open.listener != listener) {
                match self.open(&dynamic, &listener, security_of(&listener)).await {
                    Ok(open) => self.open.push(open),
                    Err(error) => failed.push((listener, error)),
                }
            }
        }
        let ignored = checked.err().map(|reason| {
            format!("this broker's dynamic listener configs are not applied in full, so alter or delete them: {reason}")
        });
        self.report(ignored.into_iter().chain(failed.iter().map(|(_, error)| error.to_string())).collect());
        failed
    }

    async fn open(
        &self,
        dynamic: &Overrides,
        listener: &Listener,
        security: Overrides,
    ) -> Result<OpenListener, StartError> {
        let (config, name) = (self.configs.config(), &listener.name);
        let sockets = listen(&self.env, config, std::slice::from_ref(listener)).await?;
        let warn = |security: &ListenerSecurity| {
            for warning in listener_warnings::warnings(listener, security, config.access.as_ref()) {
                tracing::warn!("{warning}");
            }
        };
        let added = match config.listener(name) {
            Some(configured) if configured == listener => None, // Its warnings were logged at startup.
            Some(_) => {
                config.security.get(name).inspect(|security| warn(security));
                None
            }
            None => {
                let failed = |reason| StartError(format!("the listener {name} cannot be opened: {reason}"));
                let security =
                    BTreeMap::from([(name.clone(), config.added_security(dynamic, listener).map_err(failed)?)]);
                let config = Box::new(Config { security, ..config.clone() });
                let opened = ListenerSecurities::open(&self.env, &config, &self.configs.credentials).await;
                let opened = opened.inspect_err(|_| self.configs.credentials.certificates.forget(name))?;
                warn(&config.security[name]);
                Some(opened)
            }
        };
        let image = self.broker.image();
        if added.is_some() && self.configs.dynamic(&image) != *dynamic {
            // The listener may have missed a change of its keystore or truststore while it was being opened.
            self.configs
                .credentials
                .certificates
                .renew(&|listener, name| self.configs.value_of_listener(&image, listener, name));
        }
        let addresses = addresses(&sockets);
        let acceptors = self.socket_server.serve_clients(&self.broker, name, sockets, added.as_ref());
        self.status.counts.lock().insert(name.clone(), acceptors.counts.clone());
        if !config.listeners.contains(listener) {
            tracing::info!(listener = name, protocol = ?listener.protocol, port = listener.port, "a listener was added");
        }
        Ok(OpenListener { listener: listener.clone(), security, addresses, acceptors })
    }

    async fn close(&self, open: OpenListener) {
        let name = &open.listener.name;
        self.socket_server.close_listener(name, open.acceptors).await;
        self.status.counts.lock().remove(name);
        if self.configs.config().listener(name).is_none() {
            self.configs.credentials.certificates.forget(name);
        }
        tracing::info!(
            listener = name,
            port = open.listener.port,
            "a listener was removed, and its connections closed"
        );
    }

    /// Publishes the problems to the health check, and logs each one when it is new and then once a minute.
    fn report(&self, problems: Vec<String>) {
        let known = std::mem::replace(&mut *self.status.problems.lock(), problems.clone());
        let is_due = !problems.is_empty() && self.log_limit.allow(self.env.clock.now()).is_some();
        for problem in problems.iter().filter(|problem| is_due || !known.contains(problem)) {
            tracing::error!("{problem}");
        }
    }
}

impl DynamicConfigs {
    fn follow(configs: Arc<NodeConfigs>, subscribers: &Subscribers) -> Arc<Self> {
        let this = Arc::new(Self::default());
        let following = this.clone();
        subscribers.subscribe(Box::new(move |update: &Update| {
            if !update.delta.configs.is_empty() {
                *following.newest.lock() = configs.dynamic(&update.image);
                following.changed.notify_one();
            }
        }));
        this
    }
}
