//! What the controller stores for the schema registry, as entries of the [`OperationState`]: which topic the registry
//! owns, and the highest schema id of each context. The ids outlive the topic, since records elsewhere carry them.

use std::sync::Arc;

use protocol::config_record::ConfigRecord;
use record::TopicId;

use crate::{Image, OperationState, Topic};

/// The most contexts that have a mark of their own.
pub const CONTEXTS_MAX: usize = 1_000;
pub const CONTEXT_BYTES_MAX: usize = 255;
/// How many ids of each context a quorum recovery skips, since the lost records may have reserved them.
pub const RECOVERY_ID_GAP: i32 = 1_000_000;
/// The floor never falls, so a typing error must not use up the ids of all contexts.
pub const FLOOR_MAX: i32 = 2_000_000_000;

const FLOOR: &str = "registry.floor";
const MARK: &str = "registry.id.";
const OWNER: &str = "registry.owner";
const RELEASED: &str = "registry.released";

impl OperationState {
    /// The topic that only the schema registry may write to.
    pub fn registry_owner(&self) -> Option<TopicId> {
        self.get(OWNER)?.parse().ok()
    }

    /// The topic that an operator has taken from the registry. No broker claims it by itself.
    pub fn registry_released(&self) -> Option<TopicId> {
        self.get(RELEASED)?.parse().ok()
    }

    /// The highest schema id that may have been given out in a context, or 0. A new id must be above it.
    pub fn highest_schema_id(&self, context: &str) -> i32 {
        self.number(&format!("{MARK}{context}")).max(self.schema_id_floor())
    }

    /// The ids up to this one count as given out in every context.
    pub fn schema_id_floor(&self) -> i32 {
        self.number(FLOOR)
    }

    /// The contexts whose highest id is above the floor, each with that id.
    pub fn schema_id_marks(&self) -> impl Iterator<Item = (&str, i32)> {
        self.with_prefix(MARK).filter_map(|(context, id)| Some((context, id.parse().ok()?)))
    }

    fn number(&self, key: &str) -> i32 {
        self.get(key).and_then(|value| value.parse().ok()).unwrap_or(0)
    }
}

impl Image {
    /// The topic that the schema registry owns, unless a controller of an older release has deleted it.
    pub fn registry_topic(&self) -> Option<&Arc<Topic>> {
        self.topics.by_id(self.operations.registry_owner()?)
    }
}

pub fn owner_record(topic: Option<TopicId>) -> ConfigRecord {
    OperationState::record(OWNER, topic.map(|id| id.to_string()).as_deref())
}

pub fn released_record(topic: Option<TopicId>) -> ConfigRecord {
    OperationState::record(RELEASED, topic.map(|id| id.to_string()).as_deref())
}

pub fn mark_record(context: &str, id: Option<i32>) -> ConfigRecord {
    OperationState::record(&format!("{MARK}{context}"), id.map(|id| id.to_string()).as_deref())
}

pub fn floor_record(id: i32) -> ConfigRecord {
    OperationState::record(FLOOR, Some(&id.to_string()))
}

/// Skips [`RECOVERY_ID_GAP`] ids in every context. The floor rises even without an owner, since the lost records may
/// have had the claim too. During a takeover no id was reserved, and nothing is stored.
pub fn records_after_recovery(image: &Image) -> Vec<ConfigRecord> {
    if image.is_takeover_open() {
        return Vec::new();
    }
    let skip = |id: i32| id.saturating_add(RECOVERY_ID_GAP);
    let marks = image.operations.schema_id_marks().map(|(context, id)| mark_record(context, Some(skip(id))));
    marks.chain([floor_record(skip(image.operations.schema_id_floor()))]).collect()
}
