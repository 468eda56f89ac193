//! Reads a Kafka client's properties file: that of a command's `--command-config`, or of a cluster link. It has the
//! format that Kafka's own tools take, and librdkafka's property names work too. No error or warning quotes a secret.
mod client_properties;
mod misplaced_secrets;
mod msk_iam;
mod msk_token;
mod pem_stores;
mod registry_settings;
mod sasl_properties;
mod tls_properties;

use std::path::{Path, PathBuf};

use client::{Address, SecuritySettings};
use config_keys::providers::Host;
use env::Env;
use env::tls::{Store, StoreKind, StoreSource};

use client_properties::{ClientProperties, PREFIXES};
pub use registry_settings::RegistrySettings;

const BOOTSTRAP_KEY: &str = "bootstrap.servers";

pub struct ClientConfig {
    /// The value of `bootstrap.servers`. An error here matters only if nothing else names the brokers.
    pub bootstrap: Result<Option<String>, String>,
    /// The PEM file with the CAs that the client trusts, if they are in one.
    pub ca_file: Option<PathBuf>,
    /// The task that renews an OAuth token or a Kerberos ticket ends when the last clone of this is dropped.
    pub security: SecuritySettings,
    pub rack: Option<String>,
    /// An error here matters only to a client that uses a schema registry.
    pub registry: Result<RegistrySettings, String>,
}

impl Default for ClientConfig {
    /// Returns the settings of a client that has no properties file.
    fn default() -> Self {
        let registry = RegistrySettings::read(b"", Host::new(None, &[]));
        Self { bootstrap: Ok(None), ca_file: None, security: SecuritySettings::default(), rack: None, registry }
    }
}

/// Returns the settings in `file`, and adds warnings about it to `warnings`. `variables` are the environment variables.
/// This blocks while it reads the file and those that it names.
pub fn read_file(
    env: &Env,
    file: &Path,
    variables: &[(String, String)],
    warnings: &mut Vec<String>,
) -> Result<ClientConfig, String> {
    let host = Host::new(Some(&*env.disk), variables);
    let in_file = |what: String| format!("{}: {what}", file.display());
    let bytes = host.read(file).map_err(|error| in_file(error.to_string()))?;

    let mut of_file = Vec::new();
    let login = read(env, host, &bytes, &mut of_file);
    warnings.extend(of_file.into_iter().map(in_file));
    let (security, rack) = login.map_err(in_file)?;

    let bootstrap = bootstrap_servers(&bytes, host).map_err(in_file);
    let ca_file = security.tls.as_ref().and_then(|_| ca_file(&bytes, host));
    let registry = RegistrySettings::read(&bytes, host).map_err(in_file);
    Ok(ClientConfig { bootstrap, ca_file, security, rack, registry })
}

/// Returns the contents of the key stores and certificates that these properties name, so that a caller notices their
/// renewal. A file that cannot be read is `None`. This blocks.
pub fn read_tls_files(env: &Env, properties: &[u8], variables: &[(String, String)]) -> Vec<Option<Vec<u8>>> {
    const STORES: [&str; 5] = ["keystore", "truststore", "certificate", "key", "ca"];
    let host = Host::new(Some(&*env.disk), variables);
    let Ok(properties) = ClientProperties::parse(properties, host, &["ssl."], &mut Vec::new()) else {
        return Vec::new();
    };

    let read = |store| host.read(Path::new(properties.peek(&format!("ssl.{store}.location"))?)).ok();
    STORES.map(read).into()
}

fn bootstrap_servers(bytes: &[u8], host: Host<'_>) -> Result<Option<String>, String> {
    let properties = ClientProperties::parse(bytes, host, &[BOOTSTRAP_KEY], &mut Vec::new())?;
    let Some(servers) = properties.given(BOOTSTRAP_KEY) else { return Ok(None) };
    if servers.contains('@') {
        return Err(format!("{BOOTSTRAP_KEY} must not have a user or a password; write only host:port there"));
    }
    Address::parse_list(servers).map_err(|bad| format!("{BOOTSTRAP_KEY}: {bad}"))?;
    Ok(Some(servers.to_owned()))
}

fn ca_file(bytes: &[u8], host: Host<'_>) -> Option<PathBuf> {
    let properties = ClientProperties::parse(bytes, host, &PREFIXES, &mut Vec::new()).ok()?;
    match tls_properties::settings(host, &properties).ok()?.truststore? {
        Store { kind: StoreKind::Pem, source: StoreSource::File(path), .. } => std::path::absolute(path).ok(),
        _ => None,
    }
}

