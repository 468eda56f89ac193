//! Turns the `sasl.*` properties of a Java client or of librdkafka into credentials.
use std::time::Duration;

use client::Credentials;
use config_keys::providers::Host;
use env::Env;
use env::tls::Secret;
use http_client::Proxies;
use kerberos::{Login, LoginSettings};
use oauth::{TokenRefresher, TokenSettings, TokenSource};
use security::jaas::{self, CLIENT_SECTION, JaasFile, LoginModule};
use security::sasl::Mechanism;

use crate::client_properties::ClientProperties;
use crate::{msk_iam, pem_stores};

pub fn credentials(env: &Env, host: Host<'_>, properties: &ClientProperties) -> Result<Credentials, String> {
    let given = |key: &str| properties.given(key);
    let name = given("sasl.mechanism").or_else(|| given("sasl.mechanisms")).unwrap_or("GSSAPI");
    let mechanism = name.parse().map_err(|()| {
        let served = Mechanism::ALL.map(Mechanism::name).join(", ");
        format!("sasl.mechanism must be one of {served}, {}, and it is {name}", msk_iam::MECHANISM)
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

pub fn parse(text: &str) -> Result<jaas::JaasConfig, String> {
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
    Ok(TokenRefresher::start(env, settings.with_proxies(&Proxies::of(host.variables))).credentials())
}
