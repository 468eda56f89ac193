//! Tests the TLS and SASL configs of listeners, and the error message for each kind of mistake.
use env::tls::{ClientAuth, StoreKind, StoreSource};
use security::sasl::Mechanism;

use crate::{Config, Profile, Sources};

fn load(file: &str) -> Result<Config, String> {
    let sources = Sources {
        profile: Profile::Server,
        file: Some(("server.properties", file.as_bytes())),
        variables: &[],
        overrides: &[],
        strict: false,
        ephemeral: false,
    };
    Config::load(&sources).map_err(|errors| errors.to_string())
}

const TLS: &str = "listeners=CLIENTS://localhost:9093\nlistener.security.protocol.map=CLIENTS:SSL\n";
const SASL: &str = "listeners=CLIENTS://localhost:9093\nlistener.security.protocol.map=CLIENTS:SASL_PLAINTEXT\n";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

#[test]
fn a_listener_has_its_own_store_or_that_of_all() {
    let file = format!(
        "{TLS}ssl.keystore.location=/all.jks\nssl.keystore.password=all-secret\nssl.client.auth=required\n\
         listener.name.clients.ssl.keystore.location=/own.p12\nlistener.name.clients.ssl.keystore.type=PKCS12\n\
         listener.name.clients.ssl.keystore.password=own-secret\nssl.truststore.location=/trust.jks\n"
    );
    let config = load(&file).unwrap();
    let security = &config.security["CLIENTS"];
    let tls = security.tls.as_ref().unwrap();
    let store = tls.keystore.as_ref().unwrap();
    assert_eq!((store.kind, &store.source), (StoreKind::Pkcs12, &StoreSource::File("/own.p12".into())));
    assert_eq!(store.password.as_ref().unwrap().reveal(), "own-secret");
    assert_eq!(tls.client_auth, ClientAuth::Required);
    assert!(tls.truststore.is_some() && security.sasl.is_none());
    assert!(!format!("{security:?}{}", config.notes.join("\n")).contains("-secret"));
    let both = file.replace(":SSL", ":SASL_SSL");
    let with_login = format!("{both}sasl.enabled.mechanisms=SCRAM-SHA-256\n");
    let tls = load(&with_login).unwrap().security["CLIENTS"].tls.clone().unwrap();
    assert_eq!(tls.client_auth, ClientAuth::None, "only its own value counts where there is SASL too");
}

#[test]
fn plain_authenticates_the_users_of_its_jaas_config() {
    let login = format!("{PLAIN} required username=\"broker\" password=\"b\" user_broker=\"b\" user_alice=\"a\";");
    let file = format!("{SASL}sasl.enabled.mechanisms=PLAIN\nlistener.name.clients.plain.sasl.jaas.config={login}\n");
    let config = load(&file).unwrap();
    let sasl = config.security["CLIENTS"].sasl.as_ref().unwrap();
    assert_eq!(sasl.mechanisms, [Mechanism::Plain]);
    assert_eq!(sasl.plain_users.keys().collect::<Vec<_>>(), ["alice", "broker"]);
    assert_eq!((sasl.session_max.len(), sasl.message_bytes_max), (0, 524_288));
}

#[test]
fn a_remotely_reachable_listener_without_authentication_is_warned_of() {
    let keys = "ssl.keystore.type=PEM\nssl.keystore.location=/k\nsasl.enabled.mechanisms=SCRAM-SHA-512\n";
    let acls = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
    for (listener, more, words) in [
        ("PLAINTEXT://0.0.0.0", "", Some("binds all interfaces")),
        ("PLAINTEXT://[::]", "", Some("may do everything")),
        ("PLAINTEXT://192.168.1.7", "", Some("binds 192.168.1.7")),
        ("PLAINTEXT://kafka-1", "", Some("binds kafka-1")),
        ("PLAINTEXT://", acls, Some("what the ACLs allow")),
        ("PLAINTEXT://", &format!("{acls}allow.everyone.if.no.acl.found=true"), Some("that has no ACL")),
        ("PLAINTEXT://", &format!("{acls}super.users=User:ANONYMOUS"), Some("may do everything")),
        ("SSL://", "", Some("ssl.client.auth=required")),
        ("SSL://10.0.0.1", "ssl.client.auth=requested", Some("ssl.client.auth=required")),
        ("SSL://", "ssl.client.auth=required", None),
        ("SASL_PLAINTEXT://", "", None),
        ("PLAINTEXT://localhost", "", None),
        ("PLAINTEXT://127.3.2.1", "", None),
        ("PLAINTEXT://[::1]", "", None),
    ] {
        let notes = load(&format!("listeners={listener}:9092\n{keys}{more}")).unwrap().notes;
        let warning = notes.iter().find(|note| note.contains("without authentication"));
        assert_eq!(
            warning.map(|note| note.contains(words.unwrap_or(""))),
            words.map(|_| true),
            "{listener}: {notes:?}"
        );
    }
}

