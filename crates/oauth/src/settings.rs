//! Reads how a node or a command gets its own token: `sasl.oauthbearer.*`, `sasl.login.*` and the options of its login.
//! Opens no file.
use std::fmt::Display;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use env::tls::{Secret, TlsSettings};
use security::jaas::JaasConfig;
use security::tls::{InvalidConfig, tls_settings};

use crate::http;
use crate::proxy::Proxies;

/// How a node or a command gets its own token, and what it sends with the token.
#[derive(Clone, Debug, PartialEq)]
pub struct TokenSettings {
    pub source: TokenSource,
    pub refresh: RefreshSettings,
    /// Names and values that the server gets with each token: the options `extension_NAME` of the login.
    pub extensions: Vec<(String, Secret)>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum TokenSource {
    File(PathBuf),
    Provider(Box<Endpoint>),
}

impl TokenSource {
    /// The file or the address, without secrets.
    pub fn redacted(&self) -> String {
        match self {
            Self::File(path) => path.display().to_string(),
            Self::Provider(endpoint) => http::redacted(&endpoint.url),
        }
    }
}

/// Where a provider gives tokens, and what it wants for them.
#[derive(Clone, Debug, PartialEq)]
pub struct Endpoint {
    pub url: String,
    pub tls: TlsSettings,
    pub proxies: Proxies,
    pub grant: Grant,
    pub scope: Option<String>,
    /// `sasl.login.connect.timeout.ms` and `sasl.login.read.timeout.ms` together.
    pub timeout: Duration,
    /// The first pause between attempts.
    pub backoff: Duration,
    /// Attempts end after this time.
    pub retry_timeout: Duration,
}

/// The OAuth grant for which a provider gives a token.
#[derive(Clone, Debug, PartialEq)]
pub enum Grant {
    ClientSecret {
        id: String,
        secret: Secret,
        /// Whether the id and the secret are encoded as in a form before they go into the header (RFC 6749, 2.3.1).
        is_encoded: bool,
    },
    /// An assertion stands in the place of a secret (RFC 7523, 2.2).
    ClientAssertion { id: Option<String>, assertion: AssertionSource },
    /// The assertion itself is the grant (RFC 7523, 2.1).
    JwtBearer(AssertionSource),
}

#[derive(Clone, Debug, PartialEq)]
pub enum AssertionSource {
    File(PathBuf),
    Signed(AssertionSettings),
}

/// An assertion that is made and signed here, for each request anew.
#[derive(Clone, Debug, PartialEq)]
pub struct AssertionSettings {
    pub algorithm: String,
    pub key: PathBuf,
    pub key_password: Option<Secret>,
    /// Claims with their values, such as `iss`.
    pub claims: Vec<(&'static str, String)>,
    /// A file with more claims and headers.
    pub template: Option<PathBuf>,
    pub valid_s: i64,
    /// How long before its making an assertion begins to be valid, since clocks differ.
    pub valid_before_s: i64,
    pub has_id: bool,
}

/// When a token is replaced (`ExpiringCredentialRefreshConfig`).
#[derive(Clone, Debug, PartialEq)]
pub struct RefreshSettings {
    /// A token is replaced after this part of its life.
    pub factor: f64,
    /// Chance adds at most this part of the token's life to `factor`, so that not all clients ask at once.
    pub jitter: f64,
    pub min_period_s: i64,
    /// A token is replaced at the latest this long before it expires.
    pub buffer_s: i64,
}

const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";
/// The package that had the class of logins before Kafka 4.
const OLD_PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.secured.";
const LOGIN_HANDLER: &str = "OAuthBearerLoginCallbackHandler";
const ENDPOINT_URL: &str = "sasl.oauthbearer.token.endpoint.url";

impl TokenSettings {
    /// `value` finds the value that is set for a key.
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

    /// Without this call the provider is asked directly.
    pub fn with_proxies(mut self, proxies: &Proxies) -> Self {
        if let TokenSource::Provider(endpoint) = &mut self.source {
            endpoint.proxies = proxies.clone();
        }
        self
    }
}

/// The path of a URL that names a file. Java knows `file:/PATH` as well as `file:///PATH`.
pub fn file_of_url(url: &str) -> Option<PathBuf> {
    url.strip_prefix("file:").map(|path| PathBuf::from(path.strip_prefix("//").unwrap_or(path)))
}

/// The TLS of connections to a provider, which Kafka takes from the options of the login only.
pub fn provider_tls(login: Option<&JaasConfig>) -> Result<TlsSettings, InvalidConfig> {
    tls_settings(&|key| match login.and_then(|login| login.option(key)) {
        Some(value) => Some(value.reveal().to_owned()),
        None => configs::broker_key(key).and_then(|key| key.default).map(str::to_owned),
    })
}

fn java_class(key: &'static str, class: &str, known: &str) -> InvalidConfig {
    (key, format!("names the Java class {class}, and Ottla has no JVM to load it"), format!("write {key}={known}"))
}

struct ConfigLookup<'v> {
    value: &'v dyn Fn(&str) -> Option<String>,
    login: &'v JaasConfig,
}

impl ConfigLookup<'_> {
    /// The value that is set, or Kafka's default.
    fn text(&self, key: &str) -> Option<String> {
        let default = || configs::broker_key(key).and_then(|key| key.default).map(str::to_owned);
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

    /// The value of a key. If it is not set, the option of the login that served the same purpose before the key
    /// existed.
    fn or_option(&self, key: &str, option: &str) -> Option<String> {
        self.text(key)
            .or_else(|| Some(self.login.option(option)?.reveal().trim().to_owned()).filter(|text| !text.is_empty()))
    }

    fn endpoint(&self, url: String, grant: Grant) -> Result<Box<Endpoint>, InvalidConfig> {
        let timeout = |key| if self.text(key).is_some() { self.ms(key) } else { Ok(http::DEFAULT_TIMEOUT) };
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

    /// If both an assertion and a secret are set, the assertion counts, as in Kafka.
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
