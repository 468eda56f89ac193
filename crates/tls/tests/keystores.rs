//! Tests loading valid and invalid keystores in the formats that Java and OpenSSL write.

use env::tls::{AllowedChanges, Secret, Store, StoreKind, StoreSource, TlsSettings};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::{self, client, handshake, provider, renew, run, server, store};

fn with_key_password(name: &str, password: &str) -> Store {
    Store { key_password: Some(Secret::new(password)), ..store(name) }
}

fn refusal(keystore: Store) -> String {
    let settings = TlsSettings { keystore: Some(keystore), ..TlsSettings::default() };
    provider().server(&settings).err().expect("this store is refused")
}

#[test]
fn every_kind_of_keystore_serves() {
    let keystores = [
        store("server.pem"),
        store("key-sec1.pem"),
        store("key-pkcs1.pem"),
        with_key_password("key-pbes2.pem", "keypass"),
        with_key_password("key-pbes2-3des.pem", "keypass"),
        with_key_password("key-pbes1-3des.pem", "keypass"),
        store("openssl.p12"),
        store("openssl-old.p12"),
        store("keytool.p12"),
        store("keytool-old.p12"),
        // Bouncy Castle writes BER, and encodes an empty password differently from OpenSSL.
        store("bouncy-castle.p12"),
        Store { password: Some(Secret::new("")), ..store("bouncy-castle-empty.p12") },
        Store { password: Some(Secret::new("")), ..store("openssl-empty.p12") },
        with_key_password("keytool.jks", "keypass"),
        // As in Java, a PKCS#12 file is read even if the configured type is JKS.
        Store { kind: StoreKind::Jks, ..store("keytool.p12") },
    ];
    run(async |env| {
        for keystore in keystores {
            let name = format!("{:?}", keystore.source);
            let settings = TlsSettings { keystore: Some(keystore), ..server("server.pem") };
            let (accepted, connected) = handshake(&env, &settings, &client(None), "localhost").await;
            let mut connected = connected.unwrap_or_else(|error| panic!("{name}: {error}"));
            accepted.unwrap().connection.sender.write_all(b"letter").await.unwrap();
            let mut read = String::new();
            connected.receiver.read_to_string(&mut read).await.unwrap();
            assert_eq!(read, "letter", "{name}");
        }
    });
}

#[test]
fn every_kind_of_truststore_trusts() {
    let without_password = |name| Store { password: None, ..store(name) };
    let truststores = [
        store("authority.pem"),
        store("openssl-trust.p12"),
        store("keytool-trust.p12"),
        store("keytool-trust.jks"),
        store("bouncy-castle-trust.p12"),
        without_password("keytool-trust.jks"),
        // A file with a private key can serve as a truststore: the key's certificate is trusted.
        store("server.pem"),
    ];
    run(async |env| {
        for truststore in truststores {
            let name = format!("{:?}", truststore.source);
            let settings = TlsSettings { truststore: Some(truststore), ..client(None) };
            let (_, connected) = handshake(&env, &server("server.pem"), &settings, "localhost").await;
            connected.unwrap_or_else(|error| panic!("{name}: {error}"));
        }
    });
}

#[test]
fn keys_may_stand_in_the_configuration_itself() {
    let text = std::fs::read_to_string(support::path("server.pem")).unwrap().replace('\n', " ");
    let (key, certificates) = text.split_once("-----BEGIN CERTIFICATE").unwrap();
    let source = StoreSource::Text {
        key: Some(Secret::new(key)),
        certificates: format!("-----BEGIN CERTIFICATE{certificates}"),
    };
    let keystore = Store { kind: StoreKind::Pem, source, password: None, key_password: None };
    let settings = TlsSettings { keystore: Some(keystore), ..TlsSettings::default() };
    assert!(provider().server(&settings).unwrap().lifetimes()[0].expires_ms > 4_000_000_000_000);
}

#[test]
fn a_bad_keystore_is_refused_with_its_name_and_the_remedy() {
    let wrong = |name| Store { password: Some(Secret::new("hunter2")), ..store(name) };
    let closed = |name| Store { password: None, ..store(name) };
    let refusals = [
        (store("missing.pem"), "ssl.keystore.location"),
        (store("make.sh"), "is not a readable keystore"),
        (Store { kind: StoreKind::Pem, ..store("make.sh") }, "no private key"),
        (Store { kind: StoreKind::Jks, ..store("server.pem") }, "set ssl.keystore.type=PEM"),
        (store("authority.pem"), "no private key"),
        (wrong("keytool.p12"), "correct ssl.keystore.password"),
        (wrong("openssl-old.p12"), "correct ssl.keystore.password"),
        (wrong("bouncy-castle.p12"), "correct ssl.keystore.password"),
        (wrong("bouncy-castle-empty.p12"), "correct ssl.keystore.password"),
        (Store { password: Some(Secret::new("")), ..store("bouncy-castle.p12") }, "set ssl.keystore.password"),
        (wrong("keytool.jks"), "correct ssl.keystore.password"),
        (closed("keytool.p12"), "set ssl.keystore.password"),
        (closed("keytool.jks"), "set ssl.keystore.password"),
        (store("keytool.jks"), "correct ssl.key.password"),
        (with_key_password("keytool.jks", "hunter2"), "correct ssl.key.password"),
        (store("key-pbes2.pem"), "set ssl.key.password"),
        (with_key_password("key-pbes2.pem", "hunter2"), "correct ssl.key.password"),
        (with_key_password("key-pbes1-3des.pem", "hunter2"), "correct ssl.key.password"),
        (store("key-old-openssl.pem"), "openssl pkcs8 -topk8"),
    ];
    for (keystore, remedy) in refusals {
        let StoreSource::File(path) = keystore.source.clone() else { unreachable!() };
        let error = refusal(keystore);
        assert!(error.contains(&path.display().to_string()), "{error}");
        assert!(error.contains(remedy), "{error} should say {remedy}");
        assert!(!error.contains("hunter2") && !error.contains("storepass"), "{error} shows a secret");
    }
}