fn read(
    env: &Env,
    host: Host<'_>,
    bytes: &[u8],
    warnings: &mut Vec<String>,
) -> Result<(SecuritySettings, Option<String>), String> {
    let properties = ClientProperties::parse(bytes, host, &PREFIXES, warnings)?;
    let servers = bootstrap_servers(bytes, host).unwrap_or_default().unwrap_or_default();
    let login = security_settings(env, host, &properties, &Address::parse_list(&servers).unwrap_or_default())?;
    let rack = properties.given("client.rack").map(str::to_owned);
    let unread: Vec<String> = properties.unread().into_iter().map(misplaced_secrets::redacted_key).collect();
    if !unread.is_empty() {
        let why = "Ottla does not read them, or not with this security.protocol and these other keys";
        warnings.push(format!("these keys have no effect, because {why}: {}", unread.join(", ")));
    }
    Ok((login, rack))
}

fn security_settings(
    env: &Env,
    host: Host<'_>,
    properties: &ClientProperties,
    bootstrap: &[Address],
) -> Result<SecuritySettings, String> {
    let protocol = properties.given("security.protocol").unwrap_or("PLAINTEXT").to_uppercase();
    let (has_tls, has_sasl) = match protocol.as_str() {
        "PLAINTEXT" => (false, false),
        "SSL" => (true, false),
        "SASL_PLAINTEXT" => (false, true),
        "SASL_SSL" => (true, true),
        _ => {
            return Err(format!(
                "security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL, not {protocol}"
            ));
        }
    };
    let tls = match has_tls {
        true => {
            let tls = env.tls.as_ref().ok_or("this program was built without TLS")?;
            let settings = tls_properties::settings(host, properties)?;
            Some(tls.client(&settings).map_err(|error| tls_properties::with_librdkafkas_names(error, properties))?)
        }
        false => None,
    };
    let sasl = match has_sasl {
        true if !msk_iam::is_chosen(properties) => Some(sasl_properties::credentials(env, host, properties)?),
        true if has_tls => Some(msk_iam::credentials(env, host, properties, bootstrap)?),
        true => {
            return Err("IAM authentication needs TLS to protect its token; set security.protocol=SASL_SSL".to_owned());
        }
        false => None,
    };
    Ok(SecuritySettings { tls, sasl })
}

#[cfg(test)]
mod tests {
    use client::Credentials;

    use super::*;

    fn of(text: &str) -> Result<SecuritySettings, String> {
        let runtime = env::real::Runtime::new(1).unwrap();
        read(&runtime.env(), Host::new(None, &[]), text.as_bytes(), &mut Vec::new()).map(|(login, _)| login)
    }

    #[test]
    fn sasl_credentials_are_read_from_java_or_librdkafka_properties() {
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
        let java = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n\
             sasl.jaas.config={module} required username=\"a\" password=\"b\";"
        );
        let librdkafka =
            "security.protocol=sasl_plaintext\nsasl.mechanisms=SCRAM-SHA-512\nsasl.username=a\nsasl.password=b";
        for text in [java.as_str(), librdkafka] {
            let Some(Credentials::Password { mechanism, user, password }) = of(text).unwrap().sasl else {
                panic!("{text}")
            };
            assert_eq!((mechanism.name(), user.as_str(), password.reveal()), ("SCRAM-SHA-512", "a", "b"));
        }
        assert!(of("").unwrap().sasl.is_none());
    }

    #[test]
    fn the_bootstrap_servers_and_the_ca_file_are_found() {
        let host = Host::new(None, &[]);
        assert_eq!(bootstrap_servers(b"bootstrap.servers = a:1,b:2", host), Ok(Some("a:1,b:2".to_owned())));
        assert_eq!(bootstrap_servers(b"bootstrap.servers=", host), Ok(None));
        assert!(bootstrap_servers(b"bootstrap.servers=a", host).is_err_and(|why| why.starts_with(BOOTSTRAP_KEY)));

        assert_eq!(ca_file(b"ssl.ca.location=/ca.pem", host), Some("/ca.pem".into()));
        assert_eq!(ca_file(b"ssl.truststore.type=PEM\nssl.truststore.location=/ca.pem", host), Some("/ca.pem".into()));
        assert_eq!(ca_file(b"ssl.truststore.location=/ca.jks", host), None);
    }

    #[test]
    fn what_is_missing_is_named() {
        for (text, why) in [
            ("security.protocol=TLS", "security.protocol must be"),
            ("security.protocol=SASL_PLAINTEXT\nsasl.username=a", "it is GSSAPI"),
            ("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN", "sasl.jaas.config is missing"),
            ("security.protocol=SSL", "built without TLS"),
        ] {
            let Err(error) = of(text) else { panic!("{text}") };
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
