//! Decodes and encodes records with the schemas of a registry, which it keeps parsed. Any bytes that begin with a zero look
//! like a schema id, so failed look-ups are remembered and rationed, and a registry that is down is left alone for a while.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, Instant};
use record::Record;
use schemas::{EncodeOptions, Format, InvalidRecord, JsonStyle, Part, Schema, SchemaId, Validation};
use search::{SchemaLookup, SharedBy};

use super::{Entry, RegistryClient, RegistryError, Version};
use crate::{Error, ErrorKind};

const SCHEMAS_MAX: usize = 1024;
/// The most memory for more than two cached schemas, unless [`Schemas::with_small_cache`] lowers it.
const PARSED_BYTES_MAX: usize = 256 << 20;
const SMALL_PARSED_BYTES_MAX: usize = 8 << 20;
/// The longest JSON of one key or value, unless [`Schemas::with_json_bytes_max`] sets another.
const JSON_BYTES_MAX: usize = 64 << 20;
/// The longest time for which one record waits for its schema.
const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// All failures are forgotten this long after the first one, and after the start of an outage.
const FAILURE_LIFETIME: Duration = Duration::from_secs(30);
/// The most failed look-ups that are remembered for keys, and for values. Beyond that no id is looked up.
pub(super) const FAILURES_MAX: usize = 32;

/// It can be shared between tasks. It does not know who asks, so callers with other permissions need one each.
pub struct Schemas {
    registry: RegistryClient,
    env: Env,
    json_bytes_max: usize,
    parsed_bytes_max: usize,
    cache: Mutex<Cache>,
}

/// The key or the value of a record.
#[derive(Clone, Copy, Debug)]
pub struct RecordPart<'a> {
    pub topic: &'a str,
    pub part: Part,
    pub data: &'a [u8],
    /// The value of the record's last header with the name [`Part::header`].
    pub header: Option<&'a [u8]>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Decoded {
    /// The bytes name no schema, or the cluster has no registry.
    NoSchema,
    Json {
        id: SchemaId,
        format: Format,
        json: String,
    },
    Undecodable {
        id: SchemaId,
        reason: String,
    },
}

/// A schema to write records with.
#[derive(Clone)]
pub struct Encoder {
    pub id: i32,
    pub schema: Arc<Schema>,
}

/// The same id may mean another schema for a subject that is in another context.
type Key = (SchemaId, String);
/// The error is the reason, or `None` if there is no registry.
type LookUp = Result<Arc<Schema>, Option<String>>;

#[derive(Default)]
struct Cache {
    schemas: BTreeMap<Key, Arc<Schema>>,
    parsed_bytes: usize,
    /// Keys and values have their own, so that keys which are numbers cannot keep values from being decoded.
    failures: [BTreeMap<Key, Option<String>>; 2],
    /// Why no id is looked up.
    outage: Option<Option<String>>,
    failures_expire_at: Instant,
}

impl Schemas {
    pub fn new(registry: RegistryClient, env: Env) -> Schemas {
        Schemas {
            registry,
            env,
            json_bytes_max: JSON_BYTES_MAX,
            parsed_bytes_max: PARSED_BYTES_MAX,
            cache: Mutex::new(Cache::default()),
        }
    }

    /// A record with longer JSON is undecodable.
    pub fn with_json_bytes_max(self, json_bytes_max: usize) -> Schemas {
        Schemas { json_bytes_max, ..self }
    }

    /// For a broker, which has a cache for each of many callers.
    pub fn with_small_cache(self) -> Schemas {
        Schemas { parsed_bytes_max: SMALL_PARSED_BYTES_MAX, ..self }
    }

    pub fn registry(&self) -> &RegistryClient {
        &self.registry
    }

    /// Fetches the schema if it has to, for a few seconds at most.
    pub async fn decode(&self, part: RecordPart<'_>, style: JsonStyle) -> Decoded {
        let Some((id, payload)) = part.id_and_payload() else { return Decoded::NoSchema };
        let key = (id, part.part.subject(part.topic));
        let schema = match self.cached(&key, part.part) {
            Some(schema) => schema,
            None => Box::pin(self.look_up(key, part.part)).await,
        };
        self.decode_with(schema, id, &payload, part, style)
    }

