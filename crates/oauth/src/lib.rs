//! Gets the tokens with which a node or a command logs in to others: from an OAuth provider (RFC 6749) or from a file,
//! by Kafka's settings. Also asks servers over HTTP. Knows nothing of Kafka's protocol.
mod assertion;
mod connection;
pub mod http;
mod proxy;
mod settings;
mod token_refresher;
mod token_request;
mod url;

pub use proxy::Proxies;
pub use settings::{
    AssertionSettings, AssertionSource, Endpoint, Grant, RefreshSettings, TokenSettings, TokenSource, file_of_url,
    provider_tls,
};
pub use token_refresher::TokenRefresher;
