//! Turns a metadata backup into the metadata of the restored cluster, as a pure function. No node is registered and no
//! partition has a leader, and every number that the lost cluster may have used after the backup is skipped.
use std::collections::{BTreeMap, BTreeSet};

use controller::original_replicas;
use metadata::{
    Delta, Image, PARTITION_EPOCH_GAP, Partition, PartitionId, Replicas, directory_id, restored_ends, schema_registry,
};
use planted_bugs::planted;
use protocol::config_record::ConfigRecord;
use quorum::kraft::RECOVERY_EPOCH_GAP;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch, ProducerId};

/// The gap in metadata offsets and producer ids. It also covers the gaps of quorum recoveries after the backup.
const NUMBER_GAP: i64 = 1 << 40;

pub(super) struct Restoration<'a> {
    /// How many generations lie between the backup's and the new one. The cluster of each has skipped a gap of its own.
    pub generations: u32,
    /// The highest leader epoch in any head.
    pub head_epoch: LeaderEpoch,
    pub ends: &'a BTreeMap<PartitionId, Offset>,
    pub brokers: &'a [BrokerId],
}

impl Restoration<'_> {
    /// Also returns how many partitions get fewer replicas than they had.
    pub fn image(&self, backup: &Image) -> Result<(Image, usize), String> {
        if self.brokers.iter().any(|id| id.0 < 0) || BTreeSet::from_iter(self.brokers).len() < self.brokers.len() {
            return Err("--brokers must name each broker once, by an id of at least 0".to_owned());
        }
        let skip = |epoch: i32, gap: i32, times: u32| {
            let skipped = i64::from(epoch) + i64::from(gap) * i64::from(times);
            i32::try_from(skipped).map_err(|_| "the cluster has no epochs left for another restore".to_owned())
        };
        let partitions =
            || backup.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic.id, it)));
        let epochs = partitions().map(|(_, (_, old))| old.leader_epoch.0.max(old.partition_epoch));
        let highest = epochs.chain(backup.restores().iter().map(|restore| restore.epoch.0)).fold(0, i32::max);
        let epoch = skip(highest, PARTITION_EPOCH_GAP, self.generations)?;
        let epoch = LeaderEpoch(epoch.max(skip(self.head_epoch.0, PARTITION_EPOCH_GAP, 1)?));
        let gap = NUMBER_GAP.saturating_mul(self.generations.into());
        let position = OffsetAndEpoch {
            epoch: LeaderEpoch(skip(backup.position.epoch.0, RECOVERY_EPOCH_GAP, self.generations)?),
            offset: Offset(backup.position.offset.0.saturating_add(gap)),
        };
        let next_producer_id = ProducerId(backup.next_producer_id.0.saturating_add(gap));
        planted!(RecoveryWithoutGaps => let next_producer_id = backup.next_producer_id);
        let (brokers, controllers) = Default::default();
        let mut image = Image { brokers, controllers, next_producer_id, position, ..backup.clone() };
        image.quorum_epochs.end_at(backup.position.offset);
        apply(&mut image, controller::records_after_recovery(backup))?;
        apply(&mut image, restored_ends::records(backup, epoch, self.ends))?;
        for _ in 0..self.generations {
            let skipped_ids = schema_registry::records_after_recovery(&image);
            apply(&mut image, skipped_ids)?;
        }
        let old_brokers: BTreeSet<BrokerId> = partitions().flat_map(|(_, (_, old))| original_replicas(old)).collect();
        let (old_brokers, mut reduced) = (Vec::from_iter(old_brokers), 0);
        for (number, (topic, (index, old))) in partitions().enumerate() {
            let original = original_replicas(old);
            let replicas = place(&original, &old_brokers, self.brokers, number);
            reduced += usize::from(replicas.len() < original.len());
            let partition = Partition {
                directories: replicas.iter().map(|_| directory_id::UNASSIGNED).collect(),
                replicas,
                leader_epoch: epoch,
                partition_epoch: epoch.0,
                lossy_epoch: epoch,
                is_reset_by_recovery: true,
                ..Partition::default()
            };
            image.topics.set_partition(topic, index, partition);
        }
        Ok((image, reduced))
    }
}

