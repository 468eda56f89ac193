//! Tests configurations that refer to external sources: config providers, JAAS files, and Docker image variables.
use std::path::Path;

use env::disk::{create_dir_all, replace_file};
use env::tls::{ClientAuth, Store, StoreSource};

use crate::*;

type Pairs<'a> = &'a [(&'a str, &'a str)];

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SASL: &str = "listeners=A://localhost:1,B://localhost:2\ninter.broker.listener.name=A\n\
    listener.security.protocol.map=A:SASL_PLAINTEXT,B:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n";
const JAAS_OPTS: (&str, &str) = ("KAFKA_OPTS", "-Xmx1g -Djava.security.auth.login.config=/etc/jaas.conf");
const PROVIDERS: &str = "config.providers=env,dir,file,other
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.env.param.allowlist.pattern=MY_.*
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.dir.param.allowed.paths=/opt/kafka
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.other.class=com.example.VaultConfigProvider
";

/// Loads strictly, so that a key or variable that is not known is an error.
fn load(file: &str, variables: Pairs<'_>, files: Pairs<'_>) -> Result<Config, String> {
    let disk = env::sim::Disk::new(1);
    for (path, content) in files {
        create_dir_all(&disk, Path::new(path).parent().unwrap()).unwrap();
        replace_file(&disk, Path::new(path), content.as_bytes()).unwrap();
    }
    let variables: Vec<_> = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let sources = Sources {
        profile: Profile::Server,
        file: Some(("server.properties", file.as_bytes())),
        variables: &variables,
        overrides: &[],
        strict: true,
        ephemeral: false,
    };
    Config::load_from(&sources, Some(&disk)).map_err(|errors| errors.to_string())
}

fn users(config: &Config, listener: &str) -> String {
    let users = &config.security[listener].sasl.as_ref().unwrap().plain_users;
    users.iter().map(|(user, password)| format!("{user}:{}", password.reveal())).collect::<Vec<_>>().join(" ")
}

fn has_note(config: &Config, part: &str) -> bool {
    config.notes.iter().any(|note| note.contains(part))
}

#[test]
fn placeholders_are_replaced_once_and_before_values_are_checked() {
    let file = format!(
        "{PROVIDERS}broker.rack=${{env:MY_ZONE}}-${{x}}-${{dir:/opt/kafka/init:rack.id}}\nnum.partitions=${{file:/p:n}}\n\
         node.id=${{env:MY_MISSING}}"
    );
    let variables = [("MY_ZONE", "${env:HOME}"), ("KAFKA_NODE_ID", "7")];
    let files = [("/opt/kafka/init/rack.id", "r\n"), ("/p", "n=1\nn=4")];
    let config = load(&file, &variables, &files).unwrap();
    assert_eq!(config.rack.as_deref(), Some("${env:HOME}-${x}-r"));
    assert_eq!((config.topics.num_partitions, config.node_id), (4, 7));
}

#[test]
fn a_placeholder_that_does_not_resolve_is_never_a_password_silently() {
    let files = [("/opt/kafka/a", "s3cret"), ("/opt/kafka-other/a", "s3cret"), ("/p", "a=s3cret")];
    for (placeholder, why) in [
        ("${env:MY_MISSING}", "the variable MY_MISSING is not set"),
        ("${env:NOT_MY_WORD}", "allowlist.pattern does not allow"),
        ("${env:/p:MY_WORD}", "a variable has no path"),
        ("${dir:/opt/kafka:b}", "/opt/kafka/b cannot be read"),
        ("${dir:/opt/kafka:../kafka-other/a}", "not the name of a file"),
        ("${dir:/opt/kafka-other:a}", "is outside config.providers.dir.param.allowed.paths"),
        ("${file:/p:b}", "that file has no key b"),
        ("${file:a}", "it has no path"),
        ("${other:a:b}", "cannot load the Java class com.example"),
        ("${s3cret:a}", "provider is not in config.providers"),
    ] {
        let file = format!("{PROVIDERS}ssl.key.password=s3cret{placeholder}");
        let error = load(&file, &[("NOT_MY_WORD", "s3cret")], &files).unwrap_err();
        assert!(error.starts_with("ssl.key.password=*** (server.properties, line 8)"), "{error}");
        assert!(error.contains(why) && !error.contains("s3cret"), "{placeholder}: {error}");
    }
    let config = load("ssl.key.password=${s3cret:a}", &[], &[]).unwrap();
    assert_eq!(config.settings.text("ssl.key.password"), Some("${s3cret:a}"));
    assert!(has_note(&config, "ssl.key.password has a placeholder") && !has_note(&config, "s3cret"));
    let config = load(&format!("{PROVIDERS}config.providers.dir.param.allowed.path=/a"), &[], &[]).unwrap();
    assert!(has_note(&config, "param.allowed.path has no effect") && !has_note(&config, "allowed.paths"));
}