    /// Like [`Schemas::decode`], but returns `None` if it would have to ask the registry.
    pub fn decode_cached(&self, part: RecordPart<'_>, style: JsonStyle) -> Option<Decoded> {
        let Some((id, payload)) = part.id_and_payload() else { return Some(Decoded::NoSchema) };
        let schema = self.cached(&(id, part.part.subject(part.topic)), part.part)?;
        Some(self.decode_with(schema, id, &payload, part, style))
    }

    /// Looks up an id for a search. Once no more ids are looked up, the result holds for all that are not cached.
    pub(crate) async fn for_scan(&self, topic: &str, part: Part, id: SchemaId) -> (SchemaLookup, Option<SharedBy>) {
        let key = (id, part.subject(topic));
        let schema = match self.cached(&key, part) {
            Some(schema) => schema,
            None => Box::pin(self.look_up(key.clone(), part)).await,
        };
        let cache = self.cache.lock();
        let lookup = match schema {
            Ok(schema) => return (SchemaLookup::Found(schema), None),
            Err(None) => SchemaLookup::NoRegistry("The brokers have no schema registry, and no other is named.".into()),
            Err(Some(reason)) if reason == unknown(id) => return (SchemaLookup::Unknown, None),
            Err(Some(reason)) if cache.failures[part as usize].contains_key(&key) => {
                return (SchemaLookup::NoRegistry(reason), None);
            }
            Err(Some(reason)) if cache.outage.is_some() => SchemaLookup::Unavailable(reason),
            Err(Some(reason)) => SchemaLookup::NoRegistry(reason),
        };
        let cached: Vec<SchemaId> = cache.schemas.keys().map(|(id, _)| *id).collect();
        (lookup, Some(Box::new(move |id| cached.binary_search(&id).is_err())))
    }

    /// Asks the registry each time, since a version can be deleted or stop being the latest.
    pub async fn encoder_of_version(&self, subject: &str, version: Version) -> Result<Encoder, RegistryError> {
        let entry = self.registry.version(subject, version, false).await?;
        let schema = self.parsed((SchemaId::Number(entry.id), subject.to_owned()), Some(&entry)).await?;
        Ok(Encoder { id: entry.id, schema })
    }

    /// `subject` is that of the topic which is written to. It decides between the same id in several contexts.
    pub async fn encoder_of_id(&self, id: i32, subject: &str) -> Result<Encoder, RegistryError> {
        Ok(Encoder { id, schema: self.parsed((SchemaId::Number(id), subject.to_owned()), None).await? })
    }

    fn decode_with(
        &self,
        schema: LookUp,
        id: SchemaId,
        payload: &[u8],
        part: RecordPart<'_>,
        style: JsonStyle,
    ) -> Decoded {
        let mut json = Vec::new();
        let reason = match schema {
            Err(reason) => reason,
            Ok(schema) => match schema.decode(payload, style, self.json_bytes_max, &mut json) {
                Ok(()) => match String::from_utf8(json) {
                    Ok(json) => return Decoded::Json { id, format: schema.format(), json },
                    Err(_) => Some("The record is not UTF-8.".to_owned()),
                },
                Err(InvalidRecord(reason)) => Some(reason),
            },
        };
        let may_be_long = part.part == Part::Key && part.data.len() == size_of::<i64>() && part.header.is_none();
        reason.filter(|_| !may_be_long).map_or(Decoded::NoSchema, |reason| Decoded::Undecodable { id, reason })
    }

    fn cached(&self, key: &Key, part: Part) -> Option<LookUp> {
        let mut cache = self.cache.lock();
        if let Some(schema) = cache.schemas.get(key) {
            return Some(Ok(schema.clone()));
        }
        if self.env.clock.now() >= cache.failures_expire_at {
            (cache.failures, cache.outage) = Default::default();
        }
        let failures = &cache.failures[part as usize];
        let too_many =
            || Some("Too many ids are unknown to the schema registry, so this one was not looked up.".into());
        let known = failures.get(key).or(cache.outage.as_ref()).cloned();
        known.or_else(|| (failures.len() >= FAILURES_MAX).then(too_many)).map(Err)
    }

