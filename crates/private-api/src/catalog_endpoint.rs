//! Where a broker serves the embedded Iceberg catalog, so that a command can tell readers how to connect.
use serde::{Deserialize, Serialize};

use crate::Query;

/// It needs Describe on the topic.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct FindCatalogEndpoint {
    pub topic: String,
}

impl Query for FindCatalogEndpoint {
    const NAME: &'static str = "FindCatalogEndpoint";
    /// It is `None` if the broker has no console.
    type Result = Option<CatalogEndpoint>;
}

/// The listener of a broker's console.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct CatalogEndpoint {
    /// It is `None` if the console listens on all addresses of its host.
    pub host: Option<String>,
    pub port: u16,
    pub has_tls: bool,
    pub login: CatalogLogin,
}

/// The simplest login that a catalog accepts.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum CatalogLogin {
    #[default]
    None,
    Password,
    Token,
    /// A login is needed, but with neither a password nor a token.
    Other,
}
