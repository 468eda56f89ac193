//! Adds the partitions that the bucket's last owner has added to a topic, and that this metadata has lost by going back.
//! They have no leaders, so that their replicas take the bucket's records before the election.

use metadata::{Image, PARTITION_EPOCH_GAP, Partition, Replicas, Topic};
use record::LeaderEpoch;

use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;
use crate::partitions::default_directory;

/// The topics of `backup` of which `own` has fewer partitions, with its own count.
pub fn topics_with_lost_partitions<'a>(backup: &'a Image, own: &'a Image) -> impl Iterator<Item = (&'a Topic, i32)> {
    let count = |topic: &Topic| topic.partitions.iter().count() as i32;
    backup.topics.iter().filter_map(move |theirs| {
        let own_count = count(own.topics.by_id(theirs.id)?);
        (own_count < count(theirs)).then_some((&**theirs, own_count))
    })
}

/// Adds as many as fit into one batch. The draft is empty once none is missing.
pub fn add_lost_partitions(state: &ControllerState, backup: &Image) -> ImageDraft {
    let (image, mut draft) = (&state.image, ImageDraft::of(&state.image));
    for (topic, own_count) in topics_with_lost_partitions(backup, image) {
        let Some(first) = image.topics.partition((topic.id, 0)) else { continue };

        for (index, theirs) in topic.partitions.iter().filter(|(index, _)| *index >= own_count) {
            if !draft.has_capacity_for(1) {
                return draft;
            }

            // The last owner may have had other brokers, and may have used later epochs than its backup has.
            let choices = [original_replicas(theirs), original_replicas(first)];
            let running = choices.iter().find(|it| it.iter().all(|broker| image.brokers.is_active(*broker)));
            let replicas = running.unwrap_or(&choices[1]).clone();
            let highest = theirs.leader_epoch.0.max(theirs.partition_epoch);
            let epoch = LeaderEpoch(highest.saturating_add(PARTITION_EPOCH_GAP).min(i32::MAX - PARTITION_EPOCH_GAP));

            let partition = Partition {
                directories: replicas.iter().map(|broker| default_directory(image, *broker)).collect(),
                replicas,
                leader_epoch: epoch,
                partition_epoch: epoch.0,
                lossy_epoch: epoch,
                is_reset_by_recovery: true,
                ..Partition::default()
            };
            draft.push(partition.to_record(topic.id, index, image.metadata_version()));
        }
    }
    draft
}

/// The replicas from before a reassignment that is under way.
pub fn original_replicas(partition: &Partition) -> Replicas {
    let original: Replicas = partition.replicas.iter().copied().filter(|id| !partition.adding.contains(id)).collect();
    if original.is_empty() { partition.replicas.clone() } else { original }
}
