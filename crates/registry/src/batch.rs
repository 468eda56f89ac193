//! The records of one write, and what every write carries along: the highest ids, and repairs of what other registries
//! have left in the topic.
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use planted_bugs::planted;
use private_api::registry::RegistryResponse;

use crate::config::Config;
use crate::errors::{ErrorCode, Refusal};
use crate::problems::Cause;
use crate::state::{Entry, Id, Registry};
use crate::subject::Context;
use crate::topic_records::{Key, Value};

/// How many ids are skipped when unreadable records are dismissed. Records in other topics may carry their ids.
const IDS_SKIPPED: i32 = 10_000;
/// How many half-deleted keys one write gives their missing tombstones.
const REPAIRS_MAX: usize = 100;
/// What a record takes in a batch beside its key and value, at most.
const RECORD_OVERHEAD_BYTES: usize = 24;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// What the leader of the topic knows beside its records.
#[derive(Clone, Copy)]
pub struct WriteConditions<'a> {
    /// Returns the highest id that was reserved in a context, whose name begins with a dot. That is stored outside the
    /// topic, so it also covers the writes that the topic has lost.
    pub reserved_id: &'a dyn Fn(&str) -> i32,
    /// A write that would raise [`Registry::size_bytes`] above this is refused.
    pub state_bytes_max: usize,
    /// A write whose records would take more than this is refused. The largest schema needs [`crate::BODY_BYTES_MAX`].
    pub batch_bytes_max: usize,
}

/// The ids must be reserved before the records are appended. If `new_id` is taken by then, the write is decided again.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Decision {
    /// The records to append as one batch. There are none if the write is refused or changes nothing.
    pub records: Vec<Record>,
    /// The context and the id that the registry has chosen for a new schema.
    pub new_id: Option<(String, i32)>,
    /// The other contexts whose highest id is above the reserved one, as after an import.
    pub raised_ids: BTreeMap<String, i32>,
    /// It may be sent once the records are committed.
    pub response: RegistryResponse,
}

impl Decision {
    pub(crate) fn unchanged(response: RegistryResponse) -> Decision {
        Decision { records: Vec::new(), new_id: None, raised_ids: BTreeMap::new(), response }
    }
}

pub(crate) struct Batch<'a> {
    registry: &'a Registry,
    conditions: &'a WriteConditions<'a>,
    records: Vec<Record>,
    /// The highest ids that this write raises.
    highest_ids: BTreeMap<Context, i32>,
    new_id: Option<Id>,
    /// The ids that lose a version.
    released_ids: BTreeSet<Id>,
    added_bytes: usize,
    dismisses_problems: bool,
}