#[test]
fn a_listeners_key_beats_its_section_and_that_beats_the_general_section() {
    let jaas =
        format!("KafkaServer {{ {PLAIN} required user_all=x; }};\nb.KafkaServer {{ {PLAIN} required user_b=y; }};");
    let config = load(SASL, &[JAAS_OPTS], &[("/etc/jaas.conf", &jaas)]).unwrap();
    assert_eq!([users(&config, "A"), users(&config, "B")], ["all:x", "b:y"]);
    let file = format!("{SASL}listener.name.b.plain.sasl.jaas.config={PLAIN} required user_key=z;");
    let config = load(&file, &[JAAS_OPTS], &[("/etc/jaas.conf", &jaas)]).unwrap();
    assert_eq!([users(&config, "A"), users(&config, "B")], ["all:x", "key:z"]);
}

#[test]
fn a_jaas_file_that_cannot_be_used_stops_only_a_node_that_needs_it() {
    let scram = SASL.replace("=PLAIN\n", "=SCRAM-SHA-512\n");
    for (files, why) in
        [(&[][..], "cannot be read"), (&[("/etc/jaas.conf", "KafkaServer")], "has a mistake near line 1")]
    {
        assert!(has_note(&load(&scram, &[JAAS_OPTS], files).unwrap(), why));
        let error = load(SASL, &[JAAS_OPTS], files).unwrap_err();
        assert!(error.contains("/etc/jaas.conf (variable KAFKA_OPTS)") && error.contains(why), "{error}");
    }
    let foreign = [("/etc/jaas.conf", "KafkaServer { com.example.Ldap required; };")];
    let error = load(SASL, &[JAAS_OPTS], &foreign).unwrap_err();
    assert!(error.contains("into the section KafkaServer of") && error.contains("com.example.Ldap"), "{error}");
    assert_eq!(load(&scram, &[JAAS_OPTS], &foreign).unwrap().unsupported_classes.len(), 1);
    assert_eq!(load("", &[JAAS_OPTS], &foreign).unwrap().unsupported_classes, []);
}

#[test]
fn a_variable_has_escapes_only_where_it_makes_no_sense_without_them() {
    let file = format!("{SASL}listener.name.b.plain.sasl.jaas.config={PLAIN} required;");
    for (options, expected) in [
        (" \\\n  user_a=\"x\" \\\r\n  user_b=\"y\\\\\\\\z\";\n", "a:x b:y\\z"),
        (" \\\n  user_a=\"x\"\n  user_b=\"y\";", "a:x b:y"),
        (" \\ user_a=\"x\" \\ user_b=\"y\";", "a:x b:y"),
        (" user_a=\\\"x\\\";", "a:x"),
        (" user_a=\"x\\\\y\\\"\";", "a:x\\y\""),
        ("\n  user_a=\"x\\\\y\";\n", "a:x\\y"),
    ] {
        let value = format!("{PLAIN} required{options}");
        let config = load(&file, &[("KAFKA_LISTENER_NAME_A_PLAIN_SASL_JAAS_CONFIG", &value)], &[]).unwrap();
        assert_eq!(users(&config, "A"), expected, "{options}");
    }
    let variables = [
        ("KAFKA_SSL_KEY_PASSWORD", "a\\n\\\\b\\\n"),
        ("KAFKA_SSL_TRUSTSTORE_CERTIFICATES", "A\\nB\nC"),
        ("KAFKA_SSL_PRINCIPAL_MAPPING_RULES", "RULE:^CN=(\\\\w+)$/$1/"),
        ("KAFKA_SUPER_USERS", "User:a;\\\n  User:b"),
    ];
    let config = load("", &variables, &[]).unwrap();
    let keys = ["ssl.key.password", "ssl.truststore.certificates", "ssl.principal.mapping.rules", "super.users"];
    assert_eq!(
        keys.map(|key| config.settings.text(key).unwrap()),
        ["a\\n\\\\b\\", "A\nB\nC", variables[2].1, "User:a;User:b"]
    );
    assert!(has_note(&config, "KAFKA_SSL_PRINCIPAL_MAPPING_RULES: \\\\ stays two backslashes"));
}

