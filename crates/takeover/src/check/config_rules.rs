//! Judges the configs of nodes and topics. Every verdict on a key comes from Ottla's key tables and validation.
use std::collections::{BTreeMap, BTreeSet};

use config_keys::{
    ConfigKey, ConfigType, Effect, UnsupportedKey, UpdateMode, broker_key, listener_override_key, split_listener_key,
};
use env::collections::Collect;
use metadata::supported_features::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};
use node_config::{Problem, ProblemKind, Profile, Review, strimzi};

use super::description::{Description, JAAS_CONFIG, NodeConfigs};
use super::findings::Grade::{Blocks, Differs, Unchecked};
use super::findings::{Findings, node_list};

/// The codes of problems that no edit of one node's file solves, since all nodes must treat clients and data alike.
pub(super) const CLUSTER_WIDE: [&str; 2] = ["authorizer", "authentication-class"];
/// The keys with these prefixes matter only once the feature is finalized.
const OF_FEATURES: [(&str, &str); 4] = [
    ("group.consumer.", GROUP_VERSION),
    ("group.share.", SHARE_VERSION),
    ("group.streams.", STREAMS_VERSION),
    ("share.", SHARE_VERSION),
];
const TIERED_STORAGE: &str = "tiered-storage";
const MOVE_TO_FILE: &str =
    "Write the values into the node's file, and delete the dynamic configs with kafka-configs.sh.";

/// The file that Ottla is to start with on one node.
#[derive(Clone, Copy)]
pub(super) struct NodeFile<'a> {
    pub id: i32,
    pub review: &'a Review,
    pub profile: Profile,
}

impl NodeFile<'_> {
    pub fn sets(&self, name: &str) -> bool {
        self.review.settings.find(name).is_some_and(|setting| setting.source.is_written())
    }
}

pub(super) fn report_problem(findings: &mut Findings, node: i32, kind: ProblemKind, problem: &Problem) {
    let (code, message, remedy) = classify(kind, problem);
    let remedy = strimzi::replacement(&problem.subject).map_or(remedy, |instead| format!("Under Strimzi, {instead}."));
    // The configs that a running node has described were validated as overrides.
    let subject = problem.subject.replace(" (--override)", "");
    findings.add(Blocks, code, &message, &remedy).on([node]).detail(subject);
}

/// Returns the code, the message and the remedy. Where the remedy of the validation would only silence it, and so
/// change who may do what, the finding has its own.
fn classify(kind: ProblemKind, problem: &Problem) -> (&'static str, String, String) {
    let (code, message, remedy) = match kind {
        ProblemKind::Authorizer if problem.subject.starts_with("authorizer.class.name") => (
            "authorizer",
            "Ottla cannot load this authorizer. It enforces ACLs as Kafka's StandardAuthorizer does.",
            "Turn the authorizer's rules into ACLs, and switch every node to \
             org.apache.kafka.metadata.authorizer.StandardAuthorizer first.",
        ),
        ProblemKind::AuthenticationClass => (
            "authentication-class",
            "Java classes take part in authentication, and Ottla cannot load them. Other rules would decide who gets \
             in.",
            "Switch every node to Kafka's built-in authentication first (docs/security.md). \
             ssl.principal.mapping.rules may replace a principal builder.",
        ),
        ProblemKind::Value if problem.subject.starts_with("remote.log.storage.system.enable=true") => (
            TIERED_STORAGE,
            "Tiered storage is on. Ottla loads no storage plugin, and needs a bucket of its own.",
            "Give Ottla the same ottla.tier.url on every broker and controller (docs/migration.md).",
        ),
        _ => {
            let key = problem.subject.split(['=', ' ']).next().unwrap_or_default();
            let subject = if known_key(key).is_some() { key } else { &problem.subject };
            let message = format!("Ottla would not start: {subject} {}.", problem.rule);
            return ("config-refused", message, format!("In Ottla's configuration, {}.", problem.remedy));
        }
    };
    (code, message.to_owned(), remedy.to_owned())
}

