//! Obtains the OAuth tokens with which a node or a command authenticates as a client: from an identity provider (RFC
//! 6749) or from a file, according to Kafka's configs. `openid` obtains those of the console's users.
mod assertion;
pub mod openid;
mod settings;
mod token_refresher;
mod token_request;

pub use settings::{
    AssertionSettings, AssertionSource, Endpoint, Grant, RefreshSettings, TokenSettings, TokenSource, file_of_url,
    provider_tls,
};
pub use token_refresher::TokenRefresher;
pub use token_request::{RetrievalError, token};
