//! Compares the tables of keys with Kafka's own: every key of Kafka 4.4 is there with its type, default, validator and
//! update mode, except for the differences in the table of deviations.
use std::collections::BTreeMap;

use config_keys::{ConfigKey, ConfigType, Rule, UpdateMode, broker_key, broker_keys};
use node_config::DEVIATIONS;

#[test]
fn every_key_of_kafka_is_as_kafka_has_it() {
    let facts: BTreeMap<&str, Vec<&str>> = include_str!("kafka/broker-configs.tsv")
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| line.split('\t').collect::<Vec<_>>())
        .map(|fields| (fields[0], fields))
        .collect();
    assert_eq!(facts.len(), 379, "Kafka 4.4.0 has as many");

    let ours: BTreeMap<&str, &ConfigKey> = broker_keys().iter().map(|key| (key.name, *key)).collect();
    assert_eq!(ours.len(), broker_keys().len(), "no key is in two tables");
    let own: Vec<&str> =
        ours.keys().copied().filter(|name| !facts.contains_key(name) && !ours[name].runtime_only).collect();
    let without_prefix: Vec<&str> = own.into_iter().filter(|name| !name.starts_with("ottla.")).collect();
    // The two authorizer keys here are read by Kafka too, but are in none of its `ConfigDef` tables.
    let wanted = [
        "allow.everyone.if.no.acl.found",
        "log.durability",
        "prometheus.metrics.reporter.allowlist",
        "replica.lag.max.messages",
        "super.users",
    ];
    assert_eq!(without_prefix, wanted, "a key of ours has our prefix");

    let mut differences = Vec::new();
    for (name, fields) in &facts {
        let Some(key) = ours.get(name) else {
            differences.push(format!("{name} is missing"));
            continue;
        };
        // Field 4, the importance, is not compared.
        let kafka = [fields[1], fields[2], fields[3], fields[5], fields[6]];
        let deviates = DEVIATIONS.iter().any(|deviation| deviation.name == *name && deviation.server.is_some());
        let default = if deviates { kafka[1].to_owned() } else { key.default.unwrap_or("null").to_owned() };
        let ours = [
            key.kind.to_string().to_uppercase(),
            default,
            validator(key, kafka[2]),
            update_mode(key).to_owned(),
            key.internal.to_string(),
        ];
        if ours != kafka {
            differences.push(format!("{name}: {ours:?}, and Kafka has {kafka:?}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Gives every key the same sample values. Ottla must reject those that Kafka rejects, and normalise the rest alike.
#[test]
fn every_value_is_what_kafka_makes_of_it() {
    let mut lines = include_str!("kafka/broker-values.tsv").lines().skip(1);
    let samples: Vec<&str> = lines.next().unwrap().split('\t').skip(1).collect();
    let mut differences = Vec::new();
    let mut compared = 0;
    for line in lines {
        let mut fields = line.split('\t');
        let key = broker_key(fields.next().unwrap()).unwrap();
        // Skipped: class keys, which Kafka validates by loading them, and quorum keys, which depend on other keys.
        let others = ["controller.listener.names", "controller.quorum.bootstrap.servers", "controller.quorum.voters"];
        if key.kind == ConfigType::Class || others.contains(&key.name) {
            continue;
        }
        for (sample, kafka) in samples.iter().zip(fields) {
            let expected = match kafka {
                "!" => None,
                "=" => Some((*sample).to_owned()),
                made => Some(made.to_owned()),
            };
            let ours = key.read(sample).ok();
            if ours != expected {
                differences.push(format!("{}={sample:?}: {ours:?}, and Kafka makes {expected:?}", key.name));
            }
            compared += 1;
        }
    }
    assert!(compared > 8000, "{compared}");
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Formats a key's rule as Kafka's validators print themselves. Kafka's list validators print little or nothing.
fn validator(key: &ConfigKey, kafka: &str) -> String {
    match &key.rule {
        Rule::Any | Rule::AlsoEmpty => match kafka {
            "" | "non-empty list" | "non-null string" => kafka.to_owned(),
            _ => "-".to_owned(),
        },
        Rule::Between(least, i64::MAX) => format!("[{least},...]"),
        Rule::Between(least, most) => format!("[{least},...,{most}]"),
        Rule::FractionUpTo(most) => format!("[0,...,{most}]"),
        Rule::AnyOf(names) | Rule::SomeOf(names) | Rule::OneOf(names) => format!("[{}]", names.join(", ")),
        Rule::LevelOrDefault(least, most) => format!("[{least},...,{most}] or -1"),
        Rule::NotEmpty if key.kind == ConfigType::List => String::new(),
        Rule::NotEmpty => "non-empty string".to_owned(),
        Rule::OneOfInAnyCase(names) => format!("(case insensitive) [{}]", names.join(", ")),
        Rule::ThrottledReplicas => "throttled replicas".to_owned(),
    }
}

fn update_mode(key: &ConfigKey) -> &'static str {
    match key.update_mode {
        UpdateMode::ClusterWide => "cluster-wide",
        UpdateMode::PerBroker => "per-broker",
        UpdateMode::ReadOnly => "read-only",
    }
}
