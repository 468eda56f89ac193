//! A client of Confluent's Schema Registry API. [`RegistryClient`] makes its requests over any [`Transport`], and
//! [`Schemas`] keeps the parsed schemas with which records are decoded and encoded.
pub mod copy;
mod entry;
mod node_schemas;
mod references;
mod schema_cache;
mod schema_pool;
#[cfg(test)]
mod tests;
mod transport;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use private_api::registry::{CallRegistry, RegistryResponse};
use protocol::ErrorCode;
use schemas::SchemaId;
use serde_json::{Value, json};

use crate::{Error, ErrorKind, Session};
pub use entry::{Definition, Entry, Reference, Version};
pub use node_schemas::{FindSchema, NodeSchemas};
pub use schema_cache::{Decoded, Encoder, RecordPart, Schemas};
pub use schema_pool::SchemaPool;
pub use transport::Transport;

/// The compatibility levels, as the API writes them.
pub const LEVELS: [&str; 7] =
    ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
const PAGE_ENTRIES: usize = 200;
/// How much of a response that is not the API's an error quotes.
const QUOTED_CHARS_MAX: usize = 200;

#[derive(Clone)]
pub struct RegistryClient {
    transport: Arc<dyn Transport>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RegistryError {
    /// Confluent's `error_code`, or else the HTTP status. There is none if the registry has not refused anything.
    pub code: Option<i32>,
    /// A refusal has the registry's own message.
    pub cause: Error,
}

/// The verdict of a compatibility check. The messages name the rule and the field.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Compatibility {
    pub is_compatible: bool,
    pub messages: Vec<String>,
}

impl RegistryClient {
    pub fn new(transport: Arc<dyn Transport>) -> RegistryClient {
        RegistryClient { transport }
    }

    /// The registry of the session's brokers.
    pub fn of_brokers(session: &Session) -> RegistryClient {
        RegistryClient::new(Arc::new(session.clone()))
    }

    /// With `deleted`, here and below, what is soft-deleted counts too.
    pub async fn subjects(&self, deleted: bool) -> Result<Vec<String>, RegistryError> {
        let mut subjects = strings(&self.get(format!("/subjects?deleted={deleted}")).await?)?;
        subjects.sort_unstable();
        Ok(subjects)
    }

    pub async fn versions(&self, subject: &str, deleted: bool) -> Result<Vec<i32>, RegistryError> {
        numbers(&self.get(format!("{}/versions?deleted={deleted}", path("subjects", Some(subject)))).await?)
    }

    pub async fn version(&self, subject: &str, version: Version, deleted: bool) -> Result<Entry, RegistryError> {
        let target = format!("{}/versions/{version}?deleted={deleted}", path("subjects", Some(subject)));
        Entry::read(&self.get(target).await?)
    }

    /// Returns the latest versions of those `subjects` that exist, with few requests if they are many.
    pub async fn latest(&self, subjects: &[String], deleted: bool) -> Result<Vec<Entry>, RegistryError> {
        let (mut listed, mut entries) = (BTreeMap::new(), Vec::new());
        // Not every registry has this route or its parameters, so the pages only save requests.
        for offset in (0..subjects.len()).step_by(PAGE_ENTRIES).filter(|_| subjects.len() > 1) {
            let target = format!("/schemas?latestOnly=true&deleted={deleted}&offset={offset}&limit={PAGE_ENTRIES}");
            let Ok(Value::Array(page)) = self.get(target).await else { break };
            listed.extend(page.iter().flat_map(Entry::read).map(|entry| (entry.subject.clone(), entry)));
            if page.len() != PAGE_ENTRIES {
                break;
            }
        }
        for subject in subjects {
            entries.extend(match listed.remove(subject) {
                None => found(self.version(subject, Version::Latest, deleted).await)?,
                entry => entry,
            });
        }
        Ok(entries)
    }

    /// Returns the schema with an id or a GUID. `subject` decides between the same id in several contexts.
    pub async fn schema(&self, id: SchemaId, subject: Option<&str>) -> Result<Entry, RegistryError> {
        let query = subject.map(|subject| format!("?subject={}", utf8_percent_encode(subject, RESERVED)));
        Ok(match id {
            SchemaId::Number(id) => {
                let target = format!("/schemas/ids/{id}{}", query.unwrap_or_default());
                Entry { id, ..Entry::read(&self.get(target).await?)? }
            }
            SchemaId::Guid(guid) => Entry::read(&self.get(format!("/schemas/guids/{guid}")).await?)?,
        })
    }