pub(super) fn apply(image: &mut Image, records: Vec<ConfigRecord>) -> Result<(), String> {
    let mut apply = |record: ConfigRecord| image.apply(record.into(), &mut Delta::default());
    records.into_iter().try_for_each(&mut apply).map_err(|error| error.to_string())
}

/// As many new brokers as old ones replace them in order, which keeps the spread over racks. Any other number of
/// brokers gets the partitions in turn, by their `number`.
fn place(replicas: &Replicas, old: &[BrokerId], new: &[BrokerId], number: usize) -> Replicas {
    if new.is_empty() {
        replicas.clone()
    } else if new.len() == old.len() {
        replicas.iter().map(|id| new[old.partition_point(|other| other < id)]).collect()
    } else {
        (0..replicas.len().min(new.len())).map(|place| new[(number + place) % new.len()]).collect()
    }
}

#[cfg(test)]
mod tests {
    use record::TopicId;

    use super::*;

    const TOPIC: TopicId = TopicId([7; 16]);

    fn ids(ids: &[i32]) -> Replicas {
        ids.iter().map(|id| BrokerId(*id)).collect()
    }

    fn restore(generations: u32, head_epoch: i32, brokers: &[i32]) -> Result<(Image, usize), String> {
        let mut backup = Image { next_producer_id: ProducerId(1000), ..Image::default() };
        backup.topics.insert(TOPIC, "letters".into());
        for (index, replicas, adding) in [(0, &[1, 2][..], &[][..]), (1, &[4, 3, 1], &[4])] {
            let (replicas, adding, leader_epoch) = (ids(replicas), ids(adding), LeaderEpoch(5));
            let (isr, leader) = (ids(&[1]), Some(BrokerId(1)));
            let partition = Partition { replicas, adding, isr, leader, leader_epoch, ..Partition::default() };
            backup.topics.set_partition(TOPIC, index, partition);
        }
        let (ends, brokers) = (BTreeMap::from([((TOPIC, 1), Offset(40))]), ids(brokers));
        Restoration { generations, head_epoch: LeaderEpoch(head_epoch), ends: &ends, brokers: &brokers }.image(&backup)
    }

    #[test]
    fn replicas_keep_their_brokers_or_go_to_the_named_ones() {
        for (brokers, placed, reduced) in [
            (&[][..], [&[1, 2][..], &[3, 1]], 0),
            (&[7, 8, 9], [&[7, 8], &[9, 7]], 0),
            (&[7, 8], [&[7, 8], &[8, 7]], 0),
            (&[7], [&[7], &[7]], 2),
        ] {
            let (image, found) = restore(1, 0, brokers).unwrap();
            let replicas = [0, 1].map(|index| image.topics.partition((TOPIC, index)).unwrap().replicas.clone());
            assert_eq!((replicas, found), (placed.map(ids), reduced), "{brokers:?}");
            assert_eq!((image.topics.leaderless().count(), image.topics.reassigning().count()), (2, 0));
        }
        assert!(restore(1, 0, &[7, 7]).is_err() && restore(1, 0, &[-1]).is_err());
    }

    #[test]
    fn each_generation_skips_a_gap_and_epochs_are_above_those_of_all_heads() {
        const GAP: i32 = PARTITION_EPOCH_GAP;
        for (generations, head_epoch, epoch) in [(1, 3, 5 + GAP), (1, 9, 9 + GAP), (3, 9, 5 + 3 * GAP)] {
            let (image, _) = restore(generations, head_epoch, &[]).unwrap();
            assert_eq!(image.topics.partition((TOPIC, 0)).unwrap().leader_epoch, LeaderEpoch(epoch));
            assert_eq!(
                (image.restores()[0].epoch, image.restores()[0].of((TOPIC, 1))),
                (LeaderEpoch(epoch), Offset(40))
            );
            assert_eq!(image.next_producer_id.0, 1000 + NUMBER_GAP * i64::from(generations));
            assert_eq!(image.operations.schema_id_floor(), schema_registry::RECOVERY_ID_GAP * generations as i32);
        }
        assert!(restore(u32::MAX, 0, &[]).is_err());
    }
}
