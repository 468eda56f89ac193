//! Remembers where a link has truncated each partition, for the replicas that were not in the ISR, and for a head in the
//! bucket that is rebuilt from discarded objects. An election would otherwise bring the records back.
use std::collections::BTreeMap;

use env::collections::Collect;
use metadata::Topic;
use metadata::links::{past_truncation_records, topic_record};
use private_api::links::{LinkedTopic, PastDrill, PastTruncation, TopicVersion, TruncationPurpose};

use super::change_draft::{ChangeDraft, next_epoch};

/// This many for each partition of a run fit into one entry of the metadata.
const PER_PARTITION_MAX: usize = 6;
const DRILLS_MAX: usize = 16;

/// What is known of the in-sync followers of a truncated log.
#[derive(Clone, Copy, Eq, PartialEq)]
enum IsrState {
    Truncated,
    Unknown,
}

/// Must precede the change that ends the topic's truncations, and raises its leader epochs.
pub(super) fn remember(
    draft: &mut ChangeDraft<'_>,
    topic: &Topic,
    purpose: TruncationPurpose,
    ends: &BTreeMap<i32, i64>,
) {
    let operations = &draft.image().operations;
    let ended = topic.partitions.iter().filter_map(|(index, partition)| {
        let is_ordered =
            purpose == TruncationPurpose::DrillStop || operations.link_truncation((topic.id, index)).is_some();
        let end = *ends.get(&index).filter(|_| is_ordered)?;
        let epoch = partition.leader_epoch.0.saturating_add(1);
        Some((index, PastTruncation { epoch, end, is_above_point: purpose != TruncationPurpose::Repair }))
    });

    let ended = ended.collect_map();
    store(draft, topic, &ended, IsrState::Truncated);
}

/// A leader may have applied a truncation before `failover --latest` gave it up. Whether it has or not, no earlier record
/// lies beyond its promotion offset.
pub(super) fn remember_given_up(
    draft: &mut ChangeDraft<'_>,
    wanted: &TopicVersion,
    promotion_offsets: &BTreeMap<i32, i64>,
    is_complete: bool,
) -> Result<(), String> {
    let (topic, mut linked) = draft.topic(wanted)?;
    let Some(promotion) = &mut linked.promotion else { return Ok(()) };
    let Some(purpose) = promotion.given_up_truncation else { return Ok(()) };

    let (epoch, is_above_point) = (promotion.epoch, purpose != TruncationPurpose::Repair);
    let ended = promotion_offsets.iter().map(|(index, &end)| (*index, PastTruncation { epoch, end, is_above_point }));
    store(draft, &topic, &ended.collect_map(), IsrState::Unknown);

    if is_complete {
        // The state is unchanged, and so is its version.
        promotion.given_up_truncation = None;
        draft.records.push(topic_record(topic.id, Some(&linked)));
    }
    Ok(())
}

fn store(draft: &mut ChangeDraft<'_>, topic: &Topic, ended: &BTreeMap<i32, PastTruncation>, isr: IsrState) {
    let operations = &draft.image().operations;
    let mut all = BTreeMap::new();
    for (index, partition) in topic.partitions.iter() {
        let mut past = operations.past_link_truncations((topic.id, index));

        // A new coordinator reports the promotion offsets again, which may be those of a later leader by then.
        if let Some(latest) = ended.get(&index).filter(|it| past.last().is_none_or(|last| last.epoch < it.epoch)) {
            add(&mut past, *latest);

            // All replicas have the truncated log then, so only the bucket can still have removed records.
            if isr == IsrState::Truncated && partition.isr.len() == partition.replicas.len() {
                past.retain(|it| !it.is_above_point);
            }
        }
        all.extend((!past.is_empty()).then_some((index, past)));
    }

    let mut records = operations.forget_past_link_truncations(topic.id);
    records.extend(past_truncation_records(topic.id, &all));
    records.into_iter().for_each(|record| draft.records.push(record));
}

/// After unclean elections, a drill's records begin at other offsets on some replicas than on its last leader.
pub(super) fn remember_drill(topic: &Topic, linked: &mut LinkedTopic) {
    if topic.partitions.iter().all(|(_, partition)| partition.isr.len() == partition.replicas.len()) {
        return linked.past_drills.clear();
    }

    let partitions = topic.partitions.len() as i32;
    let drill = linked.promotion.map(|it| PastDrill { epochs: it.epoch..next_epoch(topic), partitions });
    linked.past_drills.extend(drill);
    if linked.past_drills.len() > DRILLS_MAX {
        linked.past_drills.remove(0);
    }
}

fn add(past: &mut Vec<PastTruncation>, mut latest: PastTruncation) {
    while let Some(covered) = past.pop_if(|it| it.end >= latest.end) {
        latest.is_above_point &= covered.is_above_point;
    }
    past.push(latest);

    // The ends increase, so a log that has no epoch since the second truncation is out of sync, and may lose more.
    if past.len() > PER_PARTITION_MAX {
        let oldest = past.remove(0);
        past[0] = PastTruncation { end: oldest.end, is_above_point: false, ..past[0] };
    }
}
