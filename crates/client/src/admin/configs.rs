//! Reads configs with DescribeConfigs, and changes them with IncrementalAlterConfigs.
use std::fmt;

use config_keys::{ConfigKey, ConfigType};
use env::collections::ColdSort;
use protocol::ErrorCode;
use protocol::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::describe_configs_response::DescribeConfigsResourceResult;
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use serde::{Serialize, Serializer};

use super::config_units::without_unit;
use crate::{CallError, Connection, Error, Hint, Purpose, Session};

/// The codes of Kafka's `ConfigResource.Type`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[repr(i8)]
pub enum ResourceKind {
    Topic = 2,
    Broker = 4,
    BrokerLogger = 8,
    ClientMetrics = 16,
    Group = 32,
}

impl ResourceKind {
    pub const ALL: [Self; 5] = [Self::Topic, Self::Broker, Self::BrokerLogger, Self::ClientMetrics, Self::Group];

    pub fn name(self) -> &'static str {
        match self {
            ResourceKind::Topic => "topic",
            ResourceKind::Broker => "broker",
            ResourceKind::BrokerLogger => "broker-logger",
            ResourceKind::ClientMetrics => "client-metrics",
            ResourceKind::Group => "group",
        }
    }

    fn own_source(self) -> i8 {
        match self {
            ResourceKind::Topic => 1,
            ResourceKind::Broker => 2,
            ResourceKind::BrokerLogger => 6,
            ResourceKind::ClientMetrics => 7,
            ResourceKind::Group => 8,
        }
    }
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Resource {
    pub kind: ResourceKind,
    /// The resource's name. An empty broker name stands for the cluster-wide default.
    pub name: String,
}

impl Resource {
    pub fn display_name(&self) -> &str {
        if self.name.is_empty() { "default" } else { &self.name }
    }

    /// The `ConfigSource` of the values that are set on this resource itself.
    pub(super) fn own_source(&self) -> i8 {
        if self.kind == ResourceKind::Broker && self.name.is_empty() { 3 } else { self.kind.own_source() }
    }

    /// Connects to a broker that serves this resource: the broker itself for a broker's configs, and otherwise any
    /// broker.
    pub(super) async fn connect(&self, session: &Session) -> Result<Connection, Error> {
        match self.kind {
            ResourceKind::Broker | ResourceKind::BrokerLogger if !self.name.is_empty() => {
                let usage =
                    || Error::invalid_argument(format!("`{}` is not a broker id: broker ids are numbers", self.name));
                let id = self.name.parse().map_err(|_| usage())?;
                session.client.broker(id, Purpose::General).await.map_err(|error| match error {
                    CallError::NoSuchBroker { id } => {
                        Error::not_found(format!("there is no broker {id}")).hint(Hint::ListBrokers)
                    }
                    error => error.into(),
                })
            }
            _ => Ok(session.client.any().await?),
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.name(), self.display_name())
    }
}

/// One config, as DescribeConfigs reports it.
#[derive(Serialize)]
pub struct ConfigEntry {
    pub key: String,
    /// The config's value. It is `None` if the config is unset or sensitive.
    pub value: Option<String>,
    #[serde(rename = "origin", serialize_with = "serialize_origin")]
    source: i8,
    read_only: bool,
    sensitive: bool,
    /// All values that are set for this key, including the effective one, in order of precedence.
    synonyms: Vec<Synonym>,
    pub documentation: Option<String>,
}

#[derive(Serialize)]
pub struct Synonym {
    key: String,
    value: Option<String>,
    #[serde(rename = "origin", serialize_with = "serialize_origin")]
    source: i8,
}

/// The names of Kafka's `ConfigSource` values, indexed by their codes.
const ORIGINS: [&str; 9] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
    "DYNAMIC_CLIENT_METRICS_CONFIG",
    "DYNAMIC_GROUP_CONFIG",
];
const DEFAULT_CONFIG: i8 = 5;
/// The text that is shown in place of a password.
const MASK: &str = "***";

fn origin(source: i8) -> &'static str {
    usize::try_from(source).ok().and_then(|index| ORIGINS.get(index)).copied().unwrap_or("UNKNOWN")
}

fn serialize_origin<S: Serializer>(source: &i8, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(origin(*source))
}

impl ConfigEntry {
    pub fn is_default(&self) -> bool {
        self.source == DEFAULT_CONFIG
    }

    pub fn origin(&self) -> &'static str {
        origin(self.source)
    }

    pub fn masked_value(&self) -> Option<String> {
        if self.sensitive { Some(MASK.to_owned()) } else { self.value.clone() }
    }

    /// Returns the synonym that is second in precedence, which would apply if the effective one were removed.
    pub fn otherwise(&self) -> Option<&Synonym> {
        self.synonyms.get(1)
    }

    /// Returns the value that would apply if this config were deleted from a resource of type `kind`.
    fn value_after_reset(&self, kind: ResourceKind) -> Option<String> {
        let own = kind.own_source();
        // Source 3 is the cluster-wide broker default. An entry with that source has no per-broker synonym.
        let is_own = |source: i8| source == own || (kind == ResourceKind::Broker && source == 3 && self.source == 3);
        self.synonyms.iter().find(|synonym| !is_own(synonym.source))?.value.clone()
    }
}

impl fmt::Display for Synonym {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Synonym { key, value, source } = self;
        write!(f, "{}:{key}={}", origin(*source), value.as_deref().unwrap_or("null"))
    }
}

