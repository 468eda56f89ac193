//! Begins and ends the restore of a topic's discarded records. The replicas do the work, and the command observes them.

use std::collections::BTreeMap;

use metadata::kept_topics::KeptTopic;
use metadata::record_restores::RecordRestore;
use metadata::tier::DeletedTopic;
use metadata::{Overrides, Topic};
use private_api::discards::Selection;
use protocol::Uuid;
use protocol::partition_change_record::PartitionChangeRecord;
use record::TopicId;

use super::kept_topics::describe;
use super::restore_topic::{check_name, place_anew, reason};
use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;
use crate::{links, tiered_topics};

/// The name of a topic's copy, and the configs in which it differs.
pub type WantedCopy = (String, BTreeMap<String, String>);

/// A repetition changes nothing.
pub fn begin_record_restore(
    state: &ControllerState,
    topic: &str,
    copy: Option<&WantedCopy>,
    Selection { since_ms, is_discarded_only }: Selection,
) -> Result<ImageDraft, String> {
    let operations = &state.image.operations;
    let source = state.image.topics.by_name(topic).ok_or_else(|| no_topic(topic))?;
    let mut draft = ImageDraft::of(&state.image);
    if let Some(loss) = operations.bucket_ownership().loss {
        return Err(loss.to_string());
    }

    if let Some(running) = operations.record_restore(source.id) {
        let name = running.copy.and_then(|id| operations.deleted_topic(id)).map(|reserved| reserved.name);
        return match running.since_ms == since_ms && name.as_ref() == copy.map(|(name, _)| name) {
            true => Ok(draft),
            false => Err(format!("Another restore has not ended. `ottla topic restore {topic}` finishes it.")),
        };
    }

    let copy = match copy {
        Some(copy) => Some(reserve(state, &mut draft, source, copy)?),
        None if is_discarded_only => return Err("The discarded records alone need `--as NAME`.".to_owned()),
        None if source.is_internal() || operations.registry_owner() == Some(source.id) => {
            return Err(format!("The brokers would not load older records of {topic}. Copy it with `--as NAME`."));
        }
        None => {
            links::check_not_linked(&state.image, topic, "get its discarded records back").map_err(reason)?;
            None
        }
    };
    let restore = RecordRestore { began_ms: state.wall_ms, since_ms, copy, is_discarded_only };
    draft.push(RecordRestore::record(source.id, Some(restore)));
    Ok(draft)
}

/// Reserves an id for a copy, as a deleted topic. So an abandoned copy expires, and a complete one is restored like any other.
fn reserve(
    state: &ControllerState,
    draft: &mut ImageDraft,
    source: &Topic,
    (name, changes): &WantedCopy,
) -> Result<TopicId, String> {
    if state.image.topics.by_name(name).is_some() {
        return Err(format!("The topic {name} exists. Choose another name for the copy."));
    }
    check_name(&state.image, name)?;

    // The copy may take long, so the limits of its topic are checked before it too.
    let original = describe(state, source);
    let (count, factor) = (original.partitions as usize, original.replication_factor as usize);
    place_anew(state, name, count, Some(factor), &mut Vec::new()).map_err(reason)?;

    // The table belongs to the source.
    let kept =
        original.configs.iter().filter(|(key, _)| !key.starts_with("ottla.table") && !changes.contains_key(*key));
    let configs: Overrides = kept.chain(changes.iter().map(|(key, value)| (&**key, &**value))).collect();
    tiered_topics::check_topic(state, &state.image, name, &configs).map_err(reason)?;
    let inherited = original.inherited.iter().filter(|(key, _)| !changes.contains_key(*key)).collect();

    let (id, source) = (state.new_topic_id(), Some(source.id));
    let records =
        KeptTopic { id, is_uploaded: true, is_pinned: false, source, configs, inherited, ..original }.records(&[]);
    if records.iter().flat_map(|record| &record.value).any(|it| it.len() > metadata::operation_state::VALUE_BYTES_MAX) {
        return Err("The configs are too long. Set them after the restore.".to_owned());
    }

    records.into_iter().for_each(|record| draft.push(record));
    draft.push(DeletedTopic { id, name: name.clone(), since_ms: None }.record());
    Ok(id)
}

pub fn end_record_restore(state: &ControllerState, topic: &str) -> Result<ImageDraft, String> {
    let topic = state.image.topics.by_name(topic).ok_or_else(|| no_topic(topic))?;
    let mut draft = ImageDraft::of(&state.image);
    let Some(restore) = state.image.operations.record_restore(topic.id) else { return Ok(draft) };

    if restore.copy.is_none() {
        RecordRestore::epoch_records(topic).into_iter().for_each(|record| draft.push(record));
    }

    // A late Fetch response may still have the leader's old log start offset. A new leader epoch makes followers ignore it.
    for (partition_id, partition) in topic.partitions.iter().filter(|_| restore.copy.is_none()) {
        if let Some(leader) = partition.leader {
            draft.push(PartitionChangeRecord {
                topic_id: Uuid(topic.id.0),
                partition_id,
                leader: leader.0,
                ..Default::default()
            });
        }
    }
    draft.push(RecordRestore::record(topic.id, None));
    Ok(draft)
}

fn no_topic(topic: &str) -> String {
    format!("There is no topic {topic:.249}.")
}
