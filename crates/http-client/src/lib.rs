//! The HTTP/1.1 client, on `env`, for identity providers, schema registries, Iceberg catalogs and object stores.
mod proxy;
mod request;
mod tunnel;
mod url;

pub use proxy::Proxies;
pub use request::{
    AGENT, BYTES_MAX, DEFAULT_TIMEOUT, HttpRequest, HttpResponse, basic_authorization, basic_authorization_of, connect,
    redacted, send,
};
pub use url::Url;
