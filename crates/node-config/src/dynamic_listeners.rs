//! Computes a broker's listeners from its dynamic configs. A statically configured listener keeps its protocol and
//! security settings; an added one takes them from the dynamic configs too. Error texts are Kafka's where it has the
//! same rule (`SocketServerConfigs.listenerListToEndPoints`).
use std::collections::BTreeMap;
use std::time::Duration;

use config_keys::{Effect, broker_key, listener_override_key, split_listener_key};
use env::tls::ClientAuth;
use metadata::Overrides;

use crate::class_name_configs;
use crate::config::Config;
use crate::listener_security::ListenerSecurity;
use crate::listeners::{
    Endpoint, Listener, PROTOCOLS, SecurityProtocol, endpoint, is_every_interface, is_pair_of_families,
};
use crate::raw_config_values::Source;

pub(crate) const LISTENERS: &str = "listeners";
pub(crate) const PROTOCOL_MAP: &str = "listener.security.protocol.map";
/// The maximum number of listeners in a dynamic `listeners` config.
const LISTENERS_MAX: usize = 100;
const KEY_SET_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// Caps the retries of an added listener's JWKS fetch, because later listener changes wait behind it.
const KEY_SET_RETRY_MAX: Duration = Duration::from_secs(10);

impl Config {
    /// Finds a client or controller listener of the static configuration by name.
    pub fn listener(&self, name: &str) -> Option<&Listener> {
        self.listeners.iter().chain(&self.controller_listeners).find(|listener| listener.name == name)
    }

    /// Whether the listener is advertised or a controller listener. Such a listener cannot change at runtime.
    pub fn is_advertised(&self, name: &str) -> bool {
        self.advertised.iter().any(|endpoint| endpoint.name == name)
            || self.cluster.controller_listeners.iter().any(|controller| controller == name)
    }

    /// The listeners in this broker's dynamic `listeners` config or, if that is not set, in the static configuration.
    pub fn dynamic_listeners(&self, dynamic: &Overrides) -> Result<Vec<Listener>, String> {
        let Some(text) = dynamic.value(LISTENERS) else {
            return Ok(self.listeners.iter().chain(&self.controller_listeners).cloned().collect());
        };
        let protocols = self.protocol_map(dynamic)?;
        let elements: Vec<&str> = elements(text).collect();
        if elements.len() > LISTENERS_MAX {
            return Err(format!(
                "{LISTENERS} names {} listeners, and at most {LISTENERS_MAX} are allowed",
                elements.len()
            ));
        }
        if let Some(element) = elements.iter().find(|element| !element.contains(':')) {
            return Err(format!("Unable to parse a listener name from {element}"));
        }
        let mut listeners: Vec<Listener> = Vec::new();
        for element in &elements {
            let unparsable = || invalid_listeners(text, &format!("Unable to parse {element} to a broker endpoint"));
            let Endpoint { name, host, port } = endpoint(element).ok_or_else(unparsable)?;
            let protocol = self.listener(&name).map(|listener| listener.protocol).or(protocols.get(&name).copied());
            let protocol = protocol.ok_or_else(|| no_protocol(text, &name))?;
            let repeated =
                |what| format!("Each listener must have a different {what}, listeners: [{}]", elements.join(", "));
            if listeners.iter().any(|earlier| earlier.name == name) {
                return Err(repeated("name"));
            }
            let shares_port = |earlier: &Listener| earlier.port == port && !is_pair_of_families(&earlier.host, &host);
            if port != 0 && listeners.iter().any(shares_port) {
                return Err(repeated("port"));
            }
            listeners.push(Listener { name, host, port, protocol });
        }
        for listener in &mut listeners {
            listener.host.take_if(|host| is_every_interface(host));
        }
        Ok(listeners)
    }

    /// Checks that a dynamic `listener.security.protocol.map` covers these listeners and keeps their protocols.
    pub(crate) fn check_protocol_map(&self, dynamic: &Overrides, listeners: &[Listener]) -> Result<(), String> {
        if dynamic.value(PROTOCOL_MAP).is_none() {
            return Ok(());
        }
        let (protocols, configured) = (self.protocol_map(dynamic)?, self.protocol_map(&Overrides::default())?);
        let text = dynamic.value(LISTENERS).or(self.settings.text(LISTENERS)).unwrap_or_default();
        let own = listeners.iter().map(|listener| (&listener.name, listener.protocol));
        // A broker connects to the controllers with the protocol that the map has for their listener.
        let of_controllers = self.cluster.controller_listeners.iter().take(1);
        let of_controllers =
            of_controllers.map(|name| (name, configured.get(name).copied().unwrap_or(SecurityProtocol::Plaintext)));
        own.chain(of_controllers).try_for_each(|(name, protocol)| match protocols.get(name) {
            None => Err(no_protocol(text, name)),
            Some(mapped) if *mapped != protocol => Err(protocol_is_fixed(name)),
            Some(_) => Ok(()),
        })
    }

