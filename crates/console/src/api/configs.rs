//! The configs of a topic or a broker, each with its origin and its documentation.
use client::admin::configs::{self, ConfigEntry, Resource, ResourceKind};
use client::{ErrorKind, Session};
use serde::Serialize;

use crate::ApiError;

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Configs {
    configs: Vec<Config>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Config {
    key: String,
    /// A secret is `***`.
    value: Option<String>,
    /// Kafka's `ConfigSource`, such as `DYNAMIC_TOPIC_CONFIG` or `DEFAULT_CONFIG`.
    origin: &'static str,
    documentation: Option<String>,
}

impl Configs {
    pub async fn of(session: &Session, resource: Resource) -> Result<Configs, ApiError> {
        let entries = configs::describe(session, &resource, None).await.map_err(|error| match error.kind {
            ErrorKind::NotAuthorized => {
                let on = if resource.kind == ResourceKind::Topic { "topic" } else { "cluster" };
                ApiError::from(error).remedy(format!("ask an administrator for DescribeConfigs on the {on}"))
            }
            _ => ApiError::from(error),
        })?;
        let config = |entry: ConfigEntry| Config {
            value: entry.masked_value(),
            origin: entry.origin(),
            key: entry.key,
            documentation: entry.documentation,
        };
        Ok(Configs { configs: entries.into_iter().map(config).collect() })
    }
}
