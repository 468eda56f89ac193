//! The invariants that every partition must satisfy after every controller operation.

use std::collections::BTreeSet;

use metadata::{Image, Partition, PartitionId, Replicas};
use record::BrokerId;

use crate::controller_state::ControllerState;
use crate::partitions::can_lead;

/// Checks all partitions, given the image from before the operation.
pub fn check(state: &ControllerState, before: &Image) {
    for topic in state.image.topics.iter() {
        for (index, partition) in topic.partitions.iter() {
            let id = (topic.id, index);
            let old = before.topics.partition(id);
            check_one(state, id, partition, old.map(|old| &**old));
        }
    }
}

/// Checks that a config change has left the leaderless partitions as they were, and no ELR where a leader can commit.
pub fn check_config_change(state: &ControllerState, before: &Image) {
    for topic in state.image.topics.iter() {
        let min_isr = state.topic_rules(topic.id).expect("it is there").min_isr;
        for (index, partition) in topic.partitions.iter() {
            if partition.leader.is_none() {
                assert_eq!(before.topics.partition((topic.id, index)), Some(partition));
            } else if state.is_elr_enabled() && partition.isr.len() >= min_isr.min(partition.replicas.len()) {
                assert!(partition.elr.is_empty(), "min ISR is {min_isr}: {partition:?}");
            }
        }
    }
}

fn check_one(state: &ControllerState, id: PartitionId, partition: &Partition, before: Option<&Partition>) {
    let context = || format!("{} {}: {partition:?}, before {before:?}", id.0, id.1);
    let image = &state.image;
    let all = |brokers: &Replicas, is: &dyn Fn(&BrokerId) -> bool| brokers.iter().all(is);
    let are_unlike = |brokers: &Replicas| brokers.iter().collect::<BTreeSet<_>>().len() == brokers.len();
    let lists = [&partition.replicas, &partition.isr, &partition.elr, &partition.adding, &partition.removing];
    for list in lists {
        assert!(are_unlike(list) && all(list, &|broker| partition.replicas.contains(broker)), "{}", context());
    }
    assert!(all(&partition.isr, &|broker| !partition.elr.contains(broker)), "in both ISR and ELR: {}", context());
    assert_eq!(partition.directories.len(), partition.replicas.len(), "{}", context());
    // Without ELR, the ISR keeps its last member even if that broker is not active.
    let is_last = partition.isr.len() == 1 && partition.leader.is_none();
    assert!(
        is_last || all(&partition.isr, &|broker| image.brokers.is_active(*broker)),
        "inactive ISR member: {}",
        context()
    );
    match partition.leader {
        Some(leader) => {
            assert!(partition.isr.contains(&leader) && can_lead(image, partition, leader), "leads: {}", context());
        }
        None => {
            let complete = if partition.isr.is_empty() { &partition.elr } else { &partition.isr };
            assert!(
                all(complete, &|broker| !can_lead(image, partition, *broker)),
                "no leader despite a candidate: {}",
                context()
            );
        }
    }
    let Some(before) = before.filter(|before| *before != partition) else { return };
    assert!(partition.partition_epoch > before.partition_epoch, "{}", context());
    assert!(partition.leader_epoch >= before.leader_epoch, "{}", context());
    assert!(partition.leader == before.leader || partition.leader_epoch > before.leader_epoch, "{}", context());
    let min_isr = state.topic_rules(id.0).expect("it is there").min_isr.min(partition.replicas.len());
    let is_enough = state.is_elr_enabled() && partition.isr.len() >= min_isr;
    assert!(
        !is_enough || partition.elr.is_empty(),
        "{} of {min_isr} are in the ISR: {}",
        partition.isr.len(),
        context()
    );
}
