//! Decides whether a crash may have cost a partition's replicas acknowledged records. That depends on the `durability`
//! with which the records were acknowledged, and not on its present value. So after a change the earlier value stays in
//! the operation state, where a new controller finds it too, for as long as an election may depend on it.

use std::collections::BTreeSet;
use std::time::Duration;

use env::collections::Collect;
use metadata::configs::{Layers, Source};
use metadata::{Image, OperationState, Partition, PartitionId, Resource, Topic};
use planted_bugs::planted;
use protocol::ErrorCode;
use protocol::config_record::ConfigRecord;
use record::BrokerId;

use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft, RECORDS_MAX, TaskOutcome};
use crate::controller_state::ControllerState;
use crate::partition_keys::{key_of, parse_id};

pub const TOPIC_KEY: &str = "durability";
pub const BROKER_KEY: &str = "log.durability";
/// Within this time a broker syncs what it has written, or reports its disk as failing.
pub const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

const ENTRIES: &str = "durability.";
/// The entry of a topic that is no longer relaxed, while a replica may still have acknowledged records without a sync.
const WAS_RELAXED: &str = "durability.topic.";
/// The entry of a partition whose value has changed while it had no leader.
const AT_OUTAGE: &str = "durability.partition.";
/// The phases of a [`WAS_RELAXED`] entry: the brokers must apply the change, and then sync their earlier writes.
const APPLYING: &str = "applying";
const SYNCING: &str = "syncing";

/// Whether elections must treat the partition as one with `durability=relaxed`.
pub fn is_relaxed(state: &ControllerState, image: &Image, id: PartitionId) -> bool {
    let (Some(topic), Some(partition)) = (image.topics.by_id(id.0), image.topics.partition(id)) else { return false };
    relaxed_at_outage(image, id).unwrap_or_else(|| {
        image.operations.get(&format!("{WAS_RELAXED}{}", id.0)).is_some()
            || partition.replicas.iter().any(|broker| is_relaxed_on(state, image, topic, *broker))
    })
}

/// Whether a broker's own configs make its replicas of the topic relaxed. The file of this controller counts only for a
/// broker that does not state its own.
fn is_relaxed_on(state: &ControllerState, image: &Image, topic: &Topic, broker: BrokerId) -> bool {
    let layers = Layers::of_topic(&image.configs, &topic.name, broker, &state.options.broker_configs);
    let (value, source) = layers.resolve(config_keys::topic_key(TOPIC_KEY).expect("the name is in the table"));
    let stated = stated_by(image, broker).filter(|_| matches!(source, Source::Static | Source::Default));
    stated.unwrap_or(&value.text()) == "relaxed"
}

fn stated_by(image: &Image, broker: BrokerId) -> Option<&str> {
    image.brokers.find(broker)?.stated_config(BROKER_KEY)
}

/// Reads a partition's entry. It is void after the next election, which raises the lossy epoch.
fn relaxed_at_outage(image: &Image, id: PartitionId) -> Option<bool> {
    let (value, epoch) = image.operations.get(&key_of(AT_OUTAGE, id))?.split_once(',')?;
    let partition = image.topics.partition(id)?;
    (partition.leader.is_none() && epoch.parse() == Ok(partition.lossy_epoch.0)).then_some(value == "relaxed")
}

/// Whether one of these brokers has the topic as relaxed now, and no longer in `after`.
fn ends_relaxed(
    state: &ControllerState,
    after: &Image,
    topic: &Topic,
    mut brokers: impl Iterator<Item = BrokerId>,
) -> bool {
    let is_relaxed_in = |image: &Image, broker: BrokerId| is_relaxed_on(state, image, topic, broker);
    brokers.any(|broker| is_relaxed_in(&state.image, broker) && !is_relaxed_in(after, broker))
}

/// Checks a change of `resource` that leads to `after`, while an open takeover permits no entries. Without them a
/// replica that has crashed would stay eligible. It may be in the ELR of a partition that still has a leader.
pub fn check_during_takeover(state: &ControllerState, after: &Image, resource: &Resource) -> Result<(), ApiError> {
    for topic in crate::configs::topics_affected_by(&state.image, &BTreeSet::from([resource.clone()])) {
        for (index, partition) in topic.partitions.iter() {
            let is_in_outage = partition.leader.is_none() || !partition.elr.is_empty();
            if is_in_outage && ends_relaxed(state, after, topic, partition.replicas.iter().copied()) {
                let text = format!(
                    "The durability of {}-{index} cannot change from relaxed to flush while it has no leader or is below \
                     min ISR, and a takeover from Kafka is open: a replica that has lost records in a crash could be \
                     elected. Try again when its replicas are in sync.",
                    topic.name
                );
                return Err(ApiError::new(ErrorCode::InvalidConfig, text));
            }
        }
    }
    Ok(())
}

