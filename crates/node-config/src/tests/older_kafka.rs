//! Tests that the configuration files of Kafka 3.9 to 4.3 load unchanged on a node that takes over.
use crate::*;

fn load(file: &str, is_takeover: bool) -> Result<Config, String> {
    let sources = Sources {
        profile: Profile::Server,
        file: Some(("server.properties", file.as_bytes())),
        variables: &[],
        overrides: &[format!("ottla.takeover={is_takeover}")],
        strict: true,
        ephemeral: false,
    };
    Config::load(&sources).map_err(|errors| errors.to_string())
}

/// The broker keys of Kafka 3.9 to 4.3 that Kafka 4.4 lacks. The one with `zookeeper.` stands for all of that prefix.
const REMOVED: &str = "auto.include.jmx.reporter broker.id.generation.enable control.plane.listener.name \
    controlled.shutdown.max.retries controlled.shutdown.retry.backoff.ms delegation.token.master.key \
    eligible.leader.replicas.enable group.coordinator.new.enable group.share.enable group.share.max.groups \
    inter.broker.protocol.version internal.metadata.max.fetch.size.in.bytes leader.imbalance.per.broker.percentage \
    log.message.downconversion.enable log.message.format.version log.message.timestamp.difference.max.ms \
    metadata.log.segment.min.bytes offsets.commit.required.acks password.encoder.cipher.algorithm \
    password.encoder.iterations password.encoder.key.length password.encoder.keyfactory.algorithm \
    password.encoder.old.secret password.encoder.secret reserved.broker.max.id share.fetch.max.fetch.records \
    zookeeper.metadata.migration.enable";

#[test]
fn every_key_that_kafka_has_removed_is_known_and_gets_a_warning() {
    for name in REMOVED.split_whitespace() {
        let config = load(&format!("{name}=1"), true).unwrap_or_else(|errors| panic!("{errors}"));
        assert!(config.notes.iter().any(|note| note.contains(name)), "{name}: {:?}", config.notes);
    }
}

#[test]
fn values_that_only_older_releases_accept_load_with_a_warning_while_the_node_takes_over() {
    for (name, written, loaded) in [
        ("log.segment.bytes", "65536", "65536"),
        ("listeners", "PLAINTEXT://:9092,", "PLAINTEXT://:9092"),
        ("log.dirs", "/a,,/b,", "/a,/b"),
        ("group.share.partition.max.record.locks", "10000", "10000"),
        ("share.coordinator.snapshot.update.records.per.snapshot", "1000", "1000"),
    ] {
        let file = format!("{name}={written}");
        assert!(load(&file, false).is_err_and(|errors| errors.contains(name)), "{name}");
        let config = load(&file, true).unwrap_or_else(|errors| panic!("{errors}"));
        assert_eq!(config.settings.text(name), Some(loaded));
        let warns = |note: &String| note.contains(name) && note.contains("only with ottla.takeover=true");
        assert!(config.notes.iter().any(warns), "{:?}", config.notes);
    }
    assert!(load("log.segment.bytes=13", true).is_err(), "no release accepts this");
}

#[test]
fn the_old_name_of_the_token_secret_counts_unless_the_new_one_is_set() {
    let secret = |file: &str| {
        let config = load(file, true).expect("it loads");
        assert!(config.notes.iter().all(|note| !note.contains("hunter2")));
        config.settings.text("delegation.token.secret.key").map(str::to_owned)
    };
    assert_eq!(secret("delegation.token.master.key=hunter2").as_deref(), Some("hunter2"));
    assert_eq!(secret("delegation.token.secret.key=new\ndelegation.token.master.key=hunter2").as_deref(), Some("new"));
}

#[test]
fn controllers_and_brokers_load_from_files_that_have_the_keys_of_both_roles() {
    let shared = "controller.listener.names=CONTROLPLANE-9090
        controller.quorum.voters=1@c1:9090,2@c2:9090,3@c3:9090
        listener.security.protocol.map=CONTROLPLANE-9090:PLAINTEXT,REPLICATION-9091:PLAINTEXT,PLAIN-9092:PLAINTEXT
        inter.broker.listener.name=REPLICATION-9091
        inter.broker.protocol.version=3.9
        sasl.enabled.mechanisms=
        metric.reporters=
        ssl.endpoint.identification.algorithm=HTTPS
        ssl.secure.random.implementation=SHA1PRNG
        group.coordinator.rebalance.protocols=classic
        log.dirs=/var/lib/kafka/data-0/kafka-log,/var/lib/kafka/data-1/kafka-log
        metadata.log.dir=/var/lib/kafka/data-0/kafka-log\n";
    let controller = "process.roles=controller\nnode.id=1\nbroker.id=1\nlisteners=CONTROLPLANE-9090://0.0.0.0:9090
        advertised.listeners=CONTROLPLANE-9090://c1:9090";
    let broker = "process.roles=broker\nnode.id=4\nlisteners=REPLICATION-9091://0.0.0.0:9091,PLAIN-9092://0.0.0.0:9092
        advertised.listeners=REPLICATION-9091://b4:9091,PLAIN-9092://b4:9092";
    for (own, is_broker) in [(controller, false), (broker, true)] {
        let config = load(&format!("{shared}{own}"), true).unwrap_or_else(|errors| panic!("{errors}"));
        assert_eq!((config.cluster.is_broker, config.cluster.is_controller), (is_broker, !is_broker));
        assert_eq!(config.log_dirs.len(), 2);
    }
}
