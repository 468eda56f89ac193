//! Keeps what a restore needs of a deleted topic, and takes it through its delete delay. Each step checks the state that
//! it starts from, so a topic is either restored or purged, whichever is committed first.

use metadata::configs::{Layers, has_store, is_tiered};
use metadata::kept_topics::{KeptPartition, KeptTopic};
use metadata::operation_state::VALUE_BYTES_MAX;
use metadata::record_restores::RecordRestore;
use metadata::tier::DeletedTopic;
use metadata::{Overrides, Partition, Replicas, Resource, Topic};
use protocol::ErrorCode;
use protocol::config_record::ConfigRecord;
use record::{LeaderEpoch, TopicId};

use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;
use crate::release_gate;

/// How much one DeleteTopics request keeps, so that its records fit into a batch.
pub(super) const KEPT_BYTES_MAX: usize = 4 << 20;
/// The configs that decide which records a topic keeps.
const CLEANUP_KEYS: [&str; 5] =
    ["cleanup.policy", "delete.retention.ms", "min.compaction.lag.ms", "retention.bytes", "retention.ms"];

/// A change of a deleted topic. It has no effect unless the metadata has `from`, and no topic has the id.
#[derive(Clone, Debug)]
pub struct DeletionStep {
    pub id: TopicId,
    pub from: Option<DeletedTopic>,
    pub to: Option<DeletedTopic>,
}

/// Builds the records that follow the removal of a topic. Its present configs do not show whether it was ever tiered or
/// backed up, so every topic counts while a store is in use. One that is uploaded now is refused if it cannot be kept.
pub(super) fn keep(
    state: &ControllerState,
    topic: &Topic,
    room_bytes: &mut usize,
) -> Result<Vec<ConfigRecord>, ApiError> {
    let operations = &state.image.operations;
    let mut records = operations.forget_restored_topic(topic.id);
    records.extend(operations.forget_earlier_retention(topic.id));
    records.extend(operations.record_restore(topic.id).map(|_| RecordRestore::record(topic.id, None)));

    let is_tiered = state.image.configs.of(&Resource::topic(&topic.name)).is_some_and(is_tiered);
    if !operations.has_bucket() || !has_store(&state.options.broker_configs) && !is_tiered {
        records.extend(operations.forget_rename(topic.id));
        return Ok(records);
    }
    records.push(DeletedTopic { id: topic.id, name: topic.name.to_string(), since_ms: None }.record());
    if release_gate::check_topic_restores(state).is_err() {
        return Ok(records);
    }

    let kept = describe(state, topic);
    let uploads = kept.config().remote.is_none_or(|remote| !remote.is_copy_disabled);
    let partitions = topic.partitions.iter().filter(|_| kept.is_uploaded);
    let entries = kept.records(&Vec::from_iter(partitions.map(|(_, it)| describe_partition(it, uploads))));

    let size_bytes = |record: &ConfigRecord| record.name.len() + record.value.as_ref().map_or(0, String::len);
    match room_bytes.checked_sub(entries.iter().map(size_bytes).sum()) {
        Some(left) if entries.iter().all(|record| size_bytes(record) <= VALUE_BYTES_MAX) => {
            *room_bytes = left;
            records.extend(entries);
        }
        _ if kept.is_uploaded => {
            let text = "The request is too large to keep what `ottla topic restore` needs of this topic. Delete it in \
                        another request. If it is too large by itself, first switch its tiering or its backup off.";
            return Err(ApiError::new(ErrorCode::PolicyViolation, text));
        }
        _ => tracing::warn!(topic = %topic.name, "the deletion is too large to keep this topic's configs"),
    }
    Ok(records)
}

pub(super) fn describe(state: &ControllerState, topic: &Topic) -> KeptTopic {
    let own = state.image.configs.of(&Resource::topic(&topic.name)).into_iter().flat_map(Overrides::iter);
    // The throttles belong to moves, which end with the topic.
    let configs: Overrides = own.filter(|(name, _)| !name.ends_with(".throttled.replicas")).collect();
    let partitions = || topic.partitions.iter().map(|(_, partition)| partition);

    let mut kept = KeptTopic {
        id: topic.id,
        is_uploaded: false,
        partitions: topic.partitions.len() as i32,
        replication_factor: partitions().map(|it| target_replicas(it).len()).max().unwrap_or(1) as i16,
        epoch: LeaderEpoch(partitions().map(|it| it.leader_epoch.0.max(it.partition_epoch)).fold(0, i32::max)),
        is_pinned: !state.image.operations.pinned(topic.id).is_empty(),
        source: None,
        inherited: cleanup_defaults(state).iter().filter(|(name, _)| configs.value(name).is_none()).collect(),
        configs,
    };
    let config = kept.config();
    kept.is_uploaded = (config.remote.is_some() || config.is_backed_up) && !topic.is_internal();
    kept
}

fn describe_partition(partition: &Partition, uploads: bool) -> KeptPartition {
    let mut uploaders: Replicas = partition.isr.iter().chain(&partition.elr).copied().collect();
    if uploaders.is_empty() {
        uploaders.clone_from(&partition.last_known_elr);
    }
    if let Some(leader) = uploaders.iter().position(|id| Some(*id) == partition.leader) {
        uploaders.swap(0, leader);
    }
    KeptPartition { replicas: target_replicas(partition), uploaders: if uploads { uploaders } else { Replicas::new() } }
}

fn target_replicas(partition: &Partition) -> Replicas {
    partition.replicas.iter().copied().filter(|id| !partition.removing.contains(id)).collect()
}

/// The values of [`CLEANUP_KEYS`] that a topic inherits. They are a broker's, since a controller's file may lack them.
pub(super) fn cleanup_defaults(state: &ControllerState) -> Overrides {
    let broker = state.image.brokers.iter().min_by_key(|broker| broker.fenced);
    let synonyms = CLEANUP_KEYS.into_iter().filter_map(|name| Some(config_keys::topic_key(name)?.synonyms[0]));
    let stated: Overrides = synonyms.filter_map(|name| Some((name, broker?.stated_config(name)?))).collect();

    let layers = Layers::of_broker(&state.image.configs, broker.map_or(state.options.node_id, |it| it.id), &stated);
    CLEANUP_KEYS.into_iter().map(|name| (name, layers.value(name).text())).collect()
}

/// Takes the steps that still apply, and responds whether all did.
pub fn take_steps(state: &ControllerState, steps: &[DeletionStep]) -> Decision<bool> {
    let operations = &state.image.operations;
    let applies =
        |it: &DeletionStep| state.image.topics.by_id(it.id).is_none() && operations.deleted_topic(it.id) == it.from;

    let mut draft = ImageDraft::of(&state.image);
    for DeletionStep { id, to, .. } in steps.iter().filter(|step| applies(step)) {
        draft.push(to.as_ref().map_or_else(|| DeletedTopic::tombstone(*id), DeletedTopic::record));
        if to.as_ref().is_none_or(DeletedTopic::is_purging) {
            operations
                .forget_kept_topic(*id)
                .into_iter()
                .chain(operations.forget_rename(*id))
                .for_each(|record| draft.push(record));
        }
    }
    Decision { draft, response: steps.iter().all(applies), note: None }
}
