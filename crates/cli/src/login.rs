//! How a command logs in: with a file such as Kafka's own tools take with `--command-config`. librdkafka's names for the
//! properties work too.
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use client::{Credentials, Login};
use configs::properties;
use env::Env;
use env::disk::read_file;
use env::tls::{Secret, Store, StoreKind, StoreSource, TlsSettings};
use oauth::{OwnToken, TokenSettings, TokenSource};
use security::jaas;
use security::sasl::Mechanism;
use security::tls::tls_settings;

use crate::failure::Failure;

const BYTES_MAX: u64 = 1024 * 1024;
/// Kafka's defaults for clients.
const DEFAULTS: [(&str, &str); 4] = [
    ("ssl.enabled.protocols", "TLSv1.2,TLSv1.3"),
    ("ssl.endpoint.identification.algorithm", "https"),
    ("ssl.keystore.type", "JKS"),
    ("ssl.truststore.type", "JKS"),
];

/// A copy of `env` that secures every connection as `file` says.
pub fn secured(env: &Env, file: &Path) -> Result<Env, Failure> {
    let wrong = |what: String| Failure::usage(format!("{}: {what}", file.display()));
    let bytes = read_file(&*env.disk, file, BYTES_MAX).map_err(|error| wrong(error.to_string()))?;
    let entries = properties::parse(&bytes).map_err(|bad| wrong(format!("line {} has a wrong escape", bad.line)))?;
    let values = entries.into_iter().map(|entry| (entry.name, entry.value)).collect();
    Ok(login(env, &values).map_err(wrong)?.secure(env))
}

type Values = BTreeMap<String, String>;

fn login(env: &Env, values: &Values) -> Result<Login, String> {
    let given = |key: &str| values.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
    let protocol = given("security.protocol").unwrap_or("PLAINTEXT").to_uppercase();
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
            Some(tls.client(&settings(values)?)?)
        }
        false => None,
    };
    Ok(Login { tls, sasl: if has_sasl { Some(credentials(env, &given)?) } else { None } })
}

fn settings(values: &Values) -> Result<TlsSettings, String> {
    let value = |key: &str| match values.get(key) {
        // An empty value switches the check of host names off.
        Some(value) => Some(value.clone()).filter(|value| !value.is_empty()),
        None => DEFAULTS.iter().find(|(name, _)| *name == key).map(|(_, value)| (*value).to_owned()),
    };
    let mut settings = tls_settings(&value).map_err(|(key, rule, remedy)| format!("{key} {rule}; {remedy}"))?;
    if let Some(authorities) = values.get("ssl.ca.location") {
        let source = StoreSource::File(authorities.into());
        settings.truststore = Some(Store { kind: StoreKind::Pem, source, password: None, key_password: None });
    }
    Ok(settings)
}

fn credentials<'v>(env: &Env, given: &impl Fn(&str) -> Option<&'v str>) -> Result<Credentials, String> {
    let name = given("sasl.mechanism").or_else(|| given("sasl.mechanisms")).unwrap_or("GSSAPI");
    let mechanism = name.parse().map_err(|()| {
        let served = Mechanism::ALL.map(Mechanism::name).join(", ");
        format!("sasl.mechanism must be one of {served} for these commands, and it is {name}")
    })?;
    if mechanism == Mechanism::OAuthBearer {
        return token(env, given);
    }
    if let (Some(user), Some(password)) = (given("sasl.username"), given("sasl.password")) {
        return Ok(Credentials::Password { mechanism, user: user.to_owned(), password: Secret::new(password) });
    }
    let text = given("sasl.jaas.config").ok_or("sasl.jaas.config is missing, or sasl.username and sasl.password")?;
    let login = parse(text)?;
    let (user, password) = login.own().ok_or("sasl.jaas.config has no username or no password")?;
    let (user, password) = (user.to_owned(), password.clone());
    let is_token = login.option("tokenauth").is_some_and(|value| value.reveal().eq_ignore_ascii_case("true"));
    Ok(match is_token && mechanism != Mechanism::Plain {
        true => Credentials::DelegationToken { mechanism, id: user, hmac: password },
        false => Credentials::Password { mechanism, user, password },
    })
}

fn parse(text: &str) -> Result<jaas::Login, String> {
    jaas::Login::parse(text).map_err(|why| format!("sasl.jaas.config is not valid: {why}"))
}

/// What librdkafka calls otherwise than Java.
const TOKEN_KEYS: [(&str, &str); 2] = [
    ("sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"),
    ("sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"),
];
/// A provider that gives no token must be told before the command gives up the connection to the broker, which is after 10 s.
const ANSWER_MAX: Duration = Duration::from_secs(5);
const ATTEMPTS_MAX: Duration = Duration::from_secs(4);
const TOKEN_LOGIN: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;";

fn token<'v>(env: &Env, given: &impl Fn(&str) -> Option<&'v str>) -> Result<Credentials, String> {
    let value = |key: &str| {
        let other = TOKEN_KEYS.iter().find(|(java, _)| *java == key).and_then(|(_, other)| given(other));
        given(key).or(other).map(str::to_owned)
    };
    let settings = TokenSettings::read(&value, &parse(given("sasl.jaas.config").unwrap_or(TOKEN_LOGIN))?);
    let mut settings = settings.map_err(|(key, rule, remedy)| format!("{key} {rule}; {remedy}"))?;
    if let TokenSource::Provider(endpoint) = &mut settings.source {
        endpoint.time_max = endpoint.time_max.min(ANSWER_MAX);
        endpoint.attempts_max = endpoint.attempts_max.min(ATTEMPTS_MAX);
    }
    Ok(OwnToken::start(env, settings.with_proxies(&oauth::Proxies::of(&env::process::variables()))).credentials())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Result<Login, String> {
        let values =
            text.lines().filter_map(|line| line.split_once('=')).map(|(key, value)| (key.into(), value.into()));
        let runtime = env::real::Runtime::new(1).unwrap();
        login(&runtime.env(), &values.collect())
    }

    #[test]
    fn a_login_is_written_in_the_words_of_java_or_of_librdkafka() {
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
    fn what_is_missing_is_named() {
        for (text, why) in [
            ("security.protocol=TLS", "security.protocol must be"),
            ("security.protocol=SASL_PLAINTEXT", "it is GSSAPI"),
            ("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN", "sasl.jaas.config is missing"),
            ("security.protocol=SSL", "built without TLS"),
        ] {
            let Err(error) = of(text) else { panic!("{text}") };
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
