//! Fetches the schemas that a schema refers to, directly or not, and parses it with them.
use std::collections::{BTreeMap, BTreeSet};

use schemas::{DEPTH_MAX, REFERENCES_MAX, Referenced, Schema, Validation};

use super::{Definition, Reference, RegistryClient, RegistryError, Version};
use crate::Error;

/// The most text that one schema may refer to.
const REFERENCED_BYTES_MAX: usize = 16 << 20;

impl RegistryClient {
    /// Gives each reference to a latest version its number, which not every registry does itself.
    pub async fn pinned(&self, subject: &str, mut definition: Definition) -> Result<Definition, RegistryError> {
        for reference in definition.references.iter_mut().filter(|it| it.version == Version::Latest) {
            let latest = self.version(&reference.qualified_subject(subject), Version::Latest, false).await?;
            reference.version = Version::Number(latest.version);
        }
        Ok(definition)
    }

    /// Parses a schema of `subject`, in whose context its references are. `pending` has schemas that count as the latest
    /// versions of their subjects without being registered.
    pub async fn parse(
        &self,
        subject: &str,
        definition: &Definition,
        pending: &BTreeMap<String, Definition>,
        validation: Validation,
    ) -> Result<Schema, RegistryError> {
        let invalid = |why: String| RegistryError::from(Error::new(why));
        let (mut texts, mut seen, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        let mut direct = in_context_of(subject, &definition.references);
        // Each schema on this path waits for its remaining references.
        let mut path: Vec<(Reference, String, Vec<Reference>)> = Vec::new();
        loop {
            let Some(reference) = path.last_mut().map_or(&mut direct, |(_, _, remaining)| remaining).pop() else {
                let Some((reference, text, _)) = path.pop() else { break };
                texts.push((reference.name, text));
                continue;
            };
            let Reference { subject, version, .. } = &reference;
            if path.iter().any(|(open, ..)| open.subject == *subject && open.version == *version) {
                return Err(invalid(format!("version {version} of {subject} refers to itself")));
            }
            if !seen.insert(reference.clone()) {
                continue;
            }
            let Definition { text, references, .. } = match pending.get(subject).filter(|_| *version == Version::Latest)
            {
                Some(definition) => definition.clone(),
                None => self.version(subject, *version, true).await?.definition,
            };
            bytes += text.len();
            if seen.len() > REFERENCES_MAX || path.len() == DEPTH_MAX || bytes > REFERENCED_BYTES_MAX {
                return Err(invalid(format!(
                    "the references exceed {REFERENCES_MAX} schemas, {DEPTH_MAX} levels or {REFERENCED_BYTES_MAX} bytes"
                )));
            }
            let remaining = in_context_of(subject, &references);
            path.push((reference, text, remaining));
        }
        let referenced: Vec<_> = texts.iter().map(|(name, text)| Referenced { name, text }).collect();
        let schema = Schema::parse(definition.format, &definition.text, &referenced, validation);
        schema.map_err(|why| invalid(why.0))
    }
}

impl Reference {
    /// Returns the subject with the context of `referrer`, such as `:.eu:`, unless it has its own.
    pub fn qualified_subject(&self, referrer: &str) -> String {
        match referrer.strip_prefix(":.").and_then(|rest| rest.split_once(':')) {
            Some((context, _)) if !self.subject.starts_with(":.") => format!(":.{context}:{}", self.subject),
            _ => self.subject.clone(),
        }
    }
}

/// Returns the references last to first, with qualified subjects.
fn in_context_of(subject: &str, references: &[Reference]) -> Vec<Reference> {
    references.iter().rev().map(|it| Reference { subject: it.qualified_subject(subject), ..it.clone() }).collect()
}