    fn protocol_map(&self, dynamic: &Overrides) -> Result<BTreeMap<String, SecurityProtocol>, String> {
        let text = dynamic.value(PROTOCOL_MAP).or(self.settings.text(PROTOCOL_MAP)).unwrap_or_default();
        let entry = |pair: &str| {
            let (name, protocol) = pair.rsplit_once(':')?;
            Some((name.trim().to_uppercase(), SecurityProtocol::named(&protocol.trim().to_uppercase())?))
        };
        let invalid = |pair: &str| {
            format!(
                "Error parsing configuration property '{PROTOCOL_MAP}': {pair} is not NAME:PROTOCOL with one of {}",
                PROTOCOLS.join(", ")
            )
        };
        elements(text).map(|pair| entry(pair).ok_or_else(|| invalid(pair))).collect()
    }

    /// The security settings of an added listener. One that would be ignored is an error, as it weakens security.
    pub fn added_security(&self, dynamic: &Overrides, listener: &Listener) -> Result<ListenerSecurity, String> {
        if listener.name.contains('.') {
            return Err("a name with a dot cannot have listener.name.* settings; choose another name".to_owned());
        }
        let mut settings = self.settings.clone();
        for (name, text) in security_configs(dynamic, &listener.name) {
            if split_listener_key(name).is_some_and(|(listener, _)| listener != listener.to_lowercase()) {
                return Err(format!("{name} has no effect; write the listener's name in lower case"));
            }
            if text.contains("${") {
                return Err(format!("{name} refers to a config provider, which only the configuration file can do"));
            }
            let Some(key) = broker_key(name).or(listener_override_key(name)) else {
                match name.ends_with(".class") {
                    true => return Err(format!("{name} names a Java class, which Ottla cannot load; delete it")),
                    false => continue,
                }
            };
            let value = key.read(text).map_err(|wrong| format!("{name} {}; {}", wrong.rule, wrong.remedy))?;
            match key.name == name {
                true => settings.set(name, value, Source::Dynamic),
                false => settings.set_of_listener(name, value, Source::Dynamic),
            }
        }
        if let Some(problem) = class_name_configs::unsupported_by(&settings, &[listener], &[]).first() {
            return Err(problem.to_string());
        }
        let mut security = ListenerSecurity::of(&settings, listener).map_err(|problem| problem.to_string())?;
        if security.tls.as_ref().is_some_and(|tls| tls.client_auth != ClientAuth::None && tls.truststore.is_none()) {
            return Err("without a truststore, every certificate of a public CA would authenticate a client; set \
                        ssl.truststore.location"
                .to_owned());
        }
        if let Some(tokens) = security.sasl.as_mut().and_then(|sasl| sasl.tokens.as_mut()) {
            if !self.names_key_set(&tokens.keys_url) {
                return Err(format!(
                    "its {KEY_SET_URL} must be one that the broker's configuration file names, so that no client can make \
                     the broker send requests elsewhere"
                ));
            }
            tokens.keys_retry_max = tokens.keys_retry_max.min(KEY_SET_RETRY_MAX);
        }
        Ok(security)
    }

    fn names_key_set(&self, url: &str) -> bool {
        let mut of_listeners = self.security.values().filter_map(|security| security.sasl.as_ref()?.tokens.as_ref());
        self.settings.text(KEY_SET_URL) == Some(url) || of_listeners.any(|tokens| tokens.keys_url == url)
    }
}

/// The dynamic security configs that a listener reads only when it opens: all but its keystore and truststore.
pub fn fixed_security_configs(dynamic: &Overrides, listener: &str) -> Overrides {
    let is_store = |name: &str| ["ssl.keystore.", "ssl.truststore.", "ssl.key."].iter().any(|part| name.contains(part));
    security_configs(dynamic, listener).filter(|(name, _)| !is_store(name)).collect()
}

fn security_configs<'d>(dynamic: &'d Overrides, listener: &'d str) -> impl Iterator<Item = (&'d str, &'d str)> {
    let is_security =
        |name: &str| ["sasl.", "ssl.", "principal.", "connections.max.reauth"].iter().any(|part| name.contains(part));
    dynamic.iter().filter(move |(name, _)| match split_listener_key(name) {
        Some((of, base)) => of.eq_ignore_ascii_case(listener) && is_security(base),
        None => is_security(name) && broker_key(name).is_some_and(|key| key.effect == Effect::Served),
    })
}

pub(crate) fn protocol_is_fixed(listener: &str) -> String {
    format!("Security protocol cannot be updated for existing listener ListenerName({listener})")
}

fn elements(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|element| !element.is_empty())
}

fn no_protocol(listeners: &str, name: &str) -> String {
    invalid_listeners(listeners, &format!("No security protocol defined for listener {name}"))
}

fn invalid_listeners(listeners: &str, reason: &str) -> String {
    format!("Error creating broker listeners from '[{}]': {reason}", elements(listeners).collect::<Vec<_>>().join(", "))
}
