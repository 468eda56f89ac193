//! Reads TLS and SASL settings from the properties file of `--command-config`, which has the format that Kafka's own
//! tools take. librdkafka's property names work too.
mod client_properties;
mod pem_stores;
mod registry_settings;

use std::path::{Path, PathBuf};
use std::time::Duration;

use client::{Address, Credentials, SecuritySettings};
use config_keys::providers::Host;
use env::Env;
use env::tls::{Secret, Store, StoreKind, StoreSource, TlsSettings};
use kerberos::{Login, LoginSettings};
use oauth::{TokenRefresher, TokenSettings, TokenSource};
use security::jaas::{self, CLIENT_SECTION, JaasFile, LoginModule};
use security::sasl::Mechanism;
use security::tls::tls_settings;

use crate::command_error::Failure;
use client_properties::{ClientProperties, PREFIXES};
pub use registry_settings::RegistrySettings;

/// The defaults that Kafka's Java client has for these properties.
const DEFAULTS: [(&str, &str); 4] = [
    ("ssl.enabled.protocols", "TLSv1.2,TLSv1.3"),
    ("ssl.endpoint.identification.algorithm", "https"),
    ("ssl.keystore.type", "JKS"),
    ("ssl.truststore.type", "JKS"),
];

const BOOTSTRAP_KEY: &str = "bootstrap.servers";

pub struct CommandConfig {
    /// The value of `bootstrap.servers`. An error here matters only if no option or variable names the brokers.
    pub bootstrap: Result<Option<String>, Failure>,
    /// The PEM file with the CAs that the command trusts, if they are in one.
    pub ca_file: Option<PathBuf>,
    pub security: SecuritySettings,
    pub rack: Option<String>,
    /// An error here matters only to a command that uses a schema registry.
    pub registry: Result<RegistrySettings, Failure>,
}

/// Returns the settings in `file`, or the defaults without one. Adds warnings about the file to `warnings`.
pub fn read_file(
    env: &Env,
    file: Option<&Path>,
    variables: &[(String, String)],
    warnings: &mut Vec<String>,
) -> Result<CommandConfig, Failure> {
    let host = Host::new(Some(&*env.disk), variables);
    let Some(file) = file else {
        let registry = RegistrySettings::read(b"", host).map_err(Failure::usage);
        let security = SecuritySettings::default();
        return Ok(CommandConfig { bootstrap: Ok(None), ca_file: None, security, rack: None, registry });
    };
    let in_file = |what: String| format!("{}: {what}", file.display());
    let mut of_file = Vec::new();
    let failure = |what: String| Failure::usage(in_file(what));
    let bytes = host.read(file).map_err(|error| failure(error.to_string()))?;
    let login = read(env, host, &bytes, &mut of_file);
    warnings.extend(of_file.into_iter().map(in_file));
    let (security, rack) = login.map_err(failure)?;

    let bootstrap = bootstrap_servers(&bytes, host).map_err(failure);
    let ca_file = security.tls.as_ref().and_then(|_| ca_file(&bytes, host));
    let registry = RegistrySettings::read(&bytes, host).map_err(failure);
    Ok(CommandConfig { bootstrap, ca_file, security, rack, registry })
}

fn bootstrap_servers(bytes: &[u8], host: Host<'_>) -> Result<Option<String>, String> {
    let properties = ClientProperties::parse(bytes, host, &[BOOTSTRAP_KEY], &mut Vec::new())?;
    let Some(servers) = properties.given(BOOTSTRAP_KEY) else { return Ok(None) };
    Address::parse_list(servers).map_err(|bad| format!("{BOOTSTRAP_KEY}: {bad}"))?;
    Ok(Some(servers.to_owned()))
}

fn ca_file(bytes: &[u8], host: Host<'_>) -> Option<PathBuf> {
    let properties = ClientProperties::parse(bytes, host, &PREFIXES, &mut Vec::new()).ok()?;
    match settings(host, &properties).ok()?.truststore? {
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
    let login = security_settings(env, host, &properties)?;
    let rack = properties.given("client.rack").map(str::to_owned);
    let unread = properties.unread();
    if !unread.is_empty() {
        let why = "Ottla does not read them, or not with this security.protocol and these other keys";
        warnings.push(format!("these keys have no effect, because {why}: {}", unread.join(", ")));
    }
    Ok((login, rack))
}

fn security_settings(env: &Env, host: Host<'_>, properties: &ClientProperties) -> Result<SecuritySettings, String> {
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
            Some(tls.client(&settings(host, properties)?).map_err(|error| with_librdkafkas_names(error, properties))?)
        }
        false => None,
    };
    Ok(SecuritySettings { tls, sasl: if has_sasl { Some(credentials(env, host, properties)?) } else { None } })
}

