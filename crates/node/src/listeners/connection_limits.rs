//! Keeps the limits on the number and the creation rate of client connections in line with the static and dynamic
//! configs. Host names are resolved when a limit is set, as in Kafka's `ConnectionQuotas`.
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use env::Env;
use env::collections::Collect;
use env::sync::Mutex;
use metadata::{Image, QuotaEntityPart};
use network::connection_quotas::{ConnectionCounts, ConnectionLimits, ConnectionQuota};
use node_config::per_ip_overrides;

use crate::settings::broker_configs::NodeConfigs;

pub(crate) struct DynamicConnectionLimits {
    env: Env,
    configs: Arc<NodeConfigs>,
    /// The open connections, of which the excess is closed when a limit is lowered.
    counts: Arc<ConnectionCounts>,
    /// How many file descriptors the connections may take.
    descriptors_max: usize,
    state: Mutex<LimitsState>,
}

struct LimitsState {
    /// The limits as configured, with host names. `limits` is updated from them once the names are resolved.
    wanted: ConfiguredLimits,
    limits: Arc<ConnectionLimits>,
}

#[derive(Clone, Debug, PartialEq)]
struct ConfiguredLimits {
    of_broker: ConnectionQuota,
    of_listeners: BTreeMap<Arc<str>, ConnectionQuota>,
    per_ip_max: usize,
    overrides: String,
    created_per_second_and_ip_max: Option<f64>,
    created_by_host: BTreeMap<String, f64>,
}

/// The IP addresses of each host name that was resolved.
type ResolvedHosts = BTreeMap<String, Vec<IpAddr>>;

/// The maximum number of host names that are resolved. Overrides for further hosts are ignored.
const HOSTS_MAX: usize = 100;

impl DynamicConnectionLimits {
    /// Starts with only the limit on descriptors. The first `refresh` sets the others.
    pub fn new(
        env: Env,
        configs: Arc<NodeConfigs>,
        counts: Arc<ConnectionCounts>,
        descriptors_max: usize,
    ) -> Arc<Self> {
        let wanted = ConfiguredLimits {
            of_broker: ConnectionQuota::NONE,
            of_listeners: BTreeMap::new(),
            per_ip_max: usize::MAX,
            overrides: String::new(),
            created_per_second_and_ip_max: None,
            created_by_host: BTreeMap::new(),
        };
        let limits = Arc::new(ConnectionLimits { descriptors_max, ..ConnectionLimits::none() });
        Arc::new(Self { env, configs, counts, descriptors_max, state: Mutex::new(LimitsState { wanted, limits }) })
    }

    pub fn now(&self) -> Arc<ConnectionLimits> {
        self.state.lock().limits.clone()
    }

    /// Applies the connection limits that are configured in this metadata image.
    pub fn refresh(self: &Arc<Self>, image: &Image) {
        let wanted = self.configured(image);
        let mut state = self.state.lock();
        if state.wanted == wanted {
            return;
        }
        // Limits for IP addresses apply immediately, and limits for host names once the names are resolved.
        state.limits = Arc::new(self.limits(&wanted, &ResolvedHosts::new()));
        state.wanted = wanted.clone();
        self.counts.close_excess(&state.limits);
        drop(state);
        let hosts: BTreeSet<String> = wanted.hosts().filter(|host| host.parse::<IpAddr>().is_err()).collect_set();
        if !hosts.is_empty() {
            let this = self.clone();
            self.env.spawn.task("connection limits", Box::pin(async move { this.look_up(wanted, hosts).await }));
        }
    }