    /// Returns the subjects and versions that have the schema with this id.
    pub async fn versions_of_id(&self, id: i32) -> Result<Vec<(String, i32)>, RegistryError> {
        let pair = |it: &Value| Some((it["subject"].as_str()?.to_owned(), entry::number(&it["version"])?));
        let pairs = self.get(format!("/schemas/ids/{id}/versions")).await?;
        pairs.as_array().and_then(|pairs| pairs.iter().map(pair).collect()).ok_or_else(|| unexpected("versions"))
    }

    /// Returns the version of `subject` that has this schema, if there is one.
    pub async fn look_up(
        &self,
        subject: &str,
        schema: &Definition,
        normalize: bool,
    ) -> Result<Option<Entry>, RegistryError> {
        let target = path("subjects", Some(subject)) + if normalize { "?normalize=true" } else { "" };
        found(self.call("POST", target, Some(schema.json())).await)?.as_ref().map(Entry::read).transpose()
    }

    /// Returns the new version, or the one that has this schema already.
    pub async fn register(&self, subject: &str, schema: &Definition, normalize: bool) -> Result<Entry, RegistryError> {
        let target = path("subjects", Some(subject)) + if normalize { "/versions?normalize=true" } else { "/versions" };
        let answer = self.call("POST", target, Some(schema.json())).await?;
        let id = entry::number(&answer["id"]).ok_or_else(|| unexpected("id"))?;
        let entry = match Entry::read(&answer) {
            Ok(entry) if entry.version > 0 => Some(entry),
            // Older registries answer only with the id.
            _ => self.look_up(subject, schema, normalize).await.ok().flatten(),
        };
        let entry = entry.unwrap_or_else(|| Entry::of(schema.clone()));
        Ok(Entry { subject: subject.to_owned(), id, ..entry })
    }

    /// Checks a schema against one version, or else against those that registering it would be checked against.
    pub async fn check(
        &self,
        subject: &str,
        schema: &Definition,
        version: Option<Version>,
        normalize: bool,
    ) -> Result<Compatibility, RegistryError> {
        let check = |version: Option<Version>| {
            let version = version.map(|version| format!("/{version}")).unwrap_or_default();
            let query = if normalize { "verbose=true&normalize=true" } else { "verbose=true" };
            let target = format!("/compatibility{}/versions{version}?{query}", path("subjects", Some(subject)));
            self.call("POST", target, Some(schema.json()))
        };
        let mut answer = check(version).await;
        // Some registries check only against one version.
        if version.is_none() && answer.as_ref().is_err_and(|error| matches!(error.code, Some(404 | 405))) {
            answer = check(Some(Version::Latest)).await;
        }
        let answer = match answer {
            Err(error) if version.is_none() && error.is_not_found() => json!({ "is_compatible": true }),
            answer => answer?,
        };
        let is_compatible = answer["is_compatible"].as_bool().ok_or_else(|| unexpected("verdict"))?;
        Ok(Compatibility { is_compatible, messages: strings(&answer["messages"]).unwrap_or_default() })
    }

    /// Deletes a version or the whole subject, and returns the versions. `permanent` needs a soft delete first. The version
    /// is a number, since a retry of `latest` would delete a second one.
    pub async fn delete(
        &self,
        subject: &str,
        version: Option<i32>,
        permanent: bool,
    ) -> Result<Vec<i32>, RegistryError> {
        let suffix = version.map(|version| format!("/versions/{version}")).unwrap_or_default();
        let target = format!("{}{suffix}?permanent={permanent}", path("subjects", Some(subject)));
        let answer = self.call("DELETE", target, None).await?;
        version.map_or_else(|| numbers(&answer), |version| Ok(vec![version]))
    }

    /// Returns the ids of the schemas that refer to a version.
    pub async fn referenced_by(&self, subject: &str, version: Version) -> Result<Vec<i32>, RegistryError> {
        numbers(&self.get(format!("{}/versions/{version}/referencedby", path("subjects", Some(subject)))).await?)
    }

    /// Returns the compatibility level that a subject has of its own, or the global one.
    pub async fn level(&self, subject: Option<&str>) -> Result<Option<String>, RegistryError> {
        self.setting(path("config", subject), "compatibilityLevel").await
    }

    /// Returns the compatibility level that applies to a subject.
    pub async fn effective_level(&self, subject: &str) -> Result<Option<String>, RegistryError> {
        match self.setting(path("config", Some(subject)) + "?defaultToGlobal=true", "compatibilityLevel").await? {
            None => self.level(None).await,
            level => Ok(level),
        }
    }

