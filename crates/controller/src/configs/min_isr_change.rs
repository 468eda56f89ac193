//! Keeps the ELR true when `min.insync.replicas` changes. ELR members have every acknowledged record only because the
//! high watermark waits for them below min ISR, so an ELR is void once its partition can commit again.
//!
//! Kafka clears every ELR and last known leader with a ClearElrRecord. In an outage that discards the only knowledge of
//! who has the records, so here the partitions that still cannot commit keep theirs.

use std::collections::BTreeSet;

use metadata::configs::Layers;
use metadata::{Image, Partition, Replicas, Resource};
use planted_bugs::planted;
use protocol::MetadataRecord;
use protocol::clear_elr_record::ClearElrRecord;

use crate::controller_result::ImageDraft;
use crate::controller_state::{ControllerState, MIN_ISR};

/// Returns the config records of `configs`, preceded by the partition changes that they require. The records may need
/// several batches, and in this order no batch lowers min ISR before the ELRs that it voids are cleared.
pub fn with_elr_changes(state: &ControllerState, configs: ImageDraft, changed: &BTreeSet<Resource>) -> ImageDraft {
    // Partitions may have an ELR from before the feature was disabled, so only the metadata version rules one out.
    if changed.is_empty() || !state.image.metadata_version().has_eligible_leader_replicas() {
        return configs;
    }
    let mut draft = ImageDraft::of(&state.image);
    let may_return_to_kafka = state.image.is_takeover_open();
    for topic in super::topics_affected_by(&state.image, changed) {
        planted!(ClearElrInOutage => {
            draft.push(ClearElrRecord { topic_name: topic.name.to_string(), ..Default::default() });
            continue;
        });
        let min_isr = min_isr_in(state, configs.image(), &topic.name);
        for (index, before) in topic.partitions.iter() {
            if before.elr.is_empty() && before.last_known_elr.is_empty() {
                continue;
            }
            let mut after = Partition::clone(before);
            // Without the ELR feature each leader may have a min ISR of its own.
            let may_commit = !state.is_elr_enabled() || before.isr.len() >= min_isr.min(before.replicas.len());
            if before.leader.is_some() && may_commit {
                (after.elr, after.last_known_elr) = (Replicas::new(), Replicas::new());
            } else if may_return_to_kafka && min_isr <= 1 {
                // Kafka's controller would elect one member and leave the others in the ELR, although that leader
                // commits alone.
                after.elr.retain(|broker| before.last_known_elr.contains(broker));
            }
            before.change_to(&after, topic.id, index, false).into_iter().for_each(|record| draft.push(record));
        }
    }
    configs.records().iter().cloned().for_each(|record: MetadataRecord| draft.push(record));
    draft
}

fn min_isr_in(state: &ControllerState, image: &Image, topic: &str) -> usize {
    let layers = Layers::of_topic(&image.configs, topic, state.options.node_id, &state.options.broker_configs);
    usize::try_from(layers.number(MIN_ISR)).unwrap_or(0)
}
