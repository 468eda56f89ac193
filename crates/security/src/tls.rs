//! Reads and cross-validates the `ssl.*` configs of brokers and clients, like Kafka's `DefaultSslEngineFactory`.
use env::tls::{AllowedChanges, ClientAuth, Secret, Store, StoreKind, StoreSource, TlsSettings};

/// A config error: the key, the rule that its value breaks, and the remedy.
pub type InvalidConfig = (&'static str, String, String);

/// Reads the TLS settings of a client or a server. `value` looks up the effective value of a config key. An empty value
/// counts as unset, except for the keystore password.
pub fn tls_settings(value: &dyn Fn(&str) -> Option<String>) -> Result<TlsSettings, InvalidConfig> {
    let has_empty_password = value(KEYSTORE.password).is_some_and(|password| password.is_empty());
    let value = &|key: &str| value(key).filter(|value| !value.is_empty());
    let secret = |key: &str| value(key).map(Secret::new);
    let key_password = secret("ssl.key.password");
    let (key, chain) = (secret("ssl.keystore.key"), value("ssl.keystore.certificate.chain"));
    let inline = match (key, chain) {
        (None, None) => None,
        (Some(key), Some(certificates)) => Some(StoreSource::Text { key: Some(key), certificates }),
        (Some(_), None) => {
            let remedy = "write the certificates as PEM text".to_owned();
            return Err(("ssl.keystore.certificate.chain", "must be set with ssl.keystore.key".to_owned(), remedy));
        }
        (None, Some(_)) => {
            let remedy = "write the key as PEM text".to_owned();
            return Err(("ssl.keystore.key", "must be set with ssl.keystore.certificate.chain".to_owned(), remedy));
        }
    };
    let mut keystore = store(value, &KEYSTORE, inline, key_password)?;
    if let Some(keystore) = keystore.as_mut().filter(|store| store.kind != StoreKind::Pem && store.password.is_none()) {
        if !has_empty_password {
            let remedy = "write the password of the store, or an empty value if it has none".to_owned();
            return Err((KEYSTORE.password, "must be set".to_owned(), remedy));
        }
        keystore.password = Some(Secret::new(""));
    }
    let trusted =
        value("ssl.truststore.certificates").map(|certificates| StoreSource::Text { key: None, certificates });
    let truststore = store(value, &TRUSTSTORE, trusted, None)?;
    let list = |key: &str| {
        let text = value(key).unwrap_or_default();
        text.split(',').map(|element| element.trim().to_owned()).filter(|element| !element.is_empty()).collect()
    };
    let protocols: Vec<String> = list("ssl.enabled.protocols");
    // Kafka's documentation lists obsolete TLS versions beside TLSv1.2, so they are accepted and ignored, as in Java.
    let is_served = |protocol: &String| ["TLSv1.2", "TLSv1.3"].contains(&protocol.as_str());
    let is_skipped =
        |protocol: &String| OBSOLETE_PROTOCOLS.contains(&protocol.as_str()) && protocols.iter().any(is_served);
    if let Some(other) = protocols.iter().find(|protocol| !is_served(protocol) && !is_skipped(protocol)) {
        let rule = format!("must be any of TLSv1.2, TLSv1.3, and {other} is none of them");
        return Err(("ssl.enabled.protocols", rule, "remove it".to_owned()));
    }
    let is_true = |key: &str| value(key).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    Ok(TlsSettings {
        keystore,
        truststore,
        protocols,
        cipher_suites: list("ssl.cipher.suites"),
        client_auth: ClientAuth::None,
        checks_host: value("ssl.endpoint.identification.algorithm").is_some(),
        is_between_nodes: false,
        allowed_changes: AllowedChanges {
            subject: is_true("ssl.allow.dn.changes"),
            alternative_names: is_true("ssl.allow.san.changes"),
        },
    })
}

/// Protocol versions that `ssl.enabled.protocols` may list, but that are never enabled (`jdk.tls.disabledAlgorithms`).
const OBSOLETE_PROTOCOLS: [&str; 4] = ["SSLv2Hello", "SSLv3", "TLSv1", "TLSv1.1"];

/// The configuration keys of a keystore or a truststore.
struct StoreKeys {
    kind: &'static str,
    location: &'static str,
    password: &'static str,
}

const KEYSTORE: StoreKeys =
    StoreKeys { kind: "ssl.keystore.type", location: "ssl.keystore.location", password: "ssl.keystore.password" };
const TRUSTSTORE: StoreKeys =
    StoreKeys { kind: "ssl.truststore.type", location: "ssl.truststore.location", password: "ssl.truststore.password" };

fn store(
    value: &dyn Fn(&str) -> Option<String>,
    keys: &StoreKeys,
    inline: Option<StoreSource>,
    key_password: Option<Secret>,
) -> Result<Option<Store>, InvalidConfig> {
    let (location, password) = (value(keys.location), value(keys.password).map(Secret::new));
    let written = value(keys.kind).unwrap_or_default();
    let kind = match written.to_uppercase().as_str() {
        "JKS" => StoreKind::Jks,
        "PKCS12" => StoreKind::Pkcs12,
        "PEM" => StoreKind::Pem,
        _ => {
            let rule = format!("must be one of JKS, PKCS12, PEM, and {written} is none of them");
            return Err((keys.kind, rule, "write PKCS12, to which keytool converts other stores".to_owned()));
        }
    };
    let wrong = |key, rule: &str, remedy: &str| Err((key, rule.to_owned(), remedy.to_owned()));
    let source = match (location, inline) {
        (Some(_), Some(_)) => return wrong(keys.location, "must not be set beside PEM text", "remove one of them"),
        (Some(path), None) => StoreSource::File(path.into()),
        (None, Some(_)) if kind != StoreKind::Pem => {
            return wrong(keys.kind, "must be PEM, as the store is written as PEM text", "write PEM");
        }
        (None, Some(text)) => text,
        (None, None) if password.is_some() => {
            return wrong(keys.password, "is set, and there is no store", "write the location of the store");
        }
        (None, None) => return Ok(None),
    };
    if kind == StoreKind::Pem && password.is_some() {
        return wrong(keys.password, "must not be set for PEM", "write ssl.key.password if the key is encrypted");
    }
    Ok(Some(Store { kind, source, password, key_password }))
}

#[cfg(test)]
mod tests {
    #[test]
    fn obsolete_versions_may_stand_beside_one_that_is_served() {
        let is_taken = |list: &str| {
            let value = |key: &str| match key {
                "ssl.enabled.protocols" => Some(list.to_owned()),
                _ => key.ends_with(".type").then(|| "JKS".to_owned()),
            };
            super::tls_settings(&value).is_ok()
        };
        assert!(is_taken("TLSv1.2,TLSv1.1,TLSv1"));
        assert!(!is_taken("TLSv1.1,TLSv1") && !is_taken("TLSv1.2,TLSv1.4"));
    }

    #[test]
    fn an_empty_password_counts_only_for_a_keystore_that_needs_one() {
        let password_of = |kind: &str, password: Option<&str>| {
            let value = |key: &str| match key {
                "ssl.keystore.location" => Some("/keystore".to_owned()),
                "ssl.keystore.password" => password.map(str::to_owned),
                _ => Some(if key.ends_with(".type") { kind } else { "" }.to_owned()),
            };
            super::tls_settings(&value).map(|settings| settings.keystore.unwrap().password).map_err(|wrong| wrong.1)
        };
        assert_eq!(password_of("PKCS12", Some("")), Ok(Some(super::Secret::new(""))));
        assert_eq!(password_of("PKCS12", None), Err("must be set".to_owned()));
        assert_eq!(password_of("PEM", Some("")), Ok(None));
    }
}
