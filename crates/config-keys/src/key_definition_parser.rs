//! Parses the config key tables in `keys/`, which define one key per line. A malformed line panics when its table is
//! first used; a test parses all tables.
use std::sync::LazyLock;

use crate::key::{ConfigKey, ConfigType, Effect, Rule, UpdateMode};

/// The broker config keys under one heading of the documentation.
#[derive(Debug)]
pub struct KeySection {
    pub heading: &'static str,
    pub keys: Vec<ConfigKey>,
}

/// Returns the broker config keys, grouped and ordered as in the documentation.
pub fn broker_sections() -> &'static [KeySection] {
    static AREAS: LazyLock<Vec<KeySection>> = LazyLock::new(|| {
        let (_, areas) = include_str!("../keys/broker.txt").split_once("\n## ").expect("the file has headings");
        let area = |text: &'static str| {
            let (heading, keys) = text.split_once('\n').expect("keys follow a heading");
            KeySection { heading, keys: table(keys) }
        };
        areas.split("\n## ").map(area).collect()
    });
    &AREAS
}

/// Returns all broker config keys, sorted by name.
pub fn broker_keys() -> &'static [&'static ConfigKey] {
    static KEYS: LazyLock<Vec<&'static ConfigKey>> = LazyLock::new(|| {
        let mut keys: Vec<&ConfigKey> = broker_sections().iter().flat_map(|area| &area.keys).collect();
        keys.sort_by_key(|key| key.name);
        keys
    });
    &KEYS
}

pub fn broker_key(name: &str) -> Option<&'static ConfigKey> {
    let keys = broker_keys();
    keys.binary_search_by(|key| key.name.cmp(name)).ok().map(|index| keys[index])
}

/// Returns the topic config keys, in the order in which Kafka validates them.
pub fn topic_keys() -> &'static [ConfigKey] {
    static KEYS: LazyLock<Vec<ConfigKey>> = LazyLock::new(|| table(include_str!("../keys/topic.txt")));
    &KEYS
}

pub fn topic_key(name: &str) -> Option<&'static ConfigKey> {
    topic_keys().iter().find(|key| key.name == name)
}

/// Returns the group config keys, sorted by name.
pub fn group_keys() -> &'static [ConfigKey] {
    static KEYS: LazyLock<Vec<ConfigKey>> = LazyLock::new(|| table(include_str!("../keys/group.txt")));
    &KEYS
}

/// Returns the config keys of client metrics subscriptions (KIP-714), sorted by name.
pub fn client_metrics_keys() -> &'static [ConfigKey] {
    static KEYS: LazyLock<Vec<ConfigKey>> = LazyLock::new(|| table(include_str!("../keys/client_metrics.txt")));
    &KEYS
}

fn table(text: &'static str) -> Vec<ConfigKey> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(key).collect()
}

/// Parses a line of the form `NAME TYPE ATTRIBUTE... | DOCUMENTATION`. The attributes `min` and `max` bound a range;
/// for a double the lower bound is always 0.
fn key(line: &'static str) -> ConfigKey {
    let (facts, documentation) =
        line.split_once(" | ").unwrap_or_else(|| panic!("{line}: the documentation is missing"));
    let mut facts = facts.split(' ');
    let name = facts.next().unwrap_or_default();
    let kind = facts.next().and_then(kind).unwrap_or_else(|| panic!("{line}: the type is missing or unknown"));
    let mut key = ConfigKey {
        name,
        kind,
        default: None,
        rule: Rule::Any,
        update_mode: UpdateMode::ReadOnly,
        at_start: false,
        runtime_only: false,
        internal: false,
        effect: Effect::Served,
        synonyms: Vec::new(),
        documentation,
    };
    for fact in facts {
        let (fact, value) = fact.split_once('=').unwrap_or((fact, ""));
        let number = |text: &str| text.parse::<i64>().unwrap_or_else(|_| panic!("{line}: {text} is not a number"));
        let names = || value.split(',').collect::<Vec<_>>();
        match fact {
            "also-empty" => key.rule = Rule::AlsoEmpty,
            "at-start" => key.at_start = true,
            "cluster-wide" => key.update_mode = UpdateMode::ClusterWide,
            "default" => key.default = Some(value),
            "internal" => key.internal = true,
            "level" => {
                let (least, most) = value.split_once("..").unwrap_or_else(|| panic!("{line}: {value} is not a range"));
                key.rule = Rule::LevelOrDefault(number(least), number(most));
            }
            "max" if kind == ConfigType::Double => {
                key.rule =
                    Rule::FractionUpTo(value.parse().unwrap_or_else(|_| panic!("{line}: {value} is not a number")));
            }
            "max" => match key.rule {
                Rule::Between(least, _) => key.rule = Rule::Between(least, number(value)),
                _ => panic!("{line}: min comes before max"),
            },
            "min" => key.rule = Rule::Between(number(value), i64::MAX),
            "not-empty" => key.rule = Rule::NotEmpty,
            "of" if kind == ConfigType::List && key.rule == Rule::NotEmpty => key.rule = Rule::SomeOf(names()),
            "of" if kind == ConfigType::List => key.rule = Rule::AnyOf(names()),
            "of" => key.rule = Rule::OneOf(names()),
            "of-in-any-case" => key.rule = Rule::OneOfInAnyCase(names()),
            "per-broker" => key.update_mode = UpdateMode::PerBroker,
            "refused" => key.effect = Effect::Refused(reason(value)),
            "runtime-only" => key.runtime_only = true,
            "synonyms" => key.synonyms = names(),
            "throttled-replicas" => key.rule = Rule::ThrottledReplicas,
            "without" => key.effect = Effect::WithoutEffect(reason(value)),
            _ => panic!("{line}: unknown attribute {fact}"),
        }
    }
    key
}

fn kind(name: &str) -> Option<ConfigType> {
    use ConfigType::{Boolean, Class, Double, Int, List, Long, Password, Short, String};
    [Boolean, Class, Double, Int, List, Long, Password, Short, String].into_iter().find(|kind| kind.name() == name)
}

/// Looks up the text in `reasons.txt` that explains why a key has no effect or is refused.
fn reason(name: &str) -> &'static str {
    let reason = pairs(include_str!("../keys/reasons.txt")).find(|(known, _)| *known == name);
    reason.unwrap_or_else(|| panic!("there is no reason {name}")).1
}

/// Reads the lines of the form `NAME | TEXT`.
pub(crate) fn pairs(text: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(" | "))
}