/// Returns the records of `configs`, preceded by the entries for the resources whose durability they have `changed`.
pub fn with_entries(state: &ControllerState, configs: ImageDraft, changed: &BTreeSet<Resource>) -> ImageDraft {
    planted!(ForgetEarlierDurability => return configs);
    if changed.is_empty() {
        return configs;
    }
    let (before, after) = (&state.image, configs.image());
    let mut draft = ImageDraft::of(before);
    for topic in crate::configs::topics_affected_by(before, changed) {
        let brokers: BTreeSet<BrokerId> = topic.partitions.iter().flat_map(|(_, it)| it.replicas.clone()).collect_set();
        if ends_relaxed(state, after, topic, brokers.into_iter()) {
            let value = format!("{APPLYING},{}", state.next_offset.value());
            draft.push(OperationState::record(&format!("{WAS_RELAXED}{}", topic.id), Some(&value)));
        }
    }
    let entries = outage_entries(state, after, before.topics.leaderless());
    entries.into_iter().for_each(|entry| draft.push(entry));
    configs.records().iter().cloned().for_each(|record| draft.push(record));
    draft
}

/// Adds the entries for a broker that `draft` has just registered with another `log.durability` in its file. Its own
/// crash has been judged by the earlier file, so only the elections that are still to come need them.
pub fn note_registration(state: &ControllerState, draft: &mut ImageDraft, broker: BrokerId) {
    let after = draft.image();
    planted!(ForgetEarlierDurability => return);
    if stated_by(&state.image, broker) != stated_by(after, broker) {
        outage_entries(state, after, after.topics.leaderless()).into_iter().for_each(|entry| draft.push(entry));
    }
}

/// The entries of those `leaderless` partitions whose value differs in `after`, as far as they fit in one batch.
fn outage_entries(
    state: &ControllerState,
    after: &Image,
    leaderless: impl Iterator<Item = PartitionId>,
) -> Vec<ConfigRecord> {
    let entry = |id: PartitionId| {
        let was_relaxed = is_relaxed(state, &state.image, id);
        let epoch = after.topics.partition(id).filter(|_| was_relaxed != is_relaxed(state, after, id))?.lossy_epoch;
        let value = format!("{},{}", if was_relaxed { "relaxed" } else { "flush" }, epoch.0);
        Some(OperationState::record(&key_of(AT_OUTAGE, id), Some(&value)))
    };
    leaderless.filter_map(entry).take(RECORDS_MAX).collect()
}

pub fn has_entries(image: &Image) -> bool {
    image.operations.with_prefix(ENTRIES).next().is_some()
}

/// Deletes the entries on which no election depends any more.
pub fn sweep(state: &ControllerState) -> Decision<TaskOutcome> {
    let image = &state.image;
    let failing: Vec<BrokerId> = state.sessions.disks.failing().iter().map(|disk| BrokerId(disk.broker)).collect();
    let has_reached = |partition: &Partition, offset: i64| {
        let mut eligible = partition.isr.iter().chain(&partition.elr);
        let has_replayed = |broker: &BrokerId| state.heartbeats.get(broker).is_some_and(|it| it.offset >= offset);
        partition.leader.is_some() && eligible.all(|broker| has_replayed(broker) && !failing.contains(broker))
    };
    let of_topics = image.operations.with_prefix(WAS_RELAXED).filter_map(|(id, value)| {
        let (phase, offset) = value.split_once(',')?;
        let (topic, offset) = (image.topics.by_id(id.parse().ok()?), offset.parse().ok()?);
        if topic.is_some_and(|topic| !topic.partitions.iter().all(|(_, partition)| has_reached(partition, offset))) {
            return None;
        }
        let next = (phase == APPLYING).then(|| format!("{SYNCING},{}", state.next_offset.value()));
        Some(OperationState::record(&format!("{WAS_RELAXED}{id}"), next.as_deref()))
    });
    let partitions = image.operations.with_prefix(AT_OUTAGE).filter_map(|(key, _)| parse_id(key));
    let void = partitions.filter(|id| relaxed_at_outage(image, *id).is_none());
    let of_partitions = void.map(|id| OperationState::record(&key_of(AT_OUTAGE, id), None));
    let mut draft = ImageDraft::of(image);
    of_topics.chain(of_partitions).take(RECORDS_MAX).for_each(|record| draft.push(record));
    Decision { draft, response: TaskOutcome::Done, note: None }
}
