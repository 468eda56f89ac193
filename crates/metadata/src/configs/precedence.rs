//! Resolves a config's value by precedence: the topic's override, the dynamic per-broker config, the dynamic
//! cluster-wide default, the static broker config, and the built-in default.

use config_keys::{ConfigKey, Unit, Value, broker_key, topic_key};
use record::BrokerId;

use super::tiering::{TIERING_ENABLE, has_store};
use crate::{Configs, Overrides, Resource};

/// The static configs that this broker was started with, excluding defaults.
pub type BrokerConfigs = Overrides;

/// Kafka's `DescribeConfigsResponse.ConfigSource`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Source {
    Topic = 1,
    DynamicBroker = 2,
    DynamicDefault = 3,
    Static = 4,
    Default = 5,
    ClientMetrics = 7,
    Group = 8,
}

/// The sources of a broker config, highest precedence first.
pub(super) const BROKER_SOURCES: [Source; 4] =
    [Source::DynamicBroker, Source::DynamicDefault, Source::Static, Source::Default];

/// The sets of configs in which a value is looked up, highest precedence first.
#[derive(Clone, Copy, Debug, Default)]
pub struct Layers<'a> {
    pub topic: Option<&'a Overrides>,
    pub dynamic: Option<&'a Overrides>,
    pub dynamic_default: Option<&'a Overrides>,
    pub fixed: Option<&'a BrokerConfigs>,
}

impl<'a> Layers<'a> {
    pub fn of_brokers(brokers: &'a BrokerConfigs) -> Self {
        Self { fixed: Some(brokers), ..Self::default() }
    }

    /// The dynamic and static configs of the broker `node`.
    pub fn of_broker(configs: &'a Configs, node: BrokerId, brokers: &'a BrokerConfigs) -> Self {
        Self {
            topic: None,
            dynamic: configs.of(&Resource::Broker(node)),
            dynamic_default: configs.of(&Resource::BrokerDefault),
            fixed: Some(brokers),
        }
    }

    /// A topic's overrides, on top of the dynamic and static configs of the broker `node`.
    pub fn of_topic(configs: &'a Configs, topic: &str, node: BrokerId, brokers: &'a BrokerConfigs) -> Self {
        Self { topic: configs.of(&Resource::topic(topic)), ..Self::of_broker(configs, node, brokers) }
    }

    /// A broker config's value in one source. Returns `None` for sources that do not apply to brokers.
    pub(super) fn of_source(&self, source: Source, name: &str) -> Option<&'a str> {
        match source {
            Source::DynamicBroker => self.dynamic?.value(name),
            Source::DynamicDefault => self.dynamic_default?.value(name),
            Source::Static => self.fixed?.value(name),
            // Tools that reconcile a node's configs, such as Strimzi, would try to remove a static value that nobody set.
            Source::Default if name == TIERING_ENABLE && self.fixed.is_some_and(has_store) => Some("true"),
            Source::Default => broker_key(name)?.default,
            Source::ClientMetrics | Source::Group | Source::Topic => None,
        }
    }

    /// All values of a broker config with their sources, highest precedence first.
    pub fn broker_values(&self, name: &str) -> impl Iterator<Item = (&'a str, Source)> {
        BROKER_SOURCES.into_iter().filter_map(|source| Some((self.of_source(source, name)?, source)))
    }

    /// The effective value of a broker config.
    pub fn broker_value(&self, name: &str) -> Option<&'a str> {
        self.broker_values(name).next().map(|(value, _)| value)
    }

    /// The topic's own override of this config, if it has a valid one.
    pub fn set(&self, key: &ConfigKey) -> Option<Value> {
        self.topic.and_then(|topic| topic.value(key.name)).and_then(|text| key.parse_stored(text))
    }

    /// The effective value of a topic config, and its source. Values that cannot be parsed are skipped.
    pub fn resolve(&self, key: &ConfigKey) -> (Value, Source) {
        if let Some(value) = self.set(key) {
            return (value, Source::Topic);
        }
        let of_broker = key.synonyms.iter().find_map(|name| {
            self.broker_values(name).find_map(|(text, source)| Some((of_synonym(key, name, text)?, source)))
        });
        let default = || key.parse(key.default.unwrap_or_default()).expect("a test parses all defaults");
        of_broker.unwrap_or_else(|| (default(), Source::Default))
    }

    /// The effective value of a topic config, which must be a known one.
    pub fn value(&self, name: &str) -> Value {
        self.resolve(topic_key(name).expect("the name is in the table")).0
    }

    /// The effective value of a numeric topic config.
    pub fn number(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Number(number) => number,
            _ => unreachable!("{name} is a number"),
        }
    }

    pub fn boolean(&self, name: &str) -> bool {
        self.value(name) == Value::Boolean(true)
    }
}

/// Converts the value of a broker config to that of its topic synonym. Hours and minutes become milliseconds.
fn of_synonym(key: &ConfigKey, synonym: &str, text: &str) -> Option<Value> {
    let factor: i64 = match broker_key(synonym)?.unit() {
        Unit::Hours => 60 * 60 * 1000,
        Unit::Minutes => 60 * 1000,
        _ => return key.parse_stored(text),
    };
    let number: i64 = text.trim().parse().ok()?;
    // A negative value means unlimited in any unit, so it is not converted.
    Some(Value::Number(if number < 0 { number } else { number.saturating_mul(factor) }))
}
