//! What the controller keeps of a deleted topic, so that it can be restored until its objects are purged. The entries of
//! the [`OperationState`] are `tier.kept.<topic id>`, and `tier.replicas.<topic id>.<run>` for a run of partitions.

use protocol::config_record::ConfigRecord;
use record::{BrokerId, LeaderEpoch, TopicId};

use crate::configs::{Layers, TopicConfig};
use crate::record_restores::RecordRestore;
use crate::{OperationState, Overrides, PARTITION_EPOCH_GAP, PartitionId, Replicas};

pub(crate) const KEPT: &str = "tier.kept.";
const REPLICAS: &str = "tier.replicas.";
const UPLOADED: &str = "uploaded";
const PINNED: &str = "pinned";
/// The text of an absent field.
const NONE: &str = "-";
/// The prefix of a config that the topic has inherited from the brokers.
const INHERITED: &str = "~";
/// How many partitions share an entry.
const RUN: usize = 64;

/// For how many leases a broker tries to upload the tail of a deleted topic, and a restore waits for that.
pub const TAIL_LEASES: u32 = 20;

#[derive(Clone, Debug, PartialEq)]
pub struct KeptTopic {
    pub id: TopicId,
    /// Whether the topic was tiered or backed up.
    pub is_uploaded: bool,
    pub partitions: i32,
    pub replication_factor: i16,
    /// The highest leader epoch or partition epoch of its partitions.
    pub epoch: LeaderEpoch,
    pub is_pinned: bool,
    /// If this is `Some`, the topic has never existed, and its id is reserved for a copy of that one.
    pub source: Option<TopicId>,
    pub configs: Overrides,
    /// The brokers' defaults that have decided which records the topic kept.
    pub inherited: Overrides,
}

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct KeptPartition {
    pub replicas: Replicas,
    /// The replicas that have every acknowledged record, in the order in which they try to upload the tail.
    pub uploaders: Replicas,
}

impl KeptTopic {
    /// The leader epoch of the markers that the uploader with this rank appends to the tail. No two replicas may have
    /// different batches of one epoch at an offset. The epoch also says whether an abort stands for an unknown outcome.
    pub fn marker_epoch(&self, rank: usize, is_outcome_unknown: bool) -> LeaderEpoch {
        let first = if is_outcome_unknown { PARTITION_EPOCH_GAP / 4 } else { 1 };
        LeaderEpoch(self.epoch.0.saturating_add(first + rank as i32))
    }

    pub fn is_abort_of_unknown_outcome(&self, epoch: LeaderEpoch) -> bool {
        self.source.is_none() && (self.marker_epoch(0, true)..self.tail_epoch()).contains(&epoch)
    }

    /// The claim in which the tail is uploaded. It leaves room for the elections of a copy's source.
    pub fn tail_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.epoch.0.saturating_add(PARTITION_EPOCH_GAP / 2))
    }

    /// A head with this claim has all records of its partition. Only a restored topic has a higher one.
    pub fn final_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.tail_epoch().0.saturating_add(1))
    }

    pub fn config(&self) -> TopicConfig {
        let all: Overrides = self.inherited.iter().chain(self.configs.iter()).collect();
        TopicConfig::of(&Layers { topic: Some(&all), ..Layers::default() })
    }

    pub fn records(&self, partitions: &[KeptPartition]) -> Vec<ConfigRecord> {
        let flag = |is_set: bool, text: &str| if is_set { text } else { NONE }.to_owned();
        let mut fields = vec![
            flag(self.is_uploaded, UPLOADED),
            self.partitions.to_string(),
            self.replication_factor.to_string(),
            self.epoch.0.to_string(),
            flag(self.is_pinned, PINNED),
            self.source.map_or(NONE.to_owned(), |source| source.to_string()),
        ];
        for (prefix, configs) in [("", &self.configs), (INHERITED, &self.inherited)] {
            // A space means nothing in the value of any topic config.
            fields.extend(configs.iter().map(|(name, value)| format!("{prefix}{name}={}", value.replace(' ', ""))));
        }
        let mut records = vec![OperationState::record(&format!("{KEPT}{}", self.id), Some(&fields.join(" ")))];

        let list = |brokers: &Replicas| Vec::from_iter(brokers.iter().map(BrokerId::to_string)).join(",");
        for (run, partitions) in partitions.chunks(RUN).enumerate() {
            let texts = partitions.iter().map(|it| format!("{}/{}", list(&it.replicas), list(&it.uploaders)));
            let value = Vec::from_iter(texts).join(" ");
            records.push(OperationState::record(&format!("{REPLICAS}{}.{run}", self.id), Some(&value)));
        }
        records
    }

    fn parse(id: TopicId, value: &str) -> Option<Self> {
        let mut fields = value.split(' ');
        let configs = fields.clone().filter_map(|field| field.split_once('='));
        Some(Self {
            id,
            is_uploaded: fields.next()? == UPLOADED,
            partitions: fields.next()?.parse().ok()?,
            replication_factor: fields.next()?.parse().ok()?,
            epoch: LeaderEpoch(fields.next()?.parse().ok()?),
            is_pinned: fields.next()? == PINNED,
            source: fields.next()?.parse().ok(),
            configs: configs.clone().filter(|(name, _)| !name.starts_with(INHERITED)).collect(),
            inherited: configs.filter_map(|(name, value)| Some((name.strip_prefix(INHERITED)?, value))).collect(),
        })
    }
}

