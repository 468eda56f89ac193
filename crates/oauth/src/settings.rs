//! Parses the configs for obtaining an OAuth token: `sasl.oauthbearer.*`, `sasl.login.*` and the JAAS options.
use std::fmt::Display;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use env::tls::{Secret, TlsSettings};
use http_client::Proxies;
use security::jaas::JaasConfig;
use security::tls::InvalidConfig;

/// How a node or a command obtains and refreshes its OAuth token, and which SASL extensions it sends with it.
#[derive(Clone, Debug, PartialEq)]
pub struct TokenSettings {
    pub source: TokenSource,
    pub refresh: RefreshSettings,
    /// The SASL extensions sent with each token, from the JAAS options `extension_NAME`.
    pub extensions: Vec<(String, Secret)>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum TokenSource {
    File(PathBuf),
    Provider(Box<Endpoint>),
}

impl TokenSource {
    /// Returns the file path or the URL of the token source, without secrets.
    pub fn redacted(&self) -> String {
        match self {
            Self::File(path) => path.display().to_string(),
            Self::Provider(endpoint) => http_client::redacted(&endpoint.url),
        }
    }
}

/// The token endpoint of an identity provider, and the settings for requests to it.
#[derive(Clone, Debug, PartialEq)]
pub struct Endpoint {
    pub url: String,
    pub tls: TlsSettings,
    pub proxies: Proxies,
    pub grant: Grant,
    pub scope: Option<String>,
    /// The sum of `sasl.login.connect.timeout.ms` and `sasl.login.read.timeout.ms`.
    pub timeout: Duration,
    /// The initial retry backoff, which doubles after each failed attempt.
    pub backoff: Duration,
    /// The total time after which a failed token request is no longer retried.
    pub retry_timeout: Duration,
}

/// The OAuth grant type and the credentials with which a token is requested.
#[derive(Clone, Debug, PartialEq)]
pub enum Grant {
    ClientSecret {
        id: String,
        secret: Secret,
        /// Whether the client id and secret are URL-encoded in the Authorization header (RFC 6749, 2.3.1).
        is_encoded: bool,
    },
    /// The client authenticates with a JWT assertion instead of a client secret (RFC 7523, 2.2).
    ClientAssertion { id: Option<String>, assertion: AssertionSource },
    /// A JWT assertion serves as the authorization grant (RFC 7523, 2.1).
    JwtBearer(AssertionSource),
}

#[derive(Clone, Debug, PartialEq)]
pub enum AssertionSource {
    File(PathBuf),
    Signed(AssertionSettings),
}

/// The settings for creating and signing a fresh JWT assertion for each token request.
#[derive(Clone, Debug, PartialEq)]
pub struct AssertionSettings {
    pub algorithm: String,
    pub key: PathBuf,
    pub key_password: Option<Secret>,
    /// The configured JWT claims, such as `iss`, with their values.
    pub claims: Vec<(&'static str, String)>,
    /// A JSON template file with additional JWT claims and headers.
    pub template: Option<PathBuf>,
    pub valid_s: i64,
    /// How many seconds before its creation an assertion becomes valid (`nbf`), to allow for clock skew.
    pub valid_before_s: i64,
    pub has_id: bool,
}

/// The settings that determine when a token is refreshed (Kafka's `ExpiringCredentialRefreshConfig`).
#[derive(Clone, Debug, PartialEq)]
pub struct RefreshSettings {
    /// The fraction of a token's lifetime after which it is refreshed.
    pub factor: f64,
    /// The maximum random amount added to the refresh factor, so that clients do not all refresh at once.
    pub jitter: f64,
    pub min_period_s: i64,
    /// A token is refreshed at least this many seconds before it expires.
    pub buffer_s: i64,
}

const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";
/// The Java package of the login callback handler before Kafka 4.
const OLD_PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.secured.";
const LOGIN_HANDLER: &str = "OAuthBearerLoginCallbackHandler";
const ENDPOINT_URL: &str = "sasl.oauthbearer.token.endpoint.url";

impl TokenSettings {
    /// Parses the token settings. `value` looks up the configured value of a key.
    pub fn read(value: &dyn Fn(&str) -> Option<String>, login: &JaasConfig) -> Result<Self, InvalidConfig> {
        let values = ConfigLookup { value, login };
        let handler = "sasl.login.callback.handler.class";
        if let Some(class) = values.text(handler)
            && [PACKAGE, OLD_PACKAGE].iter().all(|package| class.strip_prefix(package) != Some(LOGIN_HANDLER))
        {
            return Err(java_class(handler, &class, &format!("{PACKAGE}{LOGIN_HANDLER}")));
        }
        let url = values
            .required(ENDPOINT_URL, "the URL of the token endpoint, or file:// and the path of a file with one")?;
        let retriever = "sasl.oauthbearer.jwt.retriever.class";
        let class = values.text(retriever).unwrap_or_default();
        let source = match (class.strip_prefix(PACKAGE).unwrap_or_default(), file_of_url(&url)) {
            ("DefaultJwtRetriever" | "FileJwtRetriever", Some(file)) => TokenSource::File(file),
            ("FileJwtRetriever", None) => {
                return Err((
                    ENDPOINT_URL,
                    "must be the address of a file".to_owned(),
                    "write file:// and its path".to_owned(),
                ));
            }
            ("DefaultJwtRetriever" | "ClientCredentialsJwtRetriever", None) => {
                TokenSource::Provider(values.endpoint(url, values.client_credentials()?)?)
            }
            ("JwtBearerJwtRetriever", None) => {
                TokenSource::Provider(values.endpoint(url, Grant::JwtBearer(values.assertion()?))?)
            }
            ("ClientCredentialsJwtRetriever" | "JwtBearerJwtRetriever", Some(_)) => {
                let rule = format!("must not be a file, as {retriever} uses a token endpoint");
                return Err((ENDPOINT_URL, rule, "write the URL of the token endpoint".to_owned()));
            }
            _ => return Err(java_class(retriever, &class, &format!("{PACKAGE}DefaultJwtRetriever"))),
        };
        let refresh = RefreshSettings {
            factor: values.parsed("sasl.login.refresh.window.factor")?,
            jitter: values.parsed("sasl.login.refresh.window.jitter")?,
            min_period_s: values.parsed("sasl.login.refresh.min.period.seconds")?,
            buffer_s: values.parsed("sasl.login.refresh.buffer.seconds")?,
        };
        let extensions = login.extensions().map(|(name, value)| (name.to_owned(), value.clone())).collect();
        Ok(Self { source, refresh, extensions })
    }

