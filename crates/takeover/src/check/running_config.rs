//! Compares the static configs of a running Kafka node with those that Ottla would get. They differ if Kafka was started
//! with `--override` or with variables that Ottla lacks, or if the file was edited since.
use config_keys::{ConfigKey, ConfigType, Effect, Unit, broker_key, broker_sections};
use env::collections::{ColdSort, Collect};
use node_config::{Settings, Source};

use super::config_rules::{NodeFile, known_key};
use super::description::{Description, NodeConfigs};
use super::findings::Findings;
use super::findings::Grade::{Blocks, Differs, Unchecked};

/// Keys that set the same thing, in order of precedence.
const SYNONYMS: [&[&str]; 4] = [
    &["log.dirs", "log.dir"],
    &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    &["log.roll.jitter.ms", "log.roll.jitter.hours"],
    &["log.roll.ms", "log.roll.hours"],
];
/// The order of the elements matters only in these lists.
const ORDERED: [&str; 4] = ["controller.listener.names", "group.consumer.assignors", "log.dir", "log.dirs"];
/// The keys that decide which records are accepted and kept, where they are, and how the node is reached. A difference
/// in one of them blocks, as does one in a key of [`VITAL_SECTIONS`].
const VITAL_KEYS: [&str; 33] = [
    "advertised.listeners",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "default.replication.factor",
    "delete.topic.enable",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.cleaner.delete.retention.ms",
    "log.cleaner.enable",
    "log.cleaner.max.compaction.lag.ms",
    "log.cleaner.min.compaction.lag.ms",
    "log.cleanup.policy",
    "log.dirs",
    "log.message.timestamp.after.max.ms",
    "log.message.timestamp.before.max.ms",
    "log.message.timestamp.type",
    "log.retention.bytes",
    "log.retention.check.interval.ms",
    "log.retention.ms",
    "message.max.bytes",
    "metadata.log.dir",
    "min.insync.replicas",
    "offsets.retention.minutes",
    "offsets.topic.replication.factor",
    "process.roles",
    "producer.id.expiration.ms",
    "share.coordinator.state.topic.min.isr",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
    "transactional.id.expiration.ms",
    "unclean.leader.election.enable",
];
const VITAL_SECTIONS: [&str; 2] = ["Access control", "Security"];

/// The value that one program has for a group of synonyms.
struct InEffect<'a> {
    /// The position of the synonym that decides.
    rank: usize,
    name: &'a str,
    key: &'static ConfigKey,
    /// `None` is a secret, or another value that Kafka does not show. A null is the empty text.
    text: Option<&'a str>,
}

pub(super) fn judge(cluster: &Description, file: NodeFile<'_>, findings: &mut Findings) {
    match cluster.nodes.get(&file.id) {
        Some(node) if node.is_ottla() => {}
        node => match node.and_then(|node| node.configs.as_ref()) {
            Some(running) => compare(file.id, running, &file.review.settings, findings),
            None => {
                let message = "Kafka has not described this node's configs, so the file was not compared with them. What \
                               Kafka gets from --override or from variables, such as a longer retention, would be lost.";
                let remedy = "Run the check while Kafka runs on this node, with -b if the file does not lead to it.";
                findings.add(Unchecked, "running-config", message, remedy).on([file.id]);
            }
        },
    }
}

fn compare(id: i32, running: &NodeConfigs, ours: &Settings, findings: &mut Findings) {
    let theirs = running.review().settings;
    let of_kafka = |name: &str| match running.in_file.get(name) {
        Some(None) => Some(None),
        // The review lacks a value that Ottla would refuse.
        raw => written(&theirs, name).map(|(text, _)| Some(text)).or(raw.map(Option::as_deref)),
    };
    let of_ottla = |name: &str| written(ours, name).map(|(text, _)| Some(text));
    let names = running.in_file.keys().map(String::as_str).chain(written_names(&theirs)).chain(written_names(ours));
    let compared = names.filter_map(|name| Some((name, known_key(name).filter(|key| is_compared(key))?)));
    for synonyms in compared.map(|(name, key)| synonyms(name, key)).collect_set() {
        let kafka = in_effect(&synonyms, of_kafka, |name| running.defaults.get(name).map(String::as_str));
        let ottla = in_effect(&synonyms, of_ottla, |_| None);
        if kafka.text.is_none() && of_ottla(ottla.name).is_some() && kafka.rank == ottla.rank {
            let message = "Kafka does not show these values, so they were not compared with those of the file.";
            let remedy = "Make sure that Kafka gets no other values from --override or from variables.";
            findings.add(Unchecked, "hidden-values", message, remedy).on([id]).detail(kafka.name);
            continue;
        }
        if kafka.text.is_some() && kafka.comparable() == ottla.comparable() {
            continue;
        }
        // A line has an effect only if no synonym precedes it.
        let first = if kafka.rank < ottla.rank { &kafka } else { &ottla };
        let is_shadowed = synonyms[..=first.rank].iter().any(|name| running.dynamic.contains_key(*name));
        let is_intended = written(ours, ottla.name).is_some_and(|(_, source)| *source == Source::Override);
        let finding = if known_key(synonyms[0]).is_some_and(is_vital) && !is_shadowed && !is_intended {
            let message = "The running Kafka has other values than Ottla would get, and records, listeners or security \
                           depend on them. Kafka may have them from --override or from variables.";
            let remedy = "If a difference is intended, give Ottla's value to this check with --override. Otherwise write \
                          Kafka's values into the configuration:";
            findings.add(Blocks, "config-mismatch", message, remedy)
        } else {
            let message = "The running Kafka has other values than Ottla would get.";
            findings.add(Differs, "config-differences", message, "To keep them, write them into the configuration:")
        };
        finding.on([id]).detail(format!("Kafka has {}, and Ottla would have {}", kafka.shown(), ottla.shown()));
        let value = match (kafka.milliseconds(), unit_ms(first.key)) {
            (Some(ms), Some(unit_ms)) if ms >= 0 => (ms / unit_ms).to_string(),
            _ => kafka.text.unwrap_or("(the value that Kafka was started with)").to_owned(),
        };
        finding.line(first.name, &value);
    }
}