#[test]
fn half_a_file_is_an_error_at_every_length() {
    for name in ["keytool.p12", "openssl-old.p12", "bouncy-castle.p12", "keytool.jks", "key-pbes2.pem", "server.pem"] {
        let whole = std::fs::read(support::path(name)).unwrap();
        let directory = std::env::temp_dir().join(format!("ottla-half-{}-{name}", std::process::id()));
        std::fs::create_dir(&directory).unwrap();
        let path = directory.join(name);
        for len in (0..whole.len() - 8).step_by(37) {
            std::fs::write(&path, &whole[..len]).unwrap();
            let half = Store { source: StoreSource::File(path.clone()), ..with_key_password(name, "keypass") };
            refusal(half);
        }
        std::fs::remove_dir_all(&directory).unwrap();
    }
}

#[test]
fn a_key_needs_its_own_certificate() {
    let read = |name| std::fs::read_to_string(support::path(name)).unwrap();
    let (server, client) = (read("server.pem"), read("client.pem"));
    let cut = |text: &str| text.find("-----BEGIN CERTIFICATE").unwrap();
    let text = |key: &str, certificates: &str| {
        let source = StoreSource::Text { key: Some(Secret::new(key)), certificates: certificates.to_owned() };
        Store { kind: StoreKind::Pem, source, password: None, key_password: None }
    };
    let (key, own) = server.split_at(cut(&server));
    let other = &client[cut(&client)..];
    assert!(refusal(text(key, other)).contains("belongs to none of its certificates"));
    assert!(refusal(text(key, "")).contains("without a certificate"));
    assert!(refusal(text(&format!("{key}{key}"), own)).contains("several private keys"));
    // The certificates of a keystore may be in any order, as long as one of them matches the private key.
    let mixed = TlsSettings { keystore: Some(text(key, &format!("{other}{own}"))), ..TlsSettings::default() };
    assert!(provider().server(&mixed).is_ok());
}

#[test]
fn a_renewed_certificate_must_keep_its_names() {
    let serving = provider().server(&server("server.pem")).unwrap();
    let strict = AllowedChanges::default();
    let lenient = AllowedChanges { subject: true, alternative_names: true };
    renew(&*serving, "renewed.pem", strict).unwrap();
    let error = renew(&*serving, "server.pem", strict).unwrap_err();
    assert!(error.contains("ssl.allow.san.changes"), "{error}");
    let error = renew(&*serving, "client.pem", strict).unwrap_err();
    assert!(error.contains("CN=alice,OU=Clients,O=Ottla,C=DE") && error.contains("ssl.allow.dn.changes"), "{error}");
    let error = renew(&*serving, "missing.pem", lenient).unwrap_err();
    assert!(error.contains("missing.pem"), "{error}");
    renew(&*serving, "client.pem", lenient).unwrap();
}

#[test]
fn wrong_words_in_the_settings_are_named() {
    let refusal = |settings: TlsSettings| provider().server(&settings).err().expect("these settings are refused");
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
    let protocols = |protocols| TlsSettings { protocols: words(protocols), ..server("server.pem") };
    let suites = |suites| TlsSettings { cipher_suites: words(suites), ..server("server.pem") };
    assert!(refusal(protocols(&["TLSv1.4"])).contains("TLSv1.4"));
    assert!(refusal(protocols(&["TLSv1.1"])).contains("add TLSv1.2 or TLSv1.3"));
    assert!(refusal(suites(&["TLS_RSA_WITH_AES_128_CBC_SHA"])).contains("choose from TLS_AES_256_GCM_SHA384"));
    assert!(refusal(TlsSettings::default()).contains("ssl.keystore"));
    let none_left = TlsSettings { protocols: words(&["TLSv1.2"]), ..suites(&["TLS_AES_128_GCM_SHA256"]) };
    assert!(refusal(none_left).contains("ssl.cipher.suites"));
    assert!(provider().server(&protocols(&["TLSv1", "TLSv1.2"])).is_ok());
    assert!(provider().server(&suites(&["TLS_DHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_AES_128_GCM_SHA256"])).is_ok());
}
