//! Brings a deleted or stray topic back with its old id. Its partitions have no leaders, so that the replicas take the
//! bucket's records before the election. The node has read the heads, since the controller never waits for the store.

use std::collections::BTreeMap;

use metadata::configs::{Layers, TopicConfig};
use metadata::kept_topics::KeptTopic;
use metadata::ottla_configs::config_record;
use metadata::restored_topics::RestoredTopic;
use metadata::tier::DeletedTopic;
use metadata::{Image, Overrides, PARTITION_EPOCH_GAP, Partition, Replicas, Resource};
use protocol::begin_transaction_record::BeginTransactionRecord;
use protocol::end_transaction_record::EndTransactionRecord;
use protocol::topic_record::TopicRecord;
use protocol::{MetadataRecord, Uuid};
use record::{BrokerId, LeaderEpoch, Offset, TopicId};

use super::create_topics::CLUSTER_METADATA_TOPIC;
use super::kept_topics::cleanup_defaults;
use crate::api_error::ApiError;
use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;
use crate::partitions::default_directory;
use crate::{partition_limits, pinned_partitions, release_gate, replica_placement, tiered_topics};

const NEVER: &str = "9223372036854775807";
/// The configs of a topic whose own are unknown. They delete nothing.
const KEEP_TIERED: [(&str, &str); 4] = [
    ("cleanup.policy", "delete"),
    ("remote.storage.enable", "true"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
];
const KEEP_COMPACTED: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("max.compaction.lag.ms", NEVER), ("min.compaction.lag.ms", NEVER)];
/// The replication factor of such a topic, unless the default is higher or there are fewer brokers.
const REPLICAS_IF_UNKNOWN: usize = 3;

#[derive(Clone, Debug)]
pub struct TopicRestore {
    pub id: TopicId,
    pub name: String,
    pub configs: BTreeMap<String, String>,
    /// What the metadata had when the heads were read.
    pub kept: Option<KeptTopic>,
    pub stored: StoredRecords,
}

/// What the heads of a topic say.
#[derive(Clone, Debug, Default)]
pub struct StoredRecords {
    /// Whether the records are of a tiered log or of a backup. It is `None` if there are none.
    pub is_tiered: Option<bool>,
    /// The end of each partition.
    pub ends: Vec<Offset>,
    /// The highest leader epoch.
    pub epoch: LeaderEpoch,
    /// The time from which the retention of the oldest object counts.
    pub oldest_ms: Option<i64>,
    pub partition_bytes_max: u64,
}