    /// Sets the HTTP proxies for token requests. By default the identity provider is contacted directly.
    pub fn with_proxies(mut self, proxies: &Proxies) -> Self {
        if let TokenSource::Provider(endpoint) = &mut self.source {
            endpoint.proxies = proxies.clone();
        }
        self
    }
}

/// Returns the path of a `file:` URL. Like Java, this accepts both `file:/PATH` and `file:///PATH`.
pub fn file_of_url(url: &str) -> Option<PathBuf> {
    url.strip_prefix("file:").map(|path| PathBuf::from(path.strip_prefix("//").unwrap_or(path)))
}

/// Returns the TLS settings for the identity provider. As in Kafka, they come only from the JAAS options.
pub fn provider_tls(login: Option<&JaasConfig>) -> Result<TlsSettings, InvalidConfig> {
    http_client::tls_settings(&|key| Some(login?.option(key)?.reveal().to_owned()))
}

fn java_class(key: &'static str, class: &str, known: &str) -> InvalidConfig {
    (key, format!("names the Java class {class}, and Ottla has no JVM to load it"), format!("write {key}={known}"))
}

struct ConfigLookup<'v> {
    value: &'v dyn Fn(&str) -> Option<String>,
    login: &'v JaasConfig,
}

impl ConfigLookup<'_> {
    /// Returns the configured value of a key, or Kafka's default.
    fn text(&self, key: &str) -> Option<String> {
        let default = || config_keys::broker_key(key).and_then(|key| key.default).map(str::to_owned);
        (self.value)(key).or_else(default).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    fn required(&self, key: &'static str, what: &str) -> Result<String, InvalidConfig> {
        let missing = || (key, "must be set: OAUTHBEARER authentication needs it".to_owned(), format!("write {what}"));
        self.text(key).ok_or_else(missing)
    }

    fn parsed<T: FromStr<Err: Display>>(&self, key: &'static str) -> Result<T, InvalidConfig> {
        let text = self.text(key).unwrap_or_default();
        text.parse()
            .map_err(|error| (key, format!("must be a number, and {text} is not: {error}"), "correct it".to_owned()))
    }

    fn ms(&self, key: &'static str) -> Result<Duration, InvalidConfig> {
        self.parsed::<i64>(key).map(|ms| Duration::from_millis(ms.max(0) as u64))
    }

    /// Returns the value of a config key or, if it is unset, of the older JAAS option that the key has replaced.
    fn or_option(&self, key: &str, option: &str) -> Option<String> {
        self.text(key)
            .or_else(|| Some(self.login.option(option)?.reveal().trim().to_owned()).filter(|text| !text.is_empty()))
    }

    fn endpoint(&self, url: String, grant: Grant) -> Result<Box<Endpoint>, InvalidConfig> {
        let timeout = |key| if self.text(key).is_some() { self.ms(key) } else { Ok(http_client::DEFAULT_TIMEOUT) };
        Ok(Box::new(Endpoint {
            url,
            tls: provider_tls(Some(self.login))?,
            proxies: Proxies::default(),
            grant,
            scope: self.or_option("sasl.oauthbearer.scope", "scope"),
            timeout: timeout("sasl.login.connect.timeout.ms")? + timeout("sasl.login.read.timeout.ms")?,
            backoff: self.ms("sasl.login.retry.backoff.ms")?,
            retry_timeout: self.ms("sasl.login.retry.backoff.max.ms")?,
        }))
    }

    /// Reads the client credentials grant. As in Kafka, an assertion takes precedence over a client secret.
    fn client_credentials(&self) -> Result<Grant, InvalidConfig> {
        let (id_key, secret_key) =
            ("sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.credentials.client.secret");
        let id = self.or_option(id_key, "clientId");
        let has_assertion = ["sasl.oauthbearer.assertion.file", "sasl.oauthbearer.assertion.claim.iss"];
        if has_assertion.iter().any(|key| self.text(key).is_some()) {
            return Ok(Grant::ClientAssertion { id, assertion: self.assertion()? });
        }
        let missing = |key, what: &str| {
            (
                key,
                "must be set: the OAuth provider requires it".to_owned(),
                format!("write {what} that the provider has given"),
            )
        };
        let secret = self.or_option(secret_key, "clientSecret").ok_or_else(|| missing(secret_key, "the secret"))?;
        let is_encoded =
            self.text("sasl.oauthbearer.header.urlencode").is_some_and(|text| text.eq_ignore_ascii_case("true"));
        Ok(Grant::ClientSecret {
            id: id.ok_or_else(|| missing(id_key, "the id"))?,
            secret: Secret::new(secret),
            is_encoded,
        })
    }

    fn assertion(&self) -> Result<AssertionSource, InvalidConfig> {
        if let Some(file) = self.text("sasl.oauthbearer.assertion.file") {
            return Ok(AssertionSource::File(file.into()));
        }
        let claims = [
            ("aud", "sasl.oauthbearer.assertion.claim.aud"),
            ("iss", "sasl.oauthbearer.assertion.claim.iss"),
            ("sub", "sasl.oauthbearer.assertion.claim.sub"),
        ];
        let claims = claims.iter().filter_map(|(claim, key)| Some((*claim, self.text(key)?)));
        let key =
            self.required("sasl.oauthbearer.assertion.private.key.file", "the path of the key that signs assertions")?;
        Ok(AssertionSource::Signed(AssertionSettings {
            algorithm: self.text("sasl.oauthbearer.assertion.algorithm").unwrap_or_default().to_uppercase(),
            key: key.into(),
            key_password: self.text("sasl.oauthbearer.assertion.private.key.passphrase").map(Secret::new),
            claims: claims.collect(),
            template: self.text("sasl.oauthbearer.assertion.template.file").map(PathBuf::from),
            valid_s: self.parsed("sasl.oauthbearer.assertion.claim.exp.seconds")?,
            valid_before_s: self.parsed("sasl.oauthbearer.assertion.claim.nbf.seconds")?,
            has_id: self.text("sasl.oauthbearer.assertion.claim.jti.include").as_deref() == Some("true"),
        }))
    }
}

#[cfg(test)]
mod tests;
