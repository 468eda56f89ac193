//! Translates environment variables into config keys and values, as Kafka's Docker images do.
use config_keys::properties;
use security::MappingRules;
use security::jaas::JaasConfig;

use crate::docker_secrets;

/// The variables of Kafka's Docker images (`KafkaDockerWrapper`) and of Ottla's commands that are not config keys.
const NOT_KEYS: &[&str] = &[
    "KAFKA_BOOTSTRAP_SERVERS",
    "KAFKA_CLUSTER_ID",
    "KAFKA_COMMAND_CONFIG",
    "KAFKA_DEBUG",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_HOME",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_OPTS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_USER",
    "KAFKA_VERSION",
];
const PEM_KEYS: [&str; 3] = ["ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.truststore.certificates"];
const MAPPING_RULES: &str = "ssl.principal.mapping.rules";

/// The config key that an environment variable sets, if any.
pub(crate) fn key(variable: &str, value: &str) -> Option<String> {
    match variable {
        "CLUSTER_ID" => Some("ottla.cluster.id".to_owned()),
        _ if is_no_key(variable, value) => None,
        _ => variable.strip_prefix("KAFKA_CFG_").or_else(|| variable.strip_prefix("KAFKA_")).map(key_of_variable),
    }
}

/// The config value of a variable. Kafka's Docker images copy it into `server.properties`, where a backslash begins an
/// escape. Ottla takes it literally, so that a password may contain a backslash, unless it is only valid with escapes.
pub(crate) fn value(key: &str, written: &str) -> String {
    let unescaped = || properties::value(written);
    let meant = if properties::has_continued_line(written.trim_end()) {
        unescaped()
    } else if PEM_KEYS.iter().any(|pem| key.ends_with(pem)) {
        Some(written.replace("\\r", "\r").replace("\\n", "\n"))
    } else if key.ends_with("sasl.jaas.config") && JaasConfig::parse(written).is_err() {
        unescaped().filter(|text| JaasConfig::parse(text).is_ok())
    } else if key.ends_with(MAPPING_RULES) && MappingRules::parse(written.trim()).is_err() {
        unescaped().filter(|text| MappingRules::parse(text.trim()).is_ok())
    } else {
        None
    };
    meant.unwrap_or_else(|| written.to_owned())
}

/// Whether the value is a principal mapping rule with `\\`, which Kafka's Docker images would unescape and Ottla keeps.
pub(crate) fn has_doubled_backslash(key: &str, written: &str, meant: &str) -> bool {
    key.ends_with(MAPPING_RULES) && written == meant && written.contains("\\\\")
}

/// Converts a variable name to a key as Kafka's Docker images do: `_` becomes `.`, `__` becomes `_`, `___` becomes `-`.
fn key_of_variable(rest: &str) -> String {
    let mut name = String::new();
    let mut letters = rest.chars().peekable();
    while let Some(letter) = letters.next() {
        if letter != '_' {
            name.extend(letter.to_lowercase());
            continue;
        }
        let mut count = 1;
        while count < 3 && letters.next_if_eq(&'_').is_some() {
            count += 1;
        }
        name.push(match count {
            1 => '.',
            2 => '_',
            _ => '-',
        });
    }
    name
}

/// Whether a `KAFKA_` variable is not a config key. Kubernetes sets such variables for services named kafka or kafka-ui
/// (`KAFKA_UI_PORT=tcp://...`), which must neither stop a broker nor cause a warning.
fn is_no_key(variable: &str, value: &str) -> bool {
    let is_address = ["tcp://", "udp://", "sctp://"].iter().any(|protocol| value.starts_with(protocol));
    let is_part = ["_SERVICE_HOST", "_SERVICE_PORT", "_TCP_PROTO", "_TCP_PORT", "_TCP_ADDR", "_UDP_PORT", "_UDP_ADDR"];
    let of_service = is_address && variable.contains("_PORT") || is_part.iter().any(|part| variable.contains(part));
    of_service
        || variable.starts_with("KAFKA_PORT")
        || variable.starts_with("KAFKA_LOG4J_")
        || NOT_KEYS.contains(&variable)
        || docker_secrets::reads(variable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn underscores_of_variables_become_dots_underscores_and_dashes() {
        for (variable, name) in [
            ("LOG_DIRS", "log.dirs"),
            ("A__B", "a_b"),
            ("A___B", "a-b"),
            ("A____B", "a-.b"),
            ("NUM_PARTITIONS", "num.partitions"),
        ] {
            assert_eq!(key_of_variable(variable), name);
        }
    }
}
