//! Registers and deletes schemas, and sets compatibility levels.
use client::registry::{Definition, LEVELS, Reference, RegistryClient, Version};
use schemas::Format;
use serde::{Deserialize, Serialize};

use super::subjects::referrers;
use super::{SchemaReference, check_subject};
use crate::{ApiError, Caller, Change, Command, Outcome};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewSchema {
    subject: String,
    /// `AVRO`, `JSON` or `PROTOBUF`.
    format: String,
    text: String,
    #[serde(default)]
    references: Vec<SchemaReference>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RegisteredVersion {
    version: i32,
    id: i32,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewLevel {
    /// Without it the global level is set.
    subject: Option<String>,
    /// `NONE`, or `BACKWARD`, `FORWARD` or `FULL`, also with `_TRANSITIVE`. Null deletes the subject's own config.
    level: Option<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DeletedVersions {
    subject: String,
    /// By default all versions are deleted.
    version: Option<i32>,
}

/// An invalid or incompatible schema is refused with one line for each reason. The details are null in the dry run of a new version.
pub async fn register(caller: Caller, new: NewSchema) -> Result<Outcome<Option<RegisteredVersion>>, ApiError> {
    let (registry, subject) = (RegistryClient::of_brokers(&caller.session), &new.subject);
    check_subject(subject)?;
    let format = Format::from_name(&new.format)
        .ok_or_else(|| ApiError::invalid(format!("the format {:?} is not AVRO, JSON or PROTOBUF", new.format)))?;
    let mut command = Command::new("schema register").flag("--type", format.name().to_lowercase());
    let mut schema = Definition { format, text: new.text, references: Vec::new() };
    for SchemaReference { name, subject, version } in new.references {
        let version = version.map_or(Version::Latest, Version::Number);
        command = command.flag("--reference", format!("{name}={subject}:{version}"));
        schema.references.push(Reference { name, subject, version });
    }
    let command = command.arguments([subject.as_str(), "FILE"]);
    if let Some(known) = registry.look_up(subject, &schema, false).await? {
        let summary = format!("Change nothing, since version {} of {subject} is this schema.", known.version);
        let details = RegisteredVersion { version: known.version, id: known.id };
        return Ok(Outcome::new(&caller, summary, command).details(Some(details)));
    }
    let verdict = registry.check(subject, &schema, None, false).await?;
    if !verdict.is_compatible {
        let reasons = verdict.messages.join("\n");
        return Err(ApiError::conflict(format!("this schema cannot be added to {subject}:\n{reasons}")));
    }
    let outcome = Outcome::new(&caller, format!("Add this schema to {subject} as a new version."), command);
    if caller.is_dry_run {
        return Ok(outcome.details(None));
    }
    let entry = Box::pin(registry.register(subject, &schema, false)).await?;
    Ok(outcome.details(Some(RegisteredVersion { version: entry.version, id: entry.id })))
}

pub async fn set_level(caller: Caller, NewLevel { subject, level }: NewLevel) -> Result<Outcome, ApiError> {
    let (registry, subject, level) =
        (RegistryClient::of_brokers(&caller.session), subject.as_deref(), level.as_deref());
    subject.map_or(Ok(()), check_subject)?;
    let command = Command::new("schema config");
    let (summary, command) = match (subject, level) {
        (Some(subject), None) => (format!("Delete the own config of {subject}."), command.switch("--reset", true)),
        (_, Some(level)) if LEVELS.contains(&level) => {
            let whose = subject.unwrap_or("all subjects without a level of their own");
            (format!("Set the compatibility level of {whose}."), command.flag("--compatibility", level))
        }
        _ => return Err(ApiError::invalid(format!("level must be one of {}", LEVELS.join(", ")))),
    };
    let before = registry.level(subject).await?;
    if !caller.is_dry_run {
        registry.set_level(subject, level).await?;
    }
    let unchecked = "New versions are then not checked, so consumers may be unable to read their records.";
    let change = Change { subject: "compatibility".to_owned(), before, after: level.map(str::to_owned) };
    let outcome = Outcome::new(&caller, summary, command.arguments(subject));
    Ok(outcome.warnings((level == Some("NONE")).then(|| unchecked.to_owned())).changes([change]))
}

/// The deletion is soft, so records with these schemas stay readable.
pub async fn delete(
    caller: Caller,
    DeletedVersions { subject, version }: DeletedVersions,
) -> Result<Outcome, ApiError> {
    check_subject(&subject)?;
    let registry = RegistryClient::of_brokers(&caller.session);
    let mut versions = registry.versions(&subject, false).await?;
    versions.retain(|it| version.is_none_or(|wanted| wanted == *it));
    let (what, argument) = match version {
        Some(version) => (format!("version {version} of {subject}"), format!("{subject}:{version}")),
        None => (format!("the subject {subject}"), subject.clone()),
    };
    if versions.is_empty() {
        return Err(ApiError::not_found(format!("{what} does not exist")));
    }
    if caller.is_dry_run {
        for &deleted in &versions {
            let referrers = referrers(&registry, &subject, deleted).await?;
            if let Some(it) = referrers.iter().find(|it| version.is_some() || it.subject != subject) {
                let message = format!("version {} of {} refers to version {deleted}", it.version, it.subject);
                return Err(ApiError::conflict(message).remedy("delete the versions that refer to it first"));
            }
        }
    } else {
        registry.delete(&subject, version, false).await?;
    }
    let change = |it| Change { subject: subject.clone(), before: Some(format!("version {it}")), after: None };
    let warning = "Records stay readable, but a producer that looks up a deleted version fails or registers it again.";
    let outcome = Outcome::new(&caller, format!("Delete {what}."), Command::new("schema delete").arguments([argument]));
    Ok(outcome.warnings([warning.to_owned()]).changes(versions.into_iter().map(change)))
}
