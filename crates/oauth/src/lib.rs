//! Gets the tokens with which a node or a command logs in to others: from an OAuth provider (RFC 6749) or from a file,
//! by Kafka's settings. Also asks servers over HTTP. Knows nothing of Kafka's protocol.
mod assertion;
mod connect;
pub mod http;
mod own_token;
mod proxy;
mod request;
mod settings;
mod url;

pub use own_token::OwnToken;
pub use proxy::Proxies;
pub use settings::{
    AssertionSettings, AssertionSource, Endpoint, Grant, RefreshSettings, TokenSettings, TokenSource, file_of_url,
    provider_tls,
};