    /// Sets one of [`LEVELS`]. `None` deletes the whole config of the subject, or the global one.
    pub async fn set_level(&self, subject: Option<&str>, level: Option<&str>) -> Result<(), RegistryError> {
        self.set(path("config", subject), level.map(|level| json!({ "compatibility": level }))).await
    }

    async fn setting(&self, target: String, key: &str) -> Result<Option<String>, RegistryError> {
        Ok(found(self.get(target).await)?.and_then(|answer| answer[key].as_str().map(str::to_owned)))
    }

    async fn set(&self, target: String, body: Option<Value>) -> Result<(), RegistryError> {
        match body {
            Some(body) => self.call("PUT", target, Some(body)).await.map(drop),
            None => found(self.call("DELETE", target, None).await).map(drop),
        }
    }

    async fn get(&self, target: String) -> Result<Value, RegistryError> {
        self.call("GET", target, None).await
    }

    /// Sends any request of the API. `target` is the percent-encoded path with its query.
    pub async fn call(&self, method: &str, target: String, body: Option<Value>) -> Result<Value, RegistryError> {
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        read(&self.transport.call(CallRegistry { method: method.to_owned(), target, body }).await?)
    }
}

impl RegistryError {
    /// Whether the registry lacks the subject, the version, the schema or the setting. A bare 404 means a wrong URL.
    pub fn is_not_found(&self) -> bool {
        matches!(self.code, Some(40401..=40403 | 40408 | 40409))
    }

    /// Whether the brokers run Kafka or a release without a registry.
    pub fn is_unsupported(&self) -> bool {
        self.cause.code == Some(ErrorCode::UnsupportedVersion)
    }
}

impl From<Error> for RegistryError {
    fn from(cause: Error) -> RegistryError {
        RegistryError { code: None, cause }
    }
}

/// The message then has Confluent's code.
impl From<RegistryError> for Error {
    fn from(error: RegistryError) -> Error {
        Error { message: error.to_string(), ..error.cause }
    }
}

impl fmt::Display for RegistryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause.message)?;
        self.code.map_or(Ok(()), |code| write!(f, " (registry error {code})"))
    }
}

impl std::error::Error for RegistryError {}

/// Turns [`RegistryError::is_not_found`] into `None`.
pub fn found<T>(result: Result<T, RegistryError>) -> Result<Option<T>, RegistryError> {
    result.map(Some).or_else(|error| if error.is_not_found() { Ok(None) } else { Err(error) })
}

fn read(response: &RegistryResponse) -> Result<Value, RegistryError> {
    let (status, body) = (response.status, serde_json::from_str::<Value>(&response.body));
    let kind = match status {
        204 => return Ok(Value::Null),
        200..300 => return body.map_err(|_| unexpected("JSON")),
        401 | 403 => ErrorKind::NotAuthorized,
        404 => ErrorKind::NotFound,
        500.. => ErrorKind::Unreachable,
        _ => ErrorKind::Other,
    };
    let body = body.unwrap_or_default();
    let quoted = || {
        let start: String = response.body.chars().take(QUOTED_CHARS_MAX).collect();
        format!("the schema registry responds with {:?}", start.trim())
    };
    let cause = Error { kind, ..Error::new(body["message"].as_str().map_or_else(quoted, str::to_owned)) };
    Err(RegistryError { code: entry::number(&body["error_code"]).or(Some(status.into())), cause })
}

fn path(route: &str, subject: Option<&str>) -> String {
    match subject {
        Some(subject) => format!("/{route}/{}", utf8_percent_encode(subject, RESERVED)),
        None => format!("/{route}"),
    }
}

fn strings(json: &Value) -> Result<Vec<String>, RegistryError> {
    let strings = json.as_array().and_then(|all| all.iter().map(|it| it.as_str().map(str::to_owned)).collect());
    strings.ok_or_else(|| unexpected("list of names"))
}

fn numbers(json: &Value) -> Result<Vec<i32>, RegistryError> {
    let numbers = json.as_array().and_then(|all| all.iter().map(entry::number).collect());
    numbers.ok_or_else(|| unexpected("list of numbers"))
}

fn unexpected(lacking: &str) -> RegistryError {
    let error = Error::new(format!("the response of the schema registry has no {lacking}"));
    error.hint("check that the address is that of a registry with Confluent's API").into()
}
