//! What is special about the configuration that Strimzi generates: its defaults, the settings that must not be ignored,
//! and what to use instead of Strimzi's Java plugins.
use std::path::Path;

use config_keys::providers::{Host, has_placeholder};
use config_keys::{ConfigKey, UpdateMode};

use crate::errors::Problem;
use crate::raw_config_values::{Settings, Source};

/// The keys that begin with this ask for metrics on the port that Ottla uses too.
pub(crate) const REPORTER_LISTENER: &str = "prometheus.metrics.reporter.listener";
/// Strimzi sets this key if `metricsConfig` names its Metrics Reporter.
pub(crate) const REPORTER_LISTENS: &str = "prometheus.metrics.reporter.listener.enable";
/// The variable that has `jvmOptions.javaSystemProperties`.
pub const SYSTEM_PROPERTIES: &str = "STRIMZI_JAVA_SYSTEM_PROPERTIES";
/// The port that Strimzi's PodMonitor scrapes.
const METRICS_PORT: u16 = 9404;

const CRUISE_CONTROL_REPORTER: &str = "com.linkedin.kafka.cruisecontrol.";
/// The packages of the plugins in Strimzi's image, each with what to use instead. The first that matches counts.
const PLUGINS: [(&str, &str); 4] = [
    (
        "io.strimzi.kafka.oauth.server.authorizer.",
        "turn Keycloak's grants into the ACLs of KafkaUser resources, and set spec.kafka.authorization.type to simple; \
         with ottla.oauthbearer.groups.claim.name, ACLs can also name the groups of a token (docs/strimzi.md)",
    ),
    (
        "io.strimzi.kafka.oauth.",
        "give the listener Kafka's own OAuthBearerValidatorCallbackHandler with sasl.oauthbearer.jwks.endpoint.url, \
         and remove Strimzi's principal.builder.class; clients of OAuth over PLAIN need OAUTHBEARER or SCRAM \
         (docs/strimzi.md)",
    ),
    (
        "io.strimzi.kafka.quotas.",
        "set spec.kafka.quotas.type to kafka, or give each KafkaUser its quotas; Ottla stops writes before a disk is \
         full without a plugin (docs/strimzi.md)",
    ),
    (
        CRUISE_CONTROL_REPORTER,
        "remove spec.cruiseControl; Ottla balances and heals by itself, and `ottla broker drain` empties a broker \
         (docs/strimzi.md)",
    ),
];

/// The Java system properties that begin with these decide whom a JVM trusts, or how it encrypts.
const SECURITY_PROPERTIES: [&str; 7] = [
    "com.sun.net.ssl.",
    "com.sun.security.",
    "java.security.manager",
    "java.security.properties",
    "javax.net.ssl.",
    "jdk.certpath.",
    "jdk.tls.",
];

/// Returns what to use instead of the plugin whose class `text` names, if it is one of those in Strimzi's image.
pub fn replacement(text: &str) -> Option<&'static str> {
    PLUGINS.iter().find(|(package, _)| text.contains(package)).map(|(_, replacement)| *replacement)
}

pub(crate) fn name_replacement(problem: &mut Problem) {
    if let Some(replacement) = replacement(&problem.subject) {
        replacement.clone_into(&mut problem.remedy);
    }
}

/// `reporter_listens` is the file's value of [`REPORTER_LISTENS`].
pub(crate) fn set_defaults(host: Host<'_>, reporter_listens: Option<&str>, settings: &mut Settings) {
    let has_metrics = [reporter_listens, host.variable("KAFKA_JMX_EXPORTER_ENABLED")].contains(&Some("true"));
    let interface = match has_metrics {
        // A socket on [::] accepts IPv4 too, but needs a kernel that has IPv6.
        true if host.real_path(Path::new("/proc/net/if_inet6")).is_ok() => "[::]",
        true => "0.0.0.0",
        false => "127.0.0.1",
    };
    settings.set("ottla.http.listener", format!("{interface}:{METRICS_PORT}"), Source::Profile);

    // The same PodMonitor scrapes Strimzi's Kafka Exporter, so its dashboard would count that dialect twice.
    settings.set("ottla.metrics.dialects", "kafka-lag-exporter,strimzi".to_owned(), Source::Profile);
}

/// Such a key comes from a listener's `custom` authentication.
pub(crate) fn ignored_listener_key(name: &str, place: &str) -> Problem {
    Problem {
        subject: format!("{name} ({place})"),
        rule: "would have no effect, and the listener's security may depend on it".to_owned(),
        remedy: "take it out of the listener's listenerConfig, and use the keys of docs/security.md".to_owned(),
    }
}

/// Strimzi would set such a value at runtime again and again, where placeholders are refused, and then restart the node.
pub(crate) fn dynamic_placeholder(key: &ConfigKey, name: &str, text: &str, place: &str) -> Option<Problem> {
    let is_compared = name == key.name && name != "advertised.listeners" && !name.starts_with("ottla.");
    (is_compared && key.update_mode != UpdateMode::ReadOnly && has_placeholder(text)).then(|| Problem {
        subject: format!("{name} ({place})"),
        rule: "has a placeholder, so Strimzi would restart this node at each reconciliation".to_owned(),
        remedy: "write the value itself".to_owned(),
    })
}

/// Finds what the `Kafka` resource asks for, and no other rule refuses.
pub(crate) fn unsupported(host: Host<'_>, settings: &Settings) -> Vec<Problem> {
    let mut problems = Vec::new();
    if settings.list("metric.reporters").iter().any(|class| class.starts_with(CRUISE_CONTROL_REPORTER)) {
        problems.push(Problem {
            subject: settings.subject("metric.reporters"),
            rule: "names the Java class that feeds Cruise Control, and Ottla cannot load it".to_owned(),
            remedy: replacement(CRUISE_CONTROL_REPORTER).expect("it is among the plugins").to_owned(),
        });
    }

    let options = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "KAFKA_OPTS", SYSTEM_PROPERTIES]
        .into_iter()
        .filter_map(|name| host.variable(name));
    let properties = options.flat_map(str::split_whitespace).filter_map(|option| option.strip_prefix("-D"));
    for name in properties.filter_map(|property| property.split('=').next()) {
        let problem = Problem {
            subject: format!("the Java system property {name}"),
            rule: "would have no effect, and the node's security may depend on it".to_owned(),
            remedy: "take it out of jvmOptions, and use ssl.enabled.protocols, ssl.cipher.suites or the listener's \
                     truststore"
                .to_owned(),
        };
        if SECURITY_PROPERTIES.iter().any(|prefix| name.starts_with(prefix)) && !problems.contains(&problem) {
            problems.push(problem);
        }
    }
    problems
}