impl From<DescribeConfigsResourceResult> for ConfigEntry {
    fn from(result: DescribeConfigsResourceResult) -> ConfigEntry {
        let synonyms = result.synonyms.into_iter().map(|synonym| Synonym {
            key: synonym.name,
            value: synonym.value,
            source: synonym.source,
        });
        ConfigEntry {
            key: result.name,
            value: result.value,
            source: result.config_source,
            read_only: result.read_only,
            sensitive: result.is_sensitive,
            synonyms: synonyms.collect(),
            documentation: result.documentation,
        }
    }
}

/// Returns the configs of `resource` that `keys` names, or all, sorted by key. The broker leaves out unknown keys.
pub async fn describe(
    session: &Session,
    resource: &Resource,
    keys: Option<Vec<String>>,
) -> Result<Vec<ConfigEntry>, Error> {
    let asked = DescribeConfigsResource {
        resource_type: resource.kind as i8,
        resource_name: resource.name.clone(),
        configuration_keys: keys,
        ..Default::default()
    };
    let connection = resource.connect(session).await?;
    let version = connection.version_of(protocol::ApiKey::DescribeConfigs, 1..=4)?;
    let request = DescribeConfigsRequest {
        resources: vec![asked],
        include_synonyms: true,
        include_documentation: version >= 3,
        ..Default::default()
    };
    let response = connection.call_within(&request, version..=version, session.timeout).await?;
    let Some(result) = response.results.into_iter().next() else {
        return Err(Error::new(format!("the broker's response lacks {resource}")));
    };
    Error::check(&resource.to_string(), result.error_code, result.error_message.as_deref())?;
    let mut entries: Vec<ConfigEntry> = result.configs.into_iter().map(ConfigEntry::from).collect();
    entries.cold_sort_by(|left, right| left.key.cmp(&right.key));
    Ok(entries)
}

/// A new value for a key, or `None` to reset it to its default.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Change {
    pub key: String,
    pub value: Option<String>,
}

/// A config of a resource with its current and its new value.
#[derive(Serialize)]
pub struct ChangePreview {
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub name: String,
    pub key: String,
    pub old: Option<String>,
    pub old_origin: Option<&'static str>,
    pub new: Option<String>,
}

fn without_units(kind: ResourceKind, changes: &[Change]) -> Result<Vec<Change>, Error> {
    let plain = |Change { key, value }: &Change| {
        Ok(Change { key: key.clone(), value: value.as_deref().map(|text| without_unit(kind, key, text)).transpose()? })
    };
    changes.iter().map(plain).collect()
}

/// Returns a preview of each change, in their order.
pub async fn preview(session: &Session, resource: &Resource, changes: &[Change]) -> Result<Vec<ChangePreview>, Error> {
    let changes = without_units(resource.kind, changes)?;
    let entries = describe(session, resource, Some(changes.iter().map(|change| change.key.clone()).collect())).await?;
    let preview = |Change { key, value }: &Change| {
        let entry = entries.iter().find(|entry| entry.key == *key);
        let new = match value {
            Some(_) if is_password(key) => Some(MASK.to_owned()),
            Some(_) => value.clone(),
            None => entry.and_then(|entry| entry.value_after_reset(resource.kind)),
        };
        let (old, old_origin) = (entry.and_then(ConfigEntry::masked_value), entry.map(ConfigEntry::origin));
        let (kind, name) = (resource.kind.name(), resource.display_name().to_owned());
        ChangePreview { kind, name, key: key.clone(), old, old_origin, new }
    };
    Ok(changes.iter().map(preview).collect())
}

/// Applies `changes` with IncrementalAlterConfigs (KIP-339), which leaves all other keys as they are.
pub async fn alter(session: &Session, resource: &Resource, changes: &[Change], dry_run: bool) -> Result<(), Error> {
    const SET: i8 = 0;
    const DELETE: i8 = 1;
    let config = |change: &Change| AlterableConfig {
        name: change.key.clone(),
        config_operation: if change.value.is_some() { SET } else { DELETE },
        value: change.value.clone(),
        ..Default::default()
    };
    let altered = AlterConfigsResource {
        resource_type: resource.kind as i8,
        resource_name: resource.name.clone(),
        configs: without_units(resource.kind, changes)?.iter().map(config).collect(),
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![altered], validate_only: dry_run, ..Default::default() };
    let deadline = session.deadline();
    loop {
        let connection = resource.connect(session).await?;
        let response = connection.call_within(&request, 0..=1, session.timeout).await?;
        let Some(result) = response.responses.into_iter().next() else {
            return Err(Error::new(format!("the broker's response lacks {resource}")));
        };
        match ErrorCode::from_code(result.error_code) {
            Some(ErrorCode::None) => return Ok(()),
            Some(ErrorCode::NotController) if session.backoff(deadline).await => {}
            _ => {
                let message = result.error_message.as_deref();
                return Err(Error::from_code(&resource.to_string(), result.error_code, message));
            }
        }
    }
}

/// Whether a config is a password, judged by its name, because a broker does not describe a key that is not set yet.
pub fn is_password(name: &str) -> bool {
    let is_named =
        |key: &ConfigKey| name.strip_suffix(key.name).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    config_keys::store_option_key(name).is_some()
        || config_keys::broker_keys().iter().any(|key| key.kind == ConfigType::Password && is_named(key))
}
