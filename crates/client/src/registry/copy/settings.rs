//! The config and the mode of a subject, a context or a whole registry.
use std::fmt;

use serde_json::{Map, Value};

use crate::registry::{RegistryClient, RegistryError, path};

pub(super) const LEVEL: &str = "compatibilityLevel";
pub(super) const IMPORT: &str = "IMPORT";
pub(super) const READ_WRITE: &str = "READWRITE";

/// A subject, or a context such as `:.test:`. The empty name stands for the default context.
#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub struct Scope(pub String);

/// What a scope has of its own.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    pub config: Map<String, Value>,
    pub mode: Option<String>,
}

impl Scope {
    /// The context whose settings all others inherit.
    pub(super) fn global() -> Scope {
        Scope(":.__GLOBAL:".to_owned())
    }

    /// For these scopes a registry responds with the settings in effect, whether they are set or not.
    pub(super) fn is_whole_registry(&self) -> bool {
        self.0.is_empty() || *self == Scope::global()
    }

    pub(super) fn path(&self, route: &str) -> String {
        path(route, Some(self.0.as_str()).filter(|name| !name.is_empty()))
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_str() {
            "" => f.write_str("the registry"),
            name if context_of(name) == name => write!(f, "the context {name}"),
            name => write!(f, "the subject {name}"),
        }
    }
}

impl Settings {
    pub(super) async fn read(registry: &RegistryClient, scope: &Scope) -> Result<Settings, RegistryError> {
        let config = match if_served(registry.get(scope.path("config")).await)? {
            Some(Value::Object(fields)) => fields.into_iter().filter(|(_, value)| !value.is_null()).collect(),
            _ => Map::new(),
        };
        Ok(Settings { config, mode: mode(registry, scope.path("mode")).await? })
    }

    pub(super) fn is_alias(&self) -> bool {
        self.config.get("alias").and_then(Value::as_str).is_some_and(|alias| !alias.is_empty())
    }
}

pub(super) async fn mode(registry: &RegistryClient, target: String) -> Result<Option<String>, RegistryError> {
    Ok(if_served(registry.get(target).await)?.and_then(|response| response["mode"].as_str().map(str::to_owned)))
}

/// Returns `None` for a setting that is not set, and for a route or a context that this kind of registry lacks.
pub(super) fn if_served<T>(response: Result<T, RegistryError>) -> Result<Option<T>, RegistryError> {
    match response {
        Err(error) if matches!(error.code, Some(404 | 405 | 40400..40500 | 42208)) => Ok(None),
        response => response.map(Some),
    }
}

/// Returns the start `:.CONTEXT:` of a subject's name, which is empty in the default context.
pub(super) fn context_of(subject: &str) -> &str {
    let end = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    end.map_or("", |end| &subject[..":.".len() + end + 1])
}