/// Returns the records and the warnings of a restore, or the reason against it.
pub fn restore(state: &ControllerState, wanted: &TopicRestore) -> Result<(ImageDraft, Vec<String>), String> {
    let TopicRestore { id, name, kept, stored, .. } = wanted;
    let (image, operations) = (&state.image, &state.image.operations);
    release_gate::check_topic_restores(state)?;
    let is_purging = operations.deleted_topic(*id).is_some_and(|it| it.is_purging());
    if is_purging || image.topics.by_id(*id).is_some() || operations.kept_topic(*id) != *kept {
        return Err("The topic has just been purged or restored. `ottla topic restore` lists what is left.".to_owned());
    }
    check_name(image, name)?;

    let mut warnings = Vec::new();
    let configs = choose_configs(state, wanted, &mut warnings)?;
    let (assignments, is_pinned) = assign(state, wanted, &mut warnings).map_err(reason)?;

    let is_copy = kept.as_ref().is_some_and(|kept| kept.source.is_some());
    let keeps_name = operations.deleted_topic(*id).is_some_and(|deleted| deleted.name == *name);

    // A replica that has missed the deletion may have epochs that no head has seen.
    let highest = kept.iter().map(KeptTopic::final_epoch).fold(stored.epoch, LeaderEpoch::max);
    let epoch = highest.0.checked_add(PARTITION_EPOCH_GAP).filter(|epoch| *epoch < i32::MAX - PARTITION_EPOCH_GAP);
    let epoch = LeaderEpoch(epoch.ok_or("The topic has no leader epochs left for another restore.")?);

    let topic = TopicRecord { name: name.clone(), topic_id: Uuid(id.0), ..Default::default() };
    let mut records = vec![MetadataRecord::from(topic), DeletedTopic::tombstone(*id).into()];
    let mut restored = RestoredTopic { epoch, restored_ms: state.wall_ms }.records(*id, &stored.ends);
    restored.extend((is_copy || !keeps_name).then(|| RestoredTopic::rename_record(*id, epoch)));
    let own = configs.iter().map(|(key, value)| config_record(&Resource::topic(name), Some(*id), key, Some(value)));
    records.extend(operations.forget_kept_topic(*id).into_iter().chain(restored).chain(own).map(Into::into));
    for (index, replicas) in (0..).zip(assignments) {
        let partition = Partition {
            directories: replicas.iter().map(|broker| default_directory(image, *broker)).collect(),
            replicas,
            leader_epoch: epoch,
            partition_epoch: epoch.0,
            lossy_epoch: epoch,
            is_reset_by_recovery: true,
            ..Partition::default()
        };
        records.push(partition.to_record(*id, index, image.metadata_version()).into());
    }

    let mut draft = ImageDraft::of(image);
    if !draft.has_capacity_for(records.len()) {
        if !image.metadata_version().has_transactions() {
            return Err("So many partitions need metadata.version 3.6-IV1. Raise it first.".to_owned());
        }
        records.insert(0, BeginTransactionRecord::default().into());
        records.push(EndTransactionRecord::default().into());
    }
    records.into_iter().for_each(|record| draft.push(record));
    if is_pinned {
        pinned_partitions::pin(&mut draft, *id, 0..stored.ends.len() as i32);
    }
    Ok((draft, warnings))
}

pub(super) fn check_name(image: &Image, name: &str) -> Result<(), String> {
    metadata::check_topic_name(name)?;
    if metadata::is_internal(name) || name == CLUSTER_METADATA_TOPIC {
        return Err(format!(
            "Only the brokers create the internal topic {name}. Choose another name with `--as NAME`."
        ));
    }

    match image.topics.by_name(name).map(|topic| &topic.name).or(image.topics.colliding_with(name)) {
        Some(other) => Err(format!(
            "Another topic is called {other} now. Restore this one beside it with `--as NAME`. Or stop the applications \
             that create {other}, run `ottla topic delete {other}`, and restore this one with `--id ID`."
        )),
        None => Ok(()),
    }
}

fn choose_configs(
    state: &ControllerState,
    TopicRestore { name, configs: given, kept, stored, .. }: &TopicRestore,
    warnings: &mut Vec<String>,
) -> Result<Overrides, String> {
    let defaults = cleanup_defaults(state);
    let (why, mut added): (_, Vec<(&str, &str)>) = match kept {
        Some(kept) => {
            let changed = kept.inherited.iter().filter(|(key, value)| defaults.value(key) != Some(value));
            ("The brokers' defaults have changed, so the topic gets the earlier ones", changed.collect())
        }
        None => {
            let keeping = if stored.is_tiered == Some(false) { &KEEP_COMPACTED[..] } else { &KEEP_TIERED };
            ("The topic's configs are unknown, so it gets some that delete nothing", keeping.to_vec())
        }
    };
    added.retain(|(key, _)| !given.contains_key(*key));
    if !added.is_empty() {
        let pairs: Vec<String> = added.iter().map(|(key, value)| format!("{key}={value}")).collect();
        warnings.push(format!("{why}: {}.", pairs.join(" ")));
    }

    let own = kept.iter().flat_map(|kept| kept.configs.iter()).filter(|(key, _)| !given.contains_key(*key));
    let configs: Overrides = own.chain(added).chain(given.iter().map(|(key, value)| (&**key, &**value))).collect();
    tiered_topics::check_topic(state, &state.image, name, &configs)
        .map_err(|error| format!("{}. `--config KEY=VALUE` changes a config.", reason(error).trim_end_matches('.')))?;

    let inherited = defaults.iter().filter(|(key, _)| configs.value(key).is_none());
    let effective: Overrides = inherited.chain(configs.iter()).collect();
    let config = TopicConfig::of(&Layers { topic: Some(&effective), ..Layers::default() });
    check_records_return(&config, stored)?;

    let age_ms = stored.oldest_ms.map_or(0, |oldest_ms| state.wall_ms.saturating_sub(oldest_ms));
    let exceeded = [
        ("retention.ms", config.retention_ms.is_some_and(|limit| age_ms > limit)),
        ("retention.bytes", config.retention_bytes.is_some_and(|limit| stored.partition_bytes_max > limit)),
    ];
    for (key, _) in exceeded.into_iter().filter(|(_, is_exceeded)| *is_exceeded && config.cleanup.delete) {
        warnings.push(format!("Some records are beyond {key}, and will expire. `--config {key}=-1` keeps them."));
    }
    Ok(configs)
}

