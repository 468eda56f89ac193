//! Decides the soft and the permanent deletion of versions and subjects, and the deletion of contexts.
use schemas::json::Json;

use crate::batch::Batch;
use crate::content::LATEST;
use crate::errors::{ErrorCode, Refusal};
use crate::json_fields::number;
use crate::state::{Entry, Registry};
use crate::subject::Subject;
use crate::topic_records::{Key, Value};

impl Registry {
    pub(crate) fn delete_version(
        &self,
        subject: &Subject,
        version: i32,
        is_permanent: bool,
        batch: &mut Batch<'_>,
    ) -> Result<Json, Refusal> {
        let entry = self.required_version(subject, version, is_permanent || version != LATEST)?;
        self.check_writable(subject)?;
        let name = format!("Subject '{subject}' Version {}", entry.number);
        match (entry.version.is_deleted, is_permanent) {
            (true, false) => return Err(ErrorCode::VersionSoftDeleted.because(already_soft_deleted(&name))),
            (false, true) => return Err(ErrorCode::VersionNotSoftDeleted.because(not_soft_deleted(&name))),
            _ => self.check_unreferenced(entry, &|referrer| is_permanent || !referrer.version.is_deleted)?,
        }
        if is_permanent {
            batch.delete_version(entry);
            if self.versions_of(subject, true).nth(1).is_none() {
                forget_subject(subject, batch);
            }
        } else {
            batch.put(&entry.key(), &self.schema_of(entry).value(entry.version.id, true));
        }
        Ok(number(entry.number))
    }

    pub(crate) fn delete_subject(
        &self,
        subject: &Subject,
        is_permanent: bool,
        batch: &mut Batch<'_>,
    ) -> Result<Json, Refusal> {
        let highest = self.required_version(subject, LATEST, true)?.number;
        self.check_writable(subject)?;
        let name = format!("Subject '{subject}'");
        match (self.has_subject(subject, false), is_permanent) {
            (false, false) => return Err(ErrorCode::SubjectSoftDeleted.because(already_soft_deleted(&name))),
            (true, true) => return Err(ErrorCode::SubjectNotSoftDeleted.because(not_soft_deleted(&name))),
            _ => {}
        }
        let entries = || self.versions_of(subject, is_permanent);
        let blocks =
            |referrer: &Entry<'_>| referrer.subject != subject && (is_permanent || !referrer.version.is_deleted);
        entries().try_for_each(|entry| self.check_unreferenced(entry, &blocks))?;
        if is_permanent {
            entries().for_each(|entry| batch.delete_version(entry));
            forget_subject(subject, batch);
        } else {
            // Compaction keeps only the last such record, so it must also cover the versions that earlier ones deleted.
            batch.put(&Key::DeleteSubject(subject.clone()), &Value::DeleteSubject(highest));
        }
        Ok(Json::Array(entries().map(|entry| number(entry.number)).collect()))
    }

    /// The context keeps its highest id.
    pub(crate) fn delete_context(&self, scope: &Subject, batch: &mut Batch<'_>) -> Result<(), Refusal> {
        self.check_writable(scope)?;
        if self.versions_in(scope).next().is_some() {
            let message =
                format!("The context '{}' is not empty. Delete its subjects permanently first.", scope.context);
            return Err(ErrorCode::ContextNotEmpty.because(message));
        }
        batch.delete_if_present(&Key::Context(scope.context.clone()));
        Ok(())
    }

    /// The refusal names an id and no subject, since the caller may not be allowed to see that.
    fn check_unreferenced(&self, entry: Entry<'_>, blocks: &dyn Fn(&Entry<'_>) -> bool) -> Result<(), Refusal> {
        let Some(referrer) = self.referrers_of(entry).find(blocks) else { return Ok(()) };
        Err(ErrorCode::StillReferenced.because(format!(
            "One or more references exist to version {} of the subject '{}', such as from the schema with the id {}. \
             Delete those schemas{} first.",
            entry.number,
            entry.subject,
            referrer.version.id,
            if entry.version.is_deleted { " permanently" } else { "" }
        )))
    }
}

/// Removes what is left of a subject after its last version. A record DELETE_SUBJECT stays, as in Confluent's registry: it
/// affects only earlier records, and a strict Karapace would shut down at its tombstone.
fn forget_subject(subject: &Subject, batch: &mut Batch<'_>) {
    if !subject.name.is_empty() {
        batch.delete_if_present(&Key::Config(subject.clone()));
        batch.delete_if_present(&Key::Mode(subject.clone()));
    }
}

fn already_soft_deleted(name: &str) -> String {
    format!("{name} was soft deleted. Set permanent=true to delete it permanently.")
}

fn not_soft_deleted(name: &str) -> String {
    format!("{name} was not deleted first before being permanently deleted. Delete it without permanent=true first.")
}
