//! Resolves references, and parses stored schemas when they are first needed.
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use env::sync::MutexGuard;
use schemas::{Guid, REFERENCES_MAX, Referenced, Schema, SchemaId, TextStyle, Validation};

use crate::content::{Reference, digest};
use crate::state::{Id, Registry};
use crate::subject::{Context, Subject};

/// This holds until [`Registry::limit_cache`] is called.
const CACHED_BYTES_MAX: usize = 64 << 20;
const CACHED_PRINTS_MAX: usize = 50_000;
/// The total size of the texts that a schema refers to, directly or not.
const REFERENCED_BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
pub struct SchemaCache {
    parsed: BTreeMap<Id, Result<Arc<Schema>, String>>,
    /// The ids in `parsed` with their sizes, oldest first.
    queue: VecDeque<(Id, usize)>,
    bytes: usize,
    bytes_max: Option<usize>,
    /// The digest of Ottla's print of a stored schema, by id and [`TextStyle`].
    prints: BTreeMap<(Id, u8), Guid>,
}

impl SchemaCache {
    fn insert(&mut self, id: &Id, parsed: Result<Arc<Schema>, String>) {
        let bytes = parsed.as_ref().map_or_else(|reason| 1024 + reason.len(), |schema| schema.size_bytes());
        if self.parsed.insert(id.clone(), parsed).is_some() {
            return;
        }
        while self.bytes + bytes > self.bytes_max.unwrap_or(CACHED_BYTES_MAX)
            && let Some((oldest, freed)) = self.queue.pop_front()
        {
            self.parsed.remove(&oldest);
            self.bytes -= freed;
        }
        self.queue.push_back((id.clone(), bytes));
        self.bytes += bytes;
    }
}

#[derive(Default)]
struct Resolution<'a> {
    seen_names: BTreeSet<&'a str>,
    texts: Vec<Referenced<'a>>,
    bytes: usize,
}

impl Registry {
    /// Sets the memory for parsed schemas. The one that was parsed last is kept even if it is larger.
    pub fn limit_cache(&self, bytes_max: usize) {
        self.cache().bytes_max = Some(bytes_max);
    }

    /// Returns the id and the schema that a record names. `subject` is that of the record's topic, and chooses the context.
    /// This may parse the schema, so it belongs on a worker. The error is a sentence for the reader of the record.
    pub fn schema_for_record(&self, id: SchemaId, subject: &str) -> Result<(i32, Arc<Schema>), String> {
        let found = self.id_of_record(id, subject);
        let found = found.ok_or_else(|| format!("The registry has no schema with the id {id}."))?;
        let schema = self.parsed(&found).map_err(|reason| format!("The schema {id} cannot be read. {reason}"))?;
        Ok((found.1, schema))
    }

    pub fn has_schema(&self, id: SchemaId, subject: &str) -> bool {
        self.id_of_record(id, subject).is_some()
    }

    fn id_of_record(&self, id: SchemaId, subject: &str) -> Option<Id> {
        match id {
            SchemaId::Number(number) => {
                self.find_id(number, &self.unaliased(&Subject::parse(subject, &Context::default())))
            }
            SchemaId::Guid(guid) => self.ids_with_guid(guid).next().cloned(),
        }
    }

    /// Like [`Self::schema_for_record`], on a state that may be behind the leader's.
    pub fn schema_if_known(&self, id: SchemaId, subject: &str) -> Option<Arc<Schema>> {
        match id {
            SchemaId::Number(id) if self.is_context_in_doubt(id, &Subject::parse(subject, &Context::default())) => None,
            _ => self.schema_for_record(id, subject).ok().map(|(_, schema)| schema),
        }
    }

    /// `id` must be in the state.
    pub(crate) fn parsed(&self, id: &Id) -> Result<Arc<Schema>, String> {
        if let Some(parsed) = self.cache().parsed.get(id) {
            return parsed.clone();
        }
        let content = &self.schemas[id].content;
        // This failure is not cached, since the missing version may still arrive.
        let references = self.resolve(&content.references, &id.0)?;
        let parsed = Schema::parse(content.format, &content.text, &references, Validation::Lenient);
        let parsed = parsed.map(Arc::new).map_err(|error| error.0);
        self.cache().insert(id, parsed.clone());
        parsed
    }

    /// Another registry may have printed the stored text differently, so look-ups also compare Ottla's print of it.
    pub(crate) fn print_digest(&self, id: &Id, style: TextStyle) -> Option<Guid> {
        let key = (id.clone(), style as u8);
        if let Some(known) = self.cache().prints.get(&key) {
            return Some(*known);
        }
        let print = digest(self.parsed(id).ok()?.text(style).as_bytes());
        let mut cache = self.cache();
        if cache.prints.len() == CACHED_PRINTS_MAX {
            cache.prints.clear();
        }
        cache.prints.insert(key, print);
        Some(print)
    }

    /// Returns the texts that `references` lead to, each after those that it refers to. The first use of a name counts.
    pub(crate) fn resolve<'a>(
        &'a self,
        references: &'a [Reference],
        context: &Context,
    ) -> Result<Vec<Referenced<'a>>, String> {
        let mut resolution = Resolution::default();
        self.resolve_into(references, context, &mut resolution)?;
        Ok(resolution.texts)
    }

    fn resolve_into<'a>(
        &'a self,
        references: &'a [Reference],
        context: &Context,
        resolution: &mut Resolution<'a>,
    ) -> Result<(), String> {
        for reference in references {
            if !resolution.seen_names.insert(&reference.name) {
                continue;
            }
            let subject = Subject::parse(&reference.subject, context);
            let entry = self.version(&subject, reference.version, true).ok_or_else(|| missing(reference))?;
            let content = &self.schema_of(entry).content;
            resolution.bytes += content.text.len();
            if resolution.seen_names.len() > REFERENCES_MAX || resolution.bytes > REFERENCED_BYTES_MAX {
                return Err(format!(
                    "The schema refers to more than {REFERENCES_MAX} others, or to more than {REFERENCED_BYTES_MAX} bytes."
                ));
            }
            self.resolve_into(&content.references, &subject.context, resolution)?;
            resolution.texts.push(Referenced { name: &reference.name, text: &content.text });
        }
        Ok(())
    }

    fn cache(&self) -> MutexGuard<'_, SchemaCache> {
        self.cache.lock()
    }
}

pub fn missing(Reference { name, subject, version }: &Reference) -> String {
    format!(
        "The reference '{name}' names version {version} of the subject '{subject}', which does not exist or is deleted. \
         Register that schema first."
    )
}
