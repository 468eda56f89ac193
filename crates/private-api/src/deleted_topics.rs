//! The deleted topics that the bucket still has, and the operations of `ottla topic restore` and `ottla tier purge` on
//! them. Topic ids are in Kafka's text form.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::discards::Selection;

/// The reason of a refusal while the controller works on a large topic. A repetition of the request joins that work.
pub const STILL_READING: &str = "The controller is still reading the bucket.";

/// `topic` is the name on which an operation is authorized. The controller refuses an `id` that had another name.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub enum TopicOperation {
    /// Deletes the objects of a deleted or stray topic now.
    Purge { id: String, topic: String },
    /// Begins to bring back what an existing topic has discarded. With a `name`, its records are copied to a reserved id,
    /// which counts as a deleted topic of that name and has these `configs` beside the topic's.
    RestoreRecords { topic: String, name: Option<String>, configs: BTreeMap<String, String>, selection: Selection },
    /// Ends or cancels that.
    EndRestore { topic: String },
    /// Brings a deleted or stray topic back as `name`.
    Restore { id: String, topic: String, name: String, configs: BTreeMap<String, String>, omissions: Omissions },
}

/// The records without which a deleted topic may return.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Omissions {
    /// The restore does not wait until the tail is in the bucket.
    pub skips_tail: bool,
    /// Each partition ends before its first missing object, so that no transaction returns in part.
    pub stops_at_gap: bool,
}

#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct DeletedTopics {
    /// At most [`crate::bucket_status::TOPICS_MAX`] topics, the last deletion first.
    pub topics: Vec<DeletedTopic>,
    /// Whether there are more. A request with a name or an id finds those.
    pub is_truncated: bool,
    pub delete_delay_ms: i64,
    /// Why a topic that is deleted now would not return whole.
    pub obstacle: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct DeletedTopic {
    /// It is empty for a stray of which no head has been read.
    pub topic: String,
    pub id: String,
    pub state: DeletedState,
    pub partitions: i32,
    /// The size of its objects. It is `None` if the store has not told it in time.
    pub size_bytes: Option<u64>,
    /// When its objects will be deleted, in milliseconds since the Unix epoch. Those of a stray stay.
    pub until_ms: Option<i64>,
    /// The id of the topic that this one is a copy of.
    pub source_id: Option<String>,
    /// Whether the restore that makes this copy is under way. A cancelled one may have left a complete copy too.
    pub has_running_restore: bool,
    /// What is missing or unknown, in a sentence.
    pub note: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeletedState {
    /// The restore that was copying records to it has been cancelled, or its source is deleted.
    Abandoned,
    /// Its id is reserved, and the leaders of another topic copy their records to it.
    Copying,
    Deleted,
    Purging,
    /// Only the bucket has it.
    Stray,
    /// The time for the upload of its last records is over.
    TailMissing,
    UploadingTail,
    /// The store has not responded yet.
    #[default]
    #[serde(other)]
    Unknown,
}