impl OperationState {
    pub fn kept_topic(&self, id: TopicId) -> Option<KeptTopic> {
        KeptTopic::parse(id, self.get(&format!("{KEPT}{id}"))?)
    }

    pub fn kept_topics(&self) -> impl Iterator<Item = KeptTopic> {
        self.with_prefix(KEPT).filter_map(|(id, value)| KeptTopic::parse(id.parse().ok()?, value))
    }

    /// Whether this is a deleted topic that can return with its records, so that groups keep their offsets.
    pub fn is_restorable(&self, id: TopicId) -> bool {
        self.get(&format!("{KEPT}{id}")).is_some_and(|value| value.starts_with(UPLOADED))
    }

    pub fn restorable_topics(&self) -> impl Iterator<Item = TopicId> {
        self.with_prefix(KEPT).filter(|(_, value)| value.starts_with(UPLOADED)).filter_map(|(id, _)| id.parse().ok())
    }

    /// Only the partitions of an uploaded topic are kept. Any other has no replicas.
    pub fn kept_partition(&self, (topic, index): PartitionId) -> KeptPartition {
        let run = self.get(&format!("{REPLICAS}{topic}.{}", index as usize / RUN));
        let found = run.and_then(|run| run.split(' ').nth(index as usize % RUN)?.split_once('/'));
        let (replicas, uploaders) = found.unwrap_or_default();

        let brokers = |list: &str| list.split(',').filter_map(|id| id.parse().ok().map(BrokerId)).collect();
        KeptPartition { replicas: brokers(replicas), uploaders: brokers(uploaders) }
    }

    /// Builds the records that delete what is kept of a topic. For a reserved id they also end the copy.
    pub fn forget_kept_topic(&self, id: TopicId) -> Vec<ConfigRecord> {
        let copy_end = self.copied_topic(id).map(|source| RecordRestore::record(source, None));
        [KEPT, REPLICAS].iter().flat_map(|prefix| self.deletions(&format!("{prefix}{id}"))).chain(copy_end).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Delta, Image};

    #[test]
    fn the_entries_keep_their_stored_form() {
        let kept = KeptTopic {
            id: TopicId([7; 16]),
            is_uploaded: true,
            partitions: 65,
            replication_factor: 2,
            epoch: LeaderEpoch(9),
            is_pinned: false,
            source: None,
            configs: Overrides::from_iter([("cleanup.policy", "compact,delete")]),
            inherited: Overrides::from_iter([("retention.ms", "-1")]),
        };
        let partition = |id| KeptPartition {
            replicas: Replicas::from(&[BrokerId(1), BrokerId(id)]),
            uploaders: Replicas::from(&[BrokerId(id)]),
        };
        let records = kept.records(&Vec::from_iter((0..65).map(partition)));
        let values = [0, 2].map(|index| records[index].value.as_deref().unwrap());
        assert_eq!(values, ["uploaded 65 2 9 - - cleanup.policy=compact,delete ~retention.ms=-1", "1,64/64"]);

        let mut image = Image::default();
        records.into_iter().for_each(|record| image.apply(record.into(), &mut Delta::default()).unwrap());
        assert!((0..65).all(|index| image.operations.kept_partition((kept.id, index)) == partition(index)));
        assert_eq!(image.operations.forget_kept_topic(kept.id).len(), 3);
        assert_eq!(image.operations.kept_topic(kept.id), Some(kept));
    }
}