pub(super) fn report_notes<'a>(findings: &mut Findings, node: i32, notes: impl IntoIterator<Item = &'a String>) {
    for note in notes {
        let message = "Ottla starts with these settings, and warns about them.";
        let remedy = "Act on each warning. Leave ignored keys in the file for the way back, if nothing relies on them.";
        findings.add(Differs, "config-warnings", message, remedy).on([node]).detail(note.replace("--override: ", ""));
    }
}

/// Judges the running Kafka nodes. For the node that has `file`, that file counts, and `running_config` compares the two.
pub(super) fn judge_nodes(cluster: &Description, file: Option<NodeFile<'_>>, findings: &mut Findings) {
    for (id, configs) in cluster.kafka_configs() {
        let (review, file) = (configs.review(), file.filter(|file| file.id == id));
        let in_file = file.iter().flat_map(|file| &file.review.problems);
        let in_file: BTreeSet<&str> = in_file.map(|(kind, problem)| classify(*kind, problem).0).collect_set();
        for (kind, problem) in &review.problems {
            let code = classify(*kind, problem).0;
            if *kind == ProblemKind::Security && is_about_hidden_value(configs, problem) {
                if file.is_none()
                    && !configs.in_file.contains_key(&problem.subject)
                    && problem.subject.ends_with(JAAS_CONFIG)
                {
                    let message = "SASL gets users or credentials from a JAAS file, which no request shows.";
                    let remedy = "Give Ottla, and this check with --config, the KAFKA_OPTS that name the file.";
                    findings.add(Unchecked, "jaas-file", message, remedy).on([id]);
                }
            } else if code == TIERED_STORAGE {
                // A running Kafka cannot be expected to have Ottla's key.
                if file.is_none() {
                    let (_, message, remedy) = classify(*kind, problem);
                    findings.add(Differs, "tier-url", &message, &remedy).on([id]);
                }
            } else if file.is_none() || CLUSTER_WIDE.contains(&code) && !in_file.contains(code) {
                report_problem(findings, id, *kind, problem);
            }
        }
        if file.is_none() {
            report_notes(findings, id, &review.notes);
        }
        judge_dynamic(id, configs, file.map_or(&review, |file| file.review), findings);
        judge_defaults(cluster, id, configs, file, findings);
    }
}

pub(super) fn known_key(name: &str) -> Option<&'static ConfigKey> {
    broker_key(name).or_else(|| listener_override_key(name))
}

/// Whether the problem may exist only because the review has lacked a value.
fn is_about_hidden_value(configs: &NodeConfigs, problem: &Problem) -> bool {
    let hidden = configs.in_file.iter().filter(|(_, value)| value.is_none()).filter_map(|(name, _)| known_key(name));
    let mut lacking = hidden.filter(|key| !key.is_sensitive()).map(|key| key.name).chain([JAAS_CONFIG]);
    lacking.any(|name| problem.subject.contains(name) || problem.remedy.contains(name))
}

fn judge_dynamic(id: i32, configs: &NodeConfigs, review: &Review, findings: &mut Findings) {
    let listeners = review.settings.list("listeners");
    let is_in_file = |name: &str| {
        listeners
            .iter()
            .any(|listener| listener.split_once("://").is_some_and(|(own, _)| own.eq_ignore_ascii_case(name)))
    };
    for (name, value) in &configs.dynamic {
        let key = known_key(name);
        // A listener that was added at runtime takes all its settings from dynamic configs.
        let is_of_added_listener = split_listener_key(name).is_some_and(|(listener, _)| !is_in_file(listener));
        let is_file_only =
            |key: &ConfigKey| key.at_start || key.update_mode == UpdateMode::ReadOnly && key.name != name;
        if value.as_ref().is_some_and(|value| value.contains("${")) {
            let message = "Dynamic configs have placeholders, and Ottla resolves those only in its file.";
            findings.add(Blocks, "dynamic-config", message, MOVE_TO_FILE).on([id]).detail(name);
        } else if key.is_some_and(is_file_only) && !is_of_added_listener {
            let in_file = review.settings.find(name).map_or(review.settings.of_listener(name), |setting| setting.value);
            if value.is_none() || value.as_deref() != in_file {
                let message = "Security settings were changed at runtime, and Ottla reads these only from its file.";
                findings.add(Blocks, "dynamic-config", message, MOVE_TO_FILE).on([id]).detail(name);
            }
        } else if let Some(why) = why_ignored(key, name, value.as_deref()).filter(|_| !name.starts_with("ottla.")) {
            let message = "Ottla ignores some of the brokers' dynamic configs.";
            let remedy = "Make sure that nothing relies on them.";
            findings.add(Differs, "dynamic-config-ignored", message, remedy).on([id]).detail(format!("{name}: {why}"));
        }
    }
}