fn settings(host: Host<'_>, properties: &ClientProperties) -> Result<TlsSettings, String> {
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
fn with_librdkafkas_names(error: String, properties: &ClientProperties) -> String {
    let keys = ["ssl.ca", "ssl.certificate", "ssl.key"].map(|key| [format!("{key}.location"), format!("{key}.pem")]);
    let given: Vec<String> = keys.into_iter().flatten().filter(|key| properties.given(key).is_some()).collect();
    if given.is_empty() { error } else { format!("{error} (in this file the stores come from {})", given.join(", ")) }
}

fn credentials(env: &Env, host: Host<'_>, properties: &ClientProperties) -> Result<Credentials, String> {
    let given = |key: &str| properties.given(key);
    let name = given("sasl.mechanism").or_else(|| given("sasl.mechanisms")).unwrap_or("GSSAPI");
    let mechanism = name.parse().map_err(|()| {
        let served = Mechanism::ALL.map(Mechanism::name).join(", ");
        format!("sasl.mechanism must be one of {served} for these commands, and it is {name}")
    })?;
    if mechanism == Mechanism::Gssapi {
        return kerberos_login(env, host, properties);
    }
    if mechanism == Mechanism::OAuthBearer {
        return token(env, host, properties);
    }
    if let (Some(user), Some(password)) = (given("sasl.username"), given("sasl.password")) {
        return Ok(Credentials::Password { mechanism, user: user.to_owned(), password: Secret::new(password) });
    }
    let module = if mechanism == Mechanism::Plain { LoginModule::Plain } else { LoginModule::Scram };
    let login = match given("sasl.jaas.config") {
        Some(text) => parse(text)?,
        None => login_in_jaas_file(host, module)?,
    };
    let (user, password) = login.credentials().ok_or("the JAAS login module has no username or no password")?;
    let (user, password) = (user.to_owned(), password.clone());
    let is_token = login.option("tokenauth").is_some_and(|value| value.reveal().eq_ignore_ascii_case("true"));
    Ok(match is_token && mechanism != Mechanism::Plain {
        true => Credentials::DelegationToken { mechanism, id: user, hmac: password },
        false => Credentials::Password { mechanism, user, password },
    })
}

fn parse(text: &str) -> Result<jaas::JaasConfig, String> {
    jaas::JaasConfig::parse(text).map_err(|why| format!("sasl.jaas.config is not valid: {why}"))
}

/// Finds a login module in the JAAS file that `KAFKA_OPTS` names. It is used only if `sasl.jaas.config` is not set.
fn login_in_jaas_file(host: Host<'_>, module: LoginModule) -> Result<jaas::JaasConfig, String> {
    let missing = "sasl.jaas.config is missing, or sasl.username and sasl.password";
    let file = host.variable("KAFKA_OPTS").and_then(|options| JaasFile::named_in(options, |path| host.read_text(path)));
    let file = file.ok_or(missing)?;
    file.login(CLIENT_SECTION, module).ok_or_else(|| {
        let why = file.error.unwrap_or_else(|| format!("has no section {CLIENT_SECTION} with this mechanism's module"));
        format!("{missing}, and the JAAS file {} (variable KAFKA_OPTS) {why}", file.path)
    })
}

/// Uses the JAAS entry, or else librdkafka's keytab, or else the ticket cache that `kinit` fills.
fn kerberos_login(env: &Env, host: Host<'_>, properties: &ClientProperties) -> Result<Credentials, String> {
    let given = |key: &str| properties.given(key);
    let entry = match (given("sasl.jaas.config"), given("sasl.kerberos.keytab")) {
        (Some(text), _) => Some(parse(text)?),
        (None, Some(_)) => None,
        (None, None) if host.variable("KAFKA_OPTS").is_some_and(|options| options.contains("auth.login.config")) => {
            Some(login_in_jaas_file(host, LoginModule::Kerberos)?)
        }
        (None, None) => None,
    };
    if entry.as_ref().map_or(given("sasl.username").is_some(), |entry| entry.module != LoginModule::Kerberos) {
        return Err(
            "the credentials are not for Kerberos; set sasl.mechanism, since it is GSSAPI by default".to_owned()
        );
    }
    let keytab = given("sasl.kerberos.keytab");
    let option = |name: &str| match (&entry, name) {
        (Some(entry), _) => entry.option(name).map(Secret::reveal),
        (None, "useKeyTab") => keytab.and(Some("true")),
        (None, "useTicketCache") => keytab.is_none().then_some("true"),
        (None, "keyTab") => keytab,
        // This default is librdkafka's.
        (None, "principal") => given("sasl.kerberos.principal").or(keytab.and(Some("kafkaclient"))),
        (None, _) => None,
    };
    let settings =
        LoginSettings::read(&option, &given, Some("kafka")).map_err(|why| format!("the JAAS entry {why}"))?;
    Ok(Credentials::Kerberos(Login::new(env, settings)))
}

/// OAuth properties that have different names in Java and in librdkafka, as pairs in that order.
const TOKEN_KEYS: [(&str, &str); 3] = [
    ("sasl.oauthbearer.assertion.template.file", "sasl.oauthbearer.assertion.jwt.template.file"),
    ("sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"),
    ("sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"),
];
/// The token request must time out before the broker connection does, after 10 s, so that the error names the OAuth
/// provider.
const TOKEN_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const TOKEN_RETRIES_TIMEOUT: Duration = Duration::from_secs(4);
const JWT_BEARER_RETRIEVER: &str = "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever";
const TOKEN_LOGIN: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;";

fn token(env: &Env, host: Host<'_>, properties: &ClientProperties) -> Result<Credentials, String> {
    let given = |key: &str| properties.given(key);
    // librdkafka contacts an OAuth provider only with the method `oidc`, which is the only method that Ottla has.
    if given("sasl.oauthbearer.method").is_some_and(|method| !["default", "oidc"].contains(&&*method.to_lowercase())) {
        return Err("sasl.oauthbearer.method must be oidc".to_owned());
    }
    let is_jwt_bearer = given("sasl.oauthbearer.grant.type").is_some_and(|grant| grant.ends_with(":jwt-bearer"));
    let value = |key: &str| {
        let other = || match key {
            "sasl.oauthbearer.jwt.retriever.class" => is_jwt_bearer.then_some(JWT_BEARER_RETRIEVER),
            _ => TOKEN_KEYS.iter().find(|(java, _)| *java == key).and_then(|(_, other)| given(other)),
        };
        given(key).or_else(other).map(str::to_owned)
    };
    let login = match given("sasl.jaas.config") {
        Some(text) => parse(text)?,
        None => login_in_jaas_file(host, LoginModule::OAuthBearer).or_else(|_| parse(TOKEN_LOGIN))?,
    };
    let settings = TokenSettings::read(&value, &login);
    let mut settings = settings.map_err(|(key, rule, remedy)| format!("{key} {rule}; {remedy}"))?;
    for extension in given("sasl.oauthbearer.extensions").into_iter().flat_map(|list| list.split(',')) {
        let pair = extension.split_once('=');
        let (name, value) = pair.ok_or("sasl.oauthbearer.extensions must be NAME=VALUE, separated by commas")?;
        settings.extensions.push((name.trim().to_owned(), Secret::new(value.trim())));
    }
    if let TokenSource::Provider(endpoint) = &mut settings.source {
        endpoint.tls.truststore =
            pem_stores::truststore(properties, "https.ca", host).or(endpoint.tls.truststore.take());
        endpoint.timeout = endpoint.timeout.min(TOKEN_REQUEST_TIMEOUT);
        endpoint.retry_timeout = endpoint.retry_timeout.min(TOKEN_RETRIES_TIMEOUT);
    }
    Ok(TokenRefresher::start(env, settings.with_proxies(&http_client::Proxies::of(&env::process::variables())))
        .credentials())
}

#[cfg(test)]
mod tests {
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