impl<'a> Batch<'a> {
    pub fn new(registry: &'a Registry, conditions: &'a WriteConditions<'a>) -> Batch<'a> {
        Batch {
            registry,
            conditions,
            records: Vec::new(),
            highest_ids: BTreeMap::new(),
            new_id: None,
            released_ids: BTreeSet::new(),
            added_bytes: 0,
            dismisses_problems: false,
        }
    }

    pub fn put(&mut self, key: &Key, value: &Value) {
        let json = value.to_json(key).to_string();
        // A broker whose state is too large stops following the topic, so this must estimate as the state does.
        self.added_bytes += match (key, value) {
            (Key::Config(it) | Key::Mode(it), _) if it.name.is_empty() => 0,
            (Key::Config(subject), Value::Config(new)) => {
                new.size_bytes().saturating_sub(self.registry.configs.get(subject).map_or(0, Config::size_bytes))
            }
            _ if self.registry.has_value(key) => 0,
            (_, Value::Schema { content, .. }) => content.size_bytes().max(json.len()),
            (Key::Mode(_), _) => json.len(),
            _ => 0,
        };
        self.records.push(Record { key: key.spelling().into(), value: Some(json.into()) });
    }

    /// Writes a tombstone for each spelling of the key. Ottla's own comes last, which tells replay that none is left.
    pub fn delete(&mut self, key: &Key) {
        let spellings = self.registry.spellings.others_of(key).map(Bytes::copy_from_slice);
        self.records.extend(spellings.chain([key.spelling().into()]).map(|key| Record { key, value: None }));
    }

    pub fn delete_if_present(&mut self, key: &Key) {
        if self.registry.has_value(key) {
            self.delete(key);
        }
    }

    pub fn delete_version(&mut self, entry: Entry<'_>) {
        self.released_ids.insert(entry.id());
        self.delete(&entry.key());
    }

    /// Takes `imported`, or else the context's next id.
    pub fn take_id(&mut self, context: &Context, imported: Option<i32>) -> Result<i32, Refusal> {
        let id = imported.or(self.highest_id(context).checked_add(1)).ok_or_else(|| {
            ErrorCode::NotPermitted
                .because(format!("The context '{context}' has used up its ids. Use another context."))
        })?;
        self.highest_ids.insert(context.clone(), self.highest_stored_id(context).max(id));
        self.new_id = imported.is_none().then(|| (context.clone(), id));
        Ok(id)
    }

    /// An unreadable record may hold an id, so dismissing it skips ids.
    pub fn dismiss_problems(&mut self) {
        self.dismisses_problems = true;
        if self.registry.problems.first_blocking().is_some() {
            for context in self.registry.contexts.keys().chain([&Context::default()]) {
                self.highest_ids.insert(context.clone(), self.highest_id(context).saturating_add(IDS_SKIPPED));
            }
        }
        self.put(&Key::Dismissal, &Value::Present);
    }

    /// A write that changes nothing has no records, and nothing refuses it.
    pub fn finish(mut self, response: RegistryResponse) -> Result<Decision, Refusal> {
        if self.records.is_empty() {
            return Ok(Decision::unchanged(response));
        }
        if let Some(problem) = self.registry.problems.first_blocking().filter(|_| !self.dismisses_problems) {
            return Err(ErrorCode::StoreFailed.because(format!(
                "The registry takes no writes, because the record at offset {} of its topic may be a schema and \
                 cannot be read. {} GET /ottla/problems lists such records. To go on without them, send DELETE \
                 /ottla/problems; new ids then skip {IDS_SKIPPED}.",
                problem.offset, problem.reason
            )));
        }
        let WriteConditions { state_bytes_max, batch_bytes_max, .. } = *self.conditions;
        if self.added_bytes > 0 && self.registry.size_bytes() + self.added_bytes > state_bytes_max {
            return Err(ErrorCode::TooLarge.because(format!(
                "The registry is full: it takes {} bytes of memory, and its limit is {state_bytes_max}. Delete unused \
                 subjects permanently, or give the brokers more memory.",
                self.registry.size_bytes()
            )));
        }
        // The repairs restate the present state, so they must come before the change.
        let change = std::mem::take(&mut self.records);
        self.repair();
        let raised_ids = self.record_highest_ids();
        self.records.extend(change);
        let size = |it: &Record| RECORD_OVERHEAD_BYTES + it.key.len() + it.value.as_ref().map_or(0, Bytes::len);
        let bytes: usize = self.records.iter().map(size).sum();
        if bytes > batch_bytes_max {
            return Err(ErrorCode::TooLarge.because(format!(
                "The write takes {bytes} bytes in the registry's topic, and the limit is {batch_bytes_max}. Raise \
                 that topic's max.message.bytes, split the schema, or delete the versions one by one."
            )));
        }
        let new_id = self.new_id.map(|(context, id)| (context.to_string(), id));
        Ok(Decision { records: self.records, new_id, raised_ids, response })
    }

    /// Keeps compaction from reviving a deleted value, and from replacing a served value by one that is ignored.
    fn repair(&mut self) {
        let registry = self.registry;
        registry.spellings.half_deleted().take(REPAIRS_MAX).for_each(|key| self.delete(key));
        for (key, (_, cause)) in &registry.problems.by_key {
            let is_due = match cause {
                Cause::Conflict(id) => {
                    let may_be_free = self.released_ids.contains(id) || !registry.schemas.contains_key(id);
                    self.dismisses_problems || may_be_free || registry.has_value(key)
                }
                Cause::SensitiveMetadata => false,
                Cause::Unreadable => self.dismisses_problems && registry.has_value(key),
            };
            if is_due {
                self.delete(key);
                registry.value(key).inspect(|value| self.put(key, value));
            }
        }
    }

    /// Records each highest id that only a schema's record shows so far, since compaction may remove that one and the
    /// reservations may be rolled back. Returns those that are not reserved, except the new id.
    fn record_highest_ids(&mut self) -> BTreeMap<String, i32> {
        let (mut highest_ids, mut raised_ids) = (std::mem::take(&mut self.highest_ids), BTreeMap::new());
        for (context, state) in self.registry.contexts.iter().filter(|(_, it)| it.highest_id > it.recorded_id) {
            highest_ids.entry(context.clone()).or_insert(state.highest_id);
        }
        for (context, id) in highest_ids {
            let (name, is_new) = (context.to_string(), self.new_id.as_ref().is_some_and(|(it, _)| *it == context));
            if !is_new && id > (self.conditions.reserved_id)(&name) {
                raised_ids.insert(name, id);
            }
            planted!(ForgetHighestId => continue);
            self.put(&Key::HighestId(context), &Value::HighestId(id));
        }
        raised_ids
    }

    /// The highest id that the context may ever have given out, also in writes that were lost.
    fn highest_id(&self, context: &Context) -> i32 {
        let reserved = (self.conditions.reserved_id)(&context.to_string());
        planted!(IgnoreReservedIds => let reserved = 0);
        self.highest_stored_id(context).max(reserved)
    }

    fn highest_stored_id(&self, context: &Context) -> i32 {
        self.registry.contexts.get(context).map_or(0, |state| state.highest_id)
    }
}
