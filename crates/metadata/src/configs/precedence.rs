//! Finds the value of a config in its layers: the resource's own configs, the configs that the cluster has set for
//! brokers, and the configuration that this broker was started with.

use configs::{ConfigKey, Unit, Value, broker_key, topic_key};
use record::BrokerId;

use crate::{Configs, Overrides, Resource};

/// The values that the configuration of this broker sets, by the names of its keys. Defaults are not among them.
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

/// The layers of brokers, the strongest first.
pub(super) const BROKER_SOURCES: [Source; 4] =
    [Source::DynamicBroker, Source::DynamicDefault, Source::Static, Source::Default];

/// The layers in which a value is looked for, the strongest first.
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

    /// The layers of this broker.
    pub fn of_broker(configs: &'a Configs, node: BrokerId, brokers: &'a BrokerConfigs) -> Self {
        Self {
            topic: None,
            dynamic: configs.of(&Resource::Broker(node)),
            dynamic_default: configs.of(&Resource::BrokerDefault),
            fixed: Some(brokers),
        }
    }

    /// The layers of a topic, as this broker sees them.
    pub fn of_topic(configs: &'a Configs, topic: &str, node: BrokerId, brokers: &'a BrokerConfigs) -> Self {
        Self { topic: configs.of(&Resource::topic(topic)), ..Self::of_broker(configs, node, brokers) }
    }

    /// The value that one layer has for a key of brokers. `None` for the layers of other resources.
    pub(super) fn of_source(&self, source: Source, name: &str) -> Option<&'a str> {
        match source {
            Source::DynamicBroker => self.dynamic?.value(name),
            Source::DynamicDefault => self.dynamic_default?.value(name),
            Source::Static => self.fixed?.value(name),
            Source::Default => broker_key(name)?.default,
            Source::ClientMetrics | Source::Group | Source::Topic => None,
        }
    }

    /// The brokers' values for one of their own keys, by layer, the default last.
    pub fn broker_values(&self, name: &str) -> impl Iterator<Item = (&'a str, Source)> {
        BROKER_SOURCES.into_iter().filter_map(|source| Some((self.of_source(source, name)?, source)))
    }

    /// The brokers' value that counts for one of their own keys.
    pub fn broker_value(&self, name: &str) -> Option<&'a str> {
        self.broker_values(name).next().map(|(value, _)| value)
    }

    /// The value that the topic itself has set.
    pub fn set(&self, key: &ConfigKey) -> Option<Value> {
        self.topic.and_then(|topic| topic.value(key.name)).and_then(|text| key.parse(text).ok())
    }

    /// The value that counts for a topic. A text that does not parse is passed over, and the next layer counts.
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

    /// The value of a topic's config.
    pub fn value(&self, name: &str) -> Value {
        self.resolve(topic_key(name).expect("the name is in the table")).0
    }

    /// The value of a topic's config that the table says is a number.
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

/// Turns the text of a broker's config into the topic's value. Topics count times in milliseconds.
fn of_synonym(key: &ConfigKey, synonym: &str, text: &str) -> Option<Value> {
    let factor: i64 = match broker_key(synonym)?.unit() {
        Unit::Hours => 60 * 60 * 1000,
        Unit::Minutes => 60 * 1000,
        _ => return key.parse(text).ok(),
    };
    let number: i64 = text.trim().parse().ok()?;
    // Negative is "no limit", whatever the unit.
    Some(Value::Number(if number < 0 { number } else { number.saturating_mul(factor) }))
}
