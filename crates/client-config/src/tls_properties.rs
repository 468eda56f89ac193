//! Reads the `ssl.*` properties of a Java client or of librdkafka.
use config_keys::providers::Host;
use env::tls::TlsSettings;
use security::tls::tls_settings;

use crate::client_properties::ClientProperties;
use crate::pem_stores;

/// The defaults that Kafka's Java client has for these properties.
const DEFAULTS: [(&str, &str); 4] = [
    ("ssl.enabled.protocols", "TLSv1.2,TLSv1.3"),
    ("ssl.endpoint.identification.algorithm", "https"),
    ("ssl.keystore.type", "JKS"),
    ("ssl.truststore.type", "JKS"),
];

pub fn settings(host: Host<'_>, properties: &ClientProperties) -> Result<TlsSettings, String> {
    let value = |key: &str| match properties.written(key) {
        // Java disables host name verification with an empty value, and librdkafka with `none`.
        Some(value) if key == "ssl.endpoint.identification.algorithm" && value.trim().eq_ignore_ascii_case("none") => {
            None
        }
        Some(value) => Some(value.to_owned()),
        None => DEFAULTS.iter().find(|(name, _)| *name == key).map(|(_, value)| (*value).to_owned()),
    };
    let mut settings = tls_settings(&value).map_err(|(key, rule, remedy)| format!("{key} {rule}; {remedy}"))?;
    settings.truststore = pem_stores::truststore(properties, "ssl.ca", host).or(settings.truststore);
    if settings.keystore.is_none() {
        settings.keystore = pem_stores::keystore(properties, host)?;
    }
    Ok(settings)
}

/// Adds librdkafka's property names to a keystore or truststore error if the file uses them, since the error names
/// Java's.
pub fn with_librdkafkas_names(error: String, properties: &ClientProperties) -> String {
    let keys = ["ssl.ca", "ssl.certificate", "ssl.key"].map(|key| [format!("{key}.location"), format!("{key}.pem")]);
    let given: Vec<String> = keys.into_iter().flatten().filter(|key| properties.given(key).is_some()).collect();
    if given.is_empty() { error } else { format!("{error} (in this file the stores come from {})", given.join(", ")) }
}
