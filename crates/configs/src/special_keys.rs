//! Names that stand in configurations besides those of the tables: keys for one listener, and keys that Kafka does not
//! have any more.
use crate::key::{ConfigKey, Effect};
use crate::key_tables::{broker_key, broker_sections, pairs};

/// What one listener may have for itself, and what has an effect there, beside the keys of security.
const LISTENER_KEYS: [&str; 2] = ["max.connection.creation.rate", "max.connections"];
/// How keys begin that a listener may have for each of its SASL mechanisms.
const MECHANISM_PREFIXES: [&str; 4] = ["oauthbearer.", "plain.", "scram-sha-256.", "scram-sha-512."];

/// `listener.name.plaintext.max.connections` is `max.connections` of `plaintext`. Only names in lower case count, as in
/// Kafka (`ListenerName.configPrefix`).
pub fn split_listener_key(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix("listener.name.")?.split_once('.')
}

/// The key of which a listener may have a value of its own that has an effect.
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

/// Why a name is known although it is no key.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum UnsupportedKey {
    /// For a plugin, a single listener, a client or a container image.
    WithoutEffect(&'static str),
    /// Kafka 4 does not have it any more.
    Removed(&'static str),
}

pub fn unsupported_key(name: &str) -> Option<UnsupportedKey> {
    let (removed, others) = include_str!("../keys/foreign.txt").split_once("\n## ").expect("the file has two parts");
    let is_meant = |(known, _): &(&str, &str)| *known == name || known.ends_with('.') && name.starts_with(known);
    let removed = pairs(removed).find(is_meant).map(|(_, why)| UnsupportedKey::Removed(why));
    removed.or_else(|| pairs(others).find(is_meant).map(|(_, why)| UnsupportedKey::WithoutEffect(why)))
}
