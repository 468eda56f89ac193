//! Remembers where a link has truncated each partition, for the replicas that were not in the ISR, and for a head in the
//! bucket that is rebuilt from discarded objects. An election would otherwise bring the records back.
use std::collections::BTreeMap;

use metadata::Topic;
use metadata::links::past_truncation_records;
use private_api::links::{LinkedTopic, PastDrill, PastTruncation, TruncationPurpose};

use super::change_draft::{ChangeDraft, next_epoch};

/// This many for each partition of a run fit into one entry of the metadata.
const PER_PARTITION_MAX: usize = 6;
const DRILLS_MAX: usize = 16;

/// Must precede the change that ends the topic's truncations, and raises its leader epochs.
pub(super) fn remember(
    draft: &mut ChangeDraft<'_>,
    topic: &Topic,
    purpose: TruncationPurpose,
    ends: &BTreeMap<i32, i64>,
) {
    let operations = &draft.image().operations;
    let mut all = BTreeMap::new();
    for (index, partition) in topic.partitions.iter() {
        let id = (topic.id, index);
        let is_ordered = purpose == TruncationPurpose::DrillStop || operations.link_truncation(id).is_some();
        let mut past = operations.past_link_truncations(id);

        if let Some(&end) = ends.get(&index).filter(|_| is_ordered) {
            let epoch = partition.leader_epoch.0.saturating_add(1);
            add(&mut past, PastTruncation { epoch, end, is_above_point: purpose != TruncationPurpose::Repair });

            // All replicas have the truncated log then, so only the bucket can still have removed records.
            if partition.isr.len() == partition.replicas.len() {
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