/// The environment variables of a broker in Apache Kafka's Docker Compose examples with TLS.
const TLS_EXAMPLE: Pairs<'static> = &[
    ("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw"),
    ("KAFKA_NODE_ID", "4"),
    ("KAFKA_PROCESS_ROLES", "broker"),
    ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@controller-1:29092,2@controller-2:29092,3@controller-3:29092"),
    ("KAFKA_LISTENERS", "SSL-INTERNAL://:19093,SSL://:9093"),
    ("KAFKA_ADVERTISED_LISTENERS", "SSL-INTERNAL://kafka-1:19093,SSL://localhost:29093"),
    ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "SSL:SSL,CONTROLLER:PLAINTEXT,SSL-INTERNAL:SSL"),
    ("KAFKA_INTER_BROKER_LISTENER_NAME", "SSL-INTERNAL"),
    ("KAFKA_SECURITY_PROTOCOL", "SSL"),
    ("KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR", "1"),
    ("KAFKA_SSL_CLIENT_AUTH", "required"),
    ("KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM", ""),
    ("KAFKA_SSL_KEYSTORE_FILENAME", "keys.jks"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "keystore_creds"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "key_creds"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "trust.jks"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "truststore_creds"),
];
const SECRETS: Pairs<'static> = &[
    ("/etc/kafka/secrets/keys.jks", ""),
    ("/etc/kafka/secrets/keystore_creds", "one\n"),
    ("/etc/kafka/secrets/key_creds", "two\n"),
    ("/etc/kafka/secrets/truststore_creds", "three"),
    ("/etc/kafka/secrets/trust.jks", ""),
];

/// Formats the path and the passwords of a keystore or truststore, for comparison.
fn described(store: Option<&Store>) -> String {
    let Some(Store { source: StoreSource::File(path), password, key_password, .. }) = store else {
        return String::new();
    };
    let passwords = password.iter().chain(key_password).map(|password| password.reveal());
    format!("{} {}", path.display(), passwords.collect::<Vec<_>>().join(" "))
}

#[test]
fn the_variables_of_kafkas_images_name_stores_and_passwords() {
    let config = load("", TLS_EXAMPLE, SECRETS).unwrap();
    for tls in [config.security["SSL"].tls.as_ref().unwrap(), config.to_brokers_security.tls.as_ref().unwrap()] {
        assert_eq!(described(tls.keystore.as_ref()), "/etc/kafka/secrets/keys.jks one two");
        assert_eq!(described(tls.truststore.as_ref()), "/etc/kafka/secrets/trust.jks three");
        assert!(!tls.checks_host);
    }
    assert_eq!(config.security["SSL"].tls.as_ref().unwrap().client_auth, ClientAuth::Required);
    let error = load("", TLS_EXAMPLE, &SECRETS[..4]).unwrap_err();
    assert!(
        error.starts_with("variable KAFKA_SSL_TRUSTSTORE_FILENAME names the file /etc/kafka/secrets/trust.jks"),
        "{error}"
    );
}

#[test]
fn a_configuration_that_is_complete_without_the_images_variables_keeps_its_values() {
    let file = "ssl.keystore.location=/own.jks\nssl.keystore.password=own\nssl.key.password=own";
    for (files, note) in [(SECRETS, "has no effect, because ssl.keystore.location is set"), (&[], "are ignored")] {
        let config = load(file, TLS_EXAMPLE, files).unwrap();
        assert_eq!(described(config.security["SSL"].tls.as_ref().unwrap().keystore.as_ref()), "/own.jks own own");
        assert!(has_note(&config, note), "{:?}", config.notes);
    }
}

#[test]
fn a_class_counts_only_for_a_listener_that_the_node_uses() {
    let unsupported = |listener: &str| {
        let file = format!("listener.name.{listener}.plain.sasl.server.callback.handler.class=com.example.Ldap");
        load(&file, &[], &[]).unwrap().unsupported_classes.len()
    };
    assert_eq!([unsupported("plaintext"), unsupported("elsewhere")], [1, 0]);
    let config = load("listener.name.later.ssl.engine.factory.class=com.example.Own", &[], &[]).unwrap();
    let added = Listener { name: "LATER".to_owned(), host: None, port: 1, protocol: SecurityProtocol::Ssl };
    assert!(config.added_security(&Default::default(), &added).unwrap_err().contains("com.example.Own"));
}
