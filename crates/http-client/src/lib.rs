//! The HTTP/1.1 client, on `env`, for identity providers, schema registries, Iceberg catalogs and object stores.
//! [`send`] makes one request, and a [`Pool`] keeps connections for many.
mod connection;
mod connector;
mod pool;
mod proxy;
mod request;
mod url;

use env::tls::TlsSettings;
use security::tls::InvalidConfig;

pub use connection::RequestBody;
pub use pool::{Pool, PooledConnection};
pub use proxy::Proxies;
pub use request::{
    BYTES_MAX, DEFAULT_TIMEOUT, HttpRequest, HttpResponse, basic_authorization, basic_authorization_of, redacted, send,
};
pub use url::Url;

pub const AGENT: &str = concat!("ottla/", env!("CARGO_PKG_VERSION"));

/// Returns the TLS settings for `https://` URLs. Each key `ssl.*` that is not configured has Kafka's default.
pub fn tls_settings(configured: &dyn Fn(&str) -> Option<String>) -> Result<TlsSettings, InvalidConfig> {
    let default = |key: &str| config_keys::broker_key(key)?.default.map(str::to_owned);
    security::tls::tls_settings(&|key| configured(key).or_else(|| default(key)))
}
