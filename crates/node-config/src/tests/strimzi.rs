//! Tests the rules for the configuration that Strimzi generates.
use crate::*;

const FILE: &str = "listeners=TLS-9093://0.0.0.0:9093\nadvertised.listeners=TLS-9093://pod:9093\nlog.dirs=/volume/log\n\
    inter.broker.listener.name=TLS-9093\nlistener.security.protocol.map=TLS-9093:PLAINTEXT\n";

fn load(profile: Profile, lines: &str, variables: &[(&str, &str)]) -> Result<Config, String> {
    let variables: Vec<_> = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let text = format!("{FILE}{lines}");
    let file = Some(("server.config", text.as_bytes()));
    let sources = Sources { profile, file, variables: &variables, overrides: &[], strict: false, ephemeral: false };
    Config::load(&sources).map_err(|errors| errors.to_string())
}

#[test]
fn variables_set_no_keys() {
    let variables = [("KAFKA_LOG_DIRS", "/lost"), ("CLUSTER_ID", "mine"), ("KAFKA_SSL_KEYSTORE_FILENAME", "keys")];
    let config = load(Profile::Strimzi, "", &variables).unwrap();
    assert_eq!((config.log_dirs, config.cluster_id), (vec!["/volume/log".into()], None));
    assert!(config.notes.iter().all(|note| !note.contains("variable")), "{:?}", config.notes);
}

#[test]
fn metrics_leave_the_pod_only_if_the_resource_asks_for_them() {
    for (lines, exporter, expected) in [
        ("", "false", "127.0.0.1:9404"),
        ("", "true", "0.0.0.0:9404"),
        ("prometheus.metrics.reporter.listener.enable=true", "false", "0.0.0.0:9404"),
        ("ottla.http.listener=localhost:1", "true", "localhost:1"),
    ] {
        let config = load(Profile::Strimzi, lines, &[("KAFKA_JMX_EXPORTER_ENABLED", exporter)]).unwrap();
        assert_eq!(config.http.map(|http| format!("{}:{}", http.host, http.port)).as_deref(), Some(expected));
        assert!(!config.settings.list("ottla.metrics.dialects").contains(&"kafka-exporter"));
    }
}

#[test]
fn each_plugin_of_strimzi_is_refused_with_its_replacement() {
    for (line, replacement) in [
        ("authorizer.class.name=io.strimzi.kafka.oauth.server.authorizer.KeycloakAuthorizer", "KafkaUser resources"),
        ("principal.builder.class=io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder", "jwks.endpoint.url"),
        (
            "listener.name.tls-9093.oauthbearer.sasl.server.callback.handler.class=io.strimzi.kafka.oauth.server.Jaas",
            "jwks.endpoint.url",
        ),
        ("client.quota.callback.class=io.strimzi.kafka.quotas.StaticQuotaCallback", "quotas.type"),
        ("metric.reporters=a.B,com.linkedin.kafka.cruisecontrol.metricsreporter.Reporter", "spec.cruiseControl"),
    ] {
        let error = load(Profile::Strimzi, line, &[]).unwrap_err();
        assert!(error.contains(line) && error.contains(replacement), "{error}");
    }
}

#[test]
fn what_only_warns_elsewhere_is_refused_if_security_or_the_roller_depends_on_it() {
    let trust = [("STRIMZI_JAVA_SYSTEM_PROPERTIES", "-Dfile.encoding=UTF-8 -Djdk.tls.disabledAlgorithms=TLSv1.2")];
    for (lines, variables, expected) in [
        ("listener.name.tls-9093.oauth.valid.issuer.uri=x", &[][..], "security may depend on it"),
        ("listener.name.tls-9093.sasl.server.callback.handler.class=com.example.Ldap", &[], "is a Java class"),
        ("metric.reporters=${env:REPORTERS}", &[], "has a placeholder"),
        ("", &trust, "the Java system property jdk.tls.disabledAlgorithms"),
        ("group.consumer.assignors=org.apache.kafka.coordinator.group.assignor.RangeAssignor", &[], "range"),
    ] {
        assert!(load(Profile::Server, lines, variables).is_ok(), "{lines}");
        let error = load(Profile::Strimzi, lines, variables).unwrap_err();
        assert!(error.contains(expected) && !error.contains("file.encoding"), "{error}");
    }
}

#[test]
fn a_metadata_version_of_a_newer_kafka_is_refused() {
    assert!(load(Profile::Strimzi, "ottla.metadata.version=4.3-IV0", &[]).is_ok());
    let error = load(Profile::Strimzi, "ottla.metadata.version=4.9-IV0", &[]).unwrap_err();
    assert!(error.contains("must be a metadata.version from 3.9-IV0"), "{error}");
}
