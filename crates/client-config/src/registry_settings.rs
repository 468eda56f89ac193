//! Reads where a schema registry is and how to authenticate to it, from the properties of Confluent's serializers.
use config_keys::providers::Host;
use env::tls::{Secret, TlsSettings};

use crate::client_properties::ClientProperties;
use crate::tls_properties;

const PREFIX: &str = "schema.registry.";

pub struct RegistrySettings {
    /// One URL, or several with commas between them.
    pub urls: Option<String>,
    /// `USER:PASSWORD`.
    pub user_info: Option<Secret>,
    pub token: Option<Secret>,
    pub tls: TlsSettings,
}

impl RegistrySettings {
    pub fn read(bytes: &[u8], host: Host<'_>) -> Result<RegistrySettings, String> {
        let prefixes = [PREFIX, "basic.auth.", "bearer.auth."];
        let properties = ClientProperties::parse(bytes, host, &prefixes, &mut Vec::new())?.without_prefix(PREFIX);
        for (key, known) in [
            ("basic.auth.credentials.source", &["USER_INFO", "URL"][..]),
            ("bearer.auth.credentials.source", &["STATIC_TOKEN"]),
        ] {
            if let Some(source) = properties.given(key).filter(|source| !known.contains(&&*source.to_uppercase())) {
                return Err(format!("{key} must be {} for these commands, and it is {source}", known.join(" or ")));
            }
        }
        Ok(RegistrySettings {
            urls: properties.given("url").map(str::to_owned),
            user_info: properties.given("basic.auth.user.info").map(Secret::new),
            token: properties.given("bearer.auth.token").map(Secret::new),
            tls: tls_properties::settings(host, &properties)
                .map_err(|why| format!("among the keys {PREFIX}ssl.*, {why}"))?,
        })
    }
}