/// Says why a config in the metadata would have no effect. `broker_name` is its name as a key of brokers.
fn why_ignored(key: Option<&ConfigKey>, broker_name: &str, value: Option<&str>) -> Option<String> {
    let Some(key) = key else {
        return Some(match config_keys::unsupported_key(broker_name) {
            Some(UnsupportedKey::Removed(why)) => format!("Kafka 4 has removed it ({why})"),
            Some(UnsupportedKey::WithoutEffect(why)) => why.to_owned(),
            None => "Ottla does not know it".to_owned(),
        });
    };
    match key.effect {
        Effect::WithoutEffect(why) | Effect::Refused(why) => (value != key.default).then(|| why.to_owned()),
        Effect::Served => key.parse_stored(value?).is_none().then(|| format!("it must be {}", key.rule)),
    }
}

/// Finds the keys that are set nowhere, and whose default is another one in the node's release.
fn judge_defaults(
    cluster: &Description,
    id: i32,
    configs: &NodeConfigs,
    file: Option<NodeFile<'_>>,
    findings: &mut Findings,
) {
    let is_off = |name: &str| {
        OF_FEATURES.iter().any(|(prefix, feature)| name.starts_with(prefix) && cluster.level(feature).is_none())
    };
    for (name, value) in &configs.defaults {
        let Some(key) = broker_key(name).filter(|key| key.effect == Effect::Served) else { continue };
        // Feature levels, not this list, decide which protocols the groups can use. Ottla has only Kafka's own classes.
        let is_moot = name == "group.coordinator.rebalance.protocols"
            || key.kind == ConfigType::Class
            || name.ends_with(".assignors");
        let elements = |text: &str| key.shown(text).to_lowercase().split(',').map(str::to_owned).collect_set();
        let default = key.default.unwrap_or_default();
        if elements(value) == elements(default) || is_moot || is_off(name) || file.is_some_and(|file| file.sets(name)) {
            continue;
        }
        if key.read(value).is_ok() {
            let message = "Ottla has the defaults of Kafka 4.4, and this release has others.";
            let remedy = "To keep the present values, add these lines to the configuration:";
            let finding = findings.add(Differs, "changed-defaults", message, remedy);
            finding.on([id]).detail(format!("{name} becomes {default}")).line(name, value);
        }
    }
}

/// With eligible leader replicas, which the end of a takeover switches on, a cluster has one default of min ISR.
pub(super) fn judge_min_isr(cluster: &Description, findings: &mut Findings) {
    let mut nodes: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    let brokers = cluster.nodes.iter().filter(|(_, node)| node.is_broker);
    for (id, configs) in brokers.filter_map(|(id, node)| Some((*id, node.configs.as_ref()?))) {
        nodes.entry(configs.value("min.insync.replicas").unwrap_or("1")).or_default().insert(id);
    }
    for (value, ids) in nodes.iter().filter(|_| nodes.len() > 1) {
        let message = "The brokers differ in min.insync.replicas, and `ottla takeover finish` needs one value for all.";
        let remedy =
            "Set it as the default of all brokers with kafka-configs.sh, and delete the values of single brokers.";
        findings.add(Differs, "min-isr", message, remedy).detail(format!("{value} on {}", node_list(ids)));
    }
}

pub(super) fn judge_topics(cluster: &Description, findings: &mut Findings) {
    for (topic, configs) in &cluster.topic_configs {
        for (name, value) in &configs.overrides {
            if let Some(why) = why_ignored(config_keys::topic_key(name), &format!("log.{name}"), value.as_deref()) {
                let message = format!("Ottla ignores {name} of these topics: {why}.");
                let remedy = "Make sure that nothing relies on it, or change it with kafka-configs.sh.";
                findings.add(Differs, "topic-config-ignored", &message, remedy).detail(topic);
            }
        }
    }
}
