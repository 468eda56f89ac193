//! Lists subjects, and returns their versions and schemas.
use client::admin::topic_status;
use client::registry::{Entry, Reference, RegistryClient, RegistryError, Version, found};
use schemas::{Guid, Part, SchemaId};
use serde::{Deserialize, Serialize};

use super::{SchemaReference, check_subject, topic_of};
use crate::{ApiError, Caller, NoArguments, Page, Paging};

/// Each referring schema takes a request to the registry.
const REFERRERS_MAX: usize = 100;

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SubjectFilter {
    /// Lists only `TOPIC-key` and `TOPIC-value`. A registry that cannot be read is then one of the `problems`.
    topic: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SubjectRow {
    subject: String,
    /// `AVRO`, `JSON` or `PROTOBUF`, of the latest version.
    format: &'static str,
    latest_version: i32,
    latest_id: i32,
    version_count: usize,
    /// The compatibility level that applies.
    level: Option<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct WantedVersion {
    subject: String,
    /// By default it is the latest.
    version: Option<i32>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SubjectDetail {
    versions: Vec<i32>,
    /// The compatibility level that applies.
    level: Option<String>,
    has_own_level: bool,
    /// The topic after which the subject is named, if the caller can see it.
    topic: Option<String>,
    version: i32,
    schema: RegisteredSchema,
    /// The versions that refer to this one, of the first 100 schemas that do.
    referrers: Vec<SubjectVersion>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct RegisteredSchema {
    /// It is null for a schema that was looked up by its GUID.
    id: Option<i32>,
    guid: Option<String>,
    format: &'static str,
    /// The text as the registry stores it.
    text: String,
    references: Vec<SchemaReference>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SubjectVersion {
    pub subject: String,
    pub version: i32,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct WantedId {
    /// A number or a GUID.
    id: String,
    /// It decides between the same id in several contexts.
    subject: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SchemaWithUses {
    schema: RegisteredSchema,
    /// The versions that have this schema, unless they are deleted or hidden from the caller.
    versions: Vec<SubjectVersion>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GlobalLevel {
    level: Option<String>,
}

pub async fn list(caller: Caller, filter: SubjectFilter, paging: Paging) -> Result<Page<SubjectRow>, ApiError> {
    let registry = RegistryClient::of_brokers(&caller.session);
    let mut names = match &filter.topic {
        Some(topic) => vec![Part::Key.subject(topic), Part::Value.subject(topic)],
        None => registry.subjects(false).await?,
    };
    names.retain(|name| paging.matches(name));
    let names = paging.page(names, &[("subject", |a, b| a.cmp(b))])?;
    let mut page = Page { items: Vec::new(), total: names.total, problems: Vec::new() };
    for name in names.items {
        match found(Box::pin(row(&registry, name)).await) {
            Ok(Some(row)) => page.items.push(row),
            Ok(None) => page.total -= 1,
            // Each further row would wait for the same failure.
            Err(error) => return Ok(page.problems([error])),
        }
    }
    Ok(page)
}

async fn row(registry: &RegistryClient, subject: String) -> Result<SubjectRow, RegistryError> {
    let latest = registry.version(&subject, Version::Latest, false).await?;
    Ok(SubjectRow {
        format: latest.definition.format.name(),
        latest_version: latest.version,
        latest_id: latest.id,
        version_count: registry.versions(&subject, false).await?.len(),
        level: registry.effective_level(&subject).await?,
        subject,
    })
}

pub async fn describe(
    caller: Caller,
    WantedVersion { subject, version }: WantedVersion,
) -> Result<SubjectDetail, ApiError> {
    check_subject(&subject)?;
    let registry = RegistryClient::of_brokers(&caller.session);
    let entry = registry.version(&subject, version.map_or(Version::Latest, Version::Number), false).await?;
    let topic = match topic_of(&subject) {
        Some(topic) => Box::pin(topic_status::one(&caller.session, topic)).await.ok().map(|_| topic.to_owned()),
        None => None,
    };
    Ok(SubjectDetail {
        versions: registry.versions(&subject, false).await?,
        level: registry.effective_level(&subject).await?,
        has_own_level: registry.level(Some(&subject)).await?.is_some(),
        topic,
        version: entry.version,
        referrers: referrers(&registry, &subject, entry.version).await?,
        schema: entry.into(),
    })
}

pub async fn referrers(
    registry: &RegistryClient,
    subject: &str,
    version: i32,
) -> Result<Vec<SubjectVersion>, RegistryError> {
    let mut referrers = Vec::new();
    for id in registry.referenced_by(subject, Version::Number(version)).await?.into_iter().take(REFERRERS_MAX) {
        referrers.extend(uses(registry, id, Some(subject)).await?);
    }
    Ok(referrers)
}

/// The versions that have the schema with an id. Each context counts its own ids, and `near` is a subject in the right one.
async fn uses(registry: &RegistryClient, id: i32, near: Option<&str>) -> Result<Vec<SubjectVersion>, RegistryError> {
    let query = serde_urlencoded::to_string([("subject", near)]).unwrap_or_default().replace('+', "%20");
    let pairs = found(registry.call("GET", format!("/schemas/ids/{id}/versions?{query}"), None).await)?;
    let pair = |it: &serde_json::Value| {
        Some(SubjectVersion { subject: it["subject"].as_str()?.to_owned(), version: it["version"].as_i64()? as i32 })
    };
    Ok(pairs.iter().filter_map(|pairs| pairs.as_array()).flatten().filter_map(pair).collect())
}

pub async fn by_id(caller: Caller, WantedId { id, subject }: WantedId) -> Result<SchemaWithUses, ApiError> {
    let parsed = id.parse().ok().map(SchemaId::Number).or_else(|| Guid::parse(&id).map(SchemaId::Guid));
    let id = parsed.ok_or_else(|| ApiError::invalid(format!("the id {id:?} is neither a number nor a GUID")))?;
    let registry = RegistryClient::of_brokers(&caller.session);
    let entry = registry.schema(id, subject.as_deref()).await?;
    let versions = match (id, &subject) {
        (SchemaId::Number(id), _) => uses(&registry, id, subject.as_deref()).await?,
        (SchemaId::Guid(_), Some(subject)) => {
            let own = registry.look_up(subject, &entry.definition, false).await.ok().flatten();
            own.into_iter().map(|it| SubjectVersion { subject: it.subject, version: it.version }).collect()
        }
        (SchemaId::Guid(_), None) => Vec::new(),
    };
    Ok(SchemaWithUses { schema: entry.into(), versions })
}

pub async fn global_level(caller: Caller, _: NoArguments) -> Result<GlobalLevel, ApiError> {
    Ok(GlobalLevel { level: RegistryClient::of_brokers(&caller.session).level(None).await? })
}

impl From<Entry> for RegisteredSchema {
    fn from(Entry { id, guid, definition, .. }: Entry) -> RegisteredSchema {
        let reference = |Reference { name, subject, version }| {
            let version = if let Version::Number(number) = version { Some(number) } else { None };
            SchemaReference { name, subject, version }
        };
        let references = definition.references.into_iter().map(reference).collect();
        let (id, format) = (Some(id).filter(|id| *id > 0), definition.format.name());
        RegisteredSchema { id, guid, format, text: definition.text, references }
    }
}
