//! Recognises config names that are not in the key tables: per-listener overrides, keys that Kafka has removed, and
//! keys meant for plugins, clients or container images.
use crate::key::{ConfigKey, Effect};
use crate::key_definition_parser::{broker_key, broker_sections, pairs};

/// The keys, other than security configs, that can be overridden per listener.
const LISTENER_KEYS: [&str; 2] = ["max.connection.creation.rate", "max.connections"];
/// The prefixes of listener configs that apply to a single SASL mechanism.
const MECHANISM_PREFIXES: [&str; 5] = ["gssapi.", "oauthbearer.", "plain.", "scram-sha-256.", "scram-sha-512."];

/// Splits a key such as `listener.name.plaintext.max.connections` into the listener name and the base key. As in Kafka,
/// the listener name must be in lower case to take effect (`ListenerName.configPrefix`).
pub fn split_listener_key(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix("listener.name.")?.split_once('.')
}

/// Returns the broker key that a `listener.name.*` key overrides, if such an override has an effect.
pub fn listener_override_key(name: &str) -> Option<&'static ConfigKey> {
    let (_, base) = split_listener_key(name)?;
    let security = broker_sections().iter().find(|area| area.heading == "Security").expect("there is such an area");
    let is_secured =
        |key: &&ConfigKey| key.effect == Effect::Served && security.keys.iter().any(|other| other.name == key.name);
    let of_mechanism =
        MECHANISM_PREFIXES.iter().find_map(|mechanism| base.strip_prefix(mechanism)).and_then(broker_key);
    let own = broker_key(base).filter(|key| LISTENER_KEYS.contains(&key.name) || is_secured(key));
    own.or(of_mechanism.filter(is_secured))
}

/// The names of the object store's options begin with this.
pub const STORE_OPTION_PREFIX: &str = "ottla.tier.option.";

/// Returns the key that defines all options of the object store, if `name` is one. Each counts as a password.
pub fn store_option_key(name: &str) -> Option<&'static ConfigKey> {
    name.strip_prefix(STORE_OPTION_PREFIX).filter(|option| !option.is_empty()).and(broker_key("ottla.tier.option.*"))
}

/// A config name that Ottla recognises although it is not a broker key, with an explanation for the operator.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum UnsupportedKey {
    /// The key is meant for a plugin, a single listener, a client or a container image, and has no effect.
    WithoutEffect(&'static str),
    /// The key existed in older versions of Kafka, and is gone in Kafka 4.
    Removed(&'static str),
}

pub fn unsupported_key(name: &str) -> Option<UnsupportedKey> {
    let (removed, others) = include_str!("../keys/foreign.txt").split_once("\n## ").expect("the file has two parts");
    let is_meant = |(known, _): &(&str, &str)| *known == name || known.ends_with('.') && name.starts_with(known);
    let removed = pairs(removed).find(is_meant).map(|(_, why)| UnsupportedKey::Removed(why));
    removed.or_else(|| pairs(others).find(is_meant).map(|(_, why)| UnsupportedKey::WithoutEffect(why)))
}