#[test]
fn each_mistake_is_reported_with_its_remedy_and_without_a_secret() {
    let scram = "sasl.enabled.mechanisms=SCRAM-SHA-512\n";
    let others = "process.roles=broker\ncontroller.quorum.bootstrap.servers=other:9094\ncontroller.listener.names=C\n";
    for (file, why) in [
        (TLS.to_owned(), "ssl.keystore.location for the listener CLIENTS must be set"),
        (format!("{TLS}ssl.keystore.location=/k.jks"), "ssl.keystore.password for the listener CLIENTS must be set"),
        (format!("{TLS}ssl.keystore.key=s3cret"), "must be set with ssl.keystore.key"),
        (
            format!("{TLS}ssl.keystore.type=PEM\nssl.keystore.location=/k\nssl.keystore.password=s3cret"),
            "not be set for PEM",
        ),
        (format!("{TLS}ssl.keystore.type=BKS\nssl.keystore.location=/k"), "one of JKS, PKCS12, PEM"),
        (format!("{TLS}ssl.enabled.protocols=TLSv1.1"), "TLSv1.1 is none of them"),
        (SASL.to_owned(), "name another mechanism in sasl.enabled.mechanisms"),
        (format!("{SASL}sasl.kerberos.principal.to.local.rules=RULE:[1:$1"), "is neither DEFAULT nor RULE"),
        (
            format!(
                "{SASL}listener.name.clients.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule \
                 required useTicketCache=true;"
            ),
            "needs useKeyTab=true and a principal",
        ),
        (format!("{SASL}sasl.enabled.mechanisms=PLAIN"), "it lists the users of PLAIN"),
        (
            format!(
                "{SASL}sasl.enabled.mechanisms=PLAIN\nlistener.name.clients.plain.sasl.jaas.config={PLAIN} required a=s3cret"
            ),
            "is not a valid JAAS entry: it must end with a semicolon",
        ),
        (format!("{SASL}sasl.enabled.mechanisms=OAUTHBEARER"), "anybody could make tokens"),
        (
            format!("{SASL}{scram}{others}listener.security.protocol.map=C:PLAINTEXT,CLIENTS:SASL_PLAINTEXT"),
            "name another mechanism in sasl.mechanism.inter.broker.protocol",
        ),
        (
            format!(
                "{SASL}{scram}{others}listener.security.protocol.map=C:PLAINTEXT,CLIENTS:SASL_PLAINTEXT\n\
                 sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512"
            ),
            "must have a username and a password",
        ),
        (
            format!(
                "{SASL}{scram}listener.security.protocol.map=C:SASL_PLAINTEXT,CLIENTS:PLAINTEXT\nnode.id=1\n\
                 process.roles=broker,controller\ncontroller.quorum.voters=1@localhost:9094,2@other:9094\n\
                 listeners=CLIENTS://localhost:9093,C://localhost:9094\ncontroller.listener.names=C\n\
                 sasl.mechanism.controller.protocol=SCRAM-SHA-512"
            ),
            "which nobody can read before the controllers",
        ),
    ] {
        let error = load(&file).unwrap_err();
        assert!(error.contains(why), "{file}\n{error}");
        assert!(!error.contains("s3cret"), "{error}");
    }
}

#[test]
fn every_mechanism_can_be_the_prefix_of_a_key() {
    for mechanism in Mechanism::ALL {
        let name = format!("listener.name.clients.{}.sasl.jaas.config", mechanism.name().to_lowercase());
        assert!(config_keys::listener_override_key(&name).is_some(), "{name}");
    }
}