/// An election ignores a head of another purpose, and its leader would then discard the records.
fn check_records_return(config: &TopicConfig, stored: &StoredRecords) -> Result<(), String> {
    let needed = match stored.is_tiered {
        Some(true) if config.remote.is_none() => "remote.storage.enable=true --config cleanup.policy=delete",
        Some(false) if !config.is_backed_up => {
            "cleanup.policy=compact --config ottla.backup=true --config remote.storage.enable=false"
        }
        _ => return Ok(()),
    };
    Err(format!("With these configs the topic would return without its records. Use `--config {needed}`."))
}

/// The replicas return to their brokers if all of those can take them. Also returns whether to pin them.
fn assign(
    state: &ControllerState,
    TopicRestore { id, name, kept, stored, .. }: &TopicRestore,
    warnings: &mut Vec<String>,
) -> Result<(Vec<Replicas>, bool), ApiError> {
    let (image, count) = (&state.image, stored.ends.len());
    let is_usable = |it: &Replicas| {
        it.iter().all(|id| takes_replicas(image, *id)) && it.iter().any(|id| image.brokers.is_active(*id))
    };
    let earlier = Vec::from_iter((0..count as i32).map(|index| image.operations.kept_partition((*id, index)).replicas));
    if earlier.iter().all(is_usable) && partition_limits::check_new_partitions(state, image, name, &earlier).is_ok() {
        return Ok((earlier, kept.as_ref().is_some_and(|kept| kept.is_pinned)));
    }

    let known = kept.as_ref().map(|kept| kept.replication_factor as usize);
    Ok((place_anew(state, name, count, known, warnings)?, false))
}

fn takes_replicas(image: &Image, id: BrokerId) -> bool {
    image.brokers.find(id).is_some_and(|it| it.has_uncordoned_directory()) && image.operations.drain_of(id).is_none()
}

/// Places so many partitions with the `known` replication factor, as far as there are brokers for it.
pub(super) fn place_anew(
    state: &ControllerState,
    name: &str,
    count: usize,
    known: Option<usize>,
    warnings: &mut Vec<String>,
) -> Result<Vec<Replicas>, ApiError> {
    let image = &state.image;
    let brokers = image.brokers.iter().filter(|broker| takes_replicas(image, broker.id)).count();
    let usual = REPLICAS_IF_UNKNOWN.max(state.options.defaults.replication_factor as usize);
    let factor = known.unwrap_or(usual).min(brokers.max(1));
    if known != Some(factor) {
        warnings.push(format!("The replication factor will be {factor}. `ottla topic replicate` changes it."));
    }

    let placed = replica_placement::place(state, image, 0..count, factor as i16)?;
    partition_limits::check_new_partitions(state, image, name, &placed)?;
    Ok(placed)
}

pub(super) fn reason(error: ApiError) -> String {
    error.message.unwrap_or_else(|| error.code.name().to_owned())
}