    async fn look_up(&self, key: Key, part: Part) -> LookUp {
        let (id, deadline) = (key.0, self.env.clock.now() + LOOK_UP_TIMEOUT);
        let error: RegistryError = tokio::select! { biased;
            schema = self.parsed(key.clone(), None) => match schema {
                Ok(schema) => return Ok(schema),
                Err(error) => error,
            },
            () = self.env.clock.sleep_until(deadline) => {
                Error { kind: ErrorKind::Unreachable, ..Error::new("it does not respond") }.into()
            }
        };
        let is_outage = error.is_unsupported()
            || error.cause.kind == ErrorKind::Unreachable
            || matches!(error.code, Some(401 | 404 | 40100..40200));
        let reason = match error.code {
            _ if error.is_unsupported() => None,
            _ if is_outage => Some(format!("The schema registry cannot be read: {error}")),
            Some(40403) => Some(unknown(id)),
            _ => Some(format!("The schema with the id {id} cannot be read: {error}")),
        };
        let mut cache = self.cache.lock();
        if is_outage || cache.failures.iter().all(BTreeMap::is_empty) {
            cache.failures_expire_at = self.env.clock.now() + FAILURE_LIFETIME;
        }
        match is_outage {
            true => cache.outage = Some(reason.clone()),
            false => _ = cache.failures[part as usize].insert(key, reason.clone()),
        }
        Err(reason)
    }

    async fn parsed(&self, key: Key, entry: Option<&Entry>) -> Result<Arc<Schema>, RegistryError> {
        let cached = self.cache.lock().schemas.get(&key).cloned();
        let entry = match (cached, entry) {
            (Some(schema), _) => return Ok(schema),
            (None, Some(entry)) => entry.clone(),
            (None, None) => self.registry.schema(key.0, Some(&key.1)).await?,
        };
        let schema =
            self.registry.parse(&entry.subject, &entry.definition, &BTreeMap::new(), Validation::Lenient).await?;
        let (schema, mut cache) = (Arc::new(schema), self.cache.lock());
        let bytes = schema.size_bytes();
        // The schemas of a key and a value always fit, or else each record would have both parsed again.
        if cache.schemas.len() == SCHEMAS_MAX
            || cache.schemas.len() >= 2 && cache.parsed_bytes + bytes > self.parsed_bytes_max
        {
            (cache.schemas, cache.parsed_bytes) = Default::default();
        }
        cache.parsed_bytes += bytes;
        cache.schemas.insert(key, schema.clone());
        Ok(schema)
    }
}

fn unknown(id: SchemaId) -> String {
    format!("The schema registry has no schema with the id {id}.")
}

impl<'a> RecordPart<'a> {
    /// Returns `None` if the part is null.
    pub fn of(topic: &'a str, record: &Record<'a>, part: Part) -> Option<RecordPart<'a>> {
        let data = if part == Part::Key { record.key } else { record.value }?;
        let header = record.headers.iter().filter(|(name, _)| *name == part.header().as_bytes()).last();
        Some(RecordPart { topic, part, data, header: header.and_then(|(_, value)| value) })
    }

    /// Registries count from 1, and every small long begins like the id 0.
    fn id_and_payload(&self) -> Option<(SchemaId, std::borrow::Cow<'a, [u8]>)> {
        SchemaId::of_record(self.data, self.header).filter(|(id, _)| *id != SchemaId::Number(0))
    }
}

impl Encoder {
    /// Returns a key or a value, with the schema's id in front.
    pub fn encode(&self, json: &str, options: &EncodeOptions<'_>) -> Result<Vec<u8>, InvalidRecord> {
        let mut bytes = SchemaId::prefix(self.id).to_vec();
        self.schema.encode(json, options, &mut bytes).map(|()| bytes)
    }
}
