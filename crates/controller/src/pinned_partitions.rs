//! Records which partitions were assigned explicitly, so that the balancer moves them only to heal or to drain. A pin
//! is written in the batch of its assignment. Cancelling a reassignment takes back the pin that it has added.

use std::collections::BTreeMap;

use balancer::plan::Reason;
use metadata::{PartitionId, PinnedPartitions};
use record::TopicId;

use crate::controller_result::{ImageDraft, RECORDS_MAX};
use crate::controller_state::ControllerState;
use crate::owned_moves::OwnedMove;

/// What one AlterPartitionReassignments request does to the pins, so that each topic's entry is written once.
#[derive(Default)]
pub struct PinChanges(BTreeMap<TopicId, BTreeMap<i32, PinChange>>);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PinChange {
    /// The client has chosen the replicas.
    Assigned,
    /// An `ottla` command has chosen the replicas, so the partition stays as pinned or unpinned as it is.
    Planned,
    Cancelled,
}

impl PinChanges {
    pub fn note(&mut self, (topic, index): PartitionId, change: PinChange) {
        self.0.entry(topic).or_default().insert(index, change);
    }

    /// Adds the records for the pins to a draft that already has the reassignments.
    pub fn write(self, state: &ControllerState, draft: &mut ImageDraft) {
        let (before, operations) = (&state.image, &state.image.operations);
        for (topic, changes) in self.0 {
            let (old, old_provisional) = (operations.pinned(topic), operations.provisional_pins(topic));
            let is_reassigning = |image: &metadata::Image, index: i32| {
                image.topics.partition((topic, index)).is_some_and(|partition| partition.is_reassigning())
            };
            // A provisional pin outlives its reassignment, so it must not be mistaken for part of a later one.
            let was_provisional = |index: &i32| {
                let is_balancer_move = || {
                    OwnedMove::under_way(before, (topic, *index)).is_some_and(|owned| owned.reason != Reason::Requested)
                };
                old_provisional.contains(*index) && is_reassigning(before, *index) && !is_balancer_move()
            };
            let of_kind = |kind| changes.iter().filter(move |(_, change)| **change == kind).map(|(index, _)| *index);
            let cancelled: Vec<i32> = of_kind(PinChange::Cancelled).filter(was_provisional).collect();
            let pinned = old.with(of_kind(PinChange::Assigned));
            let pinned = pinned.without(&cancelled).unwrap_or(pinned);

            let count = before.topics.by_id(topic).map_or(0, |topic| topic.partitions.len());
            let kept = old_provisional.iter().take(count).filter(was_provisional);
            let added = of_kind(PinChange::Assigned).filter(|index| !old.contains(*index));
            let under_way = kept.chain(added).filter(|index| is_reassigning(draft.image(), *index));
            let provisional = PinnedPartitions::default().with(under_way);
            if pinned != old {
                draft.push(pinned.record(topic));
            }
            if provisional != old_provisional {
                draft.push(provisional.provisional_record(topic));
            }
        }
    }
}

/// Pins partitions that were assigned explicitly without a reassignment, for example when they were created.
pub fn pin(draft: &mut ImageDraft, topic: TopicId, indexes: impl IntoIterator<Item = i32>) {
    let old = draft.image().operations.pinned(topic);
    let pinned = old.with(indexes);
    if pinned != old {
        draft.push(pinned.record(topic));
    }
}

/// Deletes all pins of a topic.
pub fn unpin_topic(draft: &mut ImageDraft, topic: TopicId) {
    let none = PinnedPartitions::default();
    if !draft.image().operations.pinned(topic).is_empty() {
        draft.push(none.record(topic));
    }
    if !draft.image().operations.provisional_pins(topic).is_empty() {
        draft.push(none.provisional_record(topic));
    }
}

/// Deletes the pins of topics that a controller of Kafka or of an older release has deleted.
pub fn unpin_deleted_topics(state: &ControllerState, draft: &mut ImageDraft) {
    let deleted = state.image.operations.pinned_topics().filter(|id| state.image.topics.by_id(*id).is_none());
    deleted.take(RECORDS_MAX).for_each(|topic| unpin_topic(draft, topic));
}

#[cfg(test)]
mod tests;