    fn configured(&self, image: &Image) -> ConfiguredLimits {
        let limits = |value: &dyn Fn(&str) -> Option<String>| ConnectionQuota {
            connections_max: value("max.connections").and_then(|text| text.parse().ok()).unwrap_or(usize::MAX),
            created_per_second_max: value(CREATION_RATE).and_then(|text| text.parse().ok()).unwrap_or(f64::INFINITY),
        };
        let value = |name: &str| self.configs.value(image, name);
        let config = self.configs.config();
        let dynamic =
            config.dynamic_listeners(&self.configs.dynamic(image)).unwrap_or_else(|_| config.listeners.clone());
        let dynamic = dynamic.iter().filter(|listener| !config.is_advertised(&listener.name));
        let listeners = dynamic.map(|listener| &listener.name).chain(config.advertised.iter().map(|one| &one.name));
        let of_listeners = listeners.map(|listener| {
            (Arc::from(listener.as_str()), limits(&|name| self.configs.value_of_listener(image, listener, name)))
        });
        let rates = image.quotas.iter().filter_map(|(entity, limits)| Some((&entity.ip, limits.get(IP_RATE)?.value())));
        let mut created_by_host = BTreeMap::new();
        let mut created_per_second_and_ip_max = None;
        for (part, rate) in rates {
            match part {
                QuotaEntityPart::Absent => {}
                QuotaEntityPart::Default => created_per_second_and_ip_max = Some(rate),
                QuotaEntityPart::Named(host) => drop(created_by_host.insert(host.clone(), rate)),
            }
        }
        ConfiguredLimits {
            of_broker: limits(&value),
            of_listeners: of_listeners.collect(),
            per_ip_max: value("max.connections.per.ip").and_then(|text| text.parse().ok()).unwrap_or(usize::MAX),
            overrides: value("max.connections.per.ip.overrides").unwrap_or_default(),
            created_per_second_and_ip_max,
            created_by_host,
        }
    }

    async fn look_up(&self, wanted: ConfiguredLimits, hosts: BTreeSet<String>) {
        let mut found = ResolvedHosts::new();
        for host in hosts.into_iter().take(HOSTS_MAX) {
            match self.env.net.resolve(&host, 0).await {
                Ok(addresses) => {
                    let addresses = addresses.iter().map(|found| found.ip().to_canonical()).collect();
                    found.insert(host, addresses);
                }
                Err(error) => tracing::error!(host, %error, "a host name with a connection limit cannot be resolved"),
            }
        }
        let mut state = self.state.lock();
        if state.wanted == wanted {
            state.limits = Arc::new(self.limits(&wanted, &found));
        }
    }

    fn limits(&self, wanted: &ConfiguredLimits, found: &ResolvedHosts) -> ConnectionLimits {
        let addresses = |host: &str| match host.parse::<IpAddr>() {
            Ok(address) => vec![address.to_canonical()],
            Err(_) => found.get(host).cloned().unwrap_or_default(),
        };
        let numbers = per_ip_overrides(&wanted.overrides).unwrap_or_default();
        let per_ip =
            numbers.into_iter().flat_map(|(host, number)| addresses(host).into_iter().map(move |ip| (ip, number)));
        let rates = wanted.created_by_host.iter();
        let rates = rates.flat_map(|(host, rate)| addresses(host).into_iter().map(move |ip| (ip, *rate)));
        ConnectionLimits {
            of_broker: wanted.of_broker,
            descriptors_max: self.descriptors_max,
            of_listeners: wanted.of_listeners.clone(),
            protected: (wanted.of_listeners.len() > 1)
                .then(|| self.configs.config().inter_broker_listener.as_str().into()),
            per_ip_max: wanted.per_ip_max,
            per_ip_overrides: per_ip.collect_map(),
            created_per_second_and_ip_max: wanted.created_per_second_and_ip_max,
            created_per_second_overrides: rates.collect_map(),
        }
    }
}

const CREATION_RATE: &str = "max.connection.creation.rate";
const IP_RATE: &str = "connection_creation_rate";

impl ConfiguredLimits {
    fn hosts(&self) -> impl Iterator<Item = String> + use<'_> {
        let overridden = per_ip_overrides(&self.overrides).unwrap_or_default();
        overridden.into_iter().map(|(host, _)| host.to_owned()).chain(self.created_by_host.keys().cloned())
    }
}