/// Kafka does not know Ottla's own keys, sets both names of the node's id, and has resolved all placeholders.
fn is_compared(key: &ConfigKey) -> bool {
    let is_exempt = ["broker.id", "config.providers", "node.id"].contains(&key.name);
    key.effect == Effect::Served && !key.runtime_only && !is_exempt && !is_in_section(key, "Ottla's own")
}

fn is_vital(key: &ConfigKey) -> bool {
    VITAL_KEYS.contains(&key.name) || VITAL_SECTIONS.iter().any(|heading| is_in_section(key, heading))
}

fn is_in_section(key: &ConfigKey, heading: &str) -> bool {
    let sections = broker_sections().iter().filter(|section| section.heading == heading);
    sections.flat_map(|section| &section.keys).any(|other| other.name == key.name)
}

/// The names that can give `name` its value, in order of precedence. A listener's key falls back to the plain one.
fn synonyms<'a>(name: &'a str, key: &ConfigKey) -> Vec<&'a str> {
    match SYNONYMS.iter().find(|synonyms| synonyms.contains(&name)) {
        Some(synonyms) => synonyms.to_vec(),
        None if name == key.name => vec![name],
        None => vec![name, key.name],
    }
}

fn written_names(settings: &Settings) -> impl Iterator<Item = &str> {
    let plain = settings.iter().filter(|setting| setting.source.is_written()).map(|setting| setting.key.name);
    settings.of_listeners().map(|(name, ..)| name).chain(plain.map(|name| -> &str { name }))
}

fn written<'a>(settings: &'a Settings, name: &str) -> Option<(&'a str, &'a Source)> {
    match settings.find(name) {
        Some(setting) => setting.source.is_written().then_some((setting.value?, setting.source)),
        None => settings.of_listeners().find(|(own, ..)| *own == name).map(|(_, text, source)| (text, source)),
    }
}

/// Finds the first synonym that is set. Only the last one has a default, which is Ottla's unless `default` knows it.
fn in_effect<'a>(
    synonyms: &[&'a str],
    set: impl Fn(&str) -> Option<Option<&'a str>>,
    default: impl Fn(&str) -> Option<&'a str>,
) -> InEffect<'a> {
    let rank = synonyms.iter().position(|name| set(name).is_some()).unwrap_or(synonyms.len() - 1);
    let name = synonyms[rank];
    let key = known_key(name).expect("only known keys are compared");
    let text = match set(name) {
        Some(text) => text.filter(|_| !key.is_sensitive()),
        None => Some(default(name).or(broker_key(name).and_then(|key| key.default)).unwrap_or_default()),
    };
    InEffect { rank, name, key, text }
}

fn unit_ms(key: &ConfigKey) -> Option<i64> {
    match key.unit() {
        Unit::Hours => Some(3_600_000),
        Unit::Milliseconds => Some(1),
        Unit::Minutes => Some(60_000),
        Unit::Bytes | Unit::Count | Unit::Seconds => None,
    }
}

impl InEffect<'_> {
    /// The value of a duration. All negative ones mean the same, which is no limit.
    fn milliseconds(&self) -> Option<i64> {
        Some(self.text?.trim().parse::<i64>().ok()?.saturating_mul(unit_ms(self.key)?).max(-1))
    }

    /// The value in a form that is equal for all ways to write it.
    fn comparable(&self) -> Option<Vec<String>> {
        if let Some(ms) = self.milliseconds() {
            return Some(vec![ms.to_string()]);
        }
        let (name, mut text) = (self.key.name, self.key.shown(self.text?));
        if matches!(self.key.rule, config_keys::Rule::OneOfInAnyCase(_)) {
            text.make_ascii_lowercase();
        }
        let is_list = self.key.kind == ConfigType::List || name == "listener.security.protocol.map";
        let is_path = name.ends_with(".dir") || name.ends_with(".dirs");
        let elements = text.split(|letter| is_list && letter == ',').map(str::trim).filter(|it| !it.is_empty());
        let mut elements: Vec<String> =
            elements.map(|it| if is_path { it.trim_end_matches('/') } else { it }.to_owned()).collect();
        if !ORDERED.contains(&name) {
            elements.cold_sort();
        }
        Some(elements)
    }

    fn shown(&self) -> String {
        match self.text {
            Some("") => format!("no {}", self.name),
            text => format!("{}={}", self.name, text.unwrap_or("***")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_name_only_keys_and_sections_that_exist() {
        for name in VITAL_KEYS.iter().chain(&ORDERED).chain(SYNONYMS.into_iter().flatten()) {
            assert!(broker_key(name).is_some_and(is_compared), "{name}");
        }
        assert!(VITAL_SECTIONS.iter().all(|heading| broker_sections().iter().any(|it| it.heading == *heading)));
    }
}
